package api

import (
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// JudgeTogether calls [fsm.JointTask.Judge].
func JudgeTogether(task fsm.JointTask, stop func() bool, checker *model.Checker) []*typesv1.JointJudgement {
	return task.Judge(stop, checker)
}

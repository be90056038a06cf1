package api

import (
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// JudgeTogether calls [catalog.JointTask.Judge].
func JudgeTogether(task catalog.JointTask, stop func() bool, checker *model.Checker) []*typesv1.JointJudgement {
	return task.Judge(stop, checker)
}

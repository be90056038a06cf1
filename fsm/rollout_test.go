package fsm

import (
	"testing"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestARolloutNeedsItsLevelAndIsNotOvertaken(t *testing.T) {
	l, _ := newFormed(t, 1)
	introduce := func(def *typesv1.Specification, seen uint64) *statev1.Command {
		return introduceCommand("order", inline(t, &statev1.Introduction{Specification: def, FromVersion: seen}))
	}
	bridge := longer("again", "anew")
	bridge.Rollout = &typesv1.Rollout{FromVersion: 2}

	l.level = feature.Rollout - 1
	l.do(introduce(longer("again"), 0))
	l.refused(typesv1.Reason_REASON_FEATURE_LEVEL, introduce(bridge, 2))

	l.level = feature.Rollout
	l.refused(typesv1.Reason_REASON_UNAVAILABLE, introduce(bridge, 1))
	l.do(introduce(bridge, 2))
	l.do(introduce(bridge, 2))
	l.refused(typesv1.Reason_REASON_UNAVAILABLE, introduce(longer("anew"), 2))
	l.do(introduce(longer("anew"), 3))
}

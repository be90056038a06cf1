package catalog

import (
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestARolloutNeedsItsLevelAndIsNotOvertaken(t *testing.T) {
	l, _ := newFormed(t, 1)
	introduce := func(def *typesv1.Specification, seen uint64) *statev1.Command {
		return machinetest.IntroduceCommand("order", machinetest.Inline(t, &statev1.Introduction{Specification: def, FromVersion: seen}))
	}
	bridge := longer("again", "anew")
	bridge.Rollout = &typesv1.Rollout{FromVersion: 2}

	l.Level = feature.Rollout - 1
	l.Do(introduce(longer("again"), 0))
	l.Refused(typesv1.Reason_REASON_FEATURE_LEVEL, introduce(bridge, 2))

	l.Level = feature.Rollout
	l.Refused(typesv1.Reason_REASON_UNAVAILABLE, introduce(bridge, 1))
	l.Do(introduce(bridge, 2))
	l.Do(introduce(bridge, 2))
	l.Refused(typesv1.Reason_REASON_UNAVAILABLE, introduce(longer("anew"), 2))
	l.Do(introduce(longer("anew"), 3))
}

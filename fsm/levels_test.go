package fsm

import (
	"testing"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestARuleOfALaterReleaseHaltsTheReplica(t *testing.T) {
	key := SpecKey{Namespace: "default", Name: "wallet", Version: 1}
	ways := map[string]func(*typesv1.Specification) error{
		"installed in a shard": func(s *typesv1.Specification) error {
			_, err := NewShard().Apply(1, machinetest.Encode(t, base, installCommand(key, machinetest.RawInline(t, content(s)), typesv1.ModelMode_MODEL_MODE_LEARNING, 1)))
			return err
		},
		"restored into a shard": func(s *typesv1.Specification) error {
			_, err := NewShard().Apply(1, machinetest.Encode(t, base, machinetest.RestoreRecordCommand(t, &statev1.Record{Kind: &statev1.Record_Spec{Spec: &statev1.SpecRecord{Specification: s}}})))
			return err
		},
		"in the copy of a shard": func(s *typesv1.Specification) error {
			later := NewShard()
			later.judge.Specs[key] = judge.NewSpecVersionState(key)
			later.judge.Specs[key].Define(s)
			return NewShard().Restore(machinetest.CopyOf(t, later.Snapshot()))
		},
	}
	machinetest.CheckLaterRulesHalt(t, ways)
}

package catalog

import (
	"testing"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestARuleOfALaterReleaseHaltsTheReplica(t *testing.T) {
	key := machine.SpecKey{Namespace: "default", Name: "wallet", Version: 1}
	ways := map[string]func(*typesv1.Specification) error{
		"introduced in the catalog": func(s *typesv1.Specification) error {
			_, err := New().Apply(1, machinetest.Encode(t, base, &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{
				IntroduceSpecification: &statev1.IntroduceSpecification{Payload: machinetest.RawInline(t, &statev1.Introduction{Specification: s})},
			}}))
			return err
		},
		"restored into the catalog": func(s *typesv1.Specification) error {
			record := &statev1.Record{Kind: &statev1.Record_SpecVersion{SpecVersion: &statev1.SpecVersionRecord{Specification: s}}}
			_, err := New().Apply(1, machinetest.Encode(t, base, machinetest.RestoreRecordCommand(t, record)))
			return err
		},
		"in the snapshot of the catalog": func(s *typesv1.Specification) error {
			later := New()
			later.specs.Set(&specVersion{key: key, definition: s})
			later.models.Set(newVersionModel(key))
			return New().Restore(machinetest.CopyOf(t, later.Snapshot()))
		},
	}
	machinetest.CheckLaterRulesHalt(t, ways)
}

package catalog

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestCatalogProperty applies random commands to two catalogs, one of which is replaced by its restored
// snapshot at random points. Both must always give the same answers and have the same state hash.
func TestCatalogProperty(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		l, a := newFormed(t, 2)
		b := New()
		if err := b.Restore(bytes.NewReader(machinetest.Dump(t, a))); err != nil {
			rt.Fatalf("restore: %v", err)
		}
		for range rapid.IntRange(1, 40).Draw(rt, "entries") {
			l.Now = l.Now.Add(time.Duration(rapid.IntRange(-3, 9).Draw(rt, "minutes")) * time.Minute)
			var cmds []*statev1.Command
			for range rapid.IntRange(1, 3).Draw(rt, "commands") {
				cmd := machinetest.DrawCatalogCommand(t, rt)
				cmd.Principal = rapid.SampledFrom([]string{"", "token:x"}).Draw(rt, "principal")
				cmds = append(cmds, cmd)
			}
			first := l.Entry(cmds...)
			second, err := b.Apply(l.Index, machinetest.Encode(t, l.Now, cmds...))
			if err != nil || !reflect.DeepEqual(first, second) {
				rt.Fatalf("entry %d: %+v and %+v (%v)", l.Index, first, second, err)
			}
			if rapid.IntRange(0, 3).Draw(rt, "restore") == 0 {
				anew := New()
				if err := anew.Restore(bytes.NewReader(machinetest.Dump(t, b))); err != nil {
					rt.Fatalf("restore: %v", err)
				}
				b = anew
			}
			if machinetest.Hash(t, a) != machinetest.Hash(t, b) {
				rt.Fatalf("entry %d: the states differ", l.Index)
			}
			checkCounts(rt, a)
		}
	})
}

func FuzzCatalogApply(f *testing.F) {
	f.Add(machinetest.Encode(f, base, machinetest.ChangeModeCommand(orderKey, learning, 0, 0), machinetest.RegisterCommand(&statev1.Node{Id: "n3"})))
	f.Add(machinetest.Encode(f, base, machinetest.ApplySpecCommand("order", machinetest.Inline(f, machinetest.Order())), machinetest.ImportCommand("order", machinetest.Inline(f, &statev1.ModelImport{Learning: true}))))
	f.Fuzz(func(t *testing.T, data []byte) {
		c := New()
		machinetest.FillCatalog(machinetest.NewEntryLog(t, c))
		machinetest.CheckArbitraryEntry(t, c, data)
	})
}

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

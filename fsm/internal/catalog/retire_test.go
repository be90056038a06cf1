package catalog

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// versions applies the versions from one to another of the order specification.
func versions(l *log, from, to int) {
	for i := from; i <= to; i++ {
		def := machinetest.Order()
		def.Transitions = append(def.Transitions, &typesv1.Transition{From: "shipped", Action: fmt.Sprintf("a%d", i), To: "new"})
		l.Do(machinetest.ApplySpecCommand("order", machinetest.Inline(l, def)))
	}
}

func TestTheCatalogRetiresOldVersions(t *testing.T) {
	l, c := newFormed(t, 2)
	versions(l, 2, 5)
	if got := c.Retirable(10); len(got) != 0 {
		t.Fatalf("%v can be retired of five versions", got)
	}
	l.Do(machinetest.SettingsCommand(&statev1.ChangeSettings{SpecVersions: ptr(uint64(3))}))
	want := []machine.SpecKey{machinetest.OrderVersion(1), machinetest.OrderVersion(2)}
	if got := c.Retirable(10); !slices.Equal(got, want) || len(c.Retirable(1)) != 1 {
		t.Fatalf("%v can be retired, want %v", got, want)
	}
	if r := l.Do(machinetest.RetireCommand(machinetest.OrderVersion(3))).(*CatalogResult); r.Changed {
		t.Error("a version that is to be kept is being retired")
	}
	// A version that is being sealed must wait.
	l.Do(machinetest.ChangeModeCommand(machinetest.OrderVersion(2), sealing, time.Minute, 0))
	if r := l.Do(machinetest.RetireCommand(machinetest.OrderVersion(2))).(*CatalogResult); r.Changed || len(c.Retirable(10)) != 1 {
		t.Error("a version that is being sealed is being retired")
	}
	l.Do(machinetest.DroppedCommand(1, machinetest.OrderVersion(1))) // nobody asked for it
	l.Do(machinetest.RetireCommand(machinetest.OrderVersion(1)))
	if r := l.Do(machinetest.RetireCommand(machinetest.OrderVersion(1))).(*CatalogResult); r.Changed {
		t.Error("it began twice")
	}
	l.Do(machinetest.DroppedCommand(2, machinetest.OrderVersion(1), machinetest.OrderVersion(2)))
	l.Do(machinetest.DroppedCommand(2, machinetest.OrderVersion(1)))
	m, ok := c.Model(machinetest.OrderVersion(1))
	if !ok || !m.Retiring || m.DroppedByShard(1) || !m.DroppedByShard(2) {
		t.Fatalf("the version is %+v", m)
	}
	restored := New()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, c))); err != nil || machinetest.Hash(t, restored) != machinetest.Hash(t, c) {
		t.Fatalf("restore: %v", err)
	}
	l.Do(machinetest.DroppedCommand(1, machinetest.OrderVersion(1)))
	if _, ok := c.Spec("default", "order", 1); ok {
		t.Error("the version is still there after all shards have dropped it")
	}
	if _, ok := c.Model(machinetest.OrderVersion(1)); ok {
		t.Error("its model is still there")
	}
	if r := l.Do(machinetest.RetireCommand(machinetest.OrderVersion(1))).(*CatalogResult); r.Changed {
		t.Error("a removed version was retired again")
	}
	// Numbers are not assigned again.
	versions(l, 6, 6)
	if v, _ := c.Spec("default", "order", 0); v.Key.Version != 6 {
		t.Errorf("the newest version is %d", v.Key.Version)
	}
}

// The catalog keeps only the last version of a deleted specification, so that its version numbers are not
// assigned again.
func TestADeletedSpecificationKeepsItsLastVersion(t *testing.T) {
	l, c := newFormed(t, 1)
	versions(l, 2, 3)
	l.Do(&statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: "order"}}})
	want := []machine.SpecKey{machinetest.OrderVersion(1), machinetest.OrderVersion(2)}
	if got := c.Retirable(10); !slices.Equal(got, want) {
		t.Errorf("%v can be retired, want %v", got, want)
	}
}

func TestTheVersionOfANewInstance(t *testing.T) {
	l, c := newFormed(t, 1)
	want := func(name string, asked, version uint64, refused string) {
		t.Helper()
		v, why := c.VersionForNew("default", name, asked)
		if v != version || (why == "") != (refused == "") || !strings.Contains(why, refused) {
			t.Errorf("%s, version %d: got %d, %q", name, asked, v, why)
		}
	}
	versions(l, 2, 5)
	want("order", 0, 5, "")
	want("order", 1, 1, "")
	want("order", 6, 6, "there is no version 6")
	want("none", 0, 0, "there is no specification")
	l.Do(machinetest.SettingsCommand(&statev1.ChangeSettings{SpecVersions: ptr(uint64(3))}))
	l.Do(machinetest.RetireCommand(machinetest.OrderVersion(1)))
	want("order", 1, 1, "is being retired")
	want("order", 2, 2, "")
	l.Do(&statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: "order"}}})
	want("order", 0, 0, "there is no specification")
	want("order", 2, 2, "there is no specification")
}

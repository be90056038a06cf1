package catalog

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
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
	if r := l.Do(machinetest.RetireCommand(machinetest.OrderVersion(3))).(*Result); r.Changed {
		t.Error("a version that is to be kept is being retired")
	}
	// A version that is being sealed must wait.
	l.Do(machinetest.ChangeModeCommand(machinetest.OrderVersion(2), sealing, time.Minute, 0))
	if r := l.Do(machinetest.RetireCommand(machinetest.OrderVersion(2))).(*Result); r.Changed || len(c.Retirable(10)) != 1 {
		t.Error("a version that is being sealed is being retired")
	}
	l.Do(machinetest.DroppedCommand(1, machinetest.OrderVersion(1))) // nobody asked for it
	l.Do(machinetest.RetireCommand(machinetest.OrderVersion(1)))
	if r := l.Do(machinetest.RetireCommand(machinetest.OrderVersion(1))).(*Result); r.Changed {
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
	if r := l.Do(machinetest.RetireCommand(machinetest.OrderVersion(1))).(*Result); r.Changed {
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

// forgetful is a catalog with one shard, at the newest feature level.
type forgetful struct {
	*log
	c *Catalog
}

func newForgetful(t *testing.T) *forgetful {
	l, c := newFormed(t, 1)
	c.featureLevel = feature.Newest
	return &forgetful{l, c}
}

// apply applies the specification of orders in a namespace, and returns its version. Each number gives another definition.
func (w *forgetful) apply(namespace string, definition int) uint64 {
	def := machinetest.Order()
	def.HistoryLimit = uint32(definition)
	return w.Do(&statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{
		Namespace: namespace, Name: "order", Payload: machinetest.Inline(w, &statev1.Introduction{Specification: def}),
	}}}).(*Result).Version
}

func (w *forgetful) delete(namespace string) {
	w.Now = w.Now.Add(time.Second)
	w.Do(&statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: namespace, Name: "order"}}})
}

// retire retires all that the catalog wants to, and has the shard drop all versions except those in use.
func (w *forgetful) retire(inUse ...uint64) {
	used := map[uint64]bool{}
	for _, version := range inUse {
		used[version] = true
	}
	for _, key := range w.c.Retirable(settings.MaxSpecificationVersions) {
		w.Do(machinetest.RetireCommand(key))
	}
	for _, m := range w.c.Models() {
		if m.Retiring && !used[m.Key.Version] {
			w.Do(machinetest.DroppedCommand(1, m.Key))
		}
	}
}

// reload continues with a catalog that is restored from a snapshot.
func (w *forgetful) reload() {
	next := New()
	if err := next.Restore(bytes.NewReader(machinetest.Dump(w, w.c))); err != nil {
		w.Fatal(err)
	}
	w.Machine, w.c = next, next
}

func (w *forgetful) want(what string, got, want any) {
	w.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestAForgottenSpecificationKeepsItsNumbers(t *testing.T) {
	w := newForgetful(t)
	w.want("the second version", w.apply("default", 2), 2)
	w.want("the first is applied again", w.apply("default", 0), 1)
	w.delete("default")
	w.want("the time of the deletion", w.c.DeletedAt("default", "order"), w.Now.UnixNano())
	w.retire(1)
	w.want("while an instance uses a version", len(w.c.Models()), 1)
	w.retire()
	w.reload()
	w.want("versions", len(w.c.Models()), 0)
	w.want("namespaces", w.c.Namespaces(), "[]")
	w.want("blank, as if it waited for a restore", w.c.Blank(), false)
	w.want("the next version", w.apply("default", 0), 3)
	w.want("the time of the deletion, once it exists again", w.c.DeletedAt("default", "order"), 0)
	w.want("the version after it", w.apply("default", 2), 4)
	w.want("the first version that counts", w.c.FirstVersion(machinetest.OrderVersion(4)), 3)
	w.want("another namespace", w.apply("other", 0), 1)
}

func TestASpecificationThatIsAppliedAgainIsNotForgotten(t *testing.T) {
	w := newForgetful(t)
	w.delete("default")
	w.retire(1)
	w.want("the new version", w.apply("default", 0), 2)
	w.retire()
	w.want("versions", len(w.c.Models()), 1)
	w.want("the first version that counts", w.c.FirstVersion(machinetest.OrderVersion(2)), 2)
}

// A deletion at feature level 1 marked only the newest version.
func TestAnOldDeletionIsNotUndone(t *testing.T) {
	l, c := newFormed(t, 1)
	w := &forgetful{l, c}
	w.Level = 1
	versions(w.log, 2, 2)
	w.delete("default")
	w.Level, c.featureLevel = feature.Newest, feature.Newest
	c.recordOldDeletions()
	w.retire(1)
	_, exists := c.Spec("default", "order", 0)
	w.want("it exists", exists, false)
	w.want("the next version", w.apply("default", 0), 3)
}

func TestNothingIsForgottenDuringAnUpgrade(t *testing.T) {
	w := newForgetful(t)
	w.c.featureLevel = feature.Forget - 1
	w.delete("default")
	w.Do(machinetest.RetireCommand(machinetest.OrderVersion(1)))
	w.retire()
	w.want("versions", len(w.c.Models()), 1)
	w.want("the time for the shards", w.c.DeletedAt("default", "order"), 0)
}

func TestOnlyLaterDecisionsOutlastAForgottenSpecification(t *testing.T) {
	w := newForgetful(t)
	mark := func(id string) {
		known := &statev1.Decision{Namespace: "default", Spec: "order", Id: id, State: "known"}
		w.Do(&statev1.Command{Kind: &statev1.Command_MarkDeviations{MarkDeviations: &statev1.MarkDeviations{Decisions: []*statev1.Decision{known}}}})
	}
	mark("before")
	w.delete("default")
	w.Now = w.Now.Add(time.Second)
	mark("after")
	w.retire()
	w.want("the decision before the deletion", w.c.Decision("default", "order", "before") != nil, false)
	w.want("the decision after it", w.c.Decision("default", "order", "after") != nil, true)
}

// Tests with a namespace each apply and delete more specifications than the catalog can have at a time.
func TestTheCatalogStopsGrowingWithDeletedSpecifications(t *testing.T) {
	long.InGate(t)
	const round = 500
	specs, memos := MaxDeletions+long.Pick(1, 6)*round, long.Pick(MaxMemos+50, 3*MaxMemos)
	w := newForgetful(t)
	name := func(i int) string { return fmt.Sprintf("test-%06d", i) }
	for from := 0; from < specs; from += round {
		for i := from; i < from+round; i++ {
			version := w.apply(name(i), 0)
			if i < MaxDeletions && version != 1 {
				t.Fatalf("specification %d begins with version %d", i, version)
			}
			if i < memos {
				w.Do(&statev1.Command{Kind: &statev1.Command_SetMemo{SetMemo: &statev1.SourceMemo{Namespace: name(i), Source: "shop", Specs: []string{"order"}, Revision: 1}}})
			}
			w.delete(name(i))
		}
		w.retire()
		if w.c.specs.Len() != 1 || w.c.decisions.Len() > MaxDeletions+1 || w.c.memos.Len() > MaxMemos {
			t.Fatalf("after %d: %d versions, %d notes and %d memos", from+round, w.c.specs.Len(), w.c.decisions.Len(), w.c.memos.Len())
		}
	}
	w.reload()
	w.want("the newest memo", len(w.c.Memos(name(memos-1), "shop")), 1)
	w.want("the note of the first", w.c.Decision(name(0), "order", "") != nil, false)
	if version := w.apply(name(0), 0); version < 2 {
		t.Errorf("the first specification gets the number %d again", version)
	}
	w.want("a specification that has existed all the time", w.apply("default", 2), 2)
}

package fsm

import (
	"bytes"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/settings"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func dropCommand(key machine.SpecKey) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_DropSpecification{DropSpecification: &statev1.DropSpecification{Spec: key.Proto()}}}
}

// A shard drops a version once nothing refers to it: no instance, no tombstone, no
// step that awaits a verdict, nothing in the outbox.
func TestAShardDropsWhatNothingRefersTo(t *testing.T) {
	l, s := newOrders(t, learning)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now, 1)}))
	drop := func(want bool, why string) {
		t.Helper()
		if can := s.Droppable(orderKey); can != want {
			t.Errorf("%s: droppable is %t", why, can)
		}
		if r := l.Do(dropCommand(orderKey)).(*DropResult); r.Dropped != want {
			t.Fatalf("%s: dropped is %t", why, r.Dropped)
		}
	}
	drop(false, "an instance")
	l.Do(modeCommand(orderKey, sealed, 2, 0))
	step := l.Do(stepCommand(key1, "sing", "song", &statev1.Step{})).(*StepResult)
	l.Do(ackCommand(s.Outbox(1)[0].GetId()))
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{RequestId: machinetest.RequestID(l.Now, 2)}))
	drop(false, "a tombstone")
	l.Now = l.Now.Add(settings.DedupeWindow)
	l.Entry()
	if s.records.Len() != 0 {
		t.Fatal("the tombstone is still there")
	}
	drop(false, "a step without a verdict")
	l.Do(verdictCommand(step.Ref, &typesv1.Judgement{Verdict: not, SpecVersion: 1}))
	drop(false, "a deviation in the outbox")
	l.Do(ackCommand(s.Outbox(1)[0].GetId()))
	drop(true, "nothing")

	if st, ok := s.Spec(orderKey); !ok || !st.Dropped || st.Installed || s.Droppable(orderKey) || len(s.Deviations("default", "order")) != 0 {
		t.Errorf("the note is %+v", st)
	}
	// No command brings the version back, and a mode that comes late does no harm.
	l.Refused(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, installCommand(orderKey, machinetest.Inline(t, content(machinetest.Order())), sealed, 3))
	l.Refused(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Refused(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, mockCommand(key1, &statev1.MockInstance{Spec: "order", SpecVersion: 1, State: "new"}))
	l.Do(modeCommand(orderKey, sealed, 3, 7))
	restored := NewShard()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil || machinetest.Hash(t, restored) != machinetest.Hash(t, s) {
		t.Fatalf("restore: %v", err)
	}
	if st, _ := restored.Spec(orderKey); !st.Dropped {
		t.Error("the note is not in the snapshot")
	}
	// A version that never came to the shard leaves a note too; old notes go.
	if other := machinetest.OrderVersion(2); !s.Droppable(other) {
		t.Error("an unknown version cannot be dropped")
	}
	l.Now = l.Now.Add(settings.DedupeWindow)
	l.Do(dropCommand(machinetest.OrderVersion(2)))
	if _, ok := s.Spec(orderKey); ok {
		t.Error("the note of the first version is still there")
	}
	if st, _ := s.Spec(machinetest.OrderVersion(2)); !st.Dropped {
		t.Error("there is no note of a version that was never here")
	}
}

// The uses of a version are counted the same after a restore.
func TestUsesAreCountedAnew(t *testing.T) {
	l, s := newOrders(t, learning)
	other := machine.SpecKey{Namespace: "default", Name: "other", Version: 1}
	def := machinetest.Order()
	def.Name = "other"
	l.Do(installCommand(other, machinetest.Inline(t, content(def)), learning, 1))
	id := 0
	request := func() string { id++; return machinetest.RequestID(l.Now, id) }
	for i, key := range []machine.Key{key1, key2} {
		l.Do(initCommand(key, &statev1.InitInstance{Spec: []string{"order", "other"}[i], SpecVersion: 1, RequestId: request()}))
		l.Do(stepCommand(key, "pay", "paid", &statev1.Step{RequestId: request()}))
	}
	l.Do(mockCommand(key1, &statev1.MockInstance{Spec: "other", SpecVersion: 1, State: "new"})) // changes its specification
	l.Do(deleteCommand(key2, &statev1.DeleteInstance{RequestId: request()}))
	l.Do(deleteCommand(machine.Key{Namespace: "default", ID: "never"}, &statev1.DeleteInstance{RequestId: request()}))
	restored := NewShard()
	if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	for name, m := range map[string]*Shard{"applied": s, "restored": restored} {
		if a, b := m.judge.Spec(orderKey).Uses, m.judge.Spec(other).Uses; a != 0 || b != 2 {
			t.Errorf("%s: %d and %d uses, want 0 and 2", name, a, b)
		}
	}
}

// A refusal by the catalog holds for new instances only: a request that was applied before gets its first
// answer.
func TestARefusedVersionAnswersRetries(t *testing.T) {
	l, _ := newOrders(t, learning)
	const why = "version 1 is being retired"
	refused := func(cmd *statev1.Command) {
		t.Helper()
		if err := l.Refused(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, cmd); err.Message != why || !err.NotApplied {
			t.Errorf("%+v", err)
		}
	}
	begin := func(key machine.Key, id, refused string) *statev1.Command {
		return initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id, Refused: refused})
	}
	mock := func(key machine.Key, id, refused string) *statev1.Command {
		return mockCommand(key, &statev1.MockInstance{Spec: "order", SpecVersion: 1, State: "new", RequestId: id, Refused: refused})
	}
	answered := func(cmd *statev1.Command) {
		t.Helper()
		if r, ok := l.Do(cmd).(*StepResult); !ok || !r.Duplicate || r.State != "new" {
			t.Errorf("the retry got %+v", r)
		}
	}
	refused(begin(key1, "r1", why))
	refused(mock(key2, "r2", why))
	l.Do(begin(key1, "r1", ""))
	l.Do(mock(key2, "r2", ""))
	answered(begin(key1, "r1", why))
	answered(mock(key2, "r2", why))
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{}))
	answered(begin(key1, "r1", why))
	refused(begin(key1, "r3", why))
	refused(mock(key2, "r4", why))
}

func TestAShardForgetsWhatCameBeforeTheDeletion(t *testing.T) {
	w := newTills(t, byName)
	deviate := func(action string) {
		key := machine.Key{Namespace: "default", ID: action}
		w.Do(initCommand(key, &statev1.InitInstance{Spec: "till", SpecVersion: 1}))
		w.Do(stepCommand(key, action, "nowhere", &statev1.Step{}))
		w.Do(deleteCommand(key, &statev1.DeleteInstance{RequestId: machinetest.RequestID(w.Now, 1)}))
	}
	deviate("before")
	deleted := w.Now
	w.Now = w.Now.Add(time.Second)
	deviate("after")
	w.Do(ackCommand(w.s.judge.NextQueueID))
	w.want("old tombstones, at once", w.s.HasOldTombstones(w.Now), "false")
	w.Now = w.Now.Add(settings.DedupeWindow)
	w.want("old tombstones, after the request window", w.s.HasOldTombstones(w.Now), "true")

	drop := dropCommand(w.newest)
	drop.GetDropSpecification().DeletedAt = deleted.UnixNano()
	w.want("dropped", w.Do(drop).(*DropResult).Dropped, "true")
	w.want("old tombstones, after an entry", w.s.HasOldTombstones(w.Now), "false")
	w.want("counts", len(w.s.judge.Tallies), "0")
	entries, _ := w.s.Ledger("default", "till")
	if len(entries) != 1 || entries[0].Transition.Action != "after" || entries[0].Kind != typesv1.ReportKind_REPORT_KIND_DEVIATION {
		t.Errorf("the deviations that stay are %v, want only the one after the deletion", entries)
	}
}

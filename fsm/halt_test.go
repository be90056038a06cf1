package fsm

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/sys/bug"
	"github.com/spexio/spex/internal/sys/panics"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// storedTills returns a shard whose store has the instances a and b.
func storedTills(t *testing.T, rest string) (*tills, *faultyStore) {
	store := &faultyStore{Memory: kv.NewMemory()}
	w := &tills{s: mustOpen(t, store, 1<<20)}
	w.log = newLog(t, w.s)
	w.catalog, w.c = newFormed(t, 1)
	w.apply(rest)
	w.begin("a", "put 1")
	w.begin("b", "put 2", "lock", "end")
	mustCheckpoint(t, w.s)
	return w, store
}

// searchAll returns the results of all searches that go through the classes of the store.
func searchAll(s *Shard, now time.Time) string {
	due, next := s.Due(now, 10)
	text := fmt.Sprintln(due, next, s.Unreported(now, nil), s.CountStates("default", ""), s.Doubts("default", ""))
	for _, only := range []Only{{}, {Unfinished: true}, {Overdue: true}} {
		byID, _, _ := s.Search("default", "", "", "", only, 10)
		byTime, _, _ := s.Latest("default", "", "", only, Place{}, 10)
		for _, c := range append(byID, byTime...) {
			text += c.Key.ID
		}
		text += "\n"
	}
	return text
}

// Until the next checkpoint, the store has the classes of a version that was dropped.
func TestSearchesAfterAStoredVersionIsDropped(t *testing.T) {
	for name, deadline := range map[string]string{
		"timeout": "transition_timeout: 1h\n",
		"prune":   "prune_timeout: 1h\nprunable_states: all\n",
		"rule":    withRules(lockSoon),
	} {
		t.Run(name, func(t *testing.T) {
			rest := tillEnded + byName + deadline
			w, _ := storedTills(t, rest)
			old := w.newest
			w.Do(deleteCommand(Key{Namespace: "default", ID: "b"}, &statev1.DeleteInstance{}))
			w.migrate("  - {from: open, action: count, to: open}\n" + rest)
			w.Now = w.Now.Add(48 * time.Hour) // the tombstone of b expires
			w.Do(ackCommand(w.s.LastOutbox()))
			if !w.Do(dropCommand(old)).(*DropResult).Dropped {
				t.Fatal("the old version is still needed")
			}
			due, _ := w.s.Due(w.Now, 10)
			if len(due) != 1 || w.s.Err() != nil {
				t.Fatalf("%v is due, want the instance a; error: %v", due, w.s.Err())
			}
			got, want := searchAll(w.s, w.Now), searchAll(restored(t, w.s), w.Now)
			if got != want || w.s.Err() != nil {
				t.Errorf("the searches find\n%swant\n%serror: %v", got, want, w.s.Err())
			}
		})
	}
}

// A seal brings a dropped version back without its definition, once the note of the drop has expired.
func TestSearchesAfterADroppedVersionGetsAMode(t *testing.T) {
	rest := tillEnded + byName + "transition_timeout: 1h\n"
	w, _ := storedTills(t, rest)
	old := w.newest
	w.Do(deleteCommand(Key{Namespace: "default", ID: "b"}, &statev1.DeleteInstance{}))
	w.migrate(rest + "description: next\n")
	for _, key := range []SpecKey{old, orderKey} {
		w.Now = w.Now.Add(48 * time.Hour)
		w.Do(dropCommand(key))
	}
	w.Do(modeCommand(old, sealed, 2, 0))
	status, known := w.s.Spec(old)
	w.want("known, installed, dropped", []bool{known, status.Installed, status.Dropped}, "[true false false]")
	w.want("searches", searchAll(w.s, w.Now), searchAll(restored(t, w.s), w.Now))
	w.want("error", w.s.Err(), "<nil>")
}

func plantedBug() { panic("planted") }

func TestABugInTheSearchForDeadlinesHasItsStack(t *testing.T) {
	w, store := storedTills(t, tillEnded+byName+"transition_timeout: 1h\n")
	store.afterScan = plantedBug
	w.s.Due(w.Now.Add(2*time.Hour), 10)
	err := w.s.Err()
	if !errors.Is(err, bug.Err) || !strings.Contains(err.Error(), "plantedBug") {
		t.Fatalf("the error is %v, want a bug with its stack", err)
	}
	if strings.Contains(err.Error(), "cannot be read") {
		t.Errorf("the error blames the store: %v", err)
	}
}

func TestABugInAListFailsOnlyItsRequest(t *testing.T) {
	w, store := storedTills(t, tillEnded+byName)
	store.afterScan = plantedBug
	p := panics.Catch(func() { w.s.List("default", "", "", "", 10) })
	if p == nil || !strings.Contains(string(p.Stack), "plantedBug") {
		t.Fatalf("the request got %v, want the panic with its stack", p)
	}
	w.begin("c")
	list, _, _ := w.s.List("default", "", "", "", 10)
	if len(list) != 3 || w.s.Err() != nil {
		t.Errorf("the next list has %d of 3 instances; error: %v", len(list), w.s.Err())
	}
}

func TestANewerStoreIsNotMalformed(t *testing.T) {
	_, store := storedTills(t, tillEnded+byName)
	err := new(recordstore.StoreContents).Load(store, string([]byte{recordstore.StoreFormat + 1}))
	if !errors.Is(err, feature.ErrNewer) {
		t.Errorf("the error is %v", err)
	}
}

package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// A shard has no version of a specification before its first instance there.
func TestAForgottenSpecificationLeavesNoLostSteps(t *testing.T) {
	for _, name := range []string{"order", "not-on-this-shard"} {
		w := newTeams(t, FeatureLevel)
		w.Do(early("s", "pay", "never", name))
		w.Do(early("other", "pay", "never", "loan"))
		w.endHolds()
		if n := w.lostIn(name); n != 1 {
			t.Fatalf("%s has %d lost steps", name, n)
		}
		drop := dropCommand(SpecKey{Namespace: "default", Name: name, Version: 1})
		drop.GetDropSpecification().DeletedAt = w.Now.UnixNano()
		w.Do(drop)
		if own, other := w.lostIn(name), w.lostIn("loan"); own != 0 || other != 1 {
			t.Errorf("after %s is forgotten it has %d lost steps, and loan has %d", name, own, other)
		}
	}
}

// The caller has the grant writer:*/ghost, and no namespace has that specification.
func TestLostStepsOfSpecificationsThatDoNotExistAreBounded(t *testing.T) {
	const most = 5 * ledger.MaxNamed
	w := newTeams(t, FeatureLevel)
	lose := func(n int, where func(i int) (namespace, action string)) {
		var steps, ends []*statev1.Command
		for i := range n {
			namespace, action := where(i)
			key := Key{Namespace: namespace, ID: fmt.Sprint(action, i)}
			steps = append(steps, stepCommand(key, action, "paid", &statev1.Step{RequestId: "s", After: []string{"never"}, Specs: []string{"ghost"}}))
			ends = append(ends, Due{Ref: StepRef{Key: key}, Held: true}.Command())
		}
		w.Entry(steps...)
		w.Now = w.Now.Add(spec.DefaultCauseTimeout + time.Second)
		w.Entry(ends...)
	}
	size := func() (entries int, steps uint64) {
		for e := range w.s.judge.Ledger.All() {
			if onlyInAccounts(e) { // TestRefusalsFillNoMemory has their bound
				continue
			}
			entries++
			steps += e.Count
		}
		return entries, steps
	}

	lose(2*ledger.MaxNamed, func(i int) (string, string) { return fmt.Sprint("few-", i%10), fmt.Sprint("action-", i) })
	if entries, _ := size(); entries > ledger.MaxNamed+10 || w.lostIn("order") != 0 {
		t.Errorf("many actions: %d entries, and order has %d lost steps", entries, w.lostIn("order"))
	}
	lose(most, func(i int) (string, string) { return fmt.Sprint("many-", i), "pay" })
	if entries, steps := size(); entries > most+1 || steps != 2*ledger.MaxNamed+most {
		t.Errorf("many namespaces: %d entries count %d steps", entries, steps)
	}

	w.Do(early("s", "pay", "never", "order"))
	w.endHolds()
	if entries, _ := w.s.Ledger("default", "order"); entries[0].Spec != "order" || entries[0].Transition.Action != "pay" {
		t.Errorf("a specification that exists gets the entry %v", entries[0].Key)
	}
}

func TestAShardForgetsWhatCameBeforeTheDeletion(t *testing.T) {
	w := newTills(t, byName)
	deviate := func(action string) {
		key := Key{Namespace: "default", ID: action}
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
	w.Now = w.Now.Add(DedupeWindow)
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

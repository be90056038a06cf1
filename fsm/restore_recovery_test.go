package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

func recoverCommand(id int64) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_Recover{Recover: &statev1.Recover{Id: id}}}
}

func TestARecoveryIsARestore(t *testing.T) {
	const excused = "(lacks) (excused)"
	playRentals(t, feature.Recovery, []rentalCase{
		{"a lost step", "rental", "begin; recover; close t=11m", excused, "close"},
		{"a timeout", "rental", "begin; recover; wait", excused, "timeout"},
		{"a lost beginning", "rental", "recover; pay id=1 after=__initialisation__; wait", "", "lost_step"},
		{"the lost beginning of a held step", "rental", "pay id=1 after=__initialisation__; recover; wait", "", "lost_step"},
		{"a second recovery", "rental", "recover; begin; recover; close t=11m", excused, "close"},
		{"not a later instance", "rental", "recover; begin; close t=11m", "close", ""},
		{"not a later fault", "rental", "begin; recover; pay; pay; insure; insure; lend; wait", "back once pay (lacks)", ""},
		{"not a finished instance", "errand", "begin; pay; close; recover", "", ""},
	})
}

func TestARecoveryMarksInBoundedEntries(t *testing.T) {
	const instances = 2*recoveredRecords + 7
	begin := func(r *rental, i int) {
		r.apply(timedLine(args{Scenario: &scenario{T: t, Now: r.now}, Words: []string{"init", fmt.Sprint(i), "rental:1", "t=1s"}}, r.shard))
	}
	marks := func(r *rental) (n int) {
		for i := range instances {
			n += len(r.shard.records.Peek(Key{Namespace: "default", ID: fmt.Sprint(i)}).Live.Missing)
		}
		return n
	}
	// One replica has half of its records only in the cache. The other starts from a snapshot before each entry.
	cached, restarted := newRental(t, "rental", feature.Recovery), newRental(t, "rental", feature.Recovery)
	both := []*rental{cached, restarted}
	for _, r := range both {
		r.shard.SetCacheBytes(memoryCacheBytes)
		for i := range instances {
			begin(r, i)
			if i != instances/2 {
				continue
			}
			if _, err := r.shard.Checkpoint(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for entry := 1; entry <= 4; entry++ { // the last one is a repetition
		snapshot := machinetest.Dump(t, restarted.shard)
		restarted.shard = NewShard()
		if err := restarted.shard.Restore(bytes.NewReader(snapshot)); err != nil {
			t.Fatal(err)
		}
		for _, r := range both {
			r.apply(recoverCommand(1))
			begin(r, -entry)
		}
		if !bytes.Equal(machinetest.Dump(t, cached.shard), machinetest.Dump(t, restarted.shard)) {
			t.Fatalf("the replicas differ after entry %d", entry)
		}
		want := min(entry*recoveredRecords, instances)
		if got := marks(cached); got != want {
			t.Fatalf("%d marks after entry %d, want %d", got, entry, want)
		}
		_, begun := cached.shard.Instance(Key{Namespace: "default", ID: fmt.Sprint(-entry)})
		due, _ := cached.shard.Due(cached.now.Add(3*time.Hour), 1)
		open := want == instances
		if got := [3]bool{cached.shard.CheckLoaded() == nil, begun, len(due) > 0}; got != [3]bool{open, open, open} {
			t.Fatalf("after entry %d, reads, steps and timers are served: %v", entry, got)
		}
	}
}

func TestTheChildOfARecoveredShardKnowsOfTheLoss(t *testing.T) {
	r := newRental(t, "rental", feature.Recovery)
	r.play("recover")
	r.apply(&statev1.Command{Kind: &statev1.Command_SplitShard{SplitShard: &statev1.Split{Parent: 1, Child: 2, First: 1, End: ring.Slots}}})
	if err := r.shard.Divide(2); err != nil {
		t.Fatal(err)
	}
	r.play("pay id=1 after=__initialisation__; wait")
	entries, _ := r.shard.Ledger("default", "")
	if len(entries) != 1 || ledger.Outcome(entries[0].Reason) != ledger.BeginningLost {
		t.Errorf("the child has counted %v", entries)
	}
}

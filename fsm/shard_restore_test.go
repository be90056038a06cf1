package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// A restored shard needs no more memory than the one that was backed up.
func TestRestoredRecordsArePacked(t *testing.T) {
	s := NewShard()
	s.applyFollowRestore(&statev1.Restore{Revision: 1, Phase: statev1.RestorePhase_RESTORE_PHASE_LOADING})
	records := &statev1.RestoredRecords{}
	for i := range 2000 {
		tombstone := &statev1.InstanceRecord{Key: &statev1.Key{Namespace: "default", Id: fmt.Sprint(i)}}
		records.Records = append(records.Records, &statev1.Record{Kind: &statev1.Record_Instance{Instance: tombstone}})
	}
	data, err := proto.Marshal(records)
	if err != nil {
		t.Fatal(err)
	}
	payload := &statev1.Payload{Source: &statev1.Payload_Inline{Inline: data}}
	if res := s.applyRestoreRecords(&statev1.RestoreRecords{Revision: 1, Payload: payload}); res.Err != nil {
		t.Fatal(res.Err)
	}
	s.endEntry()
	if open := openRecords(s); s.records.Len() != 2000 || open > 0 {
		t.Errorf("%d of %d records are open", open, s.records.Len())
	}
}

// The reports of a backup outlast a snapshot, and appear once, and only when the restore is complete.
func TestRestoredReportsAppearAtTheEnd(t *testing.T) {
	records := &statev1.RestoredRecords{}
	for _, at := range []int64{20, 10} {
		report := &statev1.ReportRecord{Id: 7, Time: at, Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Revisable: true}
		records.Records = append(records.Records, &statev1.Record{Kind: &statev1.Record_Report{Report: report}})
	}
	data, err := proto.Marshal(records)
	if err != nil {
		t.Fatal(err)
	}
	payload := &statev1.Payload{Source: &statev1.Payload_Inline{Inline: data}}
	for end, want := range map[statev1.RestorePhase]string{
		statev1.RestorePhase_RESTORE_PHASE_COMPLETE: "1 at 10; 2 at 20; ", statev1.RestorePhase_RESTORE_PHASE_CANCELLED: "",
	} {
		s := NewShard()
		s.applyFollowRestore(&statev1.Restore{Revision: 1, Phase: statev1.RestorePhase_RESTORE_PHASE_LOADING})
		for range 2 {
			if res := s.applyRestoreRecords(&statev1.RestoreRecords{Revision: 1, Payload: payload}); res.Err != nil {
				t.Fatal(res.Err)
			}
		}
		s.endEntry()
		s = restored(t, s)
		if early := s.Reports(0, reports.Filter{}, 10).Reports; len(early) > 0 {
			t.Errorf("the shard has reports while it loads: %v", early)
		}
		s.applyFollowRestore(&statev1.Restore{Revision: 2, Phase: end})
		got := ""
		for _, r := range s.Reports(0, reports.Filter{}, 10).Reports {
			got += fmt.Sprintf("%d at %d; ", r.GetId(), r.GetTime())
		}
		if got != want {
			t.Errorf("after %v the reports are %q, want %q", end, got, want)
		}
	}
}

func TestASecondRestoreDoesNotLengthenAHold(t *testing.T) {
	const outage = 72 * time.Hour
	for level, want := range map[uint32]time.Duration{feature.HeldAnew - 1: outage + 10*time.Minute, feature.HeldAnew: 10 * time.Minute} {
		l, s := newShardLog(t)
		l.Level = level
		l.Do(stepCommand(key1, "pay", "paid", &statev1.Step{After: []string{"missing"}}))
		for range 2 {
			l.Now = l.Now.Add(outage)
			l.Entry()
			s.resumeAfterRestore(&ModeResult{})
		}
		if got := s.Held(key1)[0].Until.Sub(l.Now); got != want {
			t.Errorf("level %d: the step waits for another %v, want %v", level, got, want)
		}
	}
}

// The second step came from a clock that was an hour ahead. Once both steps seem to be ahead, a replay finds a timeout between them.
func TestAReplayAfterAResetFindsNoNewTimeout(t *testing.T) {
	for level, want := range map[uint32]string{feature.ReplayAfterReset - 1: "true", feature.ReplayAfterReset: "false"} {
		w := newTillsAt(t, level, byName+"transition_timeout: 6m\n")
		w.begin("a")
		put := func(happened time.Duration) {
			cmd := w.command("a", "put")
			cmd.GetStep().EventTime = base.Add(happened).UnixNano()
			w.Do(cmd)
		}
		put(0)
		put(time.Hour)

		w.Now = base.Add(-time.Hour)
		w.s.machine.Now = w.Now.UnixNano()
		w.s.restore.set(&statev1.Restore{SetBackFrom: base.UnixNano()}, w.s.machine.Now)
		for seq := range uint64(3) {
			w.s.loadRecord(machine.Key{Namespace: "default", ID: "a"}).Live.History.At(seq + 1).Time = w.s.machine.Now
		}
		put(-time.Hour - time.Millisecond)
		second, _ := w.view("a").Step(2)
		w.want(fmt.Sprint("timed out at level ", level), second.TimedOut, want)
	}
}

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

func TestARecoveryIsCountedBeyondItsInstances(t *testing.T) {
	for level, want := range map[uint32]uint64{feature.RestoredGone - 1: 0, feature.RestoredGone: 1} {
		r := newRental(t, "rental", level)
		play := func(words ...string) {
			r.apply(timedLine(args{Scenario: &scenario{T: t, Now: r.now}, Words: words}, r.shard))
		}
		play("init", "before", "rental:1", "t=1s")
		r.apply(recoverCommand(1))
		play("init", "after", "rental:1", "t=1s")
		play("delete", "before")
		play("delete", "after")
		var got uint64
		entries, _ := r.shard.Ledger("default", "rental")
		for _, e := range entries {
			if outcome, _ := e.Outcome(); outcome == ledger.RestoredGone && e.Last == r.shard.restore.Ended {
				got += e.Count
			}
		}
		if got != want || r.shard.liveCount != 0 {
			t.Errorf("level %d: %d instances are counted and %d left, want %d and none", level, got, r.shard.liveCount, want)
		}
	}
}

func TestARecoveryMarksInBoundedEntries(t *testing.T) {
	long.InGate(t)
	const instances = 2*maxRecoverRecords + 7
	begin := func(r *rental, i int) {
		r.apply(timedLine(args{Scenario: &scenario{T: t, Now: r.now}, Words: []string{"init", fmt.Sprint(i), "rental:1", "t=1s"}}, r.shard))
	}
	marks := func(r *rental) (n int) {
		for i := range instances {
			n += len(r.shard.records.Peek(machine.Key{Namespace: "default", ID: fmt.Sprint(i)}).Live.Missing)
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
		want := min(entry*maxRecoverRecords, instances)
		if got := marks(cached); got != want {
			t.Fatalf("%d marks after entry %d, want %d", got, entry, want)
		}
		_, begun := cached.shard.Instance(machine.Key{Namespace: "default", ID: fmt.Sprint(-entry)})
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

//go:build e2e && linux

package postgres

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

// counters has rows whose state counts their updates, about 20 on a page, in two partitions.
const counters = `create table t (id int primary key, state int, filler text) partition by range (id);
	create table low partition of t for values from (0) to (500); create table high partition of t default;
	insert into t select g, 0, repeat('f', 350) from generate_series(1, 1000) g;` + published

// wantCounted checks that each row has its instance, and that every judged step adds one.
func (f *fixture) wantCounted(unjudged int) {
	f.Helper()
	f.settle()
	histories := f.histories()
	for line := range strings.Lines(f.sql("select id, state from t")) {
		row := strings.Fields(line)
		history, last := histories[row[0]], -1
		for state := range strings.FieldsSeq(history) {
			var n int
			if _, err := fmt.Sscan(strings.TrimPrefix(state, "~"), &n); err != nil || state[0] != '~' && n != last+1 {
				f.Fatalf("%s has the history %q", row[0], history)
			}
			last = n
		}
		if fmt.Sprint(last) != row[1] || strings.Count(history, "~") > unjudged {
			f.Fatalf("%s is in state %s, and has the history %q", row[0], row[1], history)
		}
		delete(histories, row[0])
	}
	if len(histories) > 0 {
		f.Errorf("instances without rows: %v", histories)
	}
}

// interrupt reads 150 records at a time, with changes in between, until the slot has its plain name.
func (f *fixture) interrupt(random *rand.Rand) (starts int) {
	for ; f.slotNames() != "spex_"+f.name; starts++ {
		if starts > 40 {
			f.Fatal("the snapshot does not come to an end")
		}
		f.setRoom(150)
		r := f.start()
		await(f.T, "the sink to be full", func() bool { return f.blocked() || f.slotNames() == "spex_"+f.name })
		r.stop()
		// VACUUM makes room, so that updated rows also move to pages that have been read.
		f.sql(fmt.Sprintf(`delete from t where id %% 211 = %d; update t set state = state + 1 where id %% 97 = %d; update t set state = state + 1 where id %% 97 = %[2]d;
			insert into t select max(id) + 1000, 0 from t`, 1+random.IntN(100), random.IntN(97)))
		if f.sql("vacuum t"); starts == 4 {
			f.sql("vacuum full t")
		}
	}
	f.setRoom(-1)
	f.start()
	return starts
}

func TestAnInterruptedSnapshotGoesOn(t *testing.T) {
	f := newFixture(t, shared, counters)
	random := rand.New(rand.NewPCG(1, 2))
	if starts := f.interrupt(random); starts < 5 || strings.Contains(f.logged(), "gap") {
		t.Errorf("%d starts", starts)
	}
	f.wantCounted(1)
}

func TestAnInterruptedResyncGoesOn(t *testing.T) {
	f := newFixture(t, shared, counters)
	r := f.start()
	f.settle()
	r.stop()
	_, err := f.dropSlot()
	must(t, err)
	f.sql("update t set state = 10; delete from t where id % 100 = 0")
	if starts := f.interrupt(rand.New(rand.NewPCG(3, 4))); starts < 5 {
		t.Errorf("%d starts", starts)
	}
	f.wantCounted(2)
}

func TestEveryChangeDuringTheSnapshotIsJudged(t *testing.T) {
	f := newFixture(t, shared, counters)
	f.setRoom(100)
	f.start()
	await(t, "the sink to be full", f.blocked)
	// While it waits for Spex, the snapshot is in no migration's way.
	f.sql("set lock_timeout = '20s'; lock table t in access exclusive mode; update t set state = 1")
	f.setRoom(-1)
	f.wantCounted(1)
	for id, history := range f.histories() {
		if history != "~0 1" {
			t.Fatalf("%s has the history %q", id, history)
		}
	}
}

func TestTheSnapshotDoesNotKeepVacuumWaiting(t *testing.T) {
	f := newFixture(t, shared, counters)
	f.url += "&idle_in_transaction_session_timeout=1s"
	f.setRoom(300)
	f.start()
	await(t, "the sink to be full", f.blocked)
	f.awaitSQL("not exists (select from pg_stat_activity where datname = current_database() and xact_start < now() and state like 'idle in%')")
	f.setRoom(-1)
	f.wantCounted(1)
	f.wantText(f.logged(), "resumed=true")
}

func TestATableThatIsRewrittenDuringTheSnapshotIsReadAgain(t *testing.T) {
	f := newFixture(t, shared, counters)
	f.setRoom(100)
	f.start()
	await(t, "the sink to be full", f.blocked)
	f.sql("alter table t alter state type int8") // older snapshots find it empty
	f.setRoom(-1)
	f.wantCounted(1)
}

func TestAKillBetweenCopyingAndDroppingTheSlot(t *testing.T) {
	f := newFixture(t, shared, counters)
	f.setRoom(900)
	r := f.start()
	await(t, "the sink to be full", f.blocked)
	r.stop()
	c, err := f.config.withDefaults(f.name)
	must(t, err)
	f.sql(fmt.Sprintf("select pg_copy_logical_replication_slot('%s', '%s')", f.slotNames(), c.nameOf(progress{})))
	f.setRoom(-1)
	f.start()
	f.wantCounted(1)
	records := f.taken()
	if len(records) > 1100 || records[len(records)-1].Kind != source.Snapshot || f.slotNames() != c.Slot {
		t.Errorf("%d records, and the slots %q", len(records), f.slotNames())
	}
}

func TestAResumedSnapshotMeetsTheBadRowsAgain(t *testing.T) {
	f := newFixture(t, shared, plainTable+published+"insert into t values (0, 'bad'); insert into t select g, 'a' from generate_series(1, 2000) g")
	f.setRoom(1500)
	r := f.start()
	await(t, "the sink to be full", f.blocked)
	r.stop()
	f.setRoom(-1)
	f.start()
	f.settle()
	f.wantText(f.logged(), "resumed=true", "skipped=1")
}

//go:build e2e && linux

package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

const rowsOfT = "insert into t values (1, 'a'), (2, 'a'), (3, 'a');"

// each runs statements in transactions of their own.
func (f *fixture) each(statements string) {
	f.Helper()
	for statement := range strings.SplitSeq(statements, ";") {
		f.sql(statement)
	}
}

func (f *fixture) wantGaps(r *run, n int, reason string) {
	f.Helper()
	if status := r.now(); status.Gaps != n || !strings.Contains(status.GapReason, reason) {
		f.Errorf("status %+v, want %d gaps with %q", status, n, reason)
	}
}

// Each migration brings row 1 from a to b without a record. The step from b to c must not be judged as one from a.
func TestAChangeWithoutARecordIsAGap(t *testing.T) {
	const (
		toB  = "update t set state = 'b' where id = 1;"
		enum = "create type e as enum ('a', 'x'); create table t (id int primary key, state e);"
	)
	for name, c := range map[string]struct{ setup, migration, reason, rest string }{
		"a replaced table": {setup: plainTable + "create publication p for all tables;", reason: "replaced by another",
			migration: "create table u (like t including all); insert into u table t; update u set state = 'b' where id = 1; drop table t; alter table u rename to t"},
		"out of the publication": {setup: plainTable + published, reason: "has left the publication",
			migration: "alter publication p drop table t;" + toB + "alter publication p add table t"},
		"out of the published schema": {setup: plainTable + "create schema s; create publication p for tables in schema public;", reason: "has left the publication",
			migration: "alter table t set schema s; update s.t set state = 'b' where id = 1; alter table s.t set schema public"},
		"no updates published": {setup: plainTable + published, reason: "settings of the publication",
			migration: "alter publication p set (publish = 'insert');" + toB + "alter publication p set (publish = 'insert, update, delete, truncate')"},
		"a new publication": {setup: plainTable + published, reason: "publication was dropped",
			migration: "drop publication p;" + toB + strings.TrimSuffix(published, ";")},
		"a rewrite": {setup: plainTable + published, reason: "table rewritten",
			migration: "alter table t alter state type text using case id when 1 then 'b' else state end"},
		"a rewrite of partitions": {setup: "create table t (id int primary key, state text) partition by list (id); create table t0 partition of t default;" + published,
			reason: "table rewritten", migration: "alter table t alter state type text using case id when 1 then 'b' else state end"},
		"a replaced column": {setup: plainTable + published, reason: "column state of public.t was replaced", rest: "2:~a ~b 3:~a ~b",
			migration: "alter table t drop state, add state text default 'b'"},
		"a renamed value": {setup: enum + published, reason: "was renamed", rest: "2:~a ~b 3:~a ~b",
			migration: "alter type e rename value 'a' to 'b'; alter type e rename value 'x' to 'c'"},
	} {
		for _, when := range []string{"running", "down"} {
			t.Run(name+", "+when, func(t *testing.T) {
				f := newFixture(t, shared, c.setup+rowsOfT)
				f.unhurried = true // so only the stream can tell in time
				r := f.start()
				f.settle()
				f.sql("update t set state = state where id = 3") // the stream has described the table
				if f.settle(); when == "down" {
					r.stop()
				}
				f.sql("begin;" + c.migration + "; commit")
				if f.sql("update t set state = 'c' where id = 1"); when == "down" {
					r = f.start()
				}
				f.awaitLog("the gap is closed")
				if c.rest == "" {
					c.rest = "2:~a 3:~a"
				}
				f.wantHistories("map[1:~a ~c " + c.rest + "]")
				f.wantGaps(r, 1, c.reason)
				// The instances still belong to the table.
				f.sql("truncate t")
				f.wantHistories("map[]")
			})
		}
	}
}

// The stream misses the publication before queries see that it was replaced. A synchronous standby that is away keeps that window open.
func TestANewPublicationIsAGapAlthoughItIsNotVisibleYet(t *testing.T) {
	f := newFixture(t, ownServer(t, "synchronous_standby_names=away", "synchronous_commit=local"), threeRows)
	f.unhurried = true
	r := f.start()
	f.settle()
	migration := "set synchronous_commit = on; drop publication p; update t set state = 'b' where id = 1;" + published
	commit := f.holdOpen(migration).Exec(t.Context(), "commit")
	await(t, "the reader to meet the commit", func() bool {
		return r.ended() || strings.Contains(f.logged(), "waiting for a commit to become visible")
	})
	f.sql("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
	must(t, commit.Close())
	if r.ended() {
		t.Fatal(r.err)
	}
	f.awaitLog("the gap is closed")
	f.wantHistories("map[1:~a ~b 2:~a 3:~a]")
	f.wantGaps(r, 1, "publication was dropped")
}

func TestAGapIsNoticedWithoutALaterChange(t *testing.T) {
	f := newFixture(t, shared, threeRows)
	r := f.start()
	f.settle()
	f.setRoom(0)
	f.sql("update t set state = 'b' where id = 3")
	await(t, "the change", f.blocked)
	f.sql("alter table t alter state type text using case id when 1 then 'b' else state end")
	f.setRoom(-1)
	f.awaitLog("the gap is closed")
	f.wantHistories("map[1:~a ~b 2:~a 3:~a b]")
	f.wantGaps(r, 1, "rewritten")
}

func TestOtherMigrationsAreNoGap(t *testing.T) {
	f := newFixture(t, shared, "create type e as enum ('a'); create table t (id int primary key, state e, note int); create table u (id int primary key);"+published+rowsOfT)
	want := "~a"
	for i, migration := range []string{
		"vacuum full t; cluster t using t_pkey; vacuum full pg_attribute",
		"alter table t alter note type text using note + 1; alter table t add more float default random()",
		"alter table t alter state set not null; alter table t replica identity full; create index on t (state)",
		"alter publication p set table t, u; alter publication p drop table u; alter publication p set (publish_via_partition_root = false)",
	} {
		r := f.start()
		f.settle()
		r.stop()
		f.each(fmt.Sprintf("%s; alter type e add value 's%d'; update t set state = 's%[2]d' where id = 1", migration, i))
		r = f.start()
		want += fmt.Sprint(" s", i)
		f.wantHistories("map[1:" + want + " 2:~a 3:~a]")
		f.wantGaps(r, 0, "")
		r.stop()
	}
}

const (
	secondTable = "create table u (id int primary key, state text); insert into u values (7, 'x'), (8, 'x');"
	addSecond   = "alter publication p add table u"
)

func TestANewTableIsReadWithoutAGap(t *testing.T) {
	for _, earlier := range []string{"this release", "a release without memos"} {
		t.Run("after "+earlier, func(t *testing.T) {
			f := newFixture(t, shared, threeRows+secondTable)
			f.forgetful = earlier != "this release"
			r := f.start()
			f.settle()
			r.stop()
			f.forgetful, f.config.Tables = false, []string{"t", "u"}
			f.each("update t set state = 'b' where id = 1; update t set state = 'c' where id = 1")
			message := f.failure(f.start())
			if f.repair(message); strings.Contains(message, "drop-slot") {
				t.Errorf("the check says: %s", message)
			}
			f.setRoom(3) // the two changes, and one row
			r = f.start()
			await(t, "the rows", f.blocked)
			r.stop()
			f.sql("update t set state = 'b' where id = 2")
			f.setRoom(-1)
			r = f.start()
			f.settle()
			f.sql("update u set state = 'y' where id = 7")
			f.wantHistories("map[1:~a b c 2:~a b 3:~a 7:~x y 8:~x]")
			f.wantGaps(r, 0, "")
		})
	}
}

func TestATableThatWasOutOfTheMappingHasAGap(t *testing.T) {
	f := newFixture(t, shared, threeRows+secondTable+addSecond)
	var r *run
	for i, tables := range [][]string{{"t", "u"}, {"t"}, {"u", "t"}} {
		f.config.Tables = tables
		r = f.start()
		if f.settle(); i == 1 {
			f.sql("update u set state = 'y' where id = 7")
			f.settle()
		}
		r.stop()
	}
	if got := fmt.Sprint(f.histories()); got != "map[1:~a 2:~a 3:~a 7:~x ~y 8:~x]" {
		t.Errorf("histories %s", got)
	}
	f.wantGaps(r, 1, "public.u was not in the mapping")
}

func TestTheRowsAreReadAgainForANewSeed(t *testing.T) {
	f := newFixture(t, shared, threeRows)
	f.forgetful = true
	for _, c := range []struct {
		seeds          []uint32
		rows           int
		before, seeded string
	}{
		{rows: 3},
		{rows: 0}, // the slot of a release without memos
		{seeds: []uint32{1}, rows: 3, before: "[]", seeded: "[1]"},
		{seeds: []uint32{1}, rows: 0, seeded: "[1]"},
		{seeds: []uint32{1, 2}, rows: 3, before: "[1]", seeded: "[1 2]"},
		{seeds: []uint32{2}, rows: 0, seeded: "[2]"},
		{seeds: []uint32{1, 2}, rows: 3, before: "[2]", seeded: "[1 2]"},
	} {
		f.seeds = c.seeds
		taken := len(f.taken())
		if c.before != "" {
			f.setRoom(0)
		}
		r := f.start()
		if c.before != "" {
			if await(t, "the rows", f.blocked); fmt.Sprint(f.memo().Seeds) != c.before {
				t.Errorf("%+v: while the rows are read, the memo has %v", c, f.memo().Seeds)
			}
			f.setRoom(-1)
		}
		f.settle()
		r.stop()
		if rows := f.taken()[taken:]; len(rows) != c.rows || c.rows > 0 && rows[0].Kind != source.Snapshot || c.seeded != "" && fmt.Sprint(f.memo().Seeds) != c.seeded {
			t.Errorf("%+v: %d records, and the memo has %v", c, len(rows), f.memo().Seeds)
		}
		f.wantGaps(r, 0, "")
		f.forgetful = false
	}
}

func TestTwoDatabasesUnderOneNameLeaveEachOtherAlone(t *testing.T) {
	f := newFixture(t, shared, threeRows)
	other := newFixture(t, shared, plainTable+published+"insert into t values (7, 'x')")
	other.spex = f.spex
	for _, one := range []*fixture{f, other, f} {
		r := one.start()
		one.settle()
		r.stop()
	}
	r := f.start()
	f.sql("update t set state = 'b' where id = 1")
	f.wantHistories("map[1:~a b 2:~a 3:~a 7:~x]")
	f.wantGaps(r, 0, "")
}

func TestAnAttachedPartitionWithRowsIsAGap(t *testing.T) {
	f := newFixture(t, shared, "create table t (id int primary key, state text) partition by range (id); create table t0 partition of t for values from (0) to (10);"+
		"create table t1 (like t including all); create table t2 (like t including all); insert into t2 values (25, 'a'); analyze t2;"+published)
	r := f.start()
	f.settle()
	f.sql("alter table t attach partition t1 for values from (10) to (20); create table t3 partition of t for values from (30) to (40)")
	f.sql("insert into t values (1, 'a'), (35, 'a')")
	f.wantHistories("map[1:a 35:a]")
	f.wantGaps(r, 0, "")
	f.sql("alter table t attach partition t2 for values from (20) to (30)")
	f.awaitLog("the gap is closed")
	f.wantHistories("map[1:a 25:~a 35:a]")
	f.wantGaps(r, 1, "a partition with rows was attached")
}

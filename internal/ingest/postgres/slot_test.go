//go:build e2e && linux

package postgres

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
)

const threeRows = plainTable + published + "insert into t values (1, 'a'), (2, 'a'), (3, 'a'); create table other (n int);"

func (f *fixture) dropSlot() (Dropped, error) {
	return DropSlot(context.Background(), f.config, f.name, func(string) string { return f.url })
}

func (f *fixture) wantHistories(want string) {
	f.Helper()
	f.settle()
	if got := fmt.Sprint(f.histories()); got != want {
		f.Errorf("histories %s, want %s", got, want)
	}
}

func TestTheSlotMovesWhileItsTablesAreIdle(t *testing.T) {
	f := newFixture(t, shared, threeRows)
	f.start()
	f.settle()
	end := f.sql("insert into other select generate_series(1, 1000); select pg_current_wal_insert_lsn()")
	await(t, "the slot to release the WAL", func() bool {
		f.sql("checkpoint")
		return f.sql("select restart_lsn >= '"+end+"' from pg_replication_slots where database = current_database()") == "t"
	})
}

func TestWhileSpexIsDown(t *testing.T) {
	f := newFixture(t, ownServer(t, "max_slot_wal_keep_size=32MB"), threeRows)
	f.url += "&wal_sender_timeout=3s"
	r := f.start()
	f.settle()
	sender := f.sql("select active_pid from pg_replication_slots")
	f.setRoom(0)
	end := f.sql("update t set state = 'b' where id = 1; select pg_current_wal_insert_lsn()")
	await(t, "the change", f.blocked)
	// The connection outlasts the server's patience, and nothing is confirmed.
	f.awaitSQL("reply_time > '" + f.sql("select now() + '3.5s'") + "' from pg_stat_replication where pid = " + sender)
	f.awaitSQL("confirmed_flush_lsn <= '" + end + "' from pg_replication_slots")
	for !strings.Contains(f.logged(), "near max_slot_wal_keep_size") {
		f.sql("select pg_logical_emit_message(true, '', repeat('x', 2000000))")
		lag := f.sql("select pg_current_wal_lsn() - confirmed_flush_lsn from pg_replication_slots")
		await(t, "a lag of "+lag, func() bool {
			return r.now().LagUnit == source.Bytes && f.sql(fmt.Sprint("select ", r.now().Lag, " >= ", lag)) == "t"
		})
	}
	f.wantText(f.logged(), "may fill the database's disk")
	// A server waits for its readers before it shuts down.
	must(t, f.server.Stop(syscall.SIGINT))
	await(t, "the outage", func() bool { return r.now().Err != nil })
	f.setRoom(-1)
	must(t, f.server.Start())
	await(t, "the change", func() bool { return strings.HasSuffix(f.histories()["1"], "b") })
}

func TestACrashOfTheServerLosesNothing(t *testing.T) {
	f := newFixture(t, ownServer(t), threeRows)
	r := f.start()
	f.settle()
	f.sql("update t set state = 'b' where id = 1; update t set state = 'c' where id = 1")
	f.settle()
	f.setRoom(0)
	f.sql("update t set state = 'd' where id = 1")
	must(t, f.server.Stop(syscall.SIGKILL))
	await(t, "the outage", func() bool { return r.now().Err != nil })
	f.setRoom(-1)
	must(t, f.server.Start())
	f.wantHistories("map[1:~a b c d 2:~a 3:~a]")
	if status := r.now(); status.Err != nil || status.Gaps != 0 {
		t.Errorf("status %+v", status)
	}
}

func TestAGapIsClosedWithoutVerdicts(t *testing.T) {
	const meanwhile = "update t set state = 'z' where id = 1; delete from t where id = 2; insert into t values (4, 'y');"
	check := func(f *fixture, r *run, reason string) {
		f.awaitLog("the gap is closed")
		f.sql("update t set state = 'b' where id = 3")
		f.wantHistories("map[1:~a ~z 3:~a b 4:~y]")
		if f.wantText(f.logged(), reason, "deleted_meanwhile=1"); r.now().Gaps != 1 {
			f.Errorf("status %+v", r.now())
		}
	}
	t.Run("the slot vanishes while ingest is down", func(t *testing.T) {
		f := newFixture(t, shared, threeRows)
		r := f.start()
		f.settle()
		r.stop()
		_, err := f.dropSlot()
		must(t, err)
		f.sql(meanwhile)
		check(f, f.start(), "it was dropped")
	})
	t.Run("the server gives the slot up while Spex is down", func(t *testing.T) {
		f := newFixture(t, ownServer(t, "max_slot_wal_keep_size=16MB"), threeRows)
		r := f.start()
		f.settle()
		f.setRoom(0)
		f.sql(meanwhile)
		await(t, "the change", f.blocked)
		for range 4 {
			f.sql("insert into other values (1); select pg_switch_wal()")
		}
		f.sql("checkpoint")
		// It notices by itself, so that it holds nothing more.
		f.awaitLog("gap: changes were lost")
		f.setRoom(-1)
		check(f, r, "the server gave it up")
	})
	t.Run("a standby that lags is promoted", func(t *testing.T) {
		f := newFixture(t, ownServer(t), threeRows)
		standby, err := f.server.Standby()
		must(t, err)
		t.Cleanup(standby.Close)
		must(t, standby.Stop(syscall.SIGINT))
		f.url = strings.Replace(f.url, "127.0.0.1", "127.0.0.1:"+standby.Port+",127.0.0.1", 1)
		// So the positions that Spex has are beyond all that the standby will write.
		f.sql("insert into other values (1); select pg_switch_wal(); insert into other values (1); select pg_switch_wal()")
		r := f.start()
		f.settle()
		must(t, f.server.Stop(syscall.SIGQUIT))
		must(t, standby.Start())
		f.server = standby
		f.setRoom(0)
		f.sql("select pg_promote()")
		await(t, "the rows", f.blocked)
		r.stop()
		_, err = f.dropSlot()
		must(t, err)
		f.sql(meanwhile)
		f.setRoom(-1)
		check(f, f.start(), "did not survive a failover")
	})
}

func TestAFailoverSlotLeavesNoGap(t *testing.T) {
	if f := newFixture(t, shared, ""); f.sql("select current_setting('server_version_num')::int >= 170000") != "t" {
		t.Skip("NOT TESTED: failover slots need PostgreSQL 17, whose programs SPEX_POSTGRES_BIN can name")
	}
	f := newFixture(t, ownServer(t), threeRows)
	standby, err := f.server.Standby("hot_standby_feedback=on", "sync_replication_slots=on")
	must(t, err)
	t.Cleanup(standby.Close)
	onStandby := func(condition string) bool {
		rows, err := standby.Exec(f.name, "select "+condition)
		must(t, err)
		return fmt.Sprint(rows) == "[[t]]"
	}
	f.url = strings.Replace(f.url, "127.0.0.1", "127.0.0.1:"+standby.Port+",127.0.0.1", 1)
	r := f.start()
	await(t, "the slot on the standby", func() bool {
		f.sql("select pg_log_standby_snapshot()")
		return onStandby("synced and not temporary from pg_replication_slots")
	})
	f.setRoom(2)
	end := f.sql("begin; update t set state = 'b' where id = 1; update t set state = 'c' where id = 1; update t set state = 'd' where id = 1; commit; select pg_current_wal_lsn()")
	await(t, "the change on the standby", func() bool { return f.blocked() && onStandby("pg_last_wal_replay_lsn() >= '"+end+"'") })
	must(t, f.server.Stop(syscall.SIGQUIT))
	await(t, "the outage", func() bool { return r.now().Err != nil })
	f.setRoom(-1)
	f.server = standby
	f.sql("select pg_promote()")
	f.sql("update t set state = 'e' where id = 1")
	if f.wantHistories("map[1:~a b c d e 2:~a 3:~a]"); r.now().Gaps != 0 {
		t.Errorf("status %+v", r.now())
	}
}

func TestASecondCopyStandsBy(t *testing.T) {
	f := newFixture(t, shared, threeRows)
	f.setRoom(1)
	first := f.start()
	await(t, "the first copy to read rows", f.blocked)
	second := f.start()
	await(t, "the second to stand by", func() bool { return second.now().Standby })
	f.setRoom(-1)
	f.settle()
	if _, err := f.dropSlot(); err == nil || len(f.taken()) != 3 {
		t.Errorf("%d records, and dropping the slot gives %v", len(f.taken()), err)
	}
	first.stop()
	f.sql("update t set state = 'b' where id = 1")
	if f.wantHistories("map[1:~a b 2:~a 3:~a]"); second.now().Standby || second.now().Gaps != 0 {
		t.Errorf("status %+v", second.now())
	}
	second.stop()
	if dropped, err := f.dropSlot(); err != nil || fmt.Sprint(dropped.Slots) != "[spex_"+f.name+"]" || f.slotNames() != "" {
		t.Errorf("dropped %+v, %v", dropped, err)
	}
}

func TestOnlyACopyThatCouldWorkStandsBy(t *testing.T) {
	f := newFixture(t, shared, threeRows+"create table u (id int primary key); alter publication p add table u;")
	first := f.start()
	f.settle()
	for says, config := range map[string]Config{
		"There is no table misspelt": {Tables: []string{"t", "misspelt"}, Publication: "p"},
		"Publication p lacks":        {Tables: []string{"t", "other"}, Publication: "p"},
		"There is no publication q":  {Tables: []string{"t"}, Publication: "q"},
	} {
		f.config = config
		second := f.start()
		await(t, "the second copy to end or to report", func() bool { return second.ended() || second.status.Load() != nil })
		if status := second.status.Load(); status != nil {
			t.Fatalf("%+v: a copy that cannot work reports %+v", config, *status)
		}
		f.wantText(f.failure(second), says)
	}

	f.config = Config{Tables: []string{"t", "u"}, Publication: "p"}
	second := f.start()
	await(t, "the second copy to stand by", func() bool { return second.now().Standby })
	f.sql("drop table u")
	f.wantText(f.failure(second), "There is no table u")

	f.sql("update t set state = 'b' where id = 1")
	if f.wantHistories("map[1:~a b 2:~a 3:~a]"); first.ended() {
		t.Errorf("the first copy has ended: %v", first.err)
	}
}

func TestReadOnlyLeavesNothingAndDisturbsNobody(t *testing.T) {
	f := newFixture(t, shared, threeRows)
	f.start()
	f.settle()
	dry := *f
	dry.spex, dry.readOnly = &spex{instances: map[string]*instance{}, room: -1}, true
	r := dry.start()
	dry.awaitLog("following changes")
	f.sql("update t set state = 'b' where id = 1")
	const want = "map[1:~a b 2:~a 3:~a]"
	f.wantHistories(want)
	await(t, "the dry run to see the change", func() bool { return fmt.Sprint(dry.histories()) == want })
	r.stop()
	await(t, "its slot to go", func() bool { return f.slotNames() == "spex_"+f.name })
}

//go:build e2e && linux

package postgres

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/spexio/spex/internal/testkit/pgtest"
)

// memo returns the only one.
func (f *fixture) memo() (m memo) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, stored := range f.memos {
		must(f.T, json.Unmarshal(stored.Content, &m))
	}
	return m
}

// copyDisk returns a server with the present files, and restarts the one of the fixture.
func (f *fixture) copyDisk() *pgtest.Server {
	must(f.T, f.server.Stop(syscall.SIGINT))
	other, err := f.server.Copy()
	must(f.T, err)
	f.Cleanup(other.Close)
	must(f.T, f.server.Start())
	return other
}

// moveTo stops the server of the fixture, and puts one in its place that runs.
func (f *fixture) moveTo(other *pgtest.Server) {
	must(f.T, f.server.Stop(syscall.SIGINT))
	f.server, f.url = other, other.URL(f.name)
}

// readAll runs the source until it has all changes.
func (f *fixture) readAll() *run {
	f.Helper()
	r := f.start()
	f.settle()
	r.stop()
	return r
}

const skipWAL = "insert into other values (1); select pg_switch_wal();"

func TestChecksGoOnAfterTheDatabaseWentBack(t *testing.T) {
	for name, c := range map[string]struct {
		// slot is set if the backup has it, and timeline if each start from the backup begins timeline 2.
		slot, timeline, forgetful bool
		// meanwhile runs before the source meets the backup.
		meanwhile string
	}{
		"a base backup":                       {},
		"a timeline that is used twice":       {timeline: true},
		"a disk with the slot":                {slot: true},
		"a disk that has overtaken the first": {slot: true, meanwhile: strings.Repeat(skipWAL, 4)},
		"positions of a release without memo": {slot: true, forgetful: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, ownServer(t), threeRows)
			if f.forgetful = c.forgetful; c.slot {
				f.readAll()
			}
			restore := func(backup *pgtest.Server) {
				if f.moveTo(backup); c.timeline {
					must(t, backup.Follow(backup))
					f.sql("select pg_promote()")
				} else {
					must(t, backup.Start())
				}
			}
			backup := f.copyDisk()
			if c.timeline {
				restore(f.copyDisk())
			}
			f.readAll()
			f.each(skipWAL + skipWAL + "update t set state = 'b'; insert into t values (4, 'a')")
			f.readAll()
			restore(backup)
			f.each(c.meanwhile + "update t set state = 'x' where id = 3")
			f.forgetful = false
			r := f.readAll()
			f.wantGaps(r, 1, "lacks changes that Spex has read")
			f.sql("update t set state = 'c' where id = 2")
			r = f.start()
			f.wantHistories("map[1:~a b ~a 2:~a b ~a c 3:~a b ~x]")
			f.wantGaps(r, 0, "")
		})
	}
}

func TestASlotThatWentBackAloneIsNoGap(t *testing.T) {
	f := newFixture(t, shared, threeRows)
	f.readAll()
	own := "spex_" + f.name
	f.sql("select pg_copy_logical_replication_slot('" + own + "', 'earlier')")
	f.each("update t set state = 'b' where id = 1; update t set state = 'c' where id = 1")
	f.readAll()
	f.awaitSQL("not active from pg_replication_slots where slot_name = '" + own + "'")
	f.each(fmt.Sprintf("select pg_drop_replication_slot('%s'); select pg_copy_logical_replication_slot('earlier', '%[1]s'); select pg_drop_replication_slot('earlier')", own))
	f.sql("update t set state = 'd' where id = 1")
	r := f.start()
	f.wantHistories("map[1:~a b c d 2:~a 3:~a]")
	f.wantGaps(r, 0, "")
}

// The standby has the slot, as it has from version 17 on, since it is a copy of the disk.
func TestAFailoverToAStandbyThatIsBehindIsAGap(t *testing.T) {
	for reason, killed := range map[string]bool{"lacks changes that Spex has read": false, "did not live to say how far": true} {
		t.Run(reason, func(t *testing.T) {
			f := newFixture(t, ownServer(t), threeRows)
			f.readAll()
			standby := f.copyDisk()
			r := f.start()
			f.settle()
			locked(f.spex, func() bool { f.deaf = killed; return killed })
			f.each("update t set state = 'b' where id = 1; update t set state = 'c' where id = 1")
			f.settle()
			r.stop()
			f.deaf = false
			f.moveTo(standby)
			must(t, standby.Follow(standby))
			f.each("select pg_promote();" + skipWAL + "update t set state = 'b' where id = 1")
			r = f.start()
			f.wantHistories("map[1:~a b c ~b 2:~a 3:~a]")
			f.wantGaps(r, 1, reason)
			f.wantText(f.logged(), "If the former primary runs on as a standby")
		})
	}
}

func TestAServerThatSendsMoreThanItsStandbysHaveIsNamed(t *testing.T) {
	for warnings, srv := range map[int]server{1: {Version: 170000, Standbys: true}, 0: {Version: 170000, Standbys: true, Guarded: true}} {
		var f findings
		if f.checkServer(srv, 0); strings.Count(fmt.Sprint(f.warnings), "synchronized_standby_slots") != warnings {
			t.Errorf("%+v: %q", srv, f.warnings)
		}
	}
}

// A pair is a primary and a standby that change places.
type pair struct {
	*fixture
	standby *pgtest.Server
}

func newPair(t *testing.T) *pair {
	p := &pair{fixture: newFixture(t, ownServer(t, "wal_keep_size=256MB"), threeRows)}
	p.standby = p.copyDisk()
	must(t, p.standby.Follow(p.server))
	p.url = strings.Replace(p.url, "127.0.0.1", "127.0.0.1:"+p.standby.Port+",127.0.0.1", 1)
	return p
}

func (p *pair) switchOver() {
	p.awaitSQL("exists (select from pg_stat_replication where application_name <> 'spex_ingest' and state = 'streaming')")
	must(p.T, p.server.Stop(syscall.SIGINT))
	p.server, p.standby = p.standby, p.server
	p.sql("select pg_promote()")
	must(p.T, p.standby.Follow(p.server))
}

func TestASlotOnTheFormerPrimaryIsFound(t *testing.T) {
	p := newPair(t)
	r := p.start()
	p.settle()
	p.switchOver()
	p.awaitLog("the former primary still has the replication slot")
	p.settle()
	r.stop()
	former := "127.0.0.1:" + p.standby.Port
	p.wantText(p.logged(), "host="+former, "pg_drop_replication_slot('spex_"+p.name+"')")
	dropped, err := p.dropSlot()
	must(t, err)
	if left, err := p.standby.Exec(p.name, "select slot_name from pg_replication_slots"); err != nil || len(left) > 0 || fmt.Sprint(dropped.Standbys, dropped.Silent) != "["+former+"] []" {
		t.Errorf("dropped %+v, and left %v, %v", dropped, left, err)
	}
	must(t, p.standby.Stop(syscall.SIGQUIT))
	if dropped, err := p.dropSlot(); err != nil || fmt.Sprint(dropped.Silent) != "["+former+"]" {
		t.Errorf("with a host that is down: %+v, %v", dropped, err)
	}
}

func TestTheOldSlotAfterAFailbackIsAGap(t *testing.T) {
	for name, reads := range map[string]bool{"another slot was read meanwhile": true, "it cannot be decoded": false} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.readAll()
			p.switchOver()
			p.sql("update t set state = 'b' where id = 1")
			if !reads { // the rows of the catalog for that change are gone, also where the slot is
				p.each("vacuum full t; update t set state = 'b' where id = 1; vacuum full t; vacuum full pg_class")
				p.each("vacuum full t; select txid_current(); vacuum pg_class")
			} else {
				p.readAll()
			}
			p.switchOver()
			r := p.start()
			await(t, "the gap", func() bool { return r.now().Gaps > 0 })
			p.settle()
			p.sql("update t set state = 'c' where id = 1")
			p.wantHistories("map[1:~a ~b c 2:~a 3:~a]")
		})
	}
}

func TestInstancesStayWithTheirRowsThroughPgUpgrade(t *testing.T) {
	f := newFixture(t, ownServer(t), threeRows)
	// Its timeline is 2, and will be 1 again.
	must(t, f.server.Stop(syscall.SIGINT))
	must(t, f.server.Follow(f.server))
	f.sql("select pg_promote()")
	r := f.start()
	f.settle()
	must(t, f.server.Stop(syscall.SIGINT))
	r.stop()
	next, err := f.server.Upgrade()
	must(t, err)
	t.Cleanup(next.Close)
	f.moveTo(next)
	version := f.memo().Version
	for key, m := range f.memos { // the programs of an earlier version are not at hand
		m.Content = bytes.Replace(m.Content, fmt.Append(nil, `"Version":`, version), fmt.Append(nil, `"Version":`, version-10000), 1)
		f.memos[key] = m
	}
	f.sql("delete from t where id = 3")
	r = f.start()
	f.settle()
	f.sql("update t set state = 'b' where id = 1")
	if f.wantHistories("map[1:~a b 2:~a]"); version >= 170000 {
		f.wantGaps(r, 0, "")
	} else {
		f.wantGaps(r, 1, "did not survive")
	}
	f.sql("truncate t")
	f.wantHistories("map[]")
}

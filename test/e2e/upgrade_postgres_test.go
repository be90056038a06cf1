//go:build e2e && linux

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Each crate fills a page, so that few rows need many queries.
const depotTables = `
create table crates (id int primary key, status text, padding text default repeat('x', 800)) with (fillfactor = 10);
create table labels (id serial primary key, crate_id int);
create publication spex_jobs for table crates, labels`

// A depotSetup is a specification and a mapping for depotTables.
type depotSetup struct{ spec, mapping string }

var (
	depotWithLabels = depotSetup{
		spec: `{name: crate, model: specification, transitions: [[empty, pack, packed], [packed, send, sent], {action: label, in: any}],
rules: [{name: one-label, action: send, require: count.label == 1}]}`,
		mapping: `name: jobs
source: {postgres: {tables: [crates, labels]}}
steps:
  - {spec: crate, table: crates, id: e.after.id, state: e.after.status, begins: e.op == "c"}
  - {spec: crate, table: labels, once: true, id: e.after.crate_id, action: '"label"'}`,
	}
	// depotWithoutLabels is for releases before level 9, in which an instance has only one table.
	depotWithoutLabels = depotSetup{
		spec: `{name: crate, model: specification, transitions: [[empty, pack, packed], [packed, send, sent]]}`,
		mapping: `name: jobs
source: {postgres: {tables: [crates]}}
steps:
  - {spec: crate, id: e.after.id, state: e.after.status, begins: e.op == "c"}`,
	}
)

// TestReleasedPostgresCursors: ingest goes on from what a release has left: the slot and its name in PostgreSQL, and the memo and the
// positions in Spex.
func TestReleasedPostgresCursors(t *testing.T) {
	t.Parallel()
	for _, old := range storingPrograms(t) {
		for name, scenario := range map[string]func(*depot){
			"stopped": (*depot).stopped, "killed": (*depot).killed, "first-reading": (*depot).killedInTheFirstReading,
		} {
			t.Run(filepath.Base(old)+"/"+name, func(t *testing.T) {
				t.Parallel()
				scenario(openDepot(t, old))
			})
		}
	}
}

// A depot is a database beside a node of a release.
type depot struct {
	*database
	old       string
	hasLabels bool
	// states has the state after each step that Spex must have, by crate.
	states map[string][]string
	// changes counts the changes of mapped rows.
	changes int
}

func openDepot(t *testing.T, old string) *depot {
	d := &depot{old: old, states: map[string][]string{}}
	d.database = databaseBeside(t, startPostgres(t), newServers(t, 1, "--shards", "2"))
	d.spex.startRelease(old)
	d.spex.commands = old
	d.hasLabels = d.spex.featureLevel() >= 9
	d.sql(depotTables)
	setup := depotWithLabels
	if !d.hasLabels {
		setup = depotWithoutLabels
		d.sql("alter publication spex_jobs drop table labels")
	}
	applyText(t, d.spex, setup.spec)
	d.write("depot.yaml", setup.mapping)
	return d
}

// stock adds the rows that exist before ingest: empty crates with one label each.
func (d *depot) stock(crates int) {
	d.sql("insert into crates select generate_series(1, %d), 'empty'; insert into labels (crate_id) select id from crates", crates)
	for id := range crates {
		d.states[fmt.Sprint(id+1)] = []string{"empty"}
	}
}

// set inserts or updates a crate, in one transaction for each state.
func (d *depot) set(id string, states ...string) {
	for _, state := range states {
		d.sql("insert into crates values (%s, '%s') on conflict (id) do update set status = excluded.status", id, state)
		d.states[id] = append(d.states[id], state)
		d.changes++
	}
}

func (d *depot) label(id string) {
	if !d.hasLabels {
		return
	}
	d.sql("insert into labels (crate_id) values (%s)", id)
	states := d.states[id]
	d.states[id] = append(states, states[len(states)-1])
	d.changes++
}

func (d *depot) startIngest(program, url string) *command {
	return d.spex.startEndless("env", "DATABASE_URL="+url, program, "ingest", filepath.Join(d.home, "depot.yaml"), "-o", "json")
}

// follow starts an ingest, and waits until it has caught up.
func (d *depot) follow(program string) *command {
	ingest := d.startIngest(program, d.URL("postgres"))
	d.settle()
	return ingest
}

func (d *depot) awaitFreeSlots() {
	d.await("the slots to be free", func() bool { return len(d.sql("select 1 from pg_replication_slots where active")) == 0 })
}

// work makes the changes that the release reads.
func (d *depot) work() {
	d.set("4", "packed")
	d.set("5", "packed", "sent")
	d.set("100", "empty", "packed")
	d.label("100")
	d.settle()
}

func (d *depot) stopped() {
	d.stock(6)
	ingest := d.follow(d.old)
	d.work()
	if r := ingest.endBy(syscall.SIGTERM); r.code != 0 {
		d.Fatalf("the released ingest: %+v", r)
	}
	confirmed := d.changes
	d.set("100", "sent")
	run := d.takeOver("6")
	d.wantRecords(run, d.changes-confirmed)
}

// killed sets the slot back, to where a kill between the storing of changes and their confirmation leaves it. So only the positions that
// the release has stored keep these changes from counting twice.
func (d *depot) killed() {
	d.stock(6)
	ingest := d.follow(d.old)
	d.sql("select pg_copy_logical_replication_slot('spex_jobs', 'unconfirmed')")
	d.work()
	ingest.endBy(syscall.SIGKILL)
	d.awaitFreeSlots()
	d.sql("select pg_drop_replication_slot('spex_jobs'); select pg_copy_logical_replication_slot('unconfirmed', 'spex_jobs')")
	d.set("100", "sent")
	run := d.takeOver("6")
	d.wantRecords(run, d.changes)
}

func (d *depot) killedInTheFirstReading() {
	const crates = 1000
	d.stock(crates)
	ingest := d.startIngest(d.old, d.slowURL())
	d.await("the name of the slot to show stored pages", func() bool { return d.storedPages() > 0 })
	ingest.endBy(syscall.SIGKILL)
	d.awaitFreeSlots()
	pages := d.storedPages()
	adopted, _ := d.histories()
	d.Logf("the release has adopted %d crates, and the slot says %d", len(adopted), pages)
	if pages == 0 || len(adopted) == crates {
		d.Fatal("the kill did not fall into the first reading")
	}
	run := d.takeOver(fmt.Sprint(crates))
	d.wantRecords(run, crates-pages+d.changes)
}

// storedPages returns the number of pages in the name of the slot, PREFIX_PART_FILE_PAGES_GAP. It is 0 for any other name.
func (d *depot) storedPages() (pages int) {
	for _, row := range d.sql(`select (regexp_match(slot_name, '^spex_jobs_\w+_(\w+)_0$'))[1] from pg_replication_slots where not temporary`) {
		if n, err := strconv.ParseInt(row[0], 36, 0); err == nil {
			pages = max(pages, int(n))
		}
	}
	return pages
}

// takeOver changes rows while no ingest runs, upgrades the node, and lets the ingest of this build go on. It checks all that Spex then
// has. last is a crate of the stock that has not changed yet.
func (d *depot) takeOver(last string) result {
	d.awaitFreeSlots()
	d.set("1", "packed", "sent")
	d.set("2", "packed", "sent", "packed")
	planted := map[string]uint64{"packed": 1}
	d.label("3")
	d.spex.upgradeOnlyNode()

	ingest := d.follow(binary)
	d.set(last, "packed", "sent")
	d.set("3", "packed", "sent")
	if d.hasLabels {
		planted["one-label"] = 1
	}
	d.settle()
	got, _ := d.histories()
	for id, want := range d.states {
		if !slices.Equal(got[id], want) {
			d.Errorf("crate %s has %v, want %v", id, got[id], want)
		}
	}
	if len(got) != len(d.states) {
		d.Errorf("%d instances for %d crates", len(got), len(d.states))
	}
	wantOnlyPlanted(d.T, d.spex.dial(), planted, 0)
	return ingest.endBy(syscall.SIGTERM)
}

func (d *depot) wantRecords(r result, records int) {
	d.Helper()
	if r.code != 0 || decode[ingestRun](d.T, r.stdout) != (ingestRun{Records: records}) {
		d.Errorf("ingest should have read %d records: %+v", records, r)
	}
}

// slowURL leads to the database through a proxy, which holds each query for whole crates twice as long as the one before. So the first
// reading goes on, but outlasts the test.
func (d *depot) slowURL() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		d.Fatal(err)
	}
	direct := "127.0.0.1:" + d.Port
	var work sync.WaitGroup
	d.Cleanup(func() {
		_ = listener.Close()
		work.Wait()
	})
	work.Go(func() {
		for {
			ingest, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", direct)
			if err != nil {
				d.Error(err)
				_ = ingest.Close()
				return
			}
			work.Go(func() {
				defer ingest.Close()
				_, _ = io.Copy(ingest, server)
			})
			work.Go(func() {
				defer server.Close()
				_, _ = io.Copy(&slowQueries{server, 100 * time.Millisecond}, ingest)
			})
		}
	})
	return strings.Replace(d.URL("postgres"), direct, listener.Addr().String(), 1)
}

// slowQueries is the way to the database of one connection of slowURL.
type slowQueries struct {
	server io.Writer
	delay  time.Duration
}

func (q *slowQueries) Write(query []byte) (int, error) {
	if bytes.Contains(query, []byte("padding")) && bytes.Contains(query, []byte("ctid")) {
		wait(q.delay)
		q.delay *= 2
	}
	return q.server.Write(query)
}

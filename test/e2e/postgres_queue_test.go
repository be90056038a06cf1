//go:build e2e && linux

package e2e

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const queueSpec = `
name: job
model: specification
transitions:
  - {from: created, action: claim, to: active}
  - {from: active, action: fail, to: retry}
  - {from: retry, action: claim, to: active}
  - {from: active, action: complete, to: completed}
`

const queueMapping = `
name: jobs
source:
  postgres: {tables: [job]}
steps:
  - {spec: job, id: e.after.id, state: e.after.state, begins: e.op == "c"}
`

// queueWorker is a script for pgbench. A job fails by DELETE and INSERT, and so does one whose worker is gone.
const queueWorker = `
\set luck random(1, 4)
with claimed as (update job set state = 'active', since = now() where id =
  (select id from job where state in ('created', 'retry') order by random() limit 1 for update skip locked) returning id)
select coalesce(max(id), 0) as id from claimed \gset
\sleep 10 ms
update job set payload = 'half done' where id = :id and :luck = 1;
update job set state = 'completed' where id = :id and state = 'active' and :luck > 2;
with gone as (delete from job where id in (select id from job where state = 'active' and (id = :id or since < now() - interval '1s')
  for update skip locked) returning id) insert into job (id, state) select id, 'retry' from gone;
`

// setUpQueue creates the queue with some jobs, and a trigger that records their states.
func (d *database) setUpQueue(jobs int) {
	d.sql(`create table job (id bigserial primary key, state text, since timestamptz, payload text) partition by range (id);
		create table job_all partition of job default;
		create publication spex_jobs for table job with (publish_via_partition_root);
		create table truth (n bigserial, id bigint, state text);
		create function record() returns trigger language plpgsql as 'begin insert into truth (id, state) values (new.id, new.state); return null; end';
		create trigger record after insert or update on job for each row execute function record();
		insert into job (state) select (array['created', 'active', 'retry', 'completed'])[1 + g %% 4] from generate_series(1, %d) g`, jobs)
	d.spex.spex("spec", "apply", d.write("job.yaml", queueSpec))
	d.write("jobs.yaml", queueMapping)
}

// TestPostgresQueue checks a job queue that already runs, while its workers, ingest, Spex and the database are killed.
func TestPostgresQueue(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	d.setUpQueue(400)
	d.write("worker.sql", queueWorker)
	work := func() *shellJob { return d.shell(`pgbench -n -c 4 -T 600 -f worker.sql "$DATABASE_URL"`) }
	workers, ingest, spare := work(), d.shell("spex ingest jobs.yaml"), d.shell("spex ingest jobs.yaml")
	d.settle()
	adopted := d.sql("select max(n) from truth")[0][0]

	planted := map[string]bool{}
	// traffic returns when Spex is to get new jobs, illegal changes, and some work of the workers.
	traffic := func() {
		// The count begins before the new jobs do, since the workers may finish them all while the test plants its changes.
		from := d.sql("select max(n) + 30 from truth")[0][0]
		d.sql("insert into job (state) select 'created' from generate_series(1, 30)")
		d.sql("begin; update job set state = 'retry' where state = 'completed'; rollback")
		for _, change := range [][2]string{{"completed", "active"}, {"created", "completed"}, {"completed", "created"}} {
			for _, row := range d.sql("update job set state = '%s', since = now() where id = (select id from job where state = '%s' limit 1 for update skip locked) returning id", change[1], change[0]) {
				planted[row[0]] = true
			}
		}
		d.await("the workers", func() bool { return len(d.sql("select 1 from truth where n > %s + 40 limit 1", from)) == 1 })
	}
	node := d.spex.nodes[0]
	for range 2 {
		traffic()
		if !workers.end(syscall.SIGKILL) {
			t.Fatalf("the workers have ended:\n%s", workers.output())
		}
		workers = work()
		traffic()
		for range 2 { // either copy may be the one at work
			if !ingest.end(syscall.SIGKILL) {
				t.Fatalf("ingest has ended:\n%s", ingest.output())
			}
			ingest, spare = spare, d.shell("spex ingest jobs.yaml")
		}
		d.settle()
		traffic()
		d.spex.kill(node)
		traffic()
		d.spex.start(node)
		d.spex.awaitReady(node, time.Minute)
		traffic()
		if err := errors.Join(d.Stop(syscall.SIGKILL), d.Start()); err != nil {
			t.Fatal(err)
		}
		workers.end(syscall.SIGKILL)
		workers = work()
	}
	workers.end(syscall.SIGKILL)
	d.await("the workers' connections to end", func() bool {
		return len(d.sql("select 1 from pg_stat_activity where application_name = 'pgbench'")) == 0
	})
	d.settle()

	truth, late := map[string][]string{}, map[string]int{}
	for _, row := range d.sql("select id, state, n > %s from truth order by n", adopted) {
		if h := truth[row[0]]; len(h) == 0 || h[len(h)-1] != row[1] {
			if truth[row[0]] = append(h, row[1]); row[2] == "t" {
				late[row[0]]++
			}
		}
	}
	states, flagged := d.histories()
	steps := 0
	for id, want := range truth {
		// Only what happened before the adoption may be missing.
		got := states[id]
		if steps += len(got); len(got) < min(late[id]+1, len(want)) || len(got) > len(want) || !slices.Equal(got, want[len(want)-len(got):]) {
			t.Errorf("job %s has the history %v, and the trigger has recorded %v", id, got, want)
		}
		if flagged[id] != planted[id] {
			t.Errorf("job %s with %v: flagged %t, planted %t", id, got, flagged[id], planted[id])
		}
	}
	t.Logf("%d jobs, %d steps, %d with planted changes", len(truth), steps, len(planted))
	ingest.end(syscall.SIGTERM)
	spare.end(syscall.SIGTERM)
	// A crash of the database sets the slot back.
	if out := ingest.output() + spare.output(); !strings.Contains(out, "already read") || len(planted) < 10 || len(states) != len(truth) || strings.Contains(out, "gap") {
		t.Errorf("want planted changes, an instance for each job, records that were read twice, and no gap:\n%s", out)
	}
}

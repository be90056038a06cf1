//go:build e2e && linux

package e2e

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// setUpOrders makes three rows, and mappings of them that have the slot for which settle waits.
func (d *database) setUpOrders(steps map[string]string) {
	d.sql(`create table orders (id int primary key, ref text, status text, amount int); alter table orders replica identity full; create publication spex_jobs for table orders;
		insert into orders select g, g, 'unpaid', 5 from generate_series(1, 3) g`)
	d.write("order.yaml", `{name: order, model: specification, data: {amount: number}, transitions: [{from: unpaid, action: pay, to: paid},
  {from: unpaid, action: reprice, to: unpaid}, {from: paid, action: ship, to: shipped}]}`)
	for name, list := range steps {
		d.write(name, "name: jobs\nsource: {postgres: {tables: [orders]}}\nsteps: ["+list+"]")
	}
	d.finish("spex spec apply order.yaml", 0)
}

// finish runs a command to its end.
func (d *database) finish(line string, status int, want ...string) {
	d.Helper()
	j := d.shell(line)
	d.await(line, func() bool {
		select {
		case <-j.done:
			return true
		default:
			return false
		}
	})
	if j.cmd.ProcessState.ExitCode() != status {
		d.Fatalf("%s: %s\n%s", line, j.cmd.ProcessState, j.output())
	}
	d.wantOutput(j, want...)
}

func (d *database) wantOutput(j *shellJob, want ...string) {
	d.Helper()
	for _, text := range want {
		if !strings.Contains(j.output(), text) {
			d.Errorf("%q is missing in:\n%s", text, j.output())
		}
	}
}

func (d *database) wantHistories(want string) {
	d.Helper()
	d.settle()
	if got := fmt.Sprint(d.histories()); got != want+" map[]" {
		d.Fatalf("histories and deviations: %s, want %s", got, want)
	}
}

func TestPostgresBadRowsAreNotDeleted(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	d.setUpOrders(map[string]string{
		"typo.yaml": "{spec: order, id: e.after.ref, state: e.after.status.name}",
		"when.yaml": "{spec: order, id: e.after.ref, state: e.after.status, when: e.after.amount.net > 0}",
		"good.yaml": "{spec: order, id: e.after.ref, state: e.after.status}",
	})
	const all = "map[1:[unpaid] 2:[unpaid] 3:[unpaid]]"
	var ingest *shellJob
	gap := func() {
		ingest.end(syscall.SIGTERM)
		d.finish("spex ingest drop-slot good.yaml", 0)
	}
	for range 2 { // a first start, and a gap
		d.finish("spex ingest typo.yaml", 3, "all existing rows (3) are bad", "existing row 2, id=2")
		ingest = d.shell("spex ingest good.yaml")
		d.wantHistories(all)
		gap()
	}
	ingest = d.shell("spex ingest when.yaml")
	d.wantHistories(all)

	gap()
	d.sql("update orders set ref = null where id = 1; delete from orders where id = 2")
	ingest = d.shell("spex ingest good.yaml")
	d.wantHistories(all)
	d.wantOutput(ingest, "no instance counts as deleted")

	gap()
	d.sql("update orders set ref = '1', status = '' where id = 1")
	ingest = d.shell("spex ingest good.yaml")
	d.wantHistories("map[1:[unpaid] 3:[unpaid]]")
	d.wantOutput(ingest, "existing rows were skipped", "deleted_meanwhile=1")

	d.sql("begin; truncate orders; insert into orders values (3, '3', ''); commit")
	d.wantHistories("map[3:[unpaid]]")
}

func TestPostgresAfterARestoreOfSpex(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	d.setUpOrders(map[string]string{"orders.yaml": `{spec: order, id: e.after.id, state: e.after.status, data: {amount: e.after.amount}},
  {spec: order, id: e.after.id, action: '"reprice"', data: {amount: e.after.amount},
    when: 'e.op == "u" && e.before.status == e.after.status && e.before.amount != e.after.amount'}`})
	ingest := d.shell("spex ingest orders.yaml")
	d.settle()
	d.sql("update orders set amount = 6 where id = 3")
	d.settle()
	d.finish("spex backup create backups", 0)
	d.sql("update orders set status = 'paid' where id = 1; delete from orders where id = 2")
	d.settle()

	node := d.spex.nodes[0]
	d.spex.kill(node)
	if err := os.RemoveAll(node.dir); err != nil {
		t.Fatal(err)
	}
	d.sql("update orders set amount = 7 where id = 3") // it waits, and falls into the gap
	node.args = append(node.args, "--await-restore")
	d.spex.start(node)
	d.spex.awaitReady(node, time.Minute)
	d.finish("spex restore backups", 0)
	d.await("the gap to be closed", func() bool { return strings.Contains(ingest.output(), "the gap is closed") })
	d.sql("update orders set status = 'shipped' where id = 1")
	d.wantHistories("map[1:[unpaid paid shipped] 3:[unpaid unpaid]]")
	ingest.end(syscall.SIGTERM)
	if d.wantOutput(ingest, "another cluster"); !ingest.cmd.ProcessState.Success() {
		t.Error(ingest.output())
	}
}

// An ingest that was away during the restore closes the gap too, and only once.
func TestPostgresStartsAfterARestoreOfSpex(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	d.setUpOrders(map[string]string{"orders.yaml": `{spec: order, id: e.after.id, state: e.after.status}`})
	ingest := d.shell("spex ingest orders.yaml")
	d.settle()
	d.finish("spex backup create backups", 0)
	d.sql("update orders set status = 'paid' where id = 1; delete from orders where id = 2")
	d.settle()
	ingest.end(syscall.SIGTERM)

	node := d.spex.nodes[0]
	d.spex.kill(node)
	if err := os.RemoveAll(node.dir); err != nil {
		t.Fatal(err)
	}
	node.args = append(node.args, "--await-restore")
	d.spex.start(node)
	d.spex.awaitReady(node, time.Minute)
	d.finish("spex restore backups", 0)
	ingest = d.shell("spex ingest orders.yaml")
	d.await("the gap to be closed", func() bool { return strings.Contains(ingest.output(), "the gap is closed") })
	ingest.end(syscall.SIGTERM)
	d.sql("update orders set status = 'shipped' where id = 1")
	ingest = d.shell("spex ingest orders.yaml")
	d.wantHistories("map[1:[unpaid paid shipped] 3:[unpaid]]")
	// This run has no gap. The list of deviations still has that of the last one.
	ingest.end(syscall.SIGTERM)
	if own, list, _ := strings.Cut(ingest.output(), "with all earlier steps"); strings.Contains(own, "gap") || !strings.Contains(list, " 1 gap ") {
		t.Error(ingest.output())
	}
}

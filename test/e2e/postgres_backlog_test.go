//go:build e2e && linux

package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

func TestPostgresChecksTheBacklogOfAGap(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	d.sql(`create table orders (id int primary key, status text); create table payments (id int primary key, order_id int, amount int);
		create table refunds (id int primary key, payment_id int references payments, amount int);
		create table fees (id int primary key, order_id int) partition by range (id); create table old_fees partition of fees default;
		alter table orders replica identity full; alter table payments replica identity full; alter table refunds replica identity full;
		create publication spex_jobs for all tables with (publish_via_partition_root)`)
	d.write("order.yaml", `{name: order, model: specification, data: {amount: number},
transitions: [[new, place, placed], [placed, ship, shipped], {action: [pay, refund, fee], in: any}],
rules: [{name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}, {name: paid, action: ship, require: count.pay == 1}]}`)
	const mapping = `name: jobs
source: {postgres: {tables: [orders, payments, refunds, fees]}}
keys: {refunds: {payment: payment_id -> payments(id)}}
steps:
  - {spec: order, table: orders, id: e.after.id, state: e.after.status, begins: e.op == "c"}
  - {spec: order, table: payments, once: true, id: e.after.order_id, action: '"pay"', data: {amount: e.after.amount}}
  - {spec: order, table: refunds, once: true, id: e.after.payment.order_id, action: '"refund"', data: {amount: e.after.amount}}
  - {spec: order, table: fees, once: true, id: e.after.order_id, action: '"fee"'}`
	d.write("shop.yaml", mapping)
	d.finish("spex spec apply order.yaml", 0)
	const (
		paid      = "insert into orders values (#, 'new'); insert into payments values (#, #, 10);"
		ship      = "update orders set status = 'shipped' where id = #;"
		correct   = paid + "update orders set status = 'placed' where id = #;" + ship + "insert into refunds values (#, #, 6)"
		forbidden = paid + ship
		excessive = paid + "insert into refunds values (#, #, 11)"
	)
	play := func(first int, stories ...string) {
		for i, story := range stories {
			for statement := range strings.SplitSeq(story, ";") {
				d.sql("%s", strings.ReplaceAll(statement, "#", fmt.Sprint(first+i)))
			}
		}
	}
	// catchUp runs ingest, and wants these instances to have deviated since its last call.
	wanted := map[string]bool{}
	catchUp := func(ids ...string) *shellJob {
		t.Helper()
		ingest := d.shell("spex ingest shop.yaml")
		d.settle()
		ingest.end(syscall.SIGKILL)
		for _, id := range ids {
			wanted[id] = true
		}
		if states, flagged := d.histories(); fmt.Sprint(flagged) != fmt.Sprint(wanted) {
			t.Fatalf("deviations of %v, want %v; histories %v\n%s", flagged, wanted, states, ingest.output())
		}
		return ingest
	}
	catchUp()

	play(1, correct, forbidden, excessive)
	d.sql("alter table orders alter id type bigint; alter table payments alter id type bigint, alter order_id type bigint; alter table refunds alter payment_id type bigint")
	play(4, correct, forbidden, excessive)
	catchUp("2", "3", "5", "6")

	// The first refund of order 1 has counted once. Order 13 is placed without a record.
	d.sql("insert into refunds values (100, 1, 4)")
	play(11, correct, excessive, paid)
	d.sql("alter table orders alter status type varchar(20) using case id when 13 then 'placed' else status end")
	play(13, ship, correct, forbidden)
	d.wantOutput(catchUp("12", "15"), "changes within a gap count as not checked")

	// The payment of order 21 has no record, and the amounts become cents.
	play(21, "insert into orders values (#, 'new'); update orders set status = 'placed' where id = #", paid)
	d.sql("alter publication spex_jobs set (publish = 'update')")
	d.sql("insert into payments values (21, 21, 10)")
	d.sql("alter publication spex_jobs set (publish = 'insert, update, delete, truncate')")
	d.sql("alter table payments alter amount type bigint using amount * 100; alter table refunds alter amount type bigint using amount * 100")
	play(21, ship, "insert into refunds values (#, #, 600)", forbidden)
	catchUp("23")

	d.sql("insert into fees values (1, 1)")
	d.sql("drop table old_fees")
	play(31, correct, excessive)
	d.wantOutput(catchUp("32"), "the totals keep them")

	// A bad row ends ingest between the backlog and the end of the gap, and the shop goes on meanwhile.
	d.write("strict.yaml", mapping+"\non_bad_record: stop")
	play(41, excessive)
	d.sql("alter table orders alter status type text using case id when 1 then null else status end")
	d.finish("spex ingest strict.yaml", 3, "existing row")
	d.sql("delete from orders where id = 1")
	play(42, correct, forbidden)
	catchUp("41", "43")
	// A step that was left out could meet no deadline.
	if states, _ := d.histories(); !strings.HasPrefix(fmt.Sprint(states["42"]), "[new new placed shipped shipped") {
		t.Errorf("order 42 lacks the steps of its child rows: %v", states["42"])
	}
}

func TestPostgresRowDeletedInAGapMissesNoDeadline(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	d.sql("create table orders (id int primary key, status text, at timestamptz); create publication spex_jobs for table orders")
	d.write("order.yaml", `{name: order, model: specification, transitions: [[new, pay, paid], [paid, ship, shipped]],
rules: [{name: soon, action: pay, expect: [ship], within: 1h}]}`)
	d.write("shop.yaml", `{name: jobs, source: {postgres: {tables: [orders]}}, delay: 3h,
steps: [{spec: order, id: e.after.id, state: e.after.status, begins: e.op == "c", time: e.after.at}]}`)
	d.finish("spex spec apply order.yaml", 0)
	ingest := d.shell("spex ingest shop.yaml")
	d.settle()
	ingest.end(syscall.SIGTERM)

	d.sql("insert into orders values (1, 'new', now() - interval '2h'); update orders set status = 'paid', at = at + interval '1m'")
	d.sql("alter table orders alter status type varchar(20)")
	d.sql("update orders set status = 'shipped', at = at + interval '1m'; delete from orders")
	d.shell("spex ingest shop.yaml")
	d.wantHistories("map[]")
	list := d.shell("spex deviations")
	<-list.done
	if text := list.output(); strings.Contains(text, "is overdue") || !strings.Contains(text, "gap") {
		t.Errorf("the order was shipped in time, within a gap:\n%s", text)
	}
}

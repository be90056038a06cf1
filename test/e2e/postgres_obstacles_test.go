//go:build e2e && linux

package e2e

import (
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// A shop with char(n), citext and money is checked like any other, and a restart with keys waits for no writer.
func TestPostgresOddTypesAndAForgottenTransaction(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := databaseBeside(t, startPostgres(t, "max_prepared_transactions=1"), startServers(t, 1))
	d.sql(`create extension citext;
create table orders (id citext primary key, status char(10) not null, total money not null);
create table payments (id char(6) primary key, order_id citext not null references orders, amount money not null);
create table refunds (id serial primary key, payment_id char(9) not null references payments, amount money not null);
create table order_history (order_id citext not null references orders, status text not null, created_at timestamptz not null);
insert into orders select 'No' || n, case when n > 10 then 'paid' else 'unpaid' end, 1000 + n from generate_series(1, 60) n;
insert into payments select id, upper(id), total from orders where status = 'paid';
insert into refunds (payment_id, amount) select id, 5 from payments;
insert into order_history select id, 'unpaid', '2026-01-01 10:00:00' from orders;
insert into order_history select id, 'paid', '2026-01-01 10:00:00.5' from orders where status = 'paid'`)
	run := func(line string) string {
		j := d.shell(line)
		<-j.done
		return j.output()
	}
	follow := func() *shellJob {
		j := d.shell("spex ingest out/mapping.yaml")
		d.await("ingest to follow", func() bool { return strings.Contains(j.output(), "following changes") })
		return j
	}
	run("spex attach orders --out out")
	run(`psql "$DATABASE_URL" -f out/prepare.sql`)
	expectParts(t, run("spex attach orders --out out --for 1ms"), "the sum of payments.amount is at most total", "60 with a history")
	run("spex spec apply out/specs/*.yaml")
	follow().end(syscall.SIGTERM)

	d.sql("insert into payments values ('p1', 'nO1', 1001); update orders set status = 'paid' where id = 'no1'")
	d.sql("begin; insert into payments values ('p2', 'NO2', 1002); update orders set status = 'paid' where id = 'no2'; prepare transaction 'forgotten'")
	d.sql("insert into payments values ('p3', 'NO3', 1003.01); insert into refunds (payment_id, amount) values ('p1', 1)")

	// A dry run needs a slot of its own, and so must wait.
	dry := d.shell("spex ingest out/mapping.yaml --dry-run")
	ingest := follow()
	d.await("the obstacle's name", func() bool { return strings.Contains(dry.output(), "prepared transaction 'forgotten'") })
	dry.end(syscall.SIGKILL)
	d.await("the slot of the killed run to go", func() bool { return len(d.sql("select 1 from pg_replication_slots where temporary")) == 0 })

	d.sql("commit prepared 'forgotten'")
	d.sql("insert into refunds (payment_id, amount) values ('p2', 1002.01)")
	d.awaitSlot()
	states, flagged := d.histories()
	listed := run("spex deviations")
	if strings.Contains(listed, "never ran") {
		t.Errorf("a rule waits for a row to go:\n%s", listed)
	}
	if len(states) != 60 || !slices.Equal(slices.Sorted(maps.Keys(flagged)), []string{"order-no2", "order-no3"}) || !strings.Contains(listed, "2 deviations in 14 steps") {
		t.Errorf("%d instances, of which %v are flagged\n%s\n%s", len(states), flagged, listed, ingest.output())
	}
}

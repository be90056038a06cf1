//go:build e2e && linux

package e2e

import (
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// billsSQL keeps the state in a table of transitions. A transaction writes a payment and the paid amount in either order.
const billsSQL = `
create table bills (id serial primary key, total int not null, amount_paid int not null default 0);
create table bill_transitions (id serial primary key, bill_id int not null references bills on delete cascade, to_state text not null);
create table payments (id serial primary key, bill_id int not null references bills on delete cascade, amount int not null);
create table fees (id serial primary key, bill_id int references bills, amount int);
create procedure pay(b int, a int) language plpgsql as $$
begin
  if b % 2 = 0 then insert into payments (bill_id, amount) values (b, a); end if;
  update bills set amount_paid = amount_paid + a where id = b;
  if b % 2 = 1 then insert into payments (bill_id, amount) values (b, a); end if;
  insert into bill_transitions (bill_id, to_state) select id, 'paid' from bills where id = b and amount_paid = total;
end $$;
create procedure bill(n int) language plpgsql as $$
declare b int;
begin
  for i in 1..n loop
    insert into bills (total) values (100 + i) returning id into b;
    insert into bill_transitions (bill_id, to_state) values (b, 'open'); commit;
    call pay(b, i); commit;
    if b % 3 > 0 then call pay(b, 100); commit; end if;
  end loop;
end $$`

// Rules that are checked at each commit accuse no correct bill, and miss no wrong one: in existing rows, in a backlog, and in a gap.
func TestAttachAcrossAKillAndAGap(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	run := func(line string) string {
		j := d.shell(line)
		<-j.done
		return j.output()
	}
	follow := func(options string) *shellJob {
		j := d.shell("spex ingest out/mapping.yaml " + options)
		d.await("ingest to follow", func() bool { return strings.Contains(j.output(), "following changes") })
		return j
	}
	d.sql("%s", billsSQL)
	d.sql("call bill(30)")
	run("spex attach bills --out out")
	run(`psql "$DATABASE_URL" -f out/prepare.sql`)
	watch := d.shell("spex attach bills --out out --for 1h")
	d.await("the watch", func() bool { return strings.Contains(watch.output(), "watching bills") })
	d.sql("call bill(60)")
	d.endWatch(watch, "fees")
	expectParts(t, run("cat out/report.txt"), "In every state, amount_paid equals the sum of payments.amount.")
	run("spex spec apply out/specs/*.yaml")

	// work pays one open bill, lets another lose an update, and purges a paid one.
	work := func(paid, wrong int) {
		d.sql("call bill(9)")
		d.sql("call pay(%d, 100)", paid)
		d.sql("insert into payments (bill_id, amount) values (%d, 1)", wrong)
		d.sql("delete from bills where id = %d", paid+1)
	}
	work(3, 33)
	ingest := follow("")
	work(6, 36)
	ingest.end(syscall.SIGKILL)
	work(9, 39)
	ingest = follow("--read-again")
	d.awaitSlot()
	if list := run("spex deviations"); strings.Contains(list, "not fully checked") || strings.Contains(ingest.output(), "not checked") {
		t.Errorf("not all was checked:\n%s\n%s", list, ingest.output())
	}
	ingest.end(syscall.SIGTERM)
	run("spex ingest drop-slot out/mapping.yaml")
	work(12, 42)
	d.sql("call pay(15, 40)")
	ingest = follow("")
	d.sql("call pay(15, 60)")
	work(18, 45)
	d.awaitSlot()

	states, flagged := d.histories()
	want := []string{"bill-33", "bill-36", "bill-39", "bill-42", "bill-45"}
	list := run("spex deviations")
	if got := slices.Sorted(maps.Keys(flagged)); !slices.Equal(got, want) || strings.Contains(list, "could not be checked") {
		t.Errorf("flagged %v\n%s\n%s", got, list, ingest.output())
	}
	if rows := len(d.sql("select id from bills")); len(states) != rows {
		t.Errorf("%d rows have %d instances", rows, len(states))
	}
}

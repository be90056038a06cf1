//go:build e2e && linux

package e2e

import (
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// ticketsSQL sells tickets, which are paid in full before they are delivered. sell returns the id of one.
const ticketsSQL = `
create table tickets (id serial primary key, status text not null default 'held', total int not null, channel text not null);
create table payments (id serial primary key, ticket_id int not null references tickets, status text not null, amount int not null);
create table payment_items (id serial primary key, payment_id int references payments, price int);
create procedure sell(n int, by_channel text, rebate int) language plpgsql as $$
declare t int;
begin
  for i in 1..n loop
    insert into tickets (total, channel) values (40 + i, coalesce(by_channel, (array['web', 'app'])[i % 2 + 1])) returning id into t; commit;
    insert into payments (ticket_id, status, amount) values (t, 'pending', 40 + i - rebate); commit;
    update payments set status = 'captured' where ticket_id = t; commit;
    update tickets set status = 'delivered' where id = t; commit;
  end loop;
end $$`

// Rare paths come after the watch. Each costs one command, and the faults are found as before.
func TestARarePathCostsOneCommandAndHidesNoFault(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	run := d.expectRun
	const gate = "spex deviations --fail-on-deviation"
	d.sql("%s", ticketsSQL)
	d.sql("call sell(20, null, 0)")
	run(3, "spex attach tickets --out out")
	run(0, `psql "$DATABASE_URL" -v ON_ERROR_STOP=1 -f out/prepare.sql`)
	watch := d.shell("spex attach tickets --out out --for 1h")
	d.await("the watch", func() bool { return strings.Contains(watch.output(), "watching tickets") })
	d.sql("call sell(60, null, 0)")
	d.endWatch(watch, "payment_items")
	expectParts(t, watch.output(), "Is it paid before it ships? Held: In delivered, total equals")
	run(0, "spex spec apply out/specs/*.yaml")
	ingest := d.shell("spex ingest out/mapping.yaml")
	starts := func(n int) {
		d.await("ingest to follow", func() bool { return strings.Count(ingest.output(), "following changes") >= n })
	}
	play := func(sql string) {
		d.sql("%s", sql)
		d.awaitSlot()
	}
	starts(1)

	play("call sell(1, 'agency', 5)")
	run(1, gate, "ticket-81")
	run(0, "spex spec amend --instance ticket-81", "does not apply if channel is agency", "finished instances will move")
	play("call sell(1, 'agency', 5)")
	run(0, gate)

	// A payment in a new state has left the sum of its ticket, so the mapping must change.
	play("update payments set status = 'booked' where ticket_id = 5")
	if out := run(1, gate, "ticket-5"); strings.Contains(out, "commit") {
		t.Errorf("the list names an action of the mapping:\n%s", out)
	}
	run(0, "spex spec amend --instance ticket-5", `rows of payments in "booked" count like those in "captured"`)
	starts(2)
	play("update payments set status = 'booked' where ticket_id in (6, 70)")
	d.await("ingest to catch up", func() bool { return !strings.Contains(run(0, "spex deviations"), "is behind") })
	// The record that the old mapping did not know stays listed until it is marked.
	unknown := regexp.MustCompile(`has unknown values +(\w+)`).FindStringSubmatch(run(1, gate, "No open deviations", "has unknown values"))
	run(0, "spex deviations mark fixed "+unknown[1])
	run(0, gate)

	// The new state counts wherever the captured payments do.
	if ignoring := regexp.MustCompile(`once: .*"captured".*\n *(#.*\n *)*ignore: .*booked`).FindString(run(0, "cat out/mapping.yaml")); ignoring != "" {
		t.Error(ignoring)
	}

	play("call sell(1, 'web', 40)")
	play("delete from payments where ticket_id = 5")
	listed := run(0, "spex deviations", "paid-before-shipping")
	_, flagged := d.histories()
	if !flagged["ticket-83"] || !strings.Contains(listed, `"ticket-5"`) {
		t.Errorf("the faults are not found: %v\n%s", flagged, listed)
	}
	if flagged["ticket-6"] || flagged["ticket-82"] {
		t.Errorf("a rare path is flagged again: %v", flagged)
	}
	run(1, gate)

	// The summary covers all starts: only the first one has adopted the existing rows.
	ingest.end(syscall.SIGTERM)
	expectParts(t, ingest.output(), "160 adopted")
}

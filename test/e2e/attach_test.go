//go:build e2e && linux

package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// shopSQL has the habits of real applications: a total that grows in the cart and is lost at a cancellation, a payment that gets its
// order late, a soft delete, a status in a lookup table, a link table, and a history.
const shopSQL = `
create type payment_status as enum ('created', 'settled', 'declined');
create table "order" (id bigserial primary key, state text not null default 'cart', goods numeric not null default 0, "shippingCost" numeric, total_items int, net_amount numeric);
create table order_lines (id bigserial primary key, order_id bigint not null references "order", quantity int not null, unit_price numeric not null, deleted_at timestamp);
create table payments (id uuid primary key default gen_random_uuid(), "orderId" bigint references "order", status payment_status not null, amount numeric not null);
create table refunds (id serial primary key, payment_id uuid not null, amount numeric not null, created_at timestamptz not null default now());
create table parcel_states (id int primary key, name text not null);
create table parcels (id serial primary key, state_id int not null references parcel_states);
create table order_parcels (order_id bigint references "order", parcel_id int references parcels);
create table order_history (id bigserial primary key, order_id bigint references "order", from_state text, to_state text);
create table extras (order_id bigint references "order", qty int not null);
create table order_fees (id serial primary key, order_id bigint references "order", amount numeric not null);
create table ledger (id serial primary key, debit numeric);
create table order_ledger (order_id bigint references "order", entry int references ledger, author text);
create table users (id serial primary key, status text, last_order_id bigint references "order");
insert into parcel_states values (1, 'packed'), (2, 'shipped');
create procedure move(o bigint, s text) language sql as $$
  insert into order_history (order_id, from_state, to_state) select id, state, s from "order" where id = o;
  update "order" set state = s where id = o $$;
create procedure shop(n int, returns bool) language plpgsql as $$
declare o bigint; p uuid; c int; due numeric;
begin
  for i in 1..n loop
    insert into "order" default values returning id into o; commit;
    insert into order_lines (order_id, quantity, unit_price) values (o, 1, 19.90 + o), (o, 1, 5); insert into extras values (o, 1); commit;
    update order_lines set quantity = 3 where order_id = o and unit_price > 5;
    update order_lines set deleted_at = now() where order_id = o and unit_price = 5 and o % 2 = 0;
    update "order" set goods = (select sum(quantity * unit_price) from order_lines where order_id = o and deleted_at is null) where id = o; commit;
    continue when o % 10 = 0;
    update "order" set "shippingCost" = 4.95 where id = o returning goods + "shippingCost" into due;
    call move(o, 'checkout'); commit;
    if o % 10 = 1 then
      insert into payments ("orderId", status, amount) values (o, 'declined', due); commit;
      call move(o, 'cancelled'); commit;
      continue;
    end if;
    insert into payments (status, amount) values ('created', due) returning id into p; commit;
    update payments set status = 'settled' where id = p; commit;
    update payments set "orderId" = o where id = p;
    call move(o, 'paid'); commit;
    continue when o % 10 = 2;
    insert into parcels (state_id) values (1) returning id into c;
    insert into order_parcels values (o, c); commit;
    update parcels set state_id = 2 where id = c;
    call move(o, 'shipped'); commit;
    if o % 10 = 3 then insert into refunds (payment_id, amount) values (p, 10), (p, 5); end if;
    if o % 10 = 4 and returns then call move(o, 'returned'); end if;
    if o % 10 = 6 then call move(o, 'cancelled'); update "order" set goods = 0 where id = o; end if;
    commit;
  end loop;
end $$`

// expectRun runs a command line, and checks its exit status and some parts of its output, which it returns.
func (d *database) expectRun(status int, line string, wants ...string) string {
	d.Helper()
	j := d.shell(line)
	<-j.done
	if got := j.cmd.ProcessState.ExitCode(); got != status {
		d.Fatalf("%s ended with %d:\n%s", line, got, j.output())
	}
	expectParts(d.T, j.output(), wants...)
	return j.output()
}

// From a table's name to findings, with no file written by hand.
func TestAttach(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	run := d.expectRun
	d.sql("%s", shopSQL)
	d.sql("call shop(60, true)") // only the history shows returns
	d.sql(`insert into refunds (payment_id, amount) select id, amount from payments where "orderId" = 13`)

	run(3, "spex attach ledger --out x", "public.ledger has no status column")
	run(3, "spex attach Order --out x", `has no table "Order": did you mean "order"?`)
	run(2, "spex attach order --out x --amount sum", `--amount: order has no column "sum"`)
	const attach = "spex attach order --out 'my shop' --for 1h"
	refusal := run(3, attach, "the database is not ready", "REPLICA IDENTITY FULL logs the whole old row", "  - public.payments: ")
	run(0, regexp.MustCompile(`psql .*`).FindString(refusal))

	watch := d.shell(attach)
	d.await("the watch", func() bool { return strings.Contains(watch.output(), "watching order") })
	d.sql("call shop(60, false)")
	d.sql(`insert into "order" (id, state) values (0, e'\n')`)
	d.endWatch(watch, "order_fees")
	d.sql(`delete from "order" where id = 0`)
	overRefunded := "payment-" + d.sql(`select id from payments where "orderId" = 13`)[0][0]
	expectParts(t, watch.output(), overRefunded+" breaks refunds-within-payments", "1 row could not be mapped", "Columns that nothing reads: order (total_items, net_amount)", "since order_fees was truncated")
	expectParts(t, watch.output(), "--child order_fees", "--child users", "payments (created)")
	_, summary, _ := strings.Cut(watch.output(), "\nGuarded")
	if answers := strings.Count(summary, "? "); answers != 6 || strings.Count(summary, "\n")-answers > 33 {
		t.Errorf("the summary lacks an answer, or the rest does not fit on a screen:%s", summary)
	}
	report := run(0, "cat 'my shop/report.txt'", "is at most goods plus shippingCost", "order_history", "users: it refers to order",
		"goods equals the sum of order_lines.quantity*unit_price", "ledger: ", "order_fees: no row was seen",
		"The deletion of a row of order is listed as not checked, unless it is ")
	if strings.Contains(report, "order-fee") {
		t.Errorf("an empty table has a rule:\n%s", report)
	}
	if slots := d.sql("select 1 from pg_replication_slots where not temporary"); len(slots) > 0 {
		t.Error("a slot is left")
	}

	next := regexp.MustCompile(`(?m)^  (spex .*)\n  (spex .*)\n\z`).FindStringSubmatch(watch.output())
	if next == nil {
		t.Fatal("the output does not end with two commands")
	}
	// The old refund is a bug, so its rule is switched on as the summary says.
	expectParts(t, watch.output(), "refunds-within-payments of payment (1)", "remove the # to switch it on")
	run(0, `sed -i -E 's/^# (data:|rules:)/\1/; s/^  # (- name:|  |[a-z_]+: number)/  \1/' 'my shop/specs/payment.yaml'`)
	if out := run(0, next[1], "order version 1 applied", "payment version 1 applied", "parcel version 1 applied"); strings.Contains(out, "warning") {
		t.Errorf("the specifications have warnings:\n%s", out)
	}
	ingest := d.shell(next[2])
	d.await("the existing rows", func() bool { return strings.Contains(ingest.output(), "following changes") })
	d.sql("call shop(100, true)")
	d.awaitSlot()
	if strings.Contains(ingest.output(), "not checked") {
		t.Errorf("healthy traffic is not checked:\n%s", ingest.output())
	}
	d.sql("insert into order_fees (order_id, amount) values (5, 1); update order_fees set amount = 2")
	d.sql("delete from order_lines where order_id = 41")   // cancelled
	want := []string{overRefunded, "order-37", "order-47"} // these get the rows of others
	want = append(want, "order-3")                         // it is shipped, and its parcel goes back
	for _, fault := range []string{
		`update "order" set state = 'shipped' where id = 11 returning 'order-' || id`,
		`update "order" set goods = 1 where id = 12 returning 'order-' || id`,
		`update order_lines set unit_price = 1 where order_id = 15 returning 'order-' || order_id`,
		`insert into payments ("orderId", status, amount) values (22, 'created', 1); update payments set status = 'settled' where "orderId" = 22 returning 'order-22'`,
		`insert into refunds (payment_id, amount) select id, amount - 14 from payments where "orderId" = 23 returning 'payment-' || payment_id`,
		`update payments set amount = 1 where "orderId" = 21 returning 'payment-' || id`,
		`insert into "order" (id, goods) values (-1, 9); call move(-1, 'checkout'); call move(-1, 'paid'); select 'order--1'`,
		`update parcels set state_id = 1 where id = 1 returning 'parcel-1'`,
		`update "order" set state = 'shipped', goods = 1 where id = 32 returning 'order-32'`,
		`update order_lines set order_id = 37 where order_id = 35 returning 'order-35'`,
		`update extras set order_id = 47 where order_id = 45 returning 'order-45'`,
		`update extras set order_id = null where order_id = 48 returning 'order-48'`,
		`delete from extras where order_id = 49 returning 'order-49'`,
		`insert into "order" (id, goods) values (-2, 9); insert into order_lines (order_id, quantity, unit_price) values (-2, 2, 9); call move(-2, 'checkout'); select 'order--2'`,
		`delete from payments where "orderId" = 25 returning 'order-25'`,
		`insert into parcels values (9999, 1); insert into order_parcels values (31, 9999); update parcels set state_id = 2 where id = 9999 returning 'order-31'`,
	} {
		want = append(want, d.sql("%s", fault)[0][0])
	}
	d.awaitSlot()
	_, flagged := d.histories()
	if got := slices.Sorted(maps.Keys(flagged)); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("flagged %v\nwant %v\n%s", got, want, run(0, "spex deviations"))
	}
	if out := run(0, "spex deviations"); strings.Contains(out, "could not be checked") || strings.Contains(ingest.output(), "bad record") {
		t.Errorf("not all was checked:\n%s\n%s", out, ingest.output())
	}

	edited := filepath.Join(d.home, "my shop", "specs", "order.yaml")
	text, _ := os.ReadFile(edited)
	d.write("my shop/specs/order.yaml", "# mine\n"+string(text))
	run(2, attach+" --amend --replace", "exclude each other")
	run(3, attach, "this would replace what somebody has written in", "order.yaml", "use --amend")
	run(3, attach+" --amend --counts payments=created", "this would replace what somebody has written in", "order.yaml", "cannot be amended")
	run(0, "spex attach order --out 'my shop' --for 1ms --replace --without parcels", "kept as my shop/specs/order.yaml.edited", "No row of payments came")
	if kept, _ := os.ReadFile(edited + ".edited"); string(kept) != "# mine\n"+string(text) {
		t.Errorf("the edited file is now:\n%s", kept)
	}
	if _, err := os.Stat(filepath.Join(d.home, "my shop", "specs", "parcel.yaml")); err == nil {
		t.Error("the specification of a table that is left out is still there")
	}
}

// With the role of the application, the printed commands lead to a running ingest that has a role of its own, and back.
func TestAttachWithTheRoleOfTheApplication(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	d.sql("%s", shopSQL)
	d.sql("call shop(30, true)")
	d.sql(`create role app login password 'sesame'; grant all on all tables in schema public to app;
alter table "order" enable row level security; create policy few on "order" using (id < 4)`)
	application := strings.Replace(d.URL("postgres"), "postgres@", "app:sesame@", 1)
	url := "DATABASE_URL='" + application + "'"
	run := func(line string, wants ...string) string {
		t.Helper()
		j := d.shell("env " + url + " " + line)
		<-j.done
		expectParts(t, j.output(), wants...)
		return j.output()
	}
	const attach = "spex attach order --out out --for 1ms"
	refusal := run(attach, "Row security may hide rows")
	printed := regexp.MustCompile(`(?s)(psql [^\n]* -f \S+).*\\password (\w+).*export (\S+)`).FindStringSubmatch(refusal)
	if printed == nil || strings.Contains(refusal, "sesame") {
		t.Fatal(refusal)
	}
	run(strings.Replace(printed[1], "ADMIN", "postgres", 1), "DO")
	run("psql '"+application+`' -c 'select count(*) from "order"'`, " 3\n")
	d.sql("alter role %s password 'secret'", printed[2])
	url = strings.Replace(printed[3], "PASSWORD", "secret", 1)

	run(attach, "from 30 existing rows (", "with a history)")
	run("spex spec apply out/specs/*.yaml", "order version 1 applied")
	ingest := d.shell("env " + url + " spex ingest out/mapping.yaml")
	d.await("the existing rows", func() bool { return strings.Contains(ingest.output(), "following changes") })
	d.sql(`update "order" set state = 'shipped' where id = 11`)
	d.awaitSlot()
	if _, flagged := d.histories(); !flagged["order-11"] {
		t.Errorf("flagged %v", flagged)
	}
	ingest.end(syscall.SIGTERM)
	out := run("spex ingest drop-slot out/mapping.yaml | sed -n '/^DO /,$p' | psql '" + d.URL("postgres") + "'")
	left := d.sql(`select relname from pg_class where relreplident = 'f' union select pubname from pg_publication union select rolname from pg_roles where rolname ~ 'spex'`)
	if len(left) > 0 {
		t.Errorf("%v is left after:\n%s", left, out)
	}
}

// What the transitions allow, or cannot see, still shows: a lowered total, a deleted order, an orphan and a renamed status.
func TestAttachLeavesNoEditSilent(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	d.sql(`create table orders (id int primary key, status text not null, total numeric not null);
create table payments (id serial primary key, order_id int not null, status text not null, amount numeric not null);
insert into orders select n, (array['open', 'cancelled'])[1 + n %% 2], 50 + n from generate_series(1, 60) n;
insert into payments (order_id, status, amount) select id, (array['settled', 'failed'])[1 + id %% 2], total from orders`)
	run := func(line string) string {
		j := d.shell(line)
		<-j.done
		return j.output()
	}
	run("spex attach orders --out out")
	run(`psql "$DATABASE_URL" -f out/prepare.sql`)
	expectParts(t, run("spex attach orders --out out --for 1ms"), "payments.amount (settled) is at most total")
	expectParts(t, run("cat out/mapping.yaml"), "ignore: [failed]", "forget_in: [cancelled]")
	run("spex spec apply out/specs/*.yaml")
	d.sql("insert into payments (order_id, status, amount) values (999, 'settled', 1)")
	ingest := d.shell("spex ingest out/mapping.yaml")
	d.await("the existing rows", func() bool { return strings.Contains(ingest.output(), "following changes") })
	d.sql("update orders set total = 1 where id = 2; update orders set total = 900 where id = 6; delete from orders where id in (3, 4)")
	d.sql("insert into payments (order_id, status, amount) values (8, 'booked', 1)")
	d.awaitSlot()
	list := strings.Join(strings.Fields(run(listWithDetails)), " ")
	expectParts(t, list, `of "order-2" breaks rule "payments-within-total"`, `deleted in the state "open"`, "add booked to ignore", "are in no total")
	if strings.Contains(list, "order-6") || strings.Contains(list, "could not be checked") {
		t.Error(list)
	}
	ingest.end(syscall.SIGTERM)
	expectParts(t, ingest.output(), "1 of edited or deleted rows, 1 with an unknown value, 1 without a parent)")
}

// A sample is bounded. It has all children of its rows, or says that it has not.
func TestAttachSamples(t *testing.T) {
	t.Parallel()
	d := startDatabase(t)
	d.sql(`create table invoices (shop int, no int, status int not null, total int not null, primary key (shop, no)) partition by hash (shop);
create table invoices_0 partition of invoices for values with (modulus 2, remainder 0);
create table invoices_1 partition of invoices for values with (modulus 2, remainder 1);
create table payments (id serial primary key, shop int not null, no int not null, amount int not null);
create table refunds (id serial primary key, shop int, no int, amount int not null, filler char(900) not null default '') with (fillfactor = 10);
insert into invoices select i %% 7, i, 1, 30 from generate_series(1, 9000) i;
insert into payments (shop, no, amount) select shop, no, 10 from generate_series(1, 3), invoices;
insert into refunds (shop, no, amount) select shop, no, 99 from invoices;
create index on payments (no);
alter table payments add foreign key (shop, no) references invoices not valid;
alter table refunds add foreign key (shop, no) references invoices not valid`)
	var j *shellJob
	for _, line := range []string{"spex attach invoices --out out", `psql "$DATABASE_URL" -f out/prepare.sql`, "spex attach invoices --out out --for 1ms", "cat out/report.txt"} {
		j = d.shell(line)
		<-j.done
	}
	expectParts(t, j.output(), "from 2000 existing rows", "the sum of payments.amount is at most total", "(held in 2000 of 2000)",
		"refunds: it is large, and has no index on shop, no")
}

// A table that gives no rule does not read as checked, and its files raise no warning.
func TestAttachWithoutRules(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	d.sql(`create table jobs (id int primary key, status text); insert into jobs values (1, 'done'), (2, 'new')`)
	var j *shellJob
	for _, line := range []string{"spex attach jobs --out out", `psql "$DATABASE_URL" -f out/prepare.sql`, "spex attach jobs --out out --for 1ms"} {
		j = d.shell(line)
		<-j.done
	}
	expectParts(t, j.output(), "No rule was proposed", "so next to no change of state is guarded")
	j = d.shell("spex attach jobs --out out --amend --for 1ms")
	<-j.done
	expectParts(t, j.output(), "so only the earlier transitions are allowed")
	<-d.shell("spex spec apply out/specs/*.yaml").done
	ingest := d.shell("spex ingest out/mapping.yaml")
	d.await("the existing rows", func() bool { return strings.Contains(ingest.output(), "following changes") })
	if strings.Contains(ingest.output(), "has no state") {
		t.Error(ingest.output())
	}
}

// The expressions of the mapping work on the rows of other styles, too.
func TestAttachOddTables(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	d.sql(`create schema "Shop"; set search_path = "Shop";
create table "Charge" (id text primary key, status smallint, "amount due" float8, "value" float8);
create table "Booking" (id uuid primary key default gen_random_uuid(), code text unique, "State" varchar(20), "in" int, "totalCents" int, "chargeId" text references "Charge");
create table deposits (id serial primary key, booking_code text references "Booking" (code), amount int, is_deleted bool);
create table refunds (id serial primary key, deposit_id int not null references deposits, amount int not null);
create table shipments (id serial primary key, booking_id uuid, status text);
create procedure book(first int, last int) language plpgsql set search_path = "Shop" as $$
declare n int;
begin
  for i in first..last loop
    insert into "Booking" (code) values ('b' || i);
    update "Booking" set "totalCents" = 100 + i, "State" = 'it''s #open' where code = 'b' || i;
    insert into "Charge" values ('c' || i, 0, 1, 100 + i);
    update "Booking" set "chargeId" = 'c' || i where code = 'b' || i;
    update "Charge" set status = 2 where id = 'c' || i;
    insert into deposits (booking_code, amount) values ('b' || i, 50) returning id into n;
    insert into refunds (deposit_id, amount) values (n, i);
    update "Booking" set "State" = 'done' where code = 'b' || i;
  end loop;
end $$; call book(1, 5)`)
	run := func(line string) string {
		j := d.shell(line)
		<-j.done
		return j.output()
	}
	run("spex attach Booking --out out")
	run(`psql "$DATABASE_URL" -f out/prepare.sql`)
	watch := d.shell("spex attach Booking --out out --for 1h -o json")
	d.await("the watch", func() bool { return strings.Contains(watch.output(), "watching Booking") })
	for i := 6; i < 20; i++ {
		d.sql(`call "Shop".book(%d, %[1]d)`, i)
	}
	d.sql(`insert into "Shop"."Booking" ("State") values (e'\n')`)
	d.endWatch(watch, `"Shop".shipments`)
	d.sql(`delete from "Shop"."Booking" where code is null`)
	expectParts(t, watch.output(), "1 row could not be mapped", "Shop.shipments", "no row was seen")

	expectParts(t, run("spex spec apply out/specs/*.yaml"), "booking version 1 applied", "charge version 1 applied")
	ingest := d.shell("spex ingest out/mapping.yaml")
	d.await("the existing rows", func() bool { return strings.Contains(ingest.output(), "following changes") })
	d.sql(`call "Shop".book(20, 20)`)
	want := d.sql(`insert into "Shop".refunds (deposit_id, amount) values (2, 9000); select 'booking-' || id from "Shop"."Booking" where code = 'b2'`)[0]
	d.awaitSlot()
	if _, flagged := d.histories(); !slices.Equal(slices.Collect(maps.Keys(flagged)), want) || regexp.MustCompile("bad record|has no state").MatchString(ingest.output()) {
		t.Errorf("flagged %v, want %v\n%s\n%s", flagged, want, run("spex deviations"), ingest.output())
	}
}

// endWatch ends that of spex attach once it has read every change so far. It takes one of the watched tables that is empty.
func (d *database) endWatch(watch *shellJob, table string) {
	d.sql("truncate %s", table)
	<-watch.done
}

// awaitSlot waits until Spex has every change so far.
func (d *database) awaitSlot() {
	d.Helper()
	end := d.sql("select pg_current_wal_flush_lsn()")[0][0]
	d.await("the slot to reach "+end, func() bool {
		return len(d.sql("select 1 from pg_replication_slots where confirmed_flush_lsn >= '%s'", end)) == 1
	})
}

func expectParts(t *testing.T, output string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(output, part) {
			t.Errorf("%q is not in:\n%s", part, output)
		}
	}
}

func TestAttachPartitionedTables(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	d.sql(`create table invoices (id int, day date, status int not null, total int not null, primary key (day, id)) partition by range (day);
create table invoices_0 partition of invoices default;
create table payments (id serial primary key, invoice_id int not null, amount int not null);
insert into invoices select i, '2026-03-01', 1, 30 from generate_series(1, 50) i;
insert into payments (invoice_id, amount) select id, total from invoices`)
	var j *shellJob
	for _, line := range []string{"spex attach invoices --out out", `psql "$DATABASE_URL" -f out/prepare.sql`, "spex attach invoices --out out --for 1ms", "cat out/report.txt"} {
		j = d.shell(line)
		<-j.done
	}
	expectParts(t, j.output(), "the sum of payments.amount is at most total", "Rows of invoices are told apart by id,")
}

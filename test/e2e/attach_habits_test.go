//go:build e2e && linux

package e2e

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// leasesSQL has a status and a total in a large document, fees by a generic relation, deposits by a generated code, and stickers, of
// which none comes.
const leasesSQL = `
create table rent_lease (id serial primary key, doc jsonb not null, seen bool, code text generated always as ('L' || id::text) stored unique);
alter table rent_lease alter doc set storage external;
create table django_content_type (id int primary key, app_label text, model text);
insert into django_content_type values (1, 'rent', 'car'), (2, 'rent', 'lease'), (3, 'rent', 'van');
create table fees (id serial primary key, content_type_id int not null references django_content_type, object_id text not null, info jsonb);
create table deposits (id serial primary key, lease_code text references rent_lease (code), amount int);
create table stickers (id int not null, lease_id int references rent_lease, price numeric) partition by hash (id);
alter table stickers add primary key (id);
create table stickers_0 partition of stickers for values with (modulus 1, remainder 0);
create table fines (id serial primary key, lease_id int references rent_lease, amount int);
create procedure lease(n int, paid_as int) language plpgsql as $$
declare l int;
begin
  for i in 1..n loop
    insert into rent_lease (doc) values (jsonb_build_object('status', 'open', 'terms', repeat('x', 5000), 'price', jsonb_build_object('total', (20.25 + i)::text)))
      returning id into l;
    insert into fees (content_type_id, object_id, info) values (1, l, '{"amount": 7}'), (1, 'abc', null);
    insert into deposits (lease_code, amount) values ('L' || l, 5); commit;
    update rent_lease set seen = true where id = l and l % 2 = 0; commit;
    insert into fees (content_type_id, object_id, info) values (paid_as, l, jsonb_build_object('amount', 20.25 + i));
    update rent_lease set doc = doc || '{"status": "paid"}' where id = l; commit;
  end loop;
end $$`

func TestAttachToHabitsOfSchemas(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	run := func(line string, wants ...string) string {
		t.Helper()
		j := d.shell(line)
		<-j.done
		expectParts(t, j.output(), wants...)
		return j.output()
	}
	prepared := func(full, published string) {
		t.Helper()
		got := d.sql(`select (select coalesce(string_agg(relname, ' ' order by relname), '') from pg_class where relreplident = 'f'),
  (select coalesce(string_agg(tablename, ' ' order by tablename), '') from pg_publication_tables)`)[0]
		if got[0] != full || got[1] != published {
			t.Errorf("FULL has %q, and the publication %q", got[0], got[1])
		}
	}
	const psql = `psql "$DATABASE_URL" -v ON_ERROR_STOP=1 -f `
	d.sql("%s", leasesSQL)
	d.sql("call lease(20, 2)")
	attach := "spex attach rent_lease --out out --status doc.status --for 1h"
	sendsStored := d.sql("select current_setting('server_version_num')::int / 10000 >= 18")[0][0] == "t"
	if sendsStored {
		attach += " --without deposits"
	}
	run(attach, "not ready")
	run(psql+"out/prepare.sql", "DO")
	prepared("fees fines rent_lease stickers stickers_0", "fees fines rent_lease stickers")

	watch := d.shell(attach)
	d.await("the watch", func() bool { return strings.Contains(watch.output(), "watching rent_lease") })
	d.sql("call lease(60, 2)")
	d.endWatch(watch, "fines")
	expectParts(t, watch.output(), "doc->status", "Run out/trim.sql: it takes back what no rule needs of fines, stickers.")
	if !sendsStored {
		expectParts(t, watch.output(), "deposits cannot be guarded: its link needs the generated column rent_lease.code")
	}
	if !strings.HasSuffix(watch.output(), "  spex ingest out/mapping.yaml\n") {
		t.Errorf("the summary does not end with the commands:\n%s", watch.output())
	}

	run("spex spec apply out/specs/*.yaml")
	ingest := d.shell("spex ingest out/mapping.yaml")
	d.await("ingest to follow", func() bool { return strings.Contains(ingest.output(), "following changes") })
	run(psql+"out/trim.sql", "DO")
	run(psql+"out/trim.sql", "has run already")
	prepared("fees rent_lease", "fees rent_lease")
	d.sql("call lease(10, 2)")
	d.awaitSlot()
	ingest.end(syscall.SIGTERM)
	log := ingest.output()
	ingest = d.shell("spex ingest out/mapping.yaml")
	d.sql("call lease(1, 3)") // the fee is that of a van
	d.sql(`update rent_lease set doc = doc || '{"status": "open"}' where id = 5`)
	d.awaitSlot()
	_, flagged := d.histories()
	log += ingest.output()
	if got := slices.Sorted(maps.Keys(flagged)); !slices.Equal(got, []string{"rent_lease-5", "rent_lease-91"}) {
		t.Errorf("flagged %v\n%s", got, run("spex deviations"))
	}
	if doubt := regexp.MustCompile(`gap|not (fully )?checked|unchecked|bad record`); doubt.MatchString(log + run("spex deviations")) {
		t.Errorf("not all was checked:\n%s\n%s", log, run("spex deviations"))
	}
	ingest.end(syscall.SIGTERM)

	run(attach, "not ready", "lacks public.fines, public.stickers")
	run(psql+"out/prepare.sql", "DO")
	_, undo, _ := strings.Cut(run("spex ingest drop-slot out/mapping.yaml"), "\nDO ")
	d.sql("DO %s", undo)
	prepared("", "")
}

// A table that stays in the mapping gives up only its old rows, even under a running ingest.
func TestAttachTakesBackOldRowsThatAreNotRead(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	d := startDatabase(t)
	run := func(line string) string {
		j := d.shell(line)
		<-j.done
		return j.output()
	}
	d.sql("create table jobs (id int primary key, status text not null, cost int not null); insert into jobs values (1, 'new', 3), (2, 'new', 4)")
	run("spex attach jobs --out out")
	run(`psql "$DATABASE_URL" -f out/prepare.sql`)
	if out := run("spex attach jobs --out out --for 1ms"); strings.Contains(out, "trim.sql") {
		t.Errorf("the mapping reads old rows:\n%s", out)
	}
	expectParts(t, run("spex attach jobs --out out --for 1ms --amount none"), "trim.sql")
	run("spex spec apply out/specs/*.yaml")
	ingest := d.shell("spex ingest out/mapping.yaml")
	d.await("ingest to follow", func() bool { return strings.Contains(ingest.output(), "following changes") })
	d.sql("update jobs set cost = 5")
	expectParts(t, run(`psql "$DATABASE_URL" -f out/trim.sql`), "DO")
	d.sql("update jobs set cost = 6; update jobs set status = 'odd' where id = 2")
	d.awaitSlot()
	ingest.end(syscall.SIGTERM)
	again := d.shell("spex ingest out/mapping.yaml")
	d.await("ingest to follow again", func() bool { return strings.Contains(again.output(), "following changes") })
	_, flagged := d.histories()
	identity := d.sql("select relreplident from pg_class where relname = 'jobs'")[0][0]
	log := ingest.output() + again.output() + run("spex deviations")
	if identity != "d" || len(flagged) != 1 || strings.Contains(log, "gap") {
		t.Errorf("the identity is %s, and %v are flagged:\n%s", identity, flagged, log)
	}
}

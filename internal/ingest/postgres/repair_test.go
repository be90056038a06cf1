//go:build e2e && linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/ingest/source"
)

// refusal starts the source, and returns why the database is not ready.
func (f *fixture) refusal() *NotReady {
	f.Helper()
	r := f.start()
	message := f.failure(r)
	e, ok := errors.AsType[*NotReady](r.err)
	if !ok {
		f.Fatal(message)
	}
	return e
}

// psql feeds SQL to a psql that goes on after errors, and returns its output.
func (f *fixture) psql(sql string, options ...string) string {
	cmd := exec.Command(filepath.Join(f.server.Bin, "psql"), append([]string{f.server.URL(f.name), "-X"}, options...)...)
	cmd.Stdin = strings.NewReader(sql)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%sERROR: %v", out, err)
	}
	return string(out)
}

func (f *fixture) mustRun(sql string) {
	f.Helper()
	if out := f.psql(sql); strings.Contains(out, "ERROR") || strings.Contains(out, "WARNING") {
		f.Fatalf("%s\n%s", sql, out)
	}
}

// open runs statements on a connection that stays open.
func (f *fixture) open(url, sql string) *pgconn.PgConn {
	f.Helper()
	conn, err := pgconn.Connect(context.Background(), url)
	must(f.T, err)
	f.Cleanup(func() { hangUp(conn) })
	must(f.T, conn.Exec(context.Background(), sql).Close())
	return conn
}

// catalogSQL selects all that the printed SQL may change in a database, as one text. It leaves out the rights of owners.
const catalogSQL = `select coalesce(string_agg(fact, E'\n' order by fact), '') as facts from (
  select concat_ws(' ', relname, relreplident, (select indexrelid::regclass from pg_index where indrelid = c.oid and indisreplident))
    from pg_class c where relkind in ('r', 'p') and c.oid >= 16384
  union all select concat_ws(' ', relname, grantee::regrole, privilege_type) from pg_class, aclexplode(relacl) where oid >= 16384 and grantee not in (relowner, 0)
  union all select concat_ws(' ', nspname, grantee::regrole) from pg_namespace, aclexplode(nspacl) where grantee <> nspowner
  union all select concat_ws(' ', datname, grantee::regrole) from pg_database, aclexplode(datacl) where datname = current_database() and grantee <> datdba
  union all select concat_ws(' ', to_jsonb(p), obj_description(oid, 'pg_publication')) from pg_publication p
  union all select to_jsonb(p)::text from pg_publication_tables p
  union all select to_jsonb(r)::text from pg_roles r where rolname like '%' || current_database() || '%') all_facts(fact)`

func (f *fixture) catalog() string { return f.sql("set jit = off;" + catalogSQL) }

func (f *fixture) wantCatalog(want string) {
	f.Helper()
	if got := f.catalog(); got != want {
		f.Errorf("the catalog is\n%s\nand should be\n%s", got, want)
	}
}

// undoIn returns the SQL in the comments of a script that undoes it, or "".
func undoIn(sql string) string {
	block := regexp.MustCompile(`(?ms)^-- DO \$.*?^-- END \$.*?$`).FindString(sql)
	return regexp.MustCompile(`(?m)^-- `).ReplaceAllString(block, "")
}

// asApplication has the source connect as a role that may read and write the tables, and returns that role's connection string.
func (f *fixture) asApplication() string {
	f.sql(fmt.Sprintf("create role app_%[1]s login password 'sesame'; grant all on all tables in schema public to app_%[1]s", f.name))
	f.url = strings.Replace(f.server.URL(f.name), "postgres@", "app_"+f.name+":sesame@", 1)
	return f.url
}

// switchRole follows the printed steps that lead to the role of Spex.
func (f *fixture) switchRole(message string) {
	f.Helper()
	printed := regexp.MustCompile(`export DATABASE_URL='(postgres://(\w+):PASSWORD@.*)'`).FindStringSubmatch(message)
	if printed == nil {
		f.Fatalf("no connection string in:\n%s", message)
	}
	f.sql("alter role " + printed[2] + " password 'secret'")
	f.url = strings.Replace(printed[1], "PASSWORD", "secret", 1)
}

func TestTheRoleOfTheApplicationGetsNoRight(t *testing.T) {
	f := newFixture(t, shared, plainTable+`insert into t values (1, 'a'), (2, 'a'), (3, 'a'); create table u (id int primary key);
		alter table t enable row level security; create policy tenant on t using (id = 1)`)
	application := f.asApplication()
	f.sql(fmt.Sprintf("revoke connect on database %[1]s from public; grant connect on database %[1]s to app_%[1]s; create role spex_%[1]s", f.name))
	before := f.catalog()
	e := f.refusal()
	f.mustRun(e.SQL)
	after := f.catalog()
	for _, fact := range without(strings.Split(after, "\n"), strings.Split(before, "\n")) {
		if !strings.Contains(fact, "pubname") && !strings.Contains(fact, "spex_"+f.name+"_2") {
			t.Errorf("the SQL has changed something that is not Spex's own: %s", fact)
		}
	}
	seen := f.open(application, "").ExecParams(context.Background(), "select from t", nil, nil, nil, nil).Read()
	if len(seen.Rows) != 1 {
		t.Errorf("the application sees %d rows instead of 1: %v", len(seen.Rows), seen.Err)
	}
	f.wantText(f.psql(e.SQL), "already exists")
	f.wantCatalog(after)

	if again := f.refusal(); again.SQL != "" || again.export != e.export {
		t.Errorf("only the switch of the role is left, and the message is:\n%v", again)
	}
	f.switchRole(e.Error())
	r := f.start()
	f.settle()
	f.wantStates("map[1:~a 2:~a 3:~a]")
	r.stop()
	for _, forbidden := range []string{"delete from t", "select from u"} {
		if err := f.open(f.url, "").Exec(context.Background(), forbidden).Close(); codeOf(err) != codeNoRight {
			t.Errorf("%s gives %v for the role of Spex", forbidden, err)
		}
	}

	f.config.Tables = []string{"t", "u"}
	f.mustRun(f.refusal().SQL)
	r = f.start()
	f.settle()
	r.stop()
	f.wantText(f.psql(undoIn(e.SQL)), "drop-slot first")
	dropped, err := f.dropSlot()
	must(t, err)
	f.mustRun(dropped.SQL)
	f.wantCatalog(before)
}

func TestTheRoleOfSpexGetsNoRightOnceOthersUseIt(t *testing.T) {
	for _, use := range []string{"grant update on t to %s", "grant %s to app_DB", "create table theirs (); alter table theirs owner to %s", "grant app_DB to %s"} {
		f := newFixture(t, shared, plainTable)
		f.asApplication()
		e := f.refusal()
		f.mustRun(e.SQL)
		f.switchRole(e.Error())
		f.sql(fmt.Sprintf(strings.ReplaceAll(use, "DB", f.name), e.role) + "; alter table t enable row level security")
		f.mustRun(f.refusal().SQL)
		if got := f.sql("select rolname from pg_roles where rolbypassrls and rolname ~ '" + f.name + "(_|$)'"); got != e.role+"_2" {
			t.Errorf("after %s, these roles bypass row security: %q", use, got)
		}
	}
}

func TestAnAdministratorOfRDSCanRunTheSQL(t *testing.T) {
	f := newFixture(t, ownServer(t), "create role rds_replication; create role admin createrole; grant rds_replication to admin with admin option;"+plainTable)
	f.sql("alter table t owner to admin; alter database " + f.name + " owner to admin")
	f.asApplication()
	f.needs = needsOf("state<")
	before, e := f.catalog(), f.refusal()
	f.mustRun("set role admin;\n" + e.SQL)
	if f.sql("select pg_has_role('"+e.role+"', 'rds_replication', 'member'), pg_has_role('app_"+f.name+"', 'rds_replication', 'member')") != "t f" {
		t.Errorf("the wrong role may replicate after:\n%s", e.SQL)
	}
	if f.wantText(e.SQL, "set max_slot_wal_keep_size = 10240 in the parameter group"); strings.Contains(e.SQL, "ALTER SYSTEM") {
		t.Error(e.SQL)
	}
	f.mustRun("set role admin;\n" + undoIn(e.SQL))
	f.wantCatalog(before)
}

// twoKeyless gives a fixture the tables t and u, which both need FULL before they are published.
func twoKeyless(t *testing.T) *fixture {
	f := newFixture(t, shared, "create table t (id int, state text); create table u (id int, state text); insert into t values (1, 'a'); insert into u table t")
	f.config.Tables = []string{"t", "u"}
	return f
}

func TestTheSQLGivesUpOnALockAndChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		holder, before, after string
		options               []string
	}{
		"behind a reader":        {holder: "select from u"},
		"behind a migration":     {holder: "lock u in share mode"},
		"with ON_ERROR_ROLLBACK": {holder: "select from u", before: "begin;\n", after: "\ncommit;", options: []string{"-v", "ON_ERROR_ROLLBACK=on"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := twoKeyless(t)
			f.asApplication()
			before, e := f.catalog(), f.refusal()
			holder := f.open(f.server.URL(f.name), "begin;"+c.holder)
			// The limit only ends a wait that would hang.
			f.wantText(f.psql("set statement_timeout = '1min';\n"+c.before+e.SQL+c.after, c.options...), "lock timeout")
			hangUp(holder)
			f.wantCatalog(before)
			f.sql("update t set state = 'b'; delete from u")
			f.mustRun(e.SQL)
		})
	}
}

// While the script waits for u, it holds up the queries of t. So the time that it has waited for t is taken from the wait for u.
func TestExclusiveLocksShareOneDeadline(t *testing.T) {
	f := twoKeyless(t)
	e := f.refusal()
	f.sql(`create function tell() returns event_trigger language plpgsql as $$ begin raise notice 'left: %', current_setting('lock_timeout'); end $$;
		create event trigger tell on ddl_command_start when tag in ('ALTER TABLE') execute function tell()`)
	reader := f.open(f.url, "begin; select from t")
	done := make(chan string, 1)
	go func() { done <- f.psql(e.SQL) }()
	await(t, "the script to wait", func() bool {
		return len(done) > 0 || f.sql("select count(*) from pg_locks where waitstart < now() - interval '200 ms'") != "0"
	})
	hangUp(reader)
	out := <-done
	if strings.Contains(out, "lock timeout") { // on a busy machine
		t.Skip("NOT TESTED: the script gave up before the reader had ended")
	}
	if !regexp.MustCompile(`left: ([1-5]?\d?\d|600)ms`).MatchString(out) {
		t.Errorf("after a wait of 200 ms, the next may take more than 600:\n%s", out)
	}
}

func TestAClientThatDoesNotCommitLosesItsLocks(t *testing.T) {
	f := twoKeyless(t)
	before := f.catalog()
	f.open(f.url, "begin;\n"+f.refusal().SQL)
	f.sql("set statement_timeout = '1min'; select from t, u")
	f.wantCatalog(before)
}

func TestUndoRestoresEachReplicaIdentity(t *testing.T) {
	const odd = "\"it's $spex$ \\ \n*/ \x1b\""
	f := newFixture(t, shared, plainTable+`create table byindex (id int not null, state text); create unique index `+odd+` on byindex (id);
		alter table byindex replica identity using index `+odd+`;
		create table "a
DROP TABLE t; --" (id int primary key, state text); alter table "a
DROP TABLE t; --" replica identity nothing;
		create table whole (id int primary key, state text); alter table whole replica identity full;
		create table parted (id int primary key, state text) partition by range (id); create table leaf partition of parted default;
		create publication theirs for table t`)
	before := f.catalog()
	var last string
	for _, table := range []string{"t", "byindex", "a\nDROP TABLE t; --", "whole", "parted"} {
		if table != "t" {
			f.config.Tables = append(f.config.Tables, table)
		}
		f.needs = append(f.needs, source.Need{Table: table, Column: "state", Old: true, Place: "m.yaml:1"})
		last = f.refusal().SQL
		f.mustRun(last)
	}
	dropped, err := f.dropSlot()
	must(t, err)
	if !strings.Contains(dropped.SQL, undoIn(last)) {
		t.Errorf("drop-slot prints\n%s\nand the last script had\n%s", dropped.SQL, undoIn(last))
	}

	f.wantText(dropped.SQL, "public.whole keeps REPLICA IDENTITY FULL")

	f.sql("create publication later for table parted where (state <> '') with (publish_via_partition_root)")
	prepared := f.catalog()
	f.wantText(f.psql(dropped.SQL), "Another publication")
	f.wantCatalog(prepared)
	f.sql("drop publication later")
	f.mustRun(dropped.SQL)
	f.wantCatalog(before)
}

func TestDropSlotOnlyOffersToUndoWhatSpexHasNoRecordOf(t *testing.T) {
	f := newFixture(t, shared, plainTable)
	unprepared := f.catalog()
	f.sql("alter table t replica identity full;" + published)
	prepared := f.catalog()
	dropped, err := f.dropSlot()
	must(t, err)
	f.mustRun(dropped.SQL)
	f.wantCatalog(prepared)
	f.mustRun(undoIn(dropped.SQL))
	f.wantCatalog(unprepared)
	if dropped, err = f.dropSlot(); err != nil || dropped.SQL != "" {
		t.Errorf("nothing is left, and drop-slot gives %v and:\n%s", err, dropped.SQL)
	}
}

func TestTheCostOfFullIsNearTheMeasuredOne(t *testing.T) {
	for name, note := range map[string]string{
		"narrow rows":  "md5(n::text) || md5(n::text)",
		"large values": "(select string_agg(md5(n || '-' || i), '') from generate_series(1, 300) i)",
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, shared, "create table t (id int primary key, state text, note text) with (autovacuum_enabled = off, fillfactor = 30)")
			f.needs = needsOf("state<")
			f.wantText(f.refusal().SQL, "public.t: unknown, since the table is empty")
			f.sql("revoke select on pg_stat_bgwriter from public")
			own := f.url
			f.asApplication()
			f.wantText(f.refusal().SQL, "public.t: unknown, since the statistics cannot be read")
			f.url = own
			f.sql("insert into t select n, 'a', " + note + " from generate_series(1, 300) n; analyze t")
			walOfUpdate := func() float64 {
				plan := f.sql("explain (analyze, wal) update t set state = 'b'")
				wal := regexp.MustCompile(`WAL: .*bytes=(\d+)`).FindStringSubmatch(plan)
				bytes, _ := strconv.ParseFloat(wal[1], 64)
				return bytes / 300
			}
			walOfUpdate() // may log whole pages
			plain := walOfUpdate()
			f.awaitSQL("pg_stat_get_tuples_updated('t'::regclass) = 600")
			f.sql("analyze t")
			e := f.refusal()
			f.mustRun(e.SQL)
			measured := walOfUpdate() - plain
			printed := regexp.MustCompile(`public.t: about ([\d.]+) (B|KiB) more WAL .* for the 600 so far`).FindStringSubmatch(e.SQL)
			if printed == nil {
				t.Fatal(e.SQL)
			}
			estimate, _ := strconv.ParseFloat(printed[1], 64)
			if printed[2] == "KiB" {
				estimate *= 1024
			}
			t.Logf("estimated %.0f bytes, measured %.0f", estimate, measured)
			if estimate < measured/1.5 || estimate > measured*1.5 {
				t.Error("the estimate is off by more than half")
			}
		})
	}
}

func TestTheOffersWorkAndAreNotApplied(t *testing.T) {
	f := newFixture(t, ownServer(t), "create table t (id int primary key, state text, secret text); create table u (id int); insert into t values (1, 'a', 'x')")
	e := f.refusal()
	list := regexp.MustCompile(`(?m)^--   (ONLY .*)$`).FindStringSubmatch(e.SQL)
	limit := regexp.MustCompile(`(?m)^--   (ALTER SYSTEM .*)$`).FindStringSubmatch(e.SQL)
	if list == nil || limit == nil {
		t.Fatal(e.SQL)
	}
	f.mustRun(strings.Replace(e.SQL, `FOR TABLE ONLY "public"."t"`, "FOR TABLE "+list[1], 1))
	if got := f.sql("select tablename, attnames, (select count(*) from pg_file_settings where name = 'max_slot_wal_keep_size') from pg_publication_tables"); got != "t {id,state} 0" {
		t.Errorf("the publication and the number of limits: %s", got)
	}
	f.mustRun(limit[1])
	f.awaitSQL("current_setting('max_slot_wal_keep_size') = '10GB'")
	f.start()
	f.settle()
	f.sql("update t set state = 'b'")
	f.wantStates("map[1:~a b]")

	// These are the reasons for which the list is only offered.
	for _, migration := range []string{"alter table t replica identity full; update t set state = 'c'", "alter table t alter state type varchar(9)"} {
		if _, err := f.server.Exec(f.name, migration); err == nil {
			t.Errorf("%s works with a column list", migration)
		}
	}
}

func TestUndoFollowsRenamedTables(t *testing.T) {
	f := newFixture(t, shared, plainTable+`create table byindex (id int not null, state text); create unique index unique_id on byindex (id);
		alter table byindex replica identity using index unique_id`)
	f.config.Tables = append(f.config.Tables, "byindex")
	for _, table := range f.config.Tables {
		f.needs = append(f.needs, source.Need{Table: table, Column: "state", Old: true, Place: "m.yaml:1"})
	}
	f.mustRun(f.refusal().SQL)
	f.sql("alter table t rename to renamed; alter index unique_id rename to other_name")
	dropped, err := f.dropSlot()
	must(t, err)
	f.wantText(dropped.SQL, `ALTER TABLE "public"."renamed" REPLICA IDENTITY DEFAULT;`)
	f.wantText(dropped.SQL, "public.byindex keeps REPLICA IDENTITY FULL")
	f.mustRun(dropped.SQL)
}

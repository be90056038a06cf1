//go:build e2e && linux

package postgres

import (
	"fmt"
	"strings"
	"testing"
)

// repair runs the SQL at the end of a message.
func (f *fixture) repair(message string) {
	f.Helper()
	_, sql, ok := strings.Cut(message, "\n\n")
	if !ok {
		f.Fatalf("no SQL in:\n%s", message)
	}
	f.sql(sql)
}

func TestChecks(t *testing.T) {
	const (
		keyless     = "create table t (id int, state text);"
		partitioned = "create table t (id int primary key, state text) partition by hash (id); create table t0 partition of t for values with (modulus 1, remainder 0);"
		update      = "update t set state = 'b'"
	)
	for _, c := range []struct {
		name, setup, want string
		// broken is set if the setup has broken the application's updates, and repairs if the printed SQL is enough.
		broken, repairs bool
	}{
		{name: "no publication", setup: plainTable + "create table child () inherits (t); insert into child values (2, 'a');", want: "There is no publication p", repairs: true},
		{name: "no key", setup: keyless, want: "once it is published, every UPDATE", repairs: true},
		{name: "no key, and published", setup: keyless + published, want: "FAILS NOW", broken: true, repairs: true},
		{name: "a deferrable key", setup: "create table t (id int primary key deferrable, state text);", want: "no primary key that serves", repairs: true},
		{name: "no replica identity", setup: plainTable + "alter table t replica identity nothing", want: "no primary key that serves", repairs: true},
		{name: "none in a partition", setup: partitioned + "alter table t0 replica identity nothing", want: "public.t0 has no primary key", repairs: true},
		{name: "partitions without a key", setup: "create table t (id int, state text) partition by range (id); create table t0 partition of t default;", want: "Give it a primary key"},
		{name: "not by the root", setup: partitioned + "create publication p for table t", want: "under their own names", repairs: true},
		{name: "not in the publication", setup: partitioned + "create publication p", want: "Publication p lacks public.t", repairs: true},
		{name: "a column list without the key", setup: plainTable + "create publication p for table t (state)", want: "lacks id of its key", broken: true},
		{name: "a column list and a full identity", setup: "create table t (id int primary key, state text, more text); alter table t replica identity full; create publication p for table t (id, state)",
			want: "FULL and a column list", broken: true},
		{name: "a row filter beyond the key", setup: plainTable + "create publication p for table t where (state <> 'x')", want: "reads state, which is not in its key", broken: true},
		{name: "no updates", setup: plainTable + "create publication p for table t with (publish = 'insert')", want: "leaves out inserts or updates"},
		{name: "only a partition", setup: partitioned + "create publication p for table t0", want: "Publication p lacks public.t", repairs: true},
		{name: "a partition itself", setup: "create table u (id int primary key, state text) partition by range (id); create table t partition of u default;" +
			"create publication p for table u with (publish_via_partition_root)", want: "Name that table"},
		{name: "unlogged", setup: "create unlogged table t (id int primary key, state text)", want: "is unlogged"},
		{name: "a view", setup: "create table u (id int, state text); create view t as select * from u", want: "is a view"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t, shared, c.setup+"; insert into t values (1, 'a')")
			message := f.failure(f.start())
			f.wantText(message, c.want)
			if _, err := f.server.Exec(f.name, "begin;"+update+"; rollback"); (err != nil) != c.broken || f.slotNames() != "" {
				t.Fatalf("after the check, an update gives %v, and the slots are %q", err, f.slotNames())
			}
			if !c.repairs {
				if strings.Contains(message, "PUBLICATION") {
					t.Errorf("the message offers to publish:\n%s", message)
				}
				return
			}
			f.repair(message)
			f.start()
			f.settle()
			f.sql(update)
			f.settle()
			if got := fmt.Sprint(f.histories()); got != "map[1:~a b]" {
				t.Errorf("histories %s", got)
			}
		})
	}
}

func TestThePrintedSQLGivesAPlainRoleWhatItNeeds(t *testing.T) {
	const table = `"My ""Shop"""."Order; --"`
	f := newFixture(t, shared, `create schema "My ""Shop"""; create table `+table+` (id int primary key, state text, "it's" int) partition by range (id);
		create table low partition of `+table+` for values from (0) to (10); create table high partition of `+table+` default;
		insert into `+table+` values (1, 'a'), (11, 'a'); alter table `+table+` enable row level security;`)
	role := "Reader-" + f.name
	f.sql("create role " + identifier(role) + " login password 'open/sesame'")
	f.config.Tables, f.config.Publication = []string{`My "Shop".Order; --`}, `It's "ours", all`
	f.url = strings.Replace(f.url, "postgres@", role+":shut-sesame@", 1)
	wrong := f.failure(f.start())
	f.wantText(wrong, "password authentication failed", "DATABASE_URL")
	if !strings.HasPrefix(wrong, "password authentication failed") {
		t.Errorf("the cause does not come first: %s", wrong)
	}
	f.url = strings.Replace(f.url, "shut-", "open%2F", 1)
	f.url += "&sesame=1"
	unknown := f.failure(f.start())
	f.wantText(unknown, "refuses a parameter")
	f.url = strings.Replace(f.url, "sesame=1", "schema=public", 1)
	message := f.failure(f.start())
	f.wantText(message, "may not use replication", "may not use the schema", "may not read", "Row security", "Have a superuser read and run")
	f.repair(message)
	f.switchRole(message)
	f.start()
	f.settle()
	f.sql("update " + table + " set state = 'b'")
	f.settle()
	if got := fmt.Sprint(f.histories(), len(f.taken())); got != "map[1:~a b 11:~a b] 4" {
		t.Errorf("histories and records: %s", got)
	}
	if all := wrong + unknown + message + f.logged(); strings.Contains(all, "sesame") {
		t.Errorf("the password is in:\n%s", all)
	}
	f.wantText(f.logged(), "max_slot_wal_keep_size")
}

func TestChecksOfTheServer(t *testing.T) {
	f := newFixture(t, ownServer(t, "wal_level=replica", "max_replication_slots=1", "synchronous_standby_names=ANY 1 (a, *)", "synchronous_commit=local"), plainTable)
	f.config.Tables = []string{"t", "T"}
	f.wantText(f.failure(f.start()), "ALTER SYSTEM SET wal_level = logical;", "max_replication_slots = 4", "commits could wait for Spex", "There is no table T.", "Have a superuser run")
}

func TestASlotOfAnotherProgramIsLeftAlone(t *testing.T) {
	f := newFixture(t, shared, plainTable+published)
	f.sql("select pg_create_physical_replication_slot('theirs')")
	defer f.sql("select pg_drop_replication_slot('theirs')")
	f.config.Slot = "theirs"
	f.wantText(f.failure(f.start()), "belongs to another")
	_, err := f.dropSlot()
	f.wantText(fmt.Sprint(err), "belongs to another")
}

func TestATableThatLeavesThePublicationIsNoticed(t *testing.T) {
	f := newFixture(t, shared, plainTable+published)
	r := f.start()
	f.settle()
	f.sql("drop table t;" + plainTable)
	message := f.failure(r)
	if f.wantText(message, "lacks public.t"); strings.Contains(message, "drop-slot") {
		t.Errorf("the next start needs no help: %s", message)
	}
	f.forgetful = true
	f.wantText(f.failure(f.start()), "lacks public.t", "drop-slot")
}

func TestChangesFromATimeWithoutThePublicationAreNotPassedOver(t *testing.T) {
	f := newFixture(t, shared, threeRows)
	f.forgetful = true
	r := f.start()
	f.settle()
	r.stop()
	for _, sql := range []string{"drop publication p", "update t set state = 'b'", published} {
		f.sql(sql)
	}
	f.wantText(f.failure(f.start()), "a time without publication p", "drop-slot")
}

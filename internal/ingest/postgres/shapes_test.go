//go:build e2e && linux

package postgres

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/seed"
)

var shapeCount = flag.Int("shapes", 300, "how many shapes of tables TestThePrintedSQLBreaksNoWrite tries")

// A design is a table t with its publications, and what the mapping reads of it. The mapping's publication is p.
type design struct {
	layout, generated, key, identity, publication string
	need                                          source.Need
}

// designs returns all combinations, in an order that depends on the seed, after those that every run tries.
func designs(version int) []design {
	all := []design{{}}
	vary := func(set func(*design, string), values ...string) {
		var next []design
		for _, d := range all {
			for _, v := range values {
				set(&d, v)
				next = append(next, d)
			}
		}
		all = next
	}
	const root = " with (publish_via_partition_root)"
	generated, publications := []string{"", "stored"}, []string{
		"", "", "p", "p for table t", "p for table t" + root, "p for table t (id, state)" + root, "p for table t (state)" + root,
		"p for table t where (id > 0)" + root, "p for table t where (state <> '')" + root, "p for all tables", "p for all tables" + root,
		"p for tables in schema public", "p for table leaf", "p for table leaf (id, state)",
		"theirs for table t", "theirs for table t (id, state)" + root, "theirs for table leaf (id, state)", "theirs for all tables",
	}
	if version >= 180000 {
		generated = append(generated, "virtual")
		publications = append(publications, "p for table t (id, state, g)"+root, "p for table t with (publish_generated_columns = stored)")
	}
	vary(func(d *design, v string) { d.layout = v }, "plain", "inherited", "partitioned", "nested")
	vary(func(d *design, v string) { d.generated = v }, generated...)
	vary(func(d *design, v string) { d.key = v }, "", "primary key (id)", "primary key (id) deferrable", "primary key (id, g)")
	vary(func(d *design, v string) { d.identity = v }, "default", "full", "nothing", "using index")
	vary(func(d *design, v string) { d.publication = v }, publications...)
	vary(func(d *design, v string) {
		d.need = source.Need{Column: strings.TrimSuffix(v, "<"), Old: v == "state<", Place: "m.yaml:1"}
	}, "state", "state<", "g")
	all = slices.DeleteFunc(all, func(d design) bool {
		return d.generated == "" && (d.need.Column == "g" || strings.Contains(d.key+d.publication, ", g)")) || d.layout == "plain" && strings.Contains(d.publication, "leaf")
	})
	rand.New(rand.NewPCG(seed.First(), 2)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return append(failingPartitions(), all...)
}

// failingPartitions returns designs whose writes fail because of how a partition is published. Few of all combinations are like that.
func failingPartitions() []design {
	need := source.Need{Column: "state", Place: "m.yaml:1"}
	return []design{
		{"nested", "stored", "primary key (id, g)", "full", "p for table leaf (id, state)", need},
		{"partitioned", "", "primary key (id)", "default", "p for table leaf (state)", need},
		{"partitioned", "", "primary key (id)", "default", "p for table leaf where (state <> '')", need},
		{"nested", "", "primary key (id)", "full", "p for table middle (id, state) with (publish_via_partition_root)", need},
		{"partitioned", "stored", "primary key (id)", "full", "p for table leaf", need},
	}
}

func (d design) partitioned() bool { return d.layout == "partitioned" || d.layout == "nested" }

func (d design) sql() string {
	sql, holders := "create table t (id int not null, state text", []string{"t"}
	if d.generated != "" {
		sql += ", g int not null generated always as (2 * id) " + d.generated
	}
	if d.key != "" {
		sql += ", " + d.key
	}
	sql += map[string]string{
		"plain":       ");",
		"inherited":   "); create table leaf () inherits (t);",
		"partitioned": ") partition by range (id); create table leaf partition of t for values from (0) to (10);",
		"nested": ") partition by range (id); create table middle partition of t for values from (0) to (10) partition by range (id);" +
			"create table leaf partition of middle default;",
	}[d.layout]
	if d.partitioned() {
		holders = append(holders, "leaf")
	}
	for _, name := range holders {
		identity := d.identity
		if identity == "using index" {
			sql, identity = sql+fmt.Sprintf("create unique index %[1]s_i on %[1]s (id);", name), identity+" "+name+"_i"
		}
		sql += "alter table " + name + " replica identity " + identity + ";"
	}
	if d.publication != "" {
		sql += "create publication " + d.publication
	}
	return sql
}

// writes returns what an application does, first in the rows' present home.
func (d design) writes() []string {
	write := func(table string, id int) string {
		return fmt.Sprintf("insert into %[1]s values (%[2]d, 'a'); update %[1]s set state = 'b' where id = %[2]d; delete from %[1]s where id = %[2]d", table, id)
	}
	switch {
	case d.partitioned():
		return []string{write("leaf", 1), "create table fresh partition of t for values from (10) to (20);" + write("fresh", 11)}
	case d.layout == "inherited":
		return []string{"insert into t values (1, 'a'); update only t set state = 'b'; delete from only t", write("leaf", 1)}
	}
	return []string{write("t", 1)}
}

// Each design lives in a transaction that is rolled back, so that hundreds take seconds.
func TestThePrintedSQLBreaksNoWrite(t *testing.T) {
	f, ctx := newFixture(t, ownServer(t), ""), context.Background()
	s, err := newReader(f.config, f.name, func(string) string { return f.url })
	must(t, err)
	s.Log = slog.New(slog.DiscardHandler)
	conn, err := s.connect(ctx, false)
	must(t, err)
	defer hangUp(conn)
	exec, catalog := func(sql string) error { return conn.Exec(ctx, sql).Close() }, &db{conn: conn}
	try := func(writes []string) (results []error) {
		for _, sql := range writes {
			// Without the grant, a session misses the change of a publication for all tables in those that its transaction has created.
			results = append(results, exec("savepoint s; grant select on all tables in schema public to public;"+sql))
			must(t, exec("rollback to s"))
		}
		return results
	}
	srv, err := queryRow[server](ctx, catalog, serverSQL)
	must(t, err)
	all, outcomes := designs(srv.Version), map[string]int{}
	judge := func(d design) string {
		if exec(d.sql()) != nil {
			return "impossible"
		}
		s.Needs = []source.Need{d.need}
		before := try(d.writes())
		_, err := s.check(ctx, catalog, true)
		if _, ok := errors.AsType[fatal](err); !ok {
			must(t, err)
		}
		message, ours := fmt.Sprint(err), strings.HasPrefix(d.publication, "p ") && !strings.Contains(d.publication, "leaf")
		if fails := before[0] != nil; strings.Contains(message, "FAILS NOW") && !fails || ours && fails && err == nil {
			t.Errorf("%s\na write gives %v, and the check %v", d.sql(), before[0], err)
		}
		if err == nil {
			return "ready"
		}
		refusal, _ := errors.AsType[*NotReady](err)
		facts := func() string {
			row, err := queryRow[struct{ Facts string }](ctx, catalog, catalogSQL)
			must(t, err)
			return row.Facts
		}
		run := func(sql string) bool {
			// This transaction stays open for longer than the SQL allows.
			if err := exec(sql + "\n;set local idle_in_transaction_session_timeout = 0"); err != nil {
				t.Errorf("%s\n%s\n%s gives %v", d.sql(), message, sql, err)
				return false
			}
			for i, err := range try(d.writes()) {
				if err != nil && before[i] == nil {
					t.Errorf("%s\n%s\nafter %s\n%s gives %v", d.sql(), message, sql, d.writes()[i], err)
				}
			}
			return true
		}
		if refusal.SQL != "" {
			unprepared := facts()
			if !run(refusal.SQL) {
				return "wrong"
			}
			before = try(d.writes()) // the undo must not bring failures back
			must(t, exec("savepoint prepared"))
			if !run(undoIn(refusal.SQL)) {
				return "wrong"
			}
			if undone := facts(); undone != unprepared && !strings.Contains(refusal.SQL, "is not undone") {
				t.Errorf("%s\n%s\nis undone to\n%s\nand not to\n%s", d.sql(), message, undone, unprepared)
			}
			must(t, exec("rollback to prepared"))
		}
		found, err := s.check(ctx, catalog, true)
		if err != nil {
			if strings.Contains(err.Error(), "DO $spex$") {
				t.Errorf("%s\n%s\nis followed by more statements:\n%v", d.sql(), message, err)
			}
			return "left to a person"
		}
		table := found.tables[0]
		if failure := try(d.writes())[0]; failure != nil && !strings.HasPrefix(d.publication, "theirs") ||
			!slices.Contains(table.Columns, d.need.Column) || d.need.Old && !table.parts[0].Full {
			t.Errorf("%s\n%s\nleaves %+v, and a write gives %v", d.sql(), message, table, failure)
		}
		return "repaired"
	}
	for i, d := range all[:min(*shapeCount, len(all))] {
		must(t, exec("begin"))
		outcomes[judge(d)]++
		if must(t, exec("rollback")); t.Failed() {
			return
		} else if i%100 == 99 {
			must(t, exec("vacuum"))
		}
	}
	t.Logf("PostgreSQL %d, of %d shapes: %v", srv.Version, len(all), outcomes)
	if least := min(*shapeCount, len(all)) / 50; min(outcomes["ready"], outcomes["repaired"], outcomes["left to a person"]) < least {
		t.Errorf("an outcome has fewer than %d shapes: %v", least, outcomes)
	}
}

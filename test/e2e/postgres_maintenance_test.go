//go:build e2e && linux

package e2e

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

var maintenanceSeeds = flag.Int("maintenance-seeds", 2, "how many seeds TestPostgresMaintenance runs")

// The id of a payment is ten times that of its order, or a little more. Triggers keep a record of all changes.
const partitionedShop = `
create table orders (id int primary key, status text, note int) partition by range (id);
create table payments (id int primary key, order_id int, amount numeric) partition by range (id);
create table orders_rest partition of orders default; create table payments_rest partition of payments default;
alter table orders replica identity %[1]s; alter table orders_rest replica identity %[1]s;
alter table payments replica identity %[1]s; alter table payments_rest replica identity %[1]s;
create publication spex_jobs for table orders, payments with (publish_via_partition_root);
create table record (n serial, id int, was text, status text);
create function of_order() returns trigger language plpgsql as
  'begin insert into record (id, was, status) values (new.id, to_jsonb(old) ->> $$status$$, to_jsonb(new) ->> $$status$$); return null; end';
create function of_payment() returns trigger language plpgsql as 'begin insert into record (id) values (new.id / 10); return null; end';
create trigger record after insert or update on orders for each row execute function of_order();
create trigger record after insert on payments for each row execute function of_payment();`

const partitionedShopSpec = `{name: order, model: specification, data: {amount: number},
transitions: [[new, place, placed], [placed, ship, shipped], {action: pay, in: any}],
rules: [{name: paid-once, action: pay, require: count.pay == 0}, {name: paid, action: ship, require: count.pay > 0}]}`

const partitionedShopMapping = `name: jobs
source: {postgres: {tables: [orders, payments]}}
steps:
  - {spec: order, table: orders, id: e.after.id, state: e.after.status, begins: e.op == "c"}
  - {spec: order, table: payments, once: true, id: e.after.order_id, action: '"pay"', data: {amount: e.after.amount}}`

// guiltyOrders finds the orders that break partitionedShopSpec.
const guiltyOrders = `
select distinct id from (select *, count(*) filter (where status is null) over (partition by id order by n) as payments from record) r
where payments > 1 or was <> status and ((was, status) not in (('new', 'placed'), ('placed', 'shipped')) or status = 'shipped' and payments = 0)`

// maintain runs a statement until it is not the victim of a deadlock.
func (d *database) maintain(statement string) {
	d.Helper()
	d.await(statement, func() bool {
		_, err := d.Exec("postgres", statement)
		if refusal, ok := errors.AsType[*pgconn.PgError](err); err != nil && (!ok || refusal.Code != "40P01") {
			d.Fatalf("%s: %v", statement, err)
		}
		return err == nil
	})
}

// listed returns the list of deviations, and whether it has anything unchecked.
func (d *database) listed() (text string, unchecked bool) {
	list := d.shell("spex deviations --fail-on-unchecked")
	<-list.done
	return list.output(), !list.cmd.ProcessState.Success()
}

// A maintainedShop has traffic, and an administrator.
type maintainedShop struct {
	*database
	random   *rand.Rand
	identity string
	// ingest is nil while it is stopped.
	ingest *shellJob
	// orders and commits count the traffic.
	orders, commits atomic.Int64
	// bounds has the order from which on the rows of each table are in its default partition.
	bounds map[string]int64
	// partitions has those of orders. names numbers new things.
	partitions []string
	names      int
}

func openPartitionedShop(t *testing.T, identity string) *database {
	d := startDatabase(t)
	d.sql(partitionedShop, identity)
	d.spex.spex("spec", "apply", d.write("order.yaml", partitionedShopSpec))
	d.write("shop.yaml", partitionedShopMapping)
	return d
}

// TestPostgresMaintenance compares the findings with those of SQL. Odd seeds have old rows.
func TestPostgresMaintenance(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	for i := range uint64(*maintenanceSeeds) {
		seed := runSeed - 1 + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			s := &maintainedShop{random: rand.New(rand.NewPCG(seed, 1)), identity: []string{"default", "full"}[seed%2], bounds: map[string]int64{}}
			s.database = openPartitionedShop(t, s.identity)
			s.restart()
			s.settle()

			s.beside(12, s.harmless)
			s.wantFindings(0)
			s.wantUntouched()

			s.beside(3, s.harmful)
			if text, unchecked := s.listed(); !unchecked || !strings.Contains(text, "gap") {
				t.Errorf("no gap is listed:\n%s", text)
			}
			first := s.orders.Load() + 1
			s.beside(3, s.harmless)
			s.wantFindings(first)
		})
	}
}

func (s *maintainedShop) restart() {
	if s.ingest != nil {
		return
	}
	run := s.shell("spex ingest shop.yaml")
	s.ingest = run
	s.Cleanup(func() {
		if s.Failed() {
			s.Logf("a run of ingest:\n%s", run.output())
		}
	})
}

// beside runs so many statements beside traffic, stops ingest now and then, and lets it catch up.
func (s *maintainedShop) beside(statements int, next func() string) {
	stop := s.trade(rand.New(rand.NewPCG(s.random.Uint64(), 2)))
	defer stop()
	for range statements {
		goal := s.commits.Load() + 20 + s.random.Int64N(50)
		s.await("traffic", func() bool { return s.commits.Load() >= goal })
		switch n := s.random.IntN(6); {
		case n >= 2:
			s.restart()
		case s.ingest != nil:
			s.Log("ingest stops")
			s.ingest.end([]syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[n])
			s.ingest = nil
		}
		statement := next()
		s.Log(statement)
		s.maintain(statement)
	}
	stop()
	if s.ingest != nil { // a start looks at the tables at once
		s.ingest.end(syscall.SIGTERM)
		s.ingest = nil
	}
	s.restart()
	s.await("ingest to follow", func() bool { return strings.Contains(s.ingest.output(), "following changes") })
	s.settle()
}

// trade plays the stories of some orders at a time, until it is stopped.
func (s *maintainedShop) trade(random *rand.Rand) (stop func()) {
	const (
		open  = "insert into orders values (#, 'new')"
		place = "update orders set status = 'placed' where id = #"
		pay   = "insert into payments values (#0, #, 10)"
		again = "insert into payments values (#1, #, 10)"
		ship  = "update orders set status = 'shipped' where id = #"
	)
	plots := [][]string{{open}, {open, place, pay, ship}, {open, pay, place, ship}, {open, place, pay}, {open, pay, ship}, {open, place, ship}, {open, pay, again}}
	conn, err := pgconn.Connect(s.Context(), s.URL("postgres"))
	if err != nil {
		s.Fatal(err)
	}
	var stopped atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		defer conn.Close(s.Context())
		var stories [12]struct {
			id   string
			rest []string
		}
		for !stopped.Load() {
			story := &stories[random.IntN(len(stories))]
			if len(story.rest) == 0 {
				story.id, story.rest = fmt.Sprint(s.orders.Add(1)), plots[random.IntN(len(plots))]
			}
			if err := conn.Exec(s.Context(), strings.ReplaceAll(story.rest[0], "#", story.id)).Close(); err != nil {
				s.Error(err)
			}
			story.rest = story.rest[1:]
			s.commits.Add(1)
			wait(8 * time.Millisecond)
		}
	})
	return func() {
		stopped.Store(true)
		writer.Wait()
	}
}

// newTable returns the name of a table that can become a partition, and the statements that make it.
func (s *maintainedShop) newTable(like string) (name, sql string) {
	s.names++
	name = fmt.Sprint(like, "_", s.names)
	return name, fmt.Sprintf("lock %[2]s; create table %[1]s (like %[2]s including all); alter table %[1]s replica identity %[3]s;", name, like, s.identity)
}

// split moves the rows of a default partition into a new one, which also gets those of the next orders.
func (s *maintainedShop) split(table string, scale int64) string {
	name, sql := s.newTable(table)
	from := s.bounds[table]
	s.bounds[table] = max(from, s.orders.Load()) + 1 + s.random.Int64N(30)
	if table == "orders" {
		s.partitions = append(s.partitions, name)
	}
	return sql + fmt.Sprintf(`with moved as (delete from %[1]s_rest where id < %[4]d returning *) insert into %[2]s table moved;
alter table %[1]s attach partition %[2]s for values from (%[3]d) to (%[4]d)`, table, name, from*scale, s.bounds[table]*scale)
}

func (s *maintainedShop) harmless() string {
	table := []string{"orders", "payments"}[s.random.IntN(2)]
	n := s.random.IntN(10)
	switch {
	case n <= 1 || len(s.partitions) == 0:
		return s.split("orders", 1)
	case n == 2:
		return s.split("payments", 10)
	case n == 3:
		s.partitions[0] += "x"
		return fmt.Sprintf("alter table %s rename to %s", strings.TrimSuffix(s.partitions[0], "x"), s.partitions[0])
	case n == 4:
		return "vacuum full " + table
	case n == 5:
		return "alter table orders alter note type bigint using note + 1"
	case n == 6:
		s.names++
		return fmt.Sprintf("drop table if exists %[1]s_empty; create table %[1]s_empty partition of %[1]s for values from (-%[2]d9) to (-%[2]d0)", table, s.names)
	case n == 7 || s.identity != "full":
		return "alter table payments alter order_id type bigint, alter amount type numeric(12, 2)"
	case n == 8:
		return "alter table orders alter status type varchar(20) using status || ''"
	}
	return "alter publication spex_jobs set table payments; alter publication spex_jobs add table orders"
}

func (s *maintainedShop) harmful() string {
	const placeSome = "update orders set status = 'placed' where status = 'new';"
	n := s.random.IntN(5)
	switch {
	case n <= 1 && len(s.partitions) > 1:
		oldest := s.partitions[0]
		s.partitions = s.partitions[1:]
		return []string{"drop table ", "alter table orders detach partition "}[n] + oldest
	case n == 2:
		return "alter table orders alter status type text using replace(status, 'new', 'placed')"
	case n == 3:
		return "lock orders; alter publication spex_jobs drop table orders;" + placeSome + "alter publication spex_jobs add table orders"
	}
	name, sql := s.newTable("orders")
	return sql + fmt.Sprintf("insert into %[1]s values (-%[2]d5, 'placed'); alter table orders attach partition %[1]s for values from (-%[2]d9) to (-%[2]d0)", name, s.names)
}

// wantFindings wants an instance in the state of each row, no correct order accused, and all guilty ones from an id on.
func (s *maintainedShop) wantFindings(first int64) {
	s.Helper()
	states, flagged := s.histories()
	guilty := slices.Concat(s.sql(guiltyOrders)...)
	for id := range flagged {
		if !slices.Contains(guilty, id) {
			s.Errorf("order %s is correct, and is accused: %v", id, states[id])
		}
	}
	for _, row := range s.sql("select id from (%s) g where id >= %d", guiltyOrders, first) {
		if !flagged[row[0]] {
			s.Errorf("order %s is guilty, and is not found: %v", row[0], states[row[0]])
		}
	}
	orders := s.sql("select id, status from orders")
	for _, row := range orders {
		if history := states[row[0]]; len(history) == 0 || history[len(history)-1] != row[1] {
			s.Errorf("order %s is %s, and its instance has %v", row[0], row[1], history)
		}
	}
	if len(states) != len(orders) || len(flagged) == 0 {
		s.Errorf("%d instances for %d rows, and %d with findings", len(states), len(orders), len(flagged))
	}
}

// wantUntouched wants one step for each change, and nothing unchecked.
func (s *maintainedShop) wantUntouched() {
	s.Helper()
	states, _ := s.histories()
	if text, unchecked := s.listed(); unchecked {
		s.Fatalf("after harmless maintenance:\n%s", text)
	}
	for _, row := range s.sql("select id, count(*) from record group by id") {
		if fmt.Sprint(len(states[row[0]])) != row[1] {
			s.Errorf("order %s has had %s changes, and its instance %v", row[0], row[1], states[row[0]])
		}
	}
}

//go:build e2e && linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/spexio/spex/client"
)

const paidFirstSpec = `name: order
model: specification
transitions: [[new, pay, new], [new, ship, shipped], [shipped, pay, shipped]]
rules:
  - {name: paid-first, action: ship, require: count.pay > 0}
`

// The statements of an order, whose number they take.
const (
	lockOrder = "select status from orders where id = ? for update"
	payOrder  = "insert into payments (order_id) values (?)"
	shipOrder = "update orders set status = 'shipped' where id = ?"
	holdLock  = "select sleep(2.1), ?"
)

// An orderCourse is what two transactions do to a new order. With waits, the second begins as soon as the first has its lock.
type orderCourse struct {
	name          string
	first, second []string
	waits, faulty bool
}

var orderCourses = []orderCourse{
	{name: "the shipment waits", first: []string{lockOrder, holdLock, payOrder}, second: []string{shipOrder}, waits: true},
	{name: "the payment waits", first: []string{lockOrder, holdLock, shipOrder}, second: []string{payOrder}, waits: true, faulty: true},
	{name: "paid and shipped at once", first: []string{payOrder}, second: []string{shipOrder}},
	{name: "shipped and paid at once", first: []string{shipOrder}, second: []string{payOrder}, faulty: true},
	{name: "one slow transaction", first: []string{shipOrder, holdLock, payOrder}},
}

const loggedOrders = 50

func courseOf(order int) orderCourse { return orderCourses[order%len(orderCourses)] }

func (c orderCourse) run(ctx context.Context, d *outboxDatabase, order int) error {
	transact := func(statements []string, afterFirst func()) error {
		tx, err := d.db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		for i, statement := range statements {
			if _, err := tx.ExecContext(ctx, statement, order); err != nil {
				return errors.Join(err, tx.Rollback())
			}
			if i == 0 {
				afterFirst()
			}
		}
		return tx.Commit()
	}
	second := func() error { return transact(c.second, func() {}) }
	if err := transact([]string{"insert into orders values (?, 'new')"}, func() {}); err != nil {
		return err
	}
	if !c.waits {
		return errors.Join(transact(c.first, func() {}), second())
	}
	var waiting errgroup.Group
	return errors.Join(transact(c.first, func() { waiting.Go(second) }), waiting.Wait())
}

// runOrders takes all orders through their courses at once, and rotates the log in the middle.
func runOrders(t *testing.T, d *outboxDatabase) {
	d.exec("create table orders (id int primary key, status text)")
	d.exec("create table payments (id int primary key auto_increment, order_id int, foreign key (order_id) references orders (id))")
	orders, ctx := errgroup.WithContext(t.Context())
	for order := range loggedOrders {
		orders.Go(func() error { return courseOf(order).run(ctx, d, order) })
	}
	waitUntil(t, "a payment", outboxPatience, func() bool { return d.count("payments") > 0 })
	d.exec("flush binary logs")
	d.must(orders.Wait())
}

// A loggedChange is a row in the binary log, with what Debezium knows about it.
type loggedChange struct {
	file, gtid, table, op string
	// pos is where its event begins, and begins where its transaction does.
	pos, begins int
	// at is the second in which its statement began.
	at    time.Time
	after map[string]any
}

var (
	binlogEvent = regexp.MustCompile(`(?m)^# at (\d+)\n#(\d{6} +[\d:]+) server id .*?\t(?:GTID (\S+)|(Write|Update)_rows)`)
	binlogRow   = regexp.MustCompile("(?s)### (?:INSERT INTO|UPDATE) `\\w+`.`(\\w+)`.*?### SET\n### +@1=(\\d+)\n### +@2='?(\\w+)")
)

// changesIn reads a file of the log, in which each event has one row of two columns.
func changesIn(d *outboxDatabase, file string) (changes []loggedChange) {
	text, err := d.mysql.BinaryLog(file)
	d.must(err)
	c := loggedChange{file: file}
	for _, where := range binlogEvent.FindAllStringIndex(text, -1) {
		event := binlogEvent.FindStringSubmatch(text[where[0]:where[1]])
		c.pos, _ = strconv.Atoi(event[1])
		if event[3] != "" {
			c.gtid, c.begins = event[3], c.pos
			continue
		}
		c.at, err = time.Parse("060102 15:04:05", strings.Join(strings.Fields(event[2]), " "))
		d.must(err)
		row := binlogRow.FindStringSubmatch(text[where[1]:])
		c.table, c.op = row[1], map[string]string{"Write": "c", "Update": "u"}[event[4]]
		c.after = map[string]any{"id": row[2], map[string]string{"orders": "status", "payments": "order_id"}[c.table]: row[3]}
		changes = append(changes, c)
	}
	return changes
}

// whole returns the change as the connector for MariaDB writes it.
func (c loggedChange) whole() map[string]any {
	return map[string]any{"op": c.op, "before": nil, "after": c.after, "ts_ms": time.Now().UnixMilli(), "source": map[string]any{
		"connector": "mariadb", "name": "main", "db": "shop", "table": c.table, "ts_ms": c.at.UnixMilli(), "ts_us": c.at.UnixMicro(),
		"server_id": 1, "gtid": c.gtid, "file": c.file, "pos": c.pos, "row": 0,
	}}
}

// flattened returns the change as it comes from a server without GTIDs, through ExtractNewRecordState.
func (c loggedChange) flattened() map[string]any {
	row := map[string]any{
		"__op": c.op, "__table": c.table, "__source_ts_ms": c.at.UnixMilli(), "__gtid": nil, "__file": c.file, "__pos": c.pos, "__row": 0,
		"__transaction_id": fmt.Sprintf("file=%s,pos=%d", c.file, c.begins),
	}
	maps.Copy(row, c.after)
	return row
}

// A debeziumRun reads the changes in one envelope, and all those of one table before those of the other.
type debeziumRun struct {
	envelope string
	// row and op are the expressions for these parts of a record.
	row, op string
	value   func(loggedChange) map[string]any
	tables  []string
}

func (r debeziumRun) name() string { return r.envelope + "-" + r.tables[0] }

func (r debeziumRun) ingest(t *testing.T, s *servers, changes []loggedChange) {
	broker, err := kfake.NewCluster(kfake.SeedTopics(2, "main.shop.orders", "main.shop.payments"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	k := &kafkaTrial{Cluster: broker, t: t, group: "spex-" + r.name(), mapping: filepath.Join(t.TempDir(), "shop.yaml")}
	mapping := fmt.Sprintf(`name: %s
source: {kafka: {brokers: [%q], topics: [main.shop.orders, main.shop.payments], envelope: %s}}
delay: 1h
steps:
  - {spec: order, table: orders, id: '"%[1]s-" + %[4]s.id', state: %[4]s.status, begins: '%[5]s == "c"'}
  - {spec: order, table: payments, id: '"%[1]s-" + %[4]s.order_id', action: '"pay"'}
`, r.name(), broker.ListenAddrs()[0], r.envelope, r.row, r.op)
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...))
	if err = errors.Join(err, os.WriteFile(k.mapping, []byte(mapping), 0o600)); err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	k.ingest(s)
	for _, table := range r.tables {
		var records []*kgo.Record
		for _, c := range changes {
			if c.table == table {
				value, _ := json.Marshal(r.value(c)) // it has only texts and numbers
				key := fmt.Appendf(nil, `{"id":%s}`, c.after["id"])
				records = append(records, &kgo.Record{Topic: "main.shop." + table, Key: key, Value: value})
			}
		}
		if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		k.written += int64(len(records))
		k.await("the changes are stored", func() bool { return k.committed() == k.written })
	}
}

// TestDebeziumHasTheOrderOfTheBinaryLog: MariaDB dates a statement that waits for a lock before the transaction that it waits for.
func TestDebeziumHasTheOrderOfTheBinaryLog(t *testing.T) {
	t.Parallel()
	d := startPrimary(t, "mariadb").newDatabase(t)
	runOrders(t, d)
	changes := slices.Concat(changesIn(d, "binlog.000001"), changesIn(d, "binlog.000002"))
	byTime := func(a, b loggedChange) int { return a.at.Compare(b.at) }
	if len(changes) != 3*loggedOrders || slices.IsSortedFunc(changes, byTime) {
		t.Fatalf("the log should have %d changes, and times that go back: %v", 3*loggedOrders, changes)
	}
	s := startServers(t, 1, "--shards", "2", "--replicas", "1")
	applyText(t, s, paidFirstSpec)
	spex := s.dial()
	var runs sync.WaitGroup
	for _, tables := range [][]string{{"orders", "payments"}, {"payments", "orders"}} {
		for _, r := range []debeziumRun{
			{"debezium", "e.after", "e.op", loggedChange.whole, tables},
			{"flattened", "e", "e.__op", loggedChange.flattened, tables},
		} {
			runs.Go(func() { t.Run(r.name(), func(t *testing.T) { r.check(t, s, spex, changes) }) })
		}
	}
	runs.Wait()
}

func (r debeziumRun) check(t *testing.T, s *servers, spex *client.Client, changes []loggedChange) {
	r.ingest(t, s, changes)
	for order := range loggedOrders {
		checkOrder(t, spex, fmt.Sprint(r.name(), "-", order), courseOf(order))
	}
}

func checkOrder(t *testing.T, spex *client.Client, id string, course orderCourse) {
	got, err := spex.Get(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	in, want := got.GetInstance(), client.ConformanceOK
	if course.faulty {
		want = client.ConformanceForbidden
	}
	if in.GetConformance() != want || in.GetSeq() != 3 || len(in.GetPossibleDeviations()) > 0 {
		t.Errorf("%s, %s: %s after %d steps, with the possible deviations %v; want %s after 3",
			id, course.name, in.GetConformance(), in.GetSeq(), in.GetPossibleDeviations(), want)
	}
}

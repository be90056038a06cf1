//go:build e2e && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const shopOrderSpec = `
name: order
model: specification
transitions:
  - [cart, place, placed]
  - [placed, pay, paid]
  - [paid, complete, completed]
  - [placed, cancel, cancelled]
  - [paid, cancel, cancelled]
  - {action: [collect, refund, void], in: any}
  - {action: ship, in: [paid, completed]}
data: {amount: number}
rules:
  - {name: paid-in-full, action: pay, require: sum.collect.amount >= sum.place.amount}
  - {name: within-payments, action: refund, require: sum.refund.amount - sum.void.amount + data.amount <= sum.collect.amount}
  - {name: two-parcels, action: ship, require: count.ship < 2}
`

const shopPaymentSpec = `
name: payment
model: specification
transitions:
  - [pending, capture, captured]
  - [pending, fail, failed]
  - {action: refund, in: [captured]}
data: {amount: number, charged: number}
rules:
  - {name: within-amount, action: refund, require: sum.refund.amount + data.amount <= meta.charged}
  - {name: one-refund, action: refund, require: count.refund == 0}
`

// shopMapping takes the column with the amount of a refund, and the tables, the key and the step for parcels.
const shopMapping = `
name: shop
source: {postgres: {tables: [orders, payments, refunds%[2]s]}}
keys:
  refunds: {payment: payment_id -> payments(id)}
  %[3]s
steps:
  - spec: order
    table: orders
    id: '"order-" + string(e.after.id)'
    state: e.after.status
    begins: e.op == "c"
    # Until the parcels are mapped, a paid order's row with data could stand for a shipment.
    data: {amount: 'e.after.status == "placed" ? e.after.total : null'}
    opening:
      place: {when: e.after.status != "cart", data: {amount: e.after.total}}
  - spec: payment
    table: payments
    id: '"payment-" + string(e.after.id)'
    state: e.after.status
    begins: e.op == "c"
    meta: {charged: e.after.amount}
    parent: '"order-" + string(e.after.order_id)'
  - spec: order
    table: payments
    once: e.after.status == "captured"
    id: '"order-" + string(e.after.order_id)'
    action: '"collect"'
    data: {amount: e.after.amount}
  - spec: payment
    table: refunds
    once: e.after.status == "settled"
    ignore: [requested, declined]
    id: '"payment-" + string(e.after.payment_id)'
    action: '"refund"'
    data: {amount: e.after.%[1]s}
  - spec: order
    table: refunds
    once: e.after.status == "settled"
    id: '"order-" + string(e.after.payment.order_id)'
    action: '"refund"'
    data: {amount: e.after.%[1]s}
    on_delete: {action: void}
  %[4]s
`

// shopBugs are the findings that the plots with bugs must cause, in every run.
var shopBugs = []string{
	"broken paid-in-full", "broken within-payments", "broken two-parcels", "broken within-amount", "broken one-refund",
	"existing within-payments", "existing two-parcels", "existing within-amount", "existing one-refund",
	"forbidden cancelled -ship-> cancelled", "forbidden cancelled -__unknown__-> placed", "forbidden failed -__unknown__-> captured",
}

// TestPostgresShop checks a shop of five tables that already runs and writes as an ORM does, through a migration of
// its schema and kills of ingest, Spex and the database. Every step and finding must be what shopOracle says.
func TestPostgresShop(t *testing.T) {
	t.Parallel()
	for i := range 5 {
		seed := int(runSeed) + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			if i > 0 {
				skipIfShort(t)
			}
			checkShop(t, seed)
		})
	}
}

func checkShop(t *testing.T, seed int) {
	s := openShop(t, uint64(seed))
	s.adopt()
	events := []func(){s.killSpexAndIngest, s.renameColumn, s.addParcels, s.killIngest, s.killSpex, s.killDatabase, s.rewriteTables}
	for i := range events { // each seed begins with another one
		events[(seed+i)%len(events)]()
	}
	s.finish()
	s.compare()
}

// A runningShop is a database with its writers, and the Spex that checks it.
type runningShop struct {
	*database
	writers    *shopWriters
	client     *client.Client
	hasParcels bool
	// probes numbers the orders of follow, downwards from 0.
	probes int
	// runs are those of ingest. The last one is the present one.
	runs []*shellJob
}

// openShop returns a shop in which each plot has been played to its end, and more are under way.
func openShop(t *testing.T, seed uint64) *runningShop {
	s := &runningShop{database: startDatabase(t)}
	s.sql("%s; %s; alter database postgres set deadlock_timeout = '100ms'", shopTables, shopRecord)
	s.spex.spex("spec", "apply", s.write("order.yaml", shopOrderSpec))
	s.spex.spex("spec", "apply", s.write("payment.yaml", shopPaymentSpec))
	s.client, s.writers = s.spex.dial(), startShopWriters(t, s.URL("postgres"), seed)
	t.Cleanup(func() {
		for i, run := range s.runs {
			if t.Failed() {
				log, _, _ := strings.Cut(run.output(), "\nrecords ")
				t.Logf("run %d of ingest:\n%s", i+1, log)
			}
		}
	})
	s.playOut(len(plots))
	s.writers.tell(func(o *shopOrders) { o.stories = math.MaxInt })
	s.awaitCommits(200)
	s.writers.tell(func(o *shopOrders) { o.finish = false })
	return s
}

// playOut lets the writers begin so many more stories, and waits for the end of all.
func (s *runningShop) playOut(stories int) {
	s.writers.tell(func(o *shopOrders) { o.stories = 0 })
	stories += s.writers.counts().begun
	s.writers.tell(func(o *shopOrders) { o.stories, o.finish = stories, true })
	s.await("the end of the stories", func() bool { n := s.writers.counts(); return n.begun == stories && n.unfinished == 0 })
}

func (s *runningShop) awaitCommits(n int) {
	s.Helper()
	n += s.writers.counts().committed
	s.await("the writers", func() bool { return s.writers.counts().committed >= n })
}

func (s *runningShop) ingest() *shellJob { return s.runs[len(s.runs)-1] }

// startIngest starts ingest as on a new machine, with the mapping for the present schema.
func (s *runningShop) startIngest() {
	orders, _ := s.writers.state()
	var tables, key, step string
	if s.hasParcels {
		tables, key = ", parcels, order_parcels", "parcels: {link: id -> order_parcels(parcel_id)}"
		step = `- {spec: order, table: parcels, once: e.after.status == "shipped", ignore: [packed], id: '"order-" + string(e.after.link.order_id)', action: '"ship"'}`
	}
	s.write("shop.yaml", fmt.Sprintf(shopMapping, orders.refunded, tables, key, step))
	s.runs = append(s.runs, s.shell(fmt.Sprintf("env -u XDG_STATE_HOME -u XDG_CACHE_HOME HOME='%s' TMPDIR='%s' spex ingest shop.yaml", s.TempDir(), s.TempDir())))
}

func (s *runningShop) stopIngest(signal syscall.Signal) {
	s.Helper()
	if !s.ingest().end(signal) {
		s.Fatal("ingest has ended by itself")
	}
}

// prepareDatabase runs the SQL that ingest asks for.
func (s *runningShop) prepareDatabase() {
	s.startIngest()
	s.await("ingest to ask for SQL", s.ingest().ended)
	statements := regexp.MustCompile(`(?m)^ +(ALTER|CREATE) .*;$`).FindAllString(s.ingest().output(), -1)
	if len(statements) == 0 {
		s.Fatal("ingest has asked for no SQL")
	}
	for _, statement := range statements {
		s.sql("%s", statement)
	}
}

func (j *shellJob) ended() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

// awaitIngest is await for something that ingest must be running for.
func (s *runningShop) awaitIngest(what string, ok func() bool) {
	s.Helper()
	s.await(what, func() bool {
		if s.ingest().ended() {
			s.Fatalf("ingest has ended before %s", what)
		}
		return ok()
	})
}

func (s *runningShop) awaitRow(what, query string) {
	s.Helper()
	s.awaitIngest(what, func() bool { return len(s.sql("%s", query)) > 0 })
}

func (s *runningShop) awaitLog(pattern string) {
	s.Helper()
	line := regexp.MustCompile(pattern)
	s.awaitIngest("the log line "+pattern, func() bool { return line.MatchString(s.ingest().output()) })
}

// follow waits until ingest has read the existing rows, and has brought Spex an order that is committed now.
func (s *runningShop) follow() {
	s.Helper()
	s.awaitLog("following changes")
	s.probes--
	s.sql("insert into commits (number) values (%d); insert into orders values (%[1]d, 'cart', 1)", s.probes)
	s.awaitIngest("a new order in Spex", func() bool {
		_, err := s.client.Get(context.Background(), fmt.Sprint("order-", s.probes))
		return err == nil
	})
}

// adopt starts the first ingest. The writers rest until it has its snapshot, so that the oracle knows which rows existed.
func (s *runningShop) adopt() {
	s.prepareDatabase()
	s.writers.tell(func(o *shopOrders) { o.closed = true })
	s.await("the writers to rest", func() bool { n := s.writers.counts(); return n.taken == n.committed })
	s.sql("insert into cuts select 'orders', max(c) from commits")
	s.startIngest()
	s.awaitRow("a slot", "select 1 from pg_replication_slots where not temporary and confirmed_flush_lsn is not null")
	parked := s.writers.counts().parked
	s.writers.tell(func(o *shopOrders) { o.closed = false })
	s.await("a story that spans all further events", func() bool { return s.writers.counts().parked > parked })
	s.follow()
}

// renameColumn renames a column that the mapping reads, and mends the mapping when ingest has complained.
func (s *runningShop) renameColumn() {
	s.sql("alter table refunds rename amount to paid_back")
	s.writers.tell(func(o *shopOrders) { o.refunded = "paid_back" })
	s.awaitLog("column amount.*refunds")
	s.awaitCommits(30)
	s.stopIngest(syscall.SIGTERM)
	s.startIngest()
	s.follow()
}

// rewriteTables changes no value, and has ingest compare while the writers go on.
func (s *runningShop) rewriteTables() {
	s.stopIngest(syscall.SIGTERM)
	for _, statement := range []string{"vacuum full orders", "vacuum full payments", "alter table refunds alter status type text using status || ''"} {
		s.maintain(statement)
		s.awaitCommits(10)
	}
	s.startIngest()
	s.follow()
	s.awaitLog("found no difference")
}

// addParcels adds two tables to the mapping. All are written meanwhile, but no parcel begins or ceases to count, so that
// the oracle knows which ones existed.
func (s *runningShop) addParcels() {
	s.writers.tell(func(o *shopOrders) { o.noShipping = true })
	s.await("the shipping to rest", func() bool { return s.writers.counts().shipping == 0 })
	s.sql("insert into cuts select 'parcels', max(c) from commits")
	s.stopIngest(syscall.SIGTERM)
	s.hasParcels = true
	s.prepareDatabase()
	s.awaitCommits(30)
	s.startIngest()
	s.follow()
	s.writers.tell(func(o *shopOrders) { o.noShipping = false })
}

// underWay kills a process while ingest follows the writers, and revives it. The kill must leave commits from before it
// unconfirmed. Ingest may just have confirmed all, and then it is repeated.
func (s *runningShop) underWay(kill, revive func()) {
	s.Helper()
	for range 10 {
		s.awaitCommits(20)
		last := s.sql("select max(lsn) from commits")[0][0]
		kill()
		hit := len(s.sql("select 1 from pg_replication_slots where slot_name = 'spex_shop' and confirmed_flush_lsn < '%s'", last)) == 1
		s.awaitCommits(20)
		revive()
		if s.follow(); hit {
			return
		}
	}
	s.Fatal("no kill has hit while changes were under way")
}

func (s *runningShop) killIngest() {
	s.underWay(func() { s.stopIngest(syscall.SIGKILL) }, s.startIngest)
}

func (s *runningShop) stopSpex() { s.spex.kill(s.spex.nodes[0]) }

func (s *runningShop) startSpex() {
	s.spex.start(s.spex.nodes[0])
	s.spex.awaitReady(s.spex.nodes[0], time.Minute)
}

func (s *runningShop) killSpex() { s.underWay(s.stopSpex, s.startSpex) }

// killSpexAndIngest kills ingest when it has read changes that Spex could not take, and has had the chance to confirm them.
func (s *runningShop) killSpexAndIngest() {
	s.underWay(s.stopSpex, func() {
		now := s.sql("select now()")[0][0]
		s.awaitRow("a word from ingest to the database", "select 1 from pg_stat_replication where reply_time > '"+now+"'")
		s.stopIngest(syscall.SIGKILL)
		s.startSpex()
		s.startIngest()
	})
}

func (s *runningShop) killDatabase() {
	s.underWay(func() {
		// A crash sets the slot back, so only a look before it shows that something is under way.
		s.awaitRow("an open transaction, and an unconfirmed one", "select 1 from pg_stat_activity, pg_replication_slots "+
			"where backend_xid is not null and active and confirmed_flush_lsn < (select max(lsn) from commits)")
		if err := errors.Join(s.Stop(syscall.SIGKILL), s.Start()); err != nil {
			s.Fatal(err)
		}
	}, func() {})
}

// finish plays each plot once more, and waits until Spex has everything.
func (s *runningShop) finish() {
	s.playOut(len(plots) + (len(plots)-s.writers.counts().begun%len(plots))%len(plots))
	end := s.sql("select pg_current_wal_flush_lsn()")[0][0]
	s.awaitRow("the slot at "+end, "select 1 from pg_replication_slots where slot_name = 'spex_shop' and confirmed_flush_lsn >= '"+end+"'")
}

// accounts returns what Spex has, in the form of shopAccounts.
func (s *runningShop) accounts() map[string][]string {
	ctx, instances := context.Background(), map[string]*spexv1.Instance{}
	for in, err := range s.client.List(ctx, client.ListFilter{}) {
		if err != nil {
			s.Fatal(err)
		}
		instances[in.Id] = in
	}
	accounts := map[string][]string{}
	for id := range instances {
		page, err := s.client.HistoryPage(ctx, id, "")
		if err != nil || page.NextPageToken != "" {
			s.Fatalf("the history of %s: %v, or it has several pages", id, err)
		}
		rest := []string{"state " + page.Instance.State}
		for _, link := range page.Instance.Links {
			if instances[link] != nil {
				rest = append(rest, "link "+link)
			}
		}
		for _, step := range page.Steps {
			var found []string
			if step.Verdict != typesv1.Verdict_VERDICT_OK {
				found = append(found, fmt.Sprintf("[forbidden %s -%s-> %s]", step.FromState, step.Action, step.State))
			}
			for _, f := range step.Findings {
				switch {
				case f.Kind != typesv1.ReportKind_REPORT_KIND_RULE_BROKEN:
					found = append(found, "["+f.Explanation+"]")
				case f.ExistingRows:
					rest = append(rest, "existing "+f.Rule)
				default:
					found = append(found, "[broken "+f.Rule+"]")
				}
			}
			words := []string{step.Action, step.State}
			if amount, ok := step.Data["amount"]; ok && step.FromState == step.State {
				words = append(words, amount)
			}
			slices.Sort(found)
			accounts[id] = append(accounts[id], strings.Join(append(words, found...), " "))
		}
		slices.Sort(rest)
		accounts[id] = append(accounts[id], rest...)
	}
	return accounts
}

func (s *runningShop) compare() {
	s.sql("%s", shopOracle)
	s.compareInstances()
	s.compareDeviations()
	s.stopIngest(syscall.SIGTERM)
	for i, run := range s.runs {
		if line := regexp.MustCompile(`(?m)^.*\b(gaps?\b|bad\b|dropped\b|skipped ).*$`).FindString(run.output()); line != "" {
			s.Errorf("run %d of ingest has lost something: %s", i+1, line)
		}
		if regexp.MustCompile(`following changes.*\n.*standing by`).MatchString(run.output()) {
			s.Errorf("run %d of ingest has taken its own connection for another copy", i+1)
		}
	}
}

func (s *runningShop) compareInstances() {
	got, want := s.accounts(), map[string][]string{}
	for _, row := range s.sql("%s", shopAccounts) {
		want[row[0]] = append(want[row[0]], row[1])
	}
	all := maps.Clone(got)
	maps.Copy(all, want)
	differ := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(id string) bool { return slices.Equal(got[id], want[id]) })
	for _, id := range differ[:min(len(differ), 5)] {
		var record []string
		for _, row := range s.sql(`select concat_ws(' ', 'commit', c, item, case when inserted then 'inserted' when deleted then 'deleted' end, status, '-> ' || parent, amount)
			from changed where item in (select unnest(array[item, via]) from leads where instance = '%s') or instance = '%[1]s' order by c, n`, id) {
			record = append(record, row[0])
		}
		s.Errorf("%s: Spex has\n\t%s\nthe oracle has\n\t%s\nfrom these changes, with the cuts %v\n\t%s", id,
			strings.Join(got[id], "\n\t"), strings.Join(want[id], "\n\t"), s.sql("table cuts"), strings.Join(record, "\n\t"))
	}
	s.Logf("%d commits, %d instances, of which %d differ", s.writers.counts().committed, len(all), len(differ))
}

func (s *runningShop) compareDeviations() {
	want := map[string]uint64{}
	for _, row := range s.sql("select finding, count(*) from findings group by 1") {
		want[row[0]], _ = strconv.ParseUint(row[1], 10, 64) // a count is a number
	}
	for _, bug := range shopBugs {
		if want[bug] == 0 {
			s.Errorf("the writers have not caused %q", bug)
		}
	}
	var list *spexv1.ListDeviationsResponse
	s.await("ingest to say that it has caught up", func() bool {
		var err error
		if list, err = s.client.Deviations(context.Background(), "", 0); err != nil {
			s.Fatal(err)
		}
		return !slices.ContainsFunc(list.BlindSpots, func(b *spexv1.BlindSpot) bool { return b.Kind == "source_behind" })
	})
	// The writers edit, move and delete rows that have counted, and the mapping has no undo.
	var edited []string
	for _, spot := range list.BlindSpots {
		if spot.Reason != "edited" {
			s.Errorf("not checked (%s): %s", spot.Kind, spot.Text)
		}
		edited = append(edited, spot.Spec)
	}
	slices.Sort(edited)
	if !slices.Equal(edited, []string{"order", "payment"}) {
		s.Errorf("edited rows are listed for %v", edited)
	}
	got := map[string]uint64{}
	for _, d := range list.List {
		switch {
		case d.Kind == "step":
			got[fmt.Sprintf("forbidden %s -%s-> %s", d.Transition.From, d.Transition.Action, d.Transition.To)] += d.Count
		case d.Kind != "rule_broken":
			got[d.Title] += d.Count
		case d.ExistingRows:
			got["existing "+d.Rule] += d.Count
		default:
			got["broken "+d.Rule] += d.Count
		}
	}
	if !maps.Equal(got, want) {
		s.Errorf("the list of deviations has\n%v\nand the oracle\n%v", got, want)
	}
	s.Log(want)
}

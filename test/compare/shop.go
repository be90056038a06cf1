//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/sys/procstat"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/testkit/pgtest"
)

// shopChanges is how many refunds a turn inserts, 50 in a transaction.
const shopChanges = 50_000

// Each order has a payment and two refunds.
const shopSQL = `
create table orders (id int primary key, code text, status text, total numeric, note text);
create table payments (id int primary key, order_id int, status text, amount numeric);
create table refunds (id bigserial primary key, payment_id int, status text, amount numeric);
insert into orders select g, g, 'paid', 100, md5(g::text) from generate_series(1, %[1]d) g;
insert into payments select g, g, 'settled', 100 from generate_series(1, %[1]d) g;
insert into refunds (payment_id, status, amount) select 1 + g * 7919::int8 %% %[1]d, 'settled', 1.5 from generate_series(1, 2 * %[1]d) g;
alter table orders replica identity full; alter table payments replica identity full; alter table refunds replica identity full;
create publication spex_joined for table orders, payments, refunds; create publication spex_plain for table refunds`

var shopFiles = map[string]string{
	"order.yaml": `name: order
model: specification
transitions:
  - [new, place, paid]
  - {action: [pay, refund, credit], in: any}
data: {amount: number}
rules:
  - {name: refunded, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
  - {name: credited, action: credit, require: data.amount <= sum.pay.amount}
`,
	"joined.yaml": `name: joined
source: {postgres: {tables: [orders, payments, refunds]}}
keys:
  refunds: {payment: payment_id -> payments(id)}
  payments: {order: order_id -> orders(id)}
steps:
  - {spec: order, table: orders, id: '"order-" + e.after.code', state: e.after.status}
  - {spec: order, table: payments, once: e.after.status == "settled", id: '"order-" + e.after.order.code', action: '"pay"', data: {amount: e.after.amount}}
  - {spec: order, table: refunds, once: e.after.status == "settled", id: '"order-" + e.after.payment.order.code', action: '"refund"', data: {amount: e.after.amount}}
`,
	// A payment has the number of its order, so the same changes reach the same instances without a key.
	"plain.yaml": `name: plain
source: {postgres: {tables: [refunds]}}
steps:
  - {spec: order, when: e.after.status == "settled", id: '"order-" + string(e.after.payment_id)', action: '"credit"', data: {amount: e.after.amount}}
`,
}

// A shop is a database with one Spex server.
type shop struct {
	*cluster
	db     *pgtest.Server
	orders int
}

// A follower is a running 'spex ingest'.
type follower struct {
	*exec.Cmd
	metrics, log string
}

// compareShop measures how existing rows are adopted, and changes that follow two keys beside plain ones.
func compareShop(ctx context.Context, o options) (err error) {
	o.etcd = ""
	systems, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	s := &shop{orders: o.shop}
	if s.db, err = pgtest.New("autovacuum=off"); err != nil {
		return err
	}
	defer s.db.Close()
	s.cluster, err = systems[0].newCluster(filepath.Join(o.dir, "data"), 1)
	defer func() { err = errors.Join(err, s.stop()) }()
	if err != nil {
		return err
	}
	if err := s.open(ctx); err != nil {
		return err
	}
	joined, err := s.adopt(ctx)
	if err != nil {
		return err
	}
	defer joined.kill()
	return s.turns(ctx, joined, o.turns)
}

func (s *shop) open(ctx context.Context) error {
	logf("filling the database")
	_, err := s.db.Exec("postgres", fmt.Sprintf(shopSQL, s.orders))
	for name, text := range shopFiles {
		err = errors.Join(err, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
	}
	if err = errors.Join(err, s.startServer(ctx, 0, s.spexArguments(0)), s.await(ctx)); err == nil {
		_, err = s.run(ctx, s.binary, "spec", "apply", "order.yaml", "--addr", s.ports.client[0])
	}
	return err
}

func (s *shop) follow(ctx context.Context, mapping string) (*follower, error) {
	listen, err := drillkit.FreeAddresses(1)
	if err != nil {
		return nil, err
	}
	log, err := os.CreateTemp(s.dir, "ingest-")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	f := &follower{s.command(ctx, s.binary, "ingest", mapping, "--addr", s.ports.client[0], "--metrics-listen", listen[0]), listen[0], log.Name()}
	// It is stopped while the other mapping has its turn.
	f.Env = append(f.Env, "TMPDIR="+s.dir, "DATABASE_URL="+s.db.URL("postgres")+"&wal_sender_timeout=0&idle_session_timeout=0")
	f.Stderr = log
	return f, f.Start()
}

// kill returns the most memory that the process has had, in megabytes.
func (f *follower) kill() float64 {
	_, _ = f.Process.Kill(), f.Wait() // it may have ended
	return float64(f.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) * 1024 / 1e6
}

func (f *follower) awaitLog(ctx context.Context, text string) error {
	for {
		log, err := os.ReadFile(f.log)
		if err != nil || strings.Contains(string(log), text) {
			return err
		} else if strings.Contains(string(log), "\nspex: ") || strings.HasPrefix(string(log), "spex: ") {
			return fmt.Errorf("spex ingest has ended: %s", log)
		}
		if err := signal.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

var adoptedSteps = regexp.MustCompile(`(?m)^spex_ingest_steps_total\{effect="adopted".*\} (\S+)$`)

// adopt kills the first run when half of the orders are adopted, lets a second one finish, and returns a third.
func (s *shop) adopt(ctx context.Context) (*follower, error) {
	var f *follower
	lines := [][]string{{"run of spex ingest", "seconds", "processor seconds", "peak memory, MB"}}
	for _, run := range []struct {
		name  string
		await func() error
	}{
		{"until half of the orders are adopted; killed", func() error {
			return errors.Join(f.awaitLog(ctx, "reading the existing rows"), awaitMetric(ctx, f.metrics, adoptedSteps, s.orders/2))
		}},
		{"until all are adopted", func() error {
			return errors.Join(f.awaitLog(ctx, "resumed=true"), f.awaitLog(ctx, "following changes"))
		}},
		{"a later start, until it follows changes", func() error { return f.awaitLog(ctx, "following changes") }},
	} {
		logf("%s", run.name)
		var err error
		began := time.Now()
		if f, err = s.follow(ctx, "joined.yaml"); err != nil {
			return nil, err
		}
		err = run.await()
		took, peak := time.Since(began), f.kill()
		if err != nil {
			return nil, err
		}
		used := f.ProcessState.UserTime() + f.ProcessState.SystemTime()
		lines = append(lines, []string{run.name, threeDigits(took.Seconds()), threeDigits(used.Seconds()), threeDigits(peak)})
	}
	fmt.Printf("%s orders with %s child rows.\n\n%s\n", thousands(float64(s.orders)), thousands(3*float64(s.orders)), markdown(lines))
	return s.follow(ctx, "joined.yaml")
}

// turns lets both mappings read the same changes, one after the other. A step that is not ok, as with unknown totals, is an error.
func (s *shop) turns(ctx context.Context, joined *follower, turns int) error {
	if _, err := s.db.Exec("postgres", "select pg_create_logical_replication_slot('spex_plain', 'pgoutput')"); err != nil {
		return err
	}
	plain, err := s.follow(ctx, "plain.yaml")
	if err != nil {
		return err
	}
	defer plain.kill()
	both := []*follower{plain, joined}
	for _, f := range both {
		if err := errors.Join(f.awaitLog(ctx, "following changes"), f.Process.Signal(syscall.SIGSTOP)); err != nil {
			return err
		}
	}
	var rates, costs [2][]float64
	var ratios []float64
	for turn := range turns {
		logf("turn %d of %d", turn+1, turns)
		if _, err := s.db.Exec("postgres", fmt.Sprintf(`do $$ begin for i in 1 .. %d loop
			insert into refunds (payment_id, status, amount) select 1 + floor(random() * %d), 'settled', 0.01 from generate_series(1, 50); commit;
			end loop; end $$`, shopChanges/50, s.orders)); err != nil {
			return err
		}
		for _, i := range []int{turn % 2, 1 - turn%2} {
			f, began := both[i], time.Now()
			before, early := procstat.ProcessorTime(f.Process.Pid)
			err := errors.Join(f.Process.Signal(syscall.SIGCONT), awaitMetric(ctx, f.metrics, judgedOK, (turn+1)*shopChanges))
			after, late := procstat.ProcessorTime(f.Process.Pid)
			rates[i] = append(rates[i], shopChanges/time.Since(began).Seconds())
			costs[i] = append(costs[i], float64((after-before).Microseconds())/shopChanges)
			if err = errors.Join(early, err, late, f.Process.Signal(syscall.SIGSTOP)); err != nil {
				return err
			}
		}
		ratios = append(ratios, rates[1][turn]/rates[0][turn])
	}
	fmt.Print(markdown([][]string{
		{"changes", "plain", "following two keys", "ratio"},
		{"a second", spread(rates[0], thousands), spread(rates[1], thousands), spread(ratios, threeDigits)},
		{"µs of ingest's processor time for each", spread(costs[0], threeDigits), spread(costs[1], threeDigits), ""},
	}))
	return nil
}

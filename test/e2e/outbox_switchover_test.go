//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

// switchoverLimit is the deadline of a shipment and the timeout of an unpaid order.
const switchoverLimit = 15 * time.Second

// TestOutboxSwitchovers hands a database over to its replica under traffic. The former primary stays up and ends no connection. The shop
// moves at once, but the name that Spex has leads to the former primary until deadlines have passed.
func TestOutboxSwitchovers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"postgres/relay", "mariadb/relay", "mysql/relay", "postgres/table"} {
		t.Run(name, func(t *testing.T) {
			if name != "postgres/relay" {
				skipIfShort(t)
			}
			t.Parallel()
			newSwitchover(t, name).underTraffic()
		})
	}
}

// The first host of the URL is a former primary.
func TestOutboxSwitchoverWithTwoHosts(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	for _, name := range []string{"postgres/relay", "postgres/table"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSwitchover(t, name)
			first := s.addr
			s.handOver(s.startReplica())
			s.follow(first+","+s.addr, "?target_session_attrs=read-write")
			s.wantFaultFound()
		})
	}
}

// A role that may only read is no sign of a switchover.
func TestOutboxSwitchoverIsNotAReadOnlyRole(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s := newSwitchover(t, "postgres/table")
	s.exec("alter role relay set default_transaction_read_only = on")
	ingest := s.follow(s.addr, "")
	s.wantFaultFound()
	s.awaitReadyz(ingest, http.StatusOK)
}

// A role that may write all the same hides the switchover until the name has moved.
func TestOutboxSwitchoverWithAnExemptRole(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	for _, name := range []string{"postgres/relay", "postgres/table"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSwitchover(t, name)
			s.exec("alter role relay set default_transaction_read_only = off")
			replica := s.startReplica()
			var named atomic.Value
			named.Store(s.addr)
			ingest := s.follow(s.forwardTo(t.Context(), func() string { return named.Load().(string) }), "")
			s.awaitWarning(ingest, "cannot see whether this server takes writes")
			s.handOver(replica)
			named.Store(replica.addr)
			if s.mapping != "" {
				s.awaitUnchecked("source_lost")
				s.await("the new slot", func() bool { return strings.Contains(s.logOf(ingest), "the gap is closed") })
			}
			s.wantFaultFound()
		})
	}
}

// A switchover is a shop whose steps Spex reads from its outbox, or from its table of orders.
type switchover struct {
	*outboxScene
	// mapping is the file that maps the table. It is empty for the outbox.
	mapping string
	// writing is held by the traffic for each order, and by the hand-over, which replaces the server and db of the scene.
	writing sync.Mutex
}

// newSwitchover takes a set-up and a source, as in "postgres/table".
func newSwitchover(t *testing.T, name string) *switchover {
	setUp, source, _ := strings.Cut(name, "/")
	s := &switchover{outboxScene: &outboxScene{T: t, outboxDatabase: startPrimary(t, setUp).newDatabase(t)}}
	s.startSpex()
	spec := fmt.Appendf(outboxSpec("order", switchoverLimit.String()), "timeouts: {unpaid: %s}", switchoverLimit)
	_, err := s.client.ApplyYAML(t.Context(), "order.yaml", spec)
	s.must(err)
	if source == "table" {
		s.must(s.script(s.name, `create table orders (id text primary key, status text, amount int default 5);
			alter table orders replica identity full; grant select on orders to relay; alter role relay replication;
			create publication spex_orders for table orders with (publish_via_partition_root = true)`))
		s.mapping = filepath.Join(t.TempDir(), "orders.yaml")
		s.must(os.WriteFile(s.mapping, []byte(`{name: orders, source: {postgres: {tables: [orders]}},
  steps: [{spec: order, id: e.after.id, state: e.after.status, begins: 'e.op == "c"', data: {amount: e.after.amount}}]}`), 0o600))
	}
	return s
}

// follow starts the relay or the mapping, and waits until an order has passed the strictest gate.
func (s *switchover) follow(hosts, query string) outboxRelay {
	env := s.envWith(fmt.Sprintf("%s://relay:secret@%s/%s%s", s.pick("postgres", "mysql"), hosts, s.name, query))
	args := []string{"--outbox", "spex_outbox"}
	if s.mapping != "" {
		args = []string{s.mapping}
	}
	ingest := s.startIngest(env, args...)
	s.awaitReadyz(ingest, http.StatusOK)
	s.awaitSources(1)
	s.must(s.take("first", "begin pay ship"))
	s.awaitState("first", "shipped")
	s.wantResult(s.strictestGate(), 0, "")
	return ingest
}

// take commits each step of an order by itself.
func (s *switchover) take(id, actions string) error {
	rows := map[string]string{"begin": beginRow("order", id), "pay": payRow(id), "ship": shipRow(id)}
	changes := map[string]string{
		"begin": "insert into orders values ($1, 'unpaid')",
		"pay":   "update orders set status = 'paid' where id = $1",
		"ship":  "update orders set status = 'shipped' where id = $1",
	}
	for action := range strings.FieldsSeq(actions) {
		statement, value := s.service.insertStatement(), rows[action]
		if s.mapping != "" {
			statement, value = changes[action], id
		}
		if _, err := s.db.Exec(statement, value); err != nil {
			return err
		}
	}
	return nil
}

// sell places ten correct orders a second. stop returns their ids.
func (s *switchover) sell() (stop func() []string) {
	ctx, cancel := context.WithCancel(s.Context())
	var selling sync.WaitGroup
	var ids []string
	selling.Go(func() {
		for ; ctx.Err() == nil; wait(100 * time.Millisecond) {
			id := fmt.Sprint("sold-", len(ids))
			ids = append(ids, id)
			s.writing.Lock()
			if err := s.take(id, "begin pay ship"); err != nil {
				s.Error(err)
				cancel()
			}
			s.writing.Unlock()
		}
	})
	s.Cleanup(selling.Wait)
	return func() []string {
		cancel()
		selling.Wait()
		return ids
	}
}

// handOver makes the server read-only, promotes the replica when it has every commit, and moves the shop there.
func (s *switchover) handOver(replica *outboxServer) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.postgres != nil {
		s.must(s.script(s.name, "alter system set default_transaction_read_only = on; select pg_reload_conf()"))
		s.await("the server to be read-only", func() bool { return s.column("show default_transaction_read_only")[0] == "on" })
		earlier := "pg_stat_activity where backend_type = 'client backend' and xact_start < '" + s.column("select now()::text")[0] + "'"
		s.await("the last writes to end", func() bool { return s.count(earlier) == 0 })
		replayed := "select 1 where pg_last_wal_replay_lsn() >= '" + s.column("select pg_current_wal_lsn()::text")[0] + "'"
		s.await("the replica to catch up", func() bool {
			rows, err := replica.postgres.Exec(s.name, replayed)
			s.must(err)
			return len(rows) == 1
		})
	} else {
		s.exec("set global read_only = 1")
		s.must(replica.mysql.CatchUpWith(s.mysql))
	}
	s.must(replica.script(s.name, s.pick("select pg_promote()", "stop replica; reset replica all")))
	s.service.Source = strings.Replace(s.service.Source, s.addr, replica.addr, 1)
	db, err := s.service.open()
	s.must(err)
	s.Cleanup(func() { _ = db.Close() })
	s.outboxServer, s.db = replica, db
}

func (s *switchover) underTraffic() {
	former, replica := s.addr, s.startReplica()
	var nameMoved atomic.Bool
	var dials atomic.Int64
	ingest := s.follow(s.forwardTo(s.Context(), func() string {
		dials.Add(1)
		if nameMoved.Load() {
			return replica.addr
		}
		return former
	}), "")
	stopSelling := s.sell()
	s.awaitState("sold-10", "shipped")

	// Spex knows when these orders are due. Only the new primary knows that they were on time.
	s.must(s.take("paid-after", "begin"))
	s.must(s.take("shipped-after", "begin pay"))
	s.awaitState("shipped-after", "paid")
	if s.count(s.pick("pg_stat_activity where usename = 'relay'", "information_schema.processlist where user = 'relay'")) == 0 {
		s.Fatal("Spex has no open connection to the primary")
	}
	if s.mapping == "" {
		s.pauseWhenIdle(ingest)
	}
	s.must(s.take("unread", "begin pay ship"))
	s.handOver(replica)
	dials.Store(0)
	s.must(ingest.Signal(syscall.SIGCONT))
	s.must(s.take("paid-after", "pay ship"))
	s.must(s.take("shipped-after", "ship"))
	s.must(s.take("unpaid-meanwhile", "begin ship"))
	overdue := time.Now().Add(switchoverLimit + 10*time.Second) // a watermark may be five seconds behind

	s.wantResult(s.strictestGate(), 1, "has not been read")
	s.awaitReadyz(ingest, http.StatusServiceUnavailable)
	s.wantUntil(overdue, "Spex is not ready while the name is late", func() bool { return ingest.readyz() == http.StatusServiceUnavailable })
	s.wantAccusations(0)
	if dials.Load() == 0 {
		s.Error("Spex has not connected again while the name was late")
	}

	nameMoved.Store(true)
	s.awaitReadyz(ingest, http.StatusOK)
	s.must(s.take("afterwards", "begin pay ship"))
	s.awaitState("afterwards", "shipped")
	correct := append(stopSelling(), "paid-after", "shipped-after", "unread", "afterwards")
	if s.mapping == "" {
		s.wantRowsDelivered(correct)
	} else {
		s.wantGapListed(correct)
	}
}

// pauseWhenIdle stops the relay while it has nothing to delete. A deletion that met the read-only server would end its connection there.
func (s *switchover) pauseWhenIdle(relay outboxRelay) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.deliver()
	s.must(relay.Signal(syscall.SIGSTOP))
}

func (s *switchover) wantRowsDelivered(correct []string) {
	s.deliver()
	s.wantFaultFound()
	for _, id := range correct {
		if got := s.story(id); got != "pay ship" {
			s.Errorf("%s has the steps %q, want pay and ship", id, got)
		}
	}
	if got := s.story("unpaid-meanwhile"); got != "ship!" {
		s.Errorf("the order that was shipped unpaid has the steps %q", got)
	}
	s.wantAccusations(2)
	s.awaitAllChecked()
}

// wantGapListed is for a promoted server without the slot, where the changes before the new slot cannot be read.
func (s *switchover) wantGapListed(correct []string) {
	s.awaitUnchecked("source_lost")
	s.wantFaultFound()
	for _, id := range correct {
		s.awaitState(id, "shipped")
	}
	s.wantAccusations(1)
}

// wantFaultFound ships an unpaid order, and waits until the gate has judged everything before.
func (s *switchover) wantFaultFound() {
	s.must(s.take("unpaid", "begin ship"))
	s.await("the fault to be found", func() bool { return s.instance("unpaid").GetConformance() == client.ConformanceForbidden })
	s.wantResult(s.strictestGate(), 1, "unpaid")
}

func (s *switchover) awaitState(id, state string) {
	s.Helper()
	s.await(id+" to be "+state, func() bool {
		resp, err := s.client.Get(s.Context(), id)
		return err == nil && resp.GetInstance().GetState() == state
	})
}

func (s *switchover) strictestGate() result {
	return s.spex.startSpex("deviations", "--fail-on-deviation", "--fail-on-unchecked").wait()
}

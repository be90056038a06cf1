//go:build e2e && linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spexio/spex/client"
)

// rollback: only committed rows count, also from before the relay's first start, and the metrics say so.
func (s *outboxScene) rollback() {
	s.insert(beginRow("order", "a"))
	s.must(s.uncommitted(payRow("a")).Rollback())
	relay := s.startRelay()
	s.deliver(payRow("a"))
	undone := s.uncommitted(beginRow("order", "undone"))
	s.deliver(shipRow("a"))
	s.must(undone.Rollback())
	s.deliver(orderRows("b")...)
	s.wantShipped("a", "b")
	if in := s.instance("undone"); in != nil {
		s.Errorf("a row that was rolled back has begun %v", in)
	}
	s.awaitAllChecked()
	for name, want := range map[string]int{
		"records_total": 6, "steps_total": 6, "judged_steps_total": 6, "waiting_steps": 0, "lag_records": 0,
		"gaps_total": 0, "source_up": 1, "spex_up": 1, "standby": 0,
	} {
		s.awaitMetric(relay, name, want)
	}
	stopWell(s.T, relay.Process, syscall.SIGTERM)
}

// lateCommit: open transactions have rows before, between and after the rows that the relay deletes.
func (s *outboxScene) lateCommit() {
	first := s.uncommitted(orderRows("first")...)
	s.insert(orderRows("a", "b", "c", "d", "e", "f")...)
	middle := s.uncommitted(orderRows("middle")...)
	s.insert(orderRows("g", "h", "i", "j", "k", "l")...)
	last := s.uncommitted(orderRows("last")...)
	s.startRelay()
	s.deliver()
	s.deliver(orderRows("m")...)
	s.must(last.Commit())
	s.must(middle.Commit())
	s.deliver()
	s.must(first.Commit())
	s.deliver()
	s.wantShipped("first", "middle", "last", "a", "l", "m")
	s.awaitAllChecked()
}

// rowAt adds an event time to a row.
func rowAt(row string, at time.Time) string {
	return rowWith(row, fmt.Sprintf(`"event_time":%q`, at.Format(time.RFC3339Nano)))
}

func rowWith(row, fields string) string { return strings.TrimSuffix(row, "}") + "," + fields + "}" }

// lateCommitInTime: a step is inserted before its deadline, and committed after it.
func (s *outboxScene) lateCommitInTime() {
	open := shortOr(4*time.Second, longTransaction)
	s.apply("express", "500ms")
	s.startRelay()
	s.deliver(beginRow("express", "slow"), beginRow("express", "forgotten"))
	paid := time.Now()
	payments := s.uncommitted(rowAt(payRow("slow"), paid), payRow("forgotten"))
	tx := s.uncommitted(rowAt(shipRow("slow"), paid.Add(time.Millisecond)))
	s.must(payments.Commit())
	s.deliver()
	for time.Since(paid) < open {
		overdue := s.instance("slow").GetOverdueRules()
		if len(overdue) > 0 {
			s.Fatalf("%v is overdue while its step waits for the commit", overdue)
		}
		wait(100 * time.Millisecond)
	}
	s.must(tx.Commit())
	s.wantOnlyOverdue("forgotten")
}

// wantOnlyOverdue shows that deadlines do pass.
func (s *outboxScene) wantOnlyOverdue(id string) {
	s.Helper()
	s.deliver()
	s.await(id+" to be overdue", func() bool { return len(s.instance(id).GetOverdueRules()) > 0 })
	s.wantAccusations(1)
}

// timeZones: server, session and relay each have another zone. The event time is the time of the insert, not of the transaction.
func (s *outboxScene) timeZones() {
	tx := s.uncommitted(beginRow("order", "a"))
	_, err := tx.Exec(s.pick("set local time zone 'America/St_Johns'", "set time_zone = '+09:00'"))
	s.must(err)
	before := time.Now().Truncate(time.Microsecond)
	_, err = tx.Exec(s.service.insertStatement(), payRow("a"))
	s.must(err)
	after := time.Now().In(time.FixedZone("", 2*60*60))
	s.must(tx.Commit())
	s.startRelay()
	s.deliver(rowAt(shipRow("a"), after))
	s.wantShipped("a")
	steps := s.steps("a")
	if got := steps[0].GetEventTime().AsTime(); got.Before(before) || got.After(after) {
		s.Errorf("the event time is %s, want it between %s and %s", got, before, after)
	}
	if got := steps[len(steps)-1].GetEventTime().AsTime(); !got.Equal(after) {
		s.Errorf("the event time is %s, want the row's own %s", got, after)
	}
	s.awaitAllChecked()
}

// ownNames: the user names the table, the namespace, the request id and the sender, and writes text beyond ASCII.
func (s *outboxScene) ownNames() {
	const id = "größe-🛒"
	s.createOutbox("steps")
	s.spex.env = append(s.spex.env, "SPEX_NAMESPACE=billing")
	s.spex.spex("spec", "apply", s.specFile())
	s.startRelayOf("steps", "--outbox-specs", "order")
	pay := rowWith(payRow(id), `"request_id":"payment-1","sender":{"service":"till"}`)
	for _, row := range []string{beginRow("order", id), pay, pay, shipRow(id)} {
		s.exec("insert into steps (step) values ('" + row + "')")
	}
	s.await("the table to be empty", func() bool { return s.count("steps where n > 0") == 0 })
	billing, err := client.Dial(s.Context(), client.Options{Addresses: s.spex.addresses(), Namespace: "billing"})
	s.must(err)
	defer billing.Close()
	s.client = billing
	s.wantShipped(id)
	if sender := s.steps(id)[0].GetSender(); sender.GetService() != "till" {
		s.Errorf("the sender is %v", sender)
	}
}

// otherNamespace: a relay with a wrong namespace takes no row, until a person moves the outbox.
func (s *outboxScene) otherNamespace() {
	relay := s.startRelay()
	s.deliver(beginRow("order", "a"))
	stopWell(s.T, relay.Process, syscall.SIGTERM)
	s.insert(payRow("a"), shipRow("a"))
	s.spex.spex("spec", "apply", s.specFile(), "--namespace", "staging")
	const move = "DELETE FROM spex_outbox WHERE n = -1"
	s.wantResult(s.spex.startSpex("ingest", "--outbox", "spex_outbox", "--namespace", "staging").wait(), 3, move)

	relay = s.startRelay()
	s.deliver()
	s.wantShipped("a")
	s.awaitAllChecked()
	stopWell(s.T, relay.Process, syscall.SIGTERM)

	s.exec(move)
	s.startRelayOf("spex_outbox", "--namespace", "staging")
	s.deliver(orderRows("b")...)
	s.spex.spex("instance", "get", "b", "--namespace", "staging")
}

func (s *outboxScene) specFile() string {
	path := filepath.Join(s.spex.dir, "order.yaml")
	s.must(os.WriteFile(path, outboxSpec("order", "1h"), 0o600))
	return path
}

//go:build e2e && linux

package e2e

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"
)

// refuseDeletes makes a delete of the present rows fail, until the table pins is dropped.
func (s *outboxScene) refuseDeletes() {
	s.exec("create table pins (n bigint, foreign key (n) references spex_outbox (n))")
	s.exec("insert into pins select n from " + waitingRows)
}

// killBeforeDelete: the relay dies when Spex has the steps, and the table still has their rows.
func (s *outboxScene) killBeforeDelete() {
	s.insert(orderRows("a")...)
	s.refuseDeletes()
	relay := s.startRelay()
	s.await("the steps", func() bool { return s.instance("a").GetState() == "shipped" })
	s.spex.kill(relay.node)
	s.insert(orderRows("b")...)
	if n := s.count(waitingRows); n != 6 {
		s.Fatalf("%d rows wait after the kill, want 6", n)
	}
	s.exec("drop table pins")
	s.startRelay()
	s.deliver()
	s.wantShipped("a", "b")
	s.awaitAllChecked()
}

// spexDown: the rows wait in the table, and the relay holds nothing in the database.
func (s *outboxScene) spexDown() {
	relay := s.startRelay()
	s.deliver(beginRow("order", "a"))
	spex := s.spex.nodes[0]
	s.spex.kill(spex)
	s.insert(payRow("a"), shipRow("a"))
	s.awaitMetric(relay, "spex_up", 0)
	s.awaitReadyz(relay, http.StatusServiceUnavailable)
	s.insert(orderRows("b")...)
	transactions := s.pick(
		"pg_stat_activity where usename = 'relay' and datname = current_database() and xact_start is not null",
		"information_schema.innodb_trx join information_schema.processlist on id = trx_mysql_thread_id where user = 'relay' and db = database()")
	s.await("the relay to have no transaction", func() bool { return s.count(transactions) == 0 })
	s.exec("alter table spex_outbox add column remark text") // waits for each transaction that has touched the table
	s.awaitMetric(relay, "lag_records", 5)

	s.spex.start(spex)
	s.spex.awaitReady(spex, outboxPatience)
	s.deliver()
	s.wantShipped("a", "b")
	s.awaitMetric(relay, "spex_up", 1)
	s.awaitAllChecked()
}

// databaseCrash: a running relay and a relay that starts during the outage both wait for the database.
func (s *outboxScene) databaseCrash() {
	s.db.SetMaxIdleConns(0)
	running := s.startRelay()
	s.deliver(beginRow("order", "a"))
	s.uncommitted(payRow("a"))
	s.insert(payRow("a"))
	s.must(s.crash())
	fresh := s.startRelay()
	func() {
		defer func() { s.must(s.restart()) }() // also after a failure, for the other scenarios
		s.awaitMetric(running, "source_up", 0)
		s.awaitReadyz(running, http.StatusServiceUnavailable)
		s.awaitReadyz(fresh, http.StatusServiceUnavailable)
	}()
	s.await("the database", func() bool { return s.db.Ping() == nil })
	s.deliver(shipRow("a"))
	s.wantShipped("a")
	s.awaitReadyz(running, http.StatusOK)
	s.awaitReadyz(fresh, http.StatusOK)
	s.awaitAllChecked()
}

// stoppedRelay: a deadline passes while the step that meets it waits in the table.
func (s *outboxScene) stoppedRelay() {
	const within = 10 * time.Second
	s.apply("express", within.String())
	relay := s.startRelay()
	s.deliver(beginRow("express", "punctual"), beginRow("express", "forgotten"))
	s.deliver(payRow("punctual"), payRow("forgotten"))
	stopWell(s.T, relay.Process, syscall.SIGTERM)
	s.insert(shipRow("punctual"))
	wait(within + 5*time.Second)
	s.awaitUnchecked("source_behind")
	s.wantAccusations(0)
	s.wantResult(s.spex.startSpex("deviations", "--fail-on-deviation").wait(), 1, "outbox."+s.name)
	s.startRelay()
	s.wantOnlyOverdue("forgotten")
}

// standby: the second copy reads nothing until the first hangs. The first takes over again when the second is killed.
func (s *outboxScene) standby() {
	first := s.startRelay()
	s.deliver(beginRow("order", "a"), beginRow("order", "b"))
	second := s.startRelay()
	s.awaitMetric(second, "standby", 1)
	s.awaitReadyz(second, http.StatusOK)
	s.deliver(payRow("a"))
	s.awaitMetric(second, "records_total", 0)

	s.must(first.Signal(syscall.SIGSTOP))
	s.deliver(shipRow("a"), payRow("b"))
	s.awaitMetric(second, "standby", 0)
	s.must(first.Signal(syscall.SIGCONT))
	s.awaitMetric(first, "standby", 1)

	second.Kill()
	s.deliver(shipRow("b"))
	s.wantShipped("a", "b")
	s.awaitAllChecked()
}

// cutOffRelay: the first copy reaches the database, but not Spex.
func (s *outboxScene) cutOffRelay() {
	link, cut := context.WithCancel(s.Context())
	defer cut()
	direct := s.spex.env
	s.spex.env = append(slices.Clone(direct), "SPEX_ADDR="+s.forward(link, s.spex.nodes[0].client))
	first := s.startRelay()
	s.deliver(beginRow("order", "a"))
	s.spex.env = direct
	s.awaitMetric(s.startRelay(), "standby", 1)
	cut()
	s.deliver(payRow("a"), shipRow("a"))
	s.awaitMetric(first, "standby", 1)
	s.wantShipped("a")
}

// forward returns an address that leads to another until ctx ends.
func (s *outboxScene) forward(ctx context.Context, to string) string {
	return s.forwardTo(ctx, func() string { return to })
}

// forwardTo is forward for a target that may change between connections.
func (s *outboxScene) forwardTo(ctx context.Context, target func() string) string {
	return s.intercept(ctx, target, pass, pass)
}

// pass copies one direction of a connection until it ends.
func pass(to, from net.Conn) {
	_, _ = io.Copy(to, from)
	_ = to.Close()
}

// intercept is forwardTo with functions in the place of pass, for the two directions of each connection.
func (s *outboxScene) intercept(ctx context.Context, target func() string, requests, responses func(to, from net.Conn)) string {
	listener, err := net.Listen("tcp", freePorts(s.T, 1)[0])
	s.must(err)
	var running sync.WaitGroup
	s.Cleanup(running.Wait)
	closeLater := func(c io.Closer) { context.AfterFunc(ctx, func() { _ = c.Close() }) }
	closeLater(listener)
	running.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target())
			if err != nil {
				_ = in.Close()
				continue
			}
			closeLater(in)
			closeLater(out)
			running.Go(func() { responses(in, out) })
			running.Go(func() { requests(out, in) })
		}
	})
	return listener.Addr().String()
}

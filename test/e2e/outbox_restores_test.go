//go:build e2e && linux

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
)

func (s *outboxScene) truncate() {
	s.Helper()
	s.exec("truncate table spex_outbox" + s.pick(" restart identity", ""))
}

// numbers are the first and the last number of some rows.
type numbers struct{ first, last int }

// insertNumbered commits rows, and returns their numbers.
func (s *outboxScene) insertNumbered(rows ...string) numbers {
	s.Helper()
	tx := s.uncommitted(rows...)
	var got numbers
	query := fmt.Sprintf("select min(n), max(n) from (select n from spex_outbox order by n desc limit %d) newest", len(rows))
	s.must(tx.QueryRow(query).Scan(&got.first, &got.last))
	s.must(tx.Commit())
	return got
}

// insertReusing commits rows, and checks that they get some of the used numbers. A database may skip numbers.
func (s *outboxScene) insertReusing(used numbers, rows ...string) {
	s.Helper()
	got := s.insertNumbered(rows...)
	if got.first > used.last || got.last < used.first {
		s.Fatalf("the rows have the numbers %v, want some of %v", got, used)
	}
}

// truncation: new rows get the numbers of delivered rows, and then of rows that the relay has read but not yet deleted.
func (s *outboxScene) truncation() {
	relay := s.startRelay()
	delivered := s.insertNumbered(slices.Insert(orderRows("b"), 0, beginRow("order", "a"))...)
	s.deliver()
	s.truncate()
	s.awaitMetric(relay, "gaps_total", 1)
	s.insertReusing(delivered, payRow("a"), shipRow("a"))
	s.deliver()

	spex := s.spex.nodes[0]
	s.must(spex.Signal(syscall.SIGSTOP))
	read := s.insertNumbered(orderRows("read")...)
	s.awaitMetric(relay, "waiting_steps", 3)
	s.truncate()
	s.insertReusing(read, orderRows("c", "d", "e")...)
	s.must(spex.Signal(syscall.SIGCONT))
	s.deliver()
	s.wantShipped("a", "b", "c", "d", "e", "read")
}

// databaseRestore: a dump brings delivered rows back under a running relay, and later rows get numbers that were used.
func (s *outboxScene) databaseRestore() {
	s.insert(orderRows("a")...)
	s.insert(beginRow("order", "b"))
	dump, err := s.dump(s.name)
	s.must(err)
	relay := s.startRelay()
	delivered := s.insertNumbered(slices.Insert(orderRows("c"), 0, payRow("b"))...)
	s.deliver()

	s.must(s.script(s.name, dump))
	s.insertReusing(delivered, slices.Insert(orderRows("d"), 0, shipRow("b"))...)
	s.deliver()
	s.wantShipped("a", "b", "c", "d")
	s.await("the 4 restored rows to be read beside the 12 others", func() bool { return relay.metric("records_total") >= 16 })
}

// restoreUndoesSteps: a restore is a gap if Spex has steps that the backup lacks, whether the relay runs meanwhile or not.
func (s *outboxScene) restoreUndoesSteps() {
	relay := s.startRelay()
	s.deliver(beginRow("order", "a"))
	stopWell(s.T, relay.Process, syscall.SIGTERM)
	dump, err := s.dump(s.name)
	s.must(err)
	s.must(s.script(s.name, dump))
	relay = s.startRelay()
	s.deliver(payRow("a"), shipRow("a"))
	s.awaitAllChecked()
	s.awaitMetric(relay, "gaps_total", 0)

	stopWell(s.T, relay.Process, syscall.SIGTERM)
	s.must(s.script(s.name, dump))
	relay = s.startRelay()
	s.awaitUnchecked("source_lost .*database was restored")
	s.awaitMetric(relay, "gaps_total", 1)

	// A failover to a replica that lags leaves the table in place, with an earlier own row.
	own := s.column("select step from spex_outbox where n = -1")[0]
	s.deliver(orderRows("b")...)
	s.await("the next round", func() bool { return s.column("select step from spex_outbox where n = -1")[0] != own })
	s.deliver(orderRows("c")...)
	s.exec("update spex_outbox set step = "+s.pick("$1", "?")+" where n = -1", own)
	s.awaitMetric(relay, "gaps_total", 2)
}

// lostCommits: one round has a row that the backup has, and one that it lacks. The relay dies right after their delivery.
func (s *outboxScene) lostCommits() {
	relay := s.startRelay()
	s.deliver(beginRow("order", "before"), beginRow("order", "back"), beginRow("order", "lost"), payRow("before"))
	stopWell(s.T, relay.Process, syscall.SIGTERM)
	s.insert(payRow("back"))
	dump, err := s.dump(s.name)
	s.must(err)
	s.insert(payRow("lost"))
	relay = s.startRelay()
	s.deliver()
	s.spex.kill(relay.node)

	s.must(s.script(s.name, dump))
	s.insert(payRow("before"), payRow("back"), payRow("lost"))
	s.startRelay()
	s.deliver()
	for id, want := range map[string]string{"before": "pay pay! 0", "back": "pay pay! 0", "lost": "pay pay 1"} {
		if got := fmt.Sprint(s.story(id), " ", len(s.instance(id).GetLostCommits())); got != want {
			s.Errorf("the steps and the lost commits of %q are %q, want %q", id, got, want)
		}
	}
}

// spexRestore: the rows since the backup are deleted, so nobody can deliver them again.
func (s *outboxScene) spexRestore() {
	backups := filepath.Join(s.TempDir(), "backups")
	relay := s.startRelay()
	s.deliver(slices.Concat(orderRows("a"), []string{beginRow("order", "under-way")})...)
	s.spex.spex("backup", "create", backups)
	s.deliver(payRow("under-way"), beginRow("order", "lost"))
	stopWell(s.T, relay.Process, syscall.SIGTERM)
	s.spex.kill(s.spex.nodes[0])

	s.startSpex()
	s.spex.spex("restore", backups)
	relay = s.startRelay()
	s.deliver(shipRow("under-way"), payRow("lost"))
	s.deliver(orderRows("b")...)
	s.awaitUnchecked("source_lost .*gap")
	s.awaitMetric(relay, "gaps_total", 1)
	s.wantShipped("a", "b")
}

// truncationOfWaitingRows: a payment is lost before any relay has seen it.
func (s *outboxScene) truncationOfWaitingRows() {
	relay := s.startRelay()
	s.deliver(beginRow("order", "a"))
	stopWell(s.T, relay.Process, syscall.SIGTERM)
	s.insert(payRow("a"))
	s.truncate()
	s.startRelay()
	s.awaitUnchecked("source_lost .*gap")
}

//go:build e2e && linux

package e2e

import (
	"path/filepath"
	"slices"
	"syscall"
)

func (s *outboxScene) truncate() {
	s.Helper()
	s.exec("truncate table spex_outbox" + s.pick(" restart identity", ""))
}

// insertNumbered commits rows, and checks the number that the last row gets.
func (s *outboxScene) insertNumbered(want int, rows ...string) {
	s.Helper()
	tx := s.uncommitted(rows...)
	var got int
	s.must(tx.QueryRow("select max(n) from spex_outbox").Scan(&got))
	s.must(tx.Commit())
	if got != want {
		s.Fatalf("the last row has the number %d, want %d", got, want)
	}
}

// truncation: new rows get the numbers of delivered rows, and then of rows that the relay has read but not yet deleted.
func (s *outboxScene) truncation() {
	relay := s.startRelay()
	s.insertNumbered(1, beginRow("order", "a"))
	s.deliver()
	s.truncate()
	s.insertNumbered(1, payRow("a"))
	s.deliver()

	spex := s.spex.nodes[0]
	s.must(spex.Signal(syscall.SIGSTOP))
	s.insertNumbered(4, orderRows("read")...)
	s.awaitMetric(relay, "waiting_steps", 3)
	s.truncate()
	s.insertNumbered(4, append(orderRows("b"), shipRow("a"))...)
	s.must(spex.Signal(syscall.SIGCONT))
	s.deliver()
	s.wantShipped("a", "b", "read")
}

// databaseRestore: a dump brings delivered rows back under a running relay, and later rows get numbers that were used.
func (s *outboxScene) databaseRestore() {
	s.insert(orderRows("a")...)
	s.insert(beginRow("order", "b"))
	dump, err := s.dump(s.name)
	s.must(err)
	relay := s.startRelay()
	s.insertNumbered(5, payRow("b"))
	s.deliver()

	s.must(s.script(s.name, dump))
	s.insertNumbered(5, shipRow("b"))
	s.deliver(orderRows("c")...)
	s.wantShipped("a", "b", "c")
	s.await("the 4 restored rows to be read beside the 9 others", func() bool { return relay.metric("records_total") >= 13 })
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

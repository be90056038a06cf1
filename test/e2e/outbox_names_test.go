//go:build e2e && linux

package e2e

import (
	"net/http"
	"syscall"
	"time"
)

// awaitRead waits until the watermark of a source has passed the present.
func (s *outboxScene) awaitRead(source string) {
	s.Helper()
	now := time.Now()
	s.await("the watermark of "+source, func() bool { return s.watermarks()[source].After(now) })
}

// sameName: two live databases share a name. The second gets a suffix. It keeps that while the first relay is down, even after a truncation.
func (s *outboxScene) sameName() {
	first := s.newDatabase(s.T)
	firstRelay := s.startRelayAt(first)
	s.awaitSources(1)
	deliverAsSecond := func(id string, gaps int) {
		relay := s.startRelayOf("spex_outbox", "--outbox-name", first.name)
		s.deliver(orderRows(id)...)
		s.awaitSources(2)
		s.awaitMetric(relay, "gaps_total", gaps)
		stopWell(s.T, relay.Process, syscall.SIGTERM)
	}
	deliverAsSecond("a", 0)
	s.spex.kill(firstRelay.node)
	deliverAsSecond("b", 0)
	s.truncate()
	deliverAsSecond("c", 1)
	firstRelay = s.startRelayAt(first)
	s.awaitRead("outbox." + first.name)
	s.awaitSources(2)
	s.awaitMetric(firstRelay, "gaps_total", 0)
}

// sameNameOtherSpecs: a database with other specifications replaces none. The gates of the stopped relay still fail.
func (s *outboxScene) sameNameOtherSpecs() {
	s.apply("refund", "1h")
	first := s.newDatabase(s.T)
	relay := s.startRelayAt(first, "--outbox-specs", "refund")
	first.insert(beginRow("refund", "r"))
	s.awaitDrained(first)
	s.awaitSources(1)
	s.spex.kill(relay.node)
	first.insert(shipRow("r"))
	s.startRelayOf("spex_outbox", "--outbox-name", first.name, "--outbox-specs", "order")
	s.deliver(orderRows("a")...)
	s.awaitSources(2)
	s.awaitUnchecked("source_behind")
	s.wantResult(s.spex.startSpex("deviations", "--spec", "refund", "--fail-on-deviation").wait(), 1, "outbox."+first.name)
}

// replacedDatabase: the relays start as before, but with the URL of a new database. No watermark stays behind, so deadlines pass.
func (s *outboxScene) replacedDatabase() {
	s.apply("express", "3s")
	old := s.stoppedOutbox()
	for range 2 {
		s.startRelayOf("spex_outbox", "--outbox-name", old.name)
	}
	s.deliver(beginRow("express", "forgotten"), payRow("forgotten"))
	s.wantOnlyOverdue("forgotten")
	s.awaitUnchecked("source_lost 1: .*emptied or replaced")
	s.awaitSources(1)
}

// nameTakenOver: an idle relay hangs while another database takes its name. It gets a suffix when it wakes, and no commit counts as lost.
func (s *outboxScene) nameTakenOver() {
	first := s.newDatabase(s.T)
	hanging := s.startRelayAt(first)
	first.insert(beginRow("order", "a"))
	s.awaitDrained(first)
	s.awaitSources(1)
	s.must(hanging.Signal(syscall.SIGSTOP))
	s.startRelayOf("spex_outbox", "--outbox-name", first.name)
	s.deliver(beginRow("order", "b"), payRow("b"))
	s.awaitRead("outbox." + first.name)
	s.must(hanging.Signal(syscall.SIGCONT))
	s.awaitSources(2)
	first.insert(payRow("a"), shipRow("a"))
	s.insert(shipRow("b"))
	s.awaitDrained(first)
	s.wantShipped("a", "b")
	if lost := s.instance("b").GetLostCommits(); len(lost) > 0 {
		s.Errorf("the other database has undone %v", lost)
	}
}

// copiedDatabase: a copy looks like a restore. Its relay delivers nothing while the original is being read.
func (s *outboxScene) copiedDatabase() {
	s.startRelay()
	s.deliver(beginRow("order", "a"))
	dump, err := s.dump(s.name)
	s.must(err)
	s.deliver(payRow("a"))
	twin := s.newDatabase(s.T)
	s.must(s.script(twin.name, dump))
	twin.insert(orderRows("b")...)
	relay := s.startRelayAt(twin, "--outbox-name", s.name)
	s.awaitUnchecked("a copy of the database")
	s.awaitReadyz(relay, http.StatusServiceUnavailable)
	s.deliver(shipRow("a"))
	if lost := s.instance("a").GetLostCommits(); len(lost) > 0 || s.instance("b") != nil {
		s.Errorf("the copy was read, and has undone %v", lost)
	}
}

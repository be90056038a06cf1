//go:build e2e && linux

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// startRelayAt starts the relay of another database.
func (s *outboxScene) startRelayAt(d *outboxDatabase, flags ...string) outboxRelay {
	usual := s.spex.env
	defer func() { s.spex.env = usual }()
	s.spex.env = append(slices.Clone(usual), "DATABASE_URL="+d.relayURL)
	return s.startRelayOf("spex_outbox", flags...)
}

// watermarks returns those of the sources that have caught up once.
func (s *outboxScene) watermarks() map[string]time.Time {
	s.Helper()
	found, err := s.client.FindDeviations(s.Context(), &spexv1.ListDeviationsRequest{OnlyList: true, Settling: &spexv1.Settling{OnlyTime: true}})
	s.must(err)
	marks := map[string]time.Time{}
	for _, spot := range found.GetBlindSpots() {
		if spot.GetSource() != "" && spot.GetSince() != nil {
			marks[spot.GetSource()] = spot.GetSince().AsTime()
		}
	}
	return marks
}

func (s *outboxScene) awaitSources(n int) {
	s.Helper()
	s.await(fmt.Sprint(n, " sources"), func() bool { return len(s.watermarks()) == n })
}

// stoppedOutbox returns a second database that Spex knows as a source, and whose relay is down.
func (s *outboxScene) stoppedOutbox() *outboxDatabase {
	other := s.newDatabase(s.T)
	relay := s.startRelayAt(other)
	s.awaitSources(1)
	s.spex.kill(relay.node)
	return other
}

// awaitDrained waits until neither of two outboxes has a row.
func (s *outboxScene) awaitDrained(other *outboxDatabase) {
	s.Helper()
	s.await("both outboxes to be empty", func() bool { return s.empty() && other.empty() })
}

// rowsWait: the beginnings lie in an outbox whose relay is down. The payments stay in their table, and so does the watermark.
func (s *outboxScene) rowsWait() {
	orders := s.stoppedOutbox()
	s.startRelay()
	s.awaitSources(2)
	var beginnings, payments []string
	for i := range 600 {
		id := fmt.Sprint("order-", i)
		beginnings, payments = append(beginnings, beginRow("order", id)), append(payments, payRow(id))
	}
	s.must(orders.uncommitted(beginnings...).Commit())
	s.must(s.uncommitted(append(payments, payRow("order-7"))...).Commit())
	inserted := time.Now()
	for i := 0; time.Since(inserted) < 6*time.Second; i++ { // long enough for the rows to go below the floor
		id := fmt.Sprint("own-", i)
		s.insert(orderRows(id)...)
		s.await("the rows of another order to pass", func() bool { return s.count(waitingRows) == len(payments)+1 })
	}
	if at := s.watermarks()["outbox."+s.name]; at.IsZero() || at.After(inserted) {
		s.Errorf("the watermark is %v, although rows from before %v wait", at, inserted)
	}
	s.insert(shipRow("order-599"))
	s.wantAccusations(0)

	s.startRelayAt(orders)
	s.awaitDrained(orders)
	if twice, once := s.story("order-7"), s.story("order-599"); twice != "pay pay!" || once != "pay ship" {
		s.Errorf("the orders have the steps %q and %q", twice, once)
	}
	s.wantAccusations(1)
	s.wantKept()
	s.awaitAllChecked()
}

// watermarkBehindBacklog: the watermark stays behind the oldest row of the table.
func (s *outboxScene) watermarkBehindBacklog() {
	s.insert(orderRows("a")...)
	inserted := time.Now()
	s.refuseDeletes()
	wait(2 * time.Second)
	s.startRelay()
	s.awaitSources(1)
	if at := s.watermarks()["outbox."+s.name]; at.After(inserted) {
		s.Errorf("the watermark is %v, although rows from before %v wait", at, inserted)
	}
}

// nobodyBegins: two outboxes have steps of an order that no outbox begins. They do not wait for each other for ever.
func (s *outboxScene) nobodyBegins() {
	other := s.stoppedOutbox()
	s.startRelay()
	for range 3 {
		s.insert(payRow("a"))
		other.insert(shipRow("a"))
	}
	s.awaitSources(2)
	s.startRelayAt(other)
	s.awaitDrained(other)
	s.awaitUnchecked("held 6")
}

// earliestRowAdopts: old parcels have their first steps in either outbox, and more steps than Spex holds.
func (s *outboxScene) earliestRowAdopts() {
	const parcel = "{name: parcel, model: specification, transitions: [[new, pack, packed], [packed, load, loaded], [loaded, scan, loaded], [loaded, drop, dropped]]}"
	_, err := s.client.ApplyYAML(s.Context(), "parcel.yaml", []byte(parcel))
	s.must(err)
	other := s.stoppedOutbox()
	s.startRelay()
	s.awaitSources(2)
	rows := func(id, action string, n int) []string {
		return slices.Repeat([]string{fmt.Sprintf(`{"id":%q,"spec":"parcel","adopt":true,"action":%q}`, id, action)}, n)
	}
	other.insert(slices.Concat(rows("a", "load", 1), rows("twice", "load", 2))...)
	s.insert(slices.Concat(rows("b", "load", 1), rows("a", "scan", 70), rows("twice", "drop", 1))...)
	other.insert(rows("b", "scan", 70)...)
	s.await("only the rows without room to wait", func() bool { return s.count(waitingRows) == 20 })
	s.startRelayAt(other)
	s.awaitDrained(other)
	s.await("the adoptions", func() bool { return s.instance("twice") != nil })
	scanned := "load" + strings.Repeat(" scan", 70)
	for id, want := range map[string]string{"a": scanned, "b": scanned, "twice": "load load! drop"} {
		if got := s.story(id); got != want {
			s.Errorf("%s has the steps %q", id, got)
		}
	}
}

// busyInstance: two services have taken turns with one lock for a minute, while a relay was down. Each step finds its place.
func (s *outboxScene) busyInstance() {
	_, err := s.client.ApplyYAML(s.Context(), "lock.yaml", []byte("{name: lock, model: specification, transitions: [[free, take, taken], [taken, give, free]]}"))
	s.must(err)
	other := s.newDatabase(s.T)
	relay := s.startRelayAt(other)
	s.startRelay()
	other.insert(beginRow("lock", "a"))
	s.awaitDrained(other)
	s.awaitSources(2)
	s.spex.kill(relay.node)
	const turns = 450
	for range turns {
		s.insert(`{"id":"a","action":"take"}`)
		other.insert(`{"id":"a","action":"give"}`)
		wait(time.Minute / turns)
	}
	if waiting := s.count(waitingRows); waiting < turns/2 {
		s.Fatalf("only %d rows wait", waiting)
	}
	s.startRelayAt(other)
	s.awaitDrained(other)
	if got := s.story("a") + " "; got != strings.Repeat("take give ", turns) {
		s.Errorf("the lock has the steps %s", got)
	}
	s.wantAccusations(0)
}

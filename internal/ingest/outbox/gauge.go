package outbox

import (
	"context"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A gauge tells Spex how far the relay has come. It is for the goroutine of the lease.
type gauge struct {
	session *session
	trail   *trail
	waiting *waitingRoom
	remover *remover
	writers openWriters
	stall   stall
}

// measure moves the watermark, and returns the status. It fails with errOvertaken while Spex may not know what the table has lost.
func (g *gauge) measure(ctx context.Context) (source.Status, error) {
	round, server := g.trail.round.Load(), g.trail.server.Load()
	floor, _, adopting := g.waiting.below()
	fresh, err := g.writers.backlog(ctx, g.session, floor)
	all := fresh
	if err == nil && (floor > 0 || fresh.first != 0) { // fresh may have rows that are not committed
		all, err = g.session.backlog(ctx, 0)
	}
	if err != nil {
		return source.Status{}, err
	}
	status := source.Status{Lag: all.rows(), LagUnit: source.Records}
	if all.behindRefused {
		status.Unread = "Refused rows stay in the table until you send them again or delete them: see 'spex outbox refused'"
	}
	overtaken := round == 0 || fresh.own.round < round || fresh.own.server != server
	g.noteProgress(sighting{first: all.first, overtaken: overtaken})
	if overtaken {
		return status, errOvertaken
	}
	g.tell(fresh.since, all.since, adopting)
	return status, nil
}

// noteProgress keeps the stall up to date. When one begins, the relay connects again, since its address may lead elsewhere by now.
func (g *gauge) noteProgress(seen sighting) {
	if g.waiting.isOccupied() {
		seen.pages = g.remover.removed.Load()
	}
	begins := g.stall.look(time.Now(), seen)
	if begins && !g.trail.sink.WaitsForSpex() {
		g.session.close()
	}
}

// tell takes the times of the first row above the floor, of the first of all rows, and of the first that waits to adopt. The rows below
// the floor need no Delay. With it, two relays could wait for each other.
func (g *gauge) tell(fresh, oldest time.Time, adopting int64) {
	t := g.trail
	if fresh.IsZero() || oldest.IsZero() {
		t.sink.Progress(&typesv1.OutboxProgress{})
		source.Reached(t.sink, time.Time{}, true)
		return
	}
	read := fresh.Add(-Delay).UnixNano()
	stored := min(read, oldest.UnixNano())
	t.stored.Store(stored)
	t.sink.Progress(&typesv1.OutboxProgress{StoredUntil: stored, BegunUntil: min(read, adopting)})
	if unsettled := t.unsettled.Load(); unsettled != 0 {
		stored = min(stored, unsettled)
	}
	source.Reached(t.sink, time.Unix(0, stored).Add(Delay), true)
}

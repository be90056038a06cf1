package transport

import (
	"sync/atomic"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The limits of what clients may have open on one node. Programs stay far below them.
const (
	// MaxCalls is the number of ordinary calls under way.
	MaxCalls = 16384
	// MaxWatches is the number of watches.
	MaxWatches = 1024
)

// places counts what is under way.
type places struct{ taken atomic.Int64 }

// enter takes a place. If all are taken, it returns the error for the client.
func (p *places) enter(limit int64, what string) error {
	if p.taken.Add(1) <= limit {
		return nil
	}
	p.leave()
	e := refusal.Errorf(typesv1.Reason_REASON_QUEUE_FULL, "this node has %d %s, which is the limit: try again after a pause, or use another node", limit, what)
	e.NotApplied = true
	return e
}

func (p *places) leave() { p.taken.Add(-1) }

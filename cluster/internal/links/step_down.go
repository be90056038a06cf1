package links

import (
	"context"
	"time"

	"github.com/spexio/spex/internal/node/backoff"
	"github.com/spexio/spex/internal/sys/signal"
)

// Group is what a Watch uses of a replica; see shard.Group.
type Group interface {
	ID() uint32
	Leading() (term uint64, ok bool)
	Members() (voters, nonvoters []string)
	HandOver(ctx context.Context) error
}

// handOverRounds bounds one hand-over, in rounds.
const handOverRounds = 4

// stepDown hands over the groups in which a majority cannot call this node. It has a goroutine of its own, so that slow
// transfers delay no round.
type stepDown struct {
	watch *Watch
	// wake is set after each round.
	wake signal.Wake
	// pauses has one pause, under the id of this node.
	pauses backoff.Pauses
}

func newStepDown(w *Watch) *stepDown { return &stepDown{watch: w, wake: signal.NewWake()} }

func (s *stepDown) run(ctx context.Context) {
	for {
		select {
		case <-s.wake:
			s.round(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// round hands over one group after the other. A group without a voter that could take over keeps its leader, who still
// serves its own clients.
func (s *stepDown) round(ctx context.Context) {
	node := s.watch.node
	if s.pauses.Left(node.ID, time.Now()) > 0 {
		return
	}
	tried := false
	for _, g := range node.Groups() {
		if ctx.Err() != nil || !s.mustLeave(g) {
			continue
		}
		tried = true
		node.Log.Warn("most voters of a group cannot call this node, so it hands over its leadership: check --peer-advertise and the firewalls before its peer port", "group", g.ID())
		call, cancel := context.WithTimeout(ctx, handOverRounds*node.Every)
		err := g.HandOver(call)
		cancel()
		if err != nil && ctx.Err() == nil {
			node.Log.Warn("this node could not hand over a leadership, and tries again later", "group", g.ID(), "error", err)
		}
	}
	// Only the next round shows a success: if an heir loses its election, this node may lead again.
	if tried {
		s.pauses.Failed(node.ID, time.Now())
	} else {
		s.pauses.Succeeded(node.ID)
	}
}

func (s *stepDown) mustLeave(g Group) bool {
	if _, leading := g.Leading(); !leading {
		return false
	}
	voters, _ := g.Members()
	return s.watch.view.Load().shunned(voters)
}

package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// catchUpAsk bounds one request for a leader's commit index. catchUpWait bounds how long a
// replica may take to apply that index before the node asks the leader again.
const (
	catchUpAsk  = 2 * time.Second
	catchUpWait = 30 * time.Second
)

// caughtUp finds out which replicas of this node have applied their leader's
// commit index once. A node that serves before that would answer from old state, and a
// rolling restart would stop the next node too early.
type caughtUp struct {
	node  *Node
	tasks sync.WaitGroup

	mu sync.Mutex // guards done
	// done has, by group id, true for a replica that has caught up, and false while a
	// goroutine waits for that.
	done map[uint32]bool
}

func newCaughtUp(n *Node) *caughtUp { return &caughtUp{node: n, done: map[uint32]bool{}} }

// up reports whether a replica has caught up. If that is not known, it starts a goroutine
// that finds out, unless one is running.
func (c *caughtUp) up(ctx context.Context, g group) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if done, begun := c.done[g.ID()]; begun {
		return done
	}
	c.done[g.ID()] = false
	c.tasks.Go(func() {
		done := c.askLeader(ctx, g)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.done[g.ID()] = done; !done {
			delete(c.done, g.ID())
		}
	})
	return false
}

// askLeader asks the leader of a group for its commit index and waits until this node has
// applied it. A halted replica counts as caught up, since it applies nothing more: the node
// has other replicas to serve, and its status reports the halted one.
func (c *caughtUp) askLeader(ctx context.Context, g group) bool {
	if _, leads := g.Leading(); leads {
		return true
	}
	leader, known := g.Leader()
	if !known || leader == c.node.cfg.Self.GetId() {
		return g.Status().Halted != nil
	}
	call, cancel := context.WithTimeout(ctx, catchUpAsk)
	defer cancel()
	resp, err := c.node.cfg.Peers.ReadIndex(call, leader, &peerv1.ReadIndexRequest{Target: &peerv1.Target{Group: g.ID()}})
	if err != nil {
		c.node.log.Debug("the leader did not send its commit index, so this node does not know yet whether its replica has caught up", "group", g.ID(), "leader", leader, "error", err)
		return false
	}
	call, cancel = context.WithTimeout(ctx, catchUpWait)
	defer cancel()
	err = g.WaitApplied(call, resp.GetIndex())
	return err == nil || refusal.ReasonOf(err) == typesv1.Reason_REASON_GROUP_HALTED
}

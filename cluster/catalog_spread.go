package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard/store"
)

// spreadPatience bounds how long a change of the catalog waits for the other nodes.
const spreadPatience = time.Second

// publish is propose for a change that each node reads from its own replica, without asking the leader. It waits for the other
// nodes even if nothing has changed: the call may repeat one whose answer was lost.
func (c *catalogReplica) publish(ctx context.Context, cmd *statev1.Command) (*catalog.Result, error) {
	res, err := c.propose(ctx, cmd)
	if err == nil {
		c.node.awaitSpread(ctx, res.Index)
	}
	return res, err
}

// awaitSpread waits until the live nodes have applied an index of the catalog. A node chooses the version of a new
// instance from its own replica, so the rare change waits and the frequent read need not. The change is committed:
// a node that does not follow in time is no error.
func (n *Node) awaitSpread(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, min(spreadPatience, callctx.Share(ctx, 1, 2, spreadPatience)))
	defer cancel()
	var work panics.Group
	for _, m := range n.cfg.Members() {
		if m.Status != gossip.StatusAlive || m.ID == n.cfg.Self.GetId() {
			continue
		}
		work.Go(func() {
			for pause := time.Millisecond; n.lacksIndex(ctx, m.ID, index) && signal.Sleep(ctx, pause) == nil; {
				pause = min(2*pause, spreadPatience/20)
			}
		})
	}
	work.Wait()
}

// lacksIndex reports whether a node responds, and has yet to apply an index of the catalog.
func (n *Node) lacksIndex(ctx context.Context, node string, index uint64) bool {
	for _, g := range n.asker.Node(ctx, node, &peerv1.StatusRequest{Groups: []uint32{store.CatalogGroup}}).GetGroups() {
		if g.GetGroup() == store.CatalogGroup {
			return g.GetAppliedIndex() < index && g.GetError() == ""
		}
	}
	return false
}

package cluster

import (
	"context"

	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

// failover implements shard.Failover: it asks other nodes, through Peers, whether a leader
// is lost.
type failover struct{ node *Node }

var _ shard.Failover = failover{}

// AskLost asks a node whether it considers the leader of a group lost; see
// shard.Group.Lost. If the leader itself is asked and does not have the group open, it
// certainly does not lead the group.
func (f failover) AskLost(ctx context.Context, nodeID string, group uint32, leader string, term uint64) (shard.Lost, error) {
	resp, err := f.node.cfg.Peers.Confirm(ctx, nodeID, &peerv1.ConfirmRequest{
		Target: &peerv1.Target{Group: group}, Term: term, AboutLeader: true, Leader: leader,
	})
	if err != nil {
		closed := nodeID == leader && refusal.ReasonOf(err) == typesv1.Reason_REASON_WRONG_TARGET
		return shard.Lost{Lost: closed}, onlyIf(!closed, err)
	}
	return shard.Lost{Lost: resp.GetLost(), LastTerm: resp.GetLastTerm(), LastIndex: resp.GetLastIndex()}, nil
}

func onlyIf(yes bool, err error) error {
	if yes {
		return err
	}
	return nil
}

// Gone reports whether a node's process is certainly not running.
func (f failover) Gone(ctx context.Context, nodeID string) bool {
	return f.node.cfg.Gone != nil && f.node.cfg.Gone(ctx, nodeID)
}

// Deliver hands a message to Raft on this node.
func (f failover) Deliver(ctx context.Context, group uint32, message any) (any, error) {
	return f.node.cfg.Deliver(ctx, group, message)
}

package cluster

import (
	"context"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// changeKinds maps the changes of a configuration that a peer may ask for to those of
// package shard.
var changeKinds = map[peerv1.ChangeMembershipRequest_Kind]shard.MemberChangeKind{
	peerv1.ChangeMembershipRequest_KIND_ADD_NONVOTER: shard.AddNonvoterChange,
	peerv1.ChangeMembershipRequest_KIND_PROMOTE:      shard.PromoteChange,
	peerv1.ChangeMembershipRequest_KIND_DEMOTE:       shard.DemoteChange,
	peerv1.ChangeMembershipRequest_KIND_REMOVE:       shard.RemoveChange,
	peerv1.ChangeMembershipRequest_KIND_TRANSFER:     shard.TransferChange,
}

// ChangeMembership changes the configuration of a group that this node leads.
func (n *Node) ChangeMembership(ctx context.Context, req *peerv1.ChangeMembershipRequest) (*peerv1.ChangeMembershipResponse, error) {
	id := req.GetTarget().GetGroup()
	g, ok := n.host.Get(id)
	if !ok {
		_, err := n.replicas.get(id)
		return nil, route.NotHere(id, err)
	}
	c := shard.MemberChange{
		Kind: changeKinds[req.GetKind()], Node: req.GetNode(), Voters: req.GetExpectedVoters(), Nonvoters: req.GetExpectedNonvoters(),
	}
	// Any voter may take over leadership, so a transfer does not depend on the other members,
	// and the caller need not name them.
	if c.Kind == shard.TransferChange && len(c.Voters)+len(c.Nonvoters) == 0 {
		c.Voters, c.Nonvoters = g.Members()
	}
	if c.Kind == shard.TransferChange {
		failpoint.Hit("cluster/transfer-received")
	} else if r, _ := n.replicas.get(id); r != nil {
		release, err := r.holdSplits()
		if err != nil {
			return nil, err
		}
		defer release()
	}
	if err := g.Change(ctx, c); err != nil {
		return nil, inDoubt(err)
	}
	switch c.Kind {
	case shard.AddNonvoterChange:
		failpoint.Hit("cluster/replica-added")
	case shard.PromoteChange:
		failpoint.Hit("cluster/replica-promoted")
	case shard.RemoveChange:
		failpoint.Hit("cluster/replica-removed")
	case shard.TransferChange:
		failpoint.Hit("cluster/transfer-done")
	}
	return &peerv1.ChangeMembershipResponse{}, nil
}

// admit adds a node to the catalog's group, without a vote. It changes nothing if the
// node is a member already.
func (c *catalogReplica) admit(ctx context.Context, node string) error {
	voters, nonvoters := c.group.Members()
	for _, id := range append(append([]string(nil), voters...), nonvoters...) {
		if id == node {
			return nil
		}
	}
	err := c.group.Change(ctx, shard.MemberChange{Kind: shard.AddNonvoterChange, Node: node, Voters: voters, Nonvoters: nonvoters})
	if err != nil {
		return inDoubt(err)
	}
	return nil
}

// onLeader has the leader of a group handle req. If this node is the leader, onLeader calls
// the function here. Otherwise it calls the function there, which is the method of Peers
// that sends req to another node. onLeader repeats the call while the group has no leader.
func onLeader[Req any, Resp any](ctx context.Context, n *Node, group uint32, what route.Effect, req Req,
	here func(context.Context, Req) (Resp, error), there func(context.Context, string, Req) (Resp, error),
) (resp Resp, err error) {
	err = n.router.ToLeader(ctx, group, what, func(ctx context.Context, target string) (err error) {
		if target == n.cfg.Self.GetId() {
			resp, err = here(ctx, req)
		} else {
			resp, err = there(ctx, target, req)
		}
		return err
	})
	return resp, err
}

// TransferLeadership transfers the leadership of a shard, or of the catalog (0), to
// one of its voters. node is the id or name of that voter; if it is empty, the voter
// that is most up to date becomes leader. If leaders are then no longer spread evenly,
// placement moves them again unless it is paused.
func (n *Node) TransferLeadership(ctx context.Context, group uint32, node string) error {
	if group != store.CatalogGroup && n.catalog.machine.Placement(group) == nil {
		return refusal.Errorf(invalidArgument, "there is no shard %d", group)
	}
	req := &peerv1.ChangeMembershipRequest{Target: &peerv1.Target{Group: group}, Kind: peerv1.ChangeMembershipRequest_KIND_TRANSFER}
	if node != "" {
		found, err := n.findNode(ctx, node)
		if err != nil {
			return err
		}
		req.Node = found.GetId()
	}
	_, err := onLeader(ctx, n, group, route.LeadershipTransfer, req, n.ChangeMembership, n.cfg.Peers.ChangeMembership)
	return err
}

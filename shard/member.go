package shard

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MemberChange is one change of a group's members or of its leader.
type MemberChange struct {
	// Kind is the change that is made to Node.
	Kind MemberChangeKind
	// Node is a node id.
	Node string
	// Voters and Nonvoters are the members that the group had when the caller decided on
	// the change, in any order. If the group has other voters or nonvoters by now, the
	// change is refused.
	Voters, Nonvoters []string
}

// MemberChangeKind is the kind of a MemberChange.
type MemberChangeKind int

const (
	// AddNonvoterChange gives a node the log, without a vote.
	AddNonvoterChange MemberChangeKind = iota + 1
	// PromoteChange gives a non-voter a vote.
	PromoteChange
	// DemoteChange takes the vote away from a node; the node keeps the log.
	DemoteChange
	// RemoveChange removes a node from the group.
	RemoveChange
	// TransferChange hands leadership to Node, which must be a voter, or, if Node is
	// empty, to a voter that is up to date. It does nothing if Node leads already.
	TransferChange
)

// Change makes one change of membership on the group's leader and returns when the change
// is committed. If the group's members are not c.Voters and c.Nonvoters, or the change
// does not fit these members, Change refuses the change with PLACEMENT_CHANGED, and
// nothing happens. hashicorp/raft itself does not refuse such changes. It would write an
// entry for a change that changes nothing. It would treat AddNonvoter for a voter as a
// change of address. And it would let a leader remove itself, which leaves the group
// without a leader for an election timeout. Change compares the members themselves
// because Raft does not return the index of the latest configuration
// (raft.ConfigurationFuture.Index is 0 for it).
//
// The group makes one change at a time; others wait. When ctx ends, a change that has
// begun goes on. If an error does not have NotApplied set, the change may still be made.
func (g *Group) Change(ctx context.Context, c MemberChange) error {
	select {
	case g.changing <- struct{}{}:
	case <-ctx.Done():
		return g.newError(typesv1.Reason_REASON_UNAVAILABLE, true, "another change of membership is under way: %v", context.Cause(ctx))
	}
	g.begun.Add(1)
	free := func() { <-g.changing }
	if _, err := g.awaitLeading(ctx); err != nil {
		free()
		return err
	}
	if err := g.checkChange(c); err != nil {
		free()
		return err
	}
	if c.Kind == TransferChange && c.Node == g.cfg.NodeID {
		free()
		return nil
	}
	// The next change depends on the result of this change. So the next change must wait
	// until this change has ended, even if the caller of this change no longer waits.
	done := make(chan error, 1)
	started := g.spawn(func() {
		defer free()
		done <- g.executeChange(g.ctx, c)
	})
	if !started {
		free()
		return g.closedError()
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return g.unknownOutcome(context.Cause(ctx))
	}
}

// executeChange makes a change that checkChange has accepted.
func (g *Group) executeChange(ctx context.Context, c MemberChange) error {
	switch c.Kind {
	case AddNonvoterChange:
		return g.addNonvoter(ctx, c.Node)
	case PromoteChange:
		return g.addVoter(ctx, c.Node)
	case DemoteChange:
		return g.demoteVoter(ctx, c.Node)
	case RemoveChange:
		return g.removeServer(ctx, c.Node)
	default:
		return g.TransferLeadership(ctx, c.Node)
	}
}

// checkChange returns an error unless the change fits the present configuration.
func (g *Group) checkChange(c MemberChange) error {
	voters, nonvoters := g.members()
	if !sameMembers(voters, c.Voters) || !sameMembers(nonvoters, c.Nonvoters) {
		return g.refuseChange("the group has voters %v and non-voters %v, but the change expects %v and %v", voters, nonvoters, c.Voters, c.Nonvoters)
	}
	votes, follows := slices.Contains(voters, c.Node), slices.Contains(nonvoters, c.Node)
	self := c.Node == g.cfg.NodeID
	switch {
	case c.Kind == TransferChange && c.Node == "" && len(voters) > 1:
		return nil
	case c.Kind == TransferChange && c.Node == "":
		return g.refuseChange("the group has no other voter that could lead")
	case c.Node == "":
		return g.refuseChange("the change names no node")
	case c.Kind == AddNonvoterChange && (votes || follows):
		return g.refuseChange("%s is a member of the group already", c.Node)
	case c.Kind == PromoteChange && !follows:
		return g.refuseChange("%s is not a non-voter of the group", c.Node)
	case c.Kind == DemoteChange && !votes, c.Kind == TransferChange && !votes:
		return g.refuseChange("%s is not a voter of the group", c.Node)
	case c.Kind == RemoveChange && !votes && !follows:
		return g.refuseChange("%s is not a member of the group", c.Node)
	case self && (c.Kind == DemoteChange || c.Kind == RemoveChange):
		return g.refuseChange("%s leads the group: transfer its leadership first", c.Node)
	case c.Kind < AddNonvoterChange || c.Kind > TransferChange:
		return g.refuseChange("unknown kind of change: %d", int(c.Kind))
	}
	return nil
}

func (g *Group) refuseChange(format string, args ...any) *refusal.Error {
	return g.newError(typesv1.Reason_REASON_PLACEMENT_CHANGED, true, "the members were not changed: "+format, args...)
}

// demoteVoter takes the vote away from a node; the node keeps the log. A leader that
// demotes itself steps down.
func (g *Group) demoteVoter(ctx context.Context, nodeID string) error {
	return g.changeMembers(ctx, func(timeout time.Duration) raft.Future {
		return g.raft.DemoteVoter(raft.ServerID(nodeID), 0, timeout)
	})
}

// Members returns the node ids of the latest configuration that this node knows,
// committed or not. Both lists are empty for a group without any state.
func (g *Group) Members() (voters, nonvoters []string) { return g.members() }

// settledMembers returns the members of the latest configuration, and whether this
// configuration is certain to be committed. Raft does not report that. But once a node
// has applied its command Lead, all entries that were in its log when it was elected are
// committed. After that, only Change changes the configuration, and it lets no other
// change begin until the change is committed or this node no longer leads.
func (g *Group) settledMembers() (voters, nonvoters []string, settled bool) {
	term, leading := g.Leading()
	begun := g.begun.Load()
	free := len(g.changing) == 0
	voters, nonvoters = g.members()
	again, still := g.Leading()
	return voters, nonvoters, leading && still && term == again && free && len(g.changing) == 0 && begun == g.begun.Load()
}

func sameMembers(a, b []string) bool {
	a, b = slices.Clone(a), slices.Clone(b)
	slices.Sort(a)
	slices.Sort(b)
	return slices.Equal(a, b)
}

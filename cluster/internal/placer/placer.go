// Package placer moves replicas to where they should be, and begins splits, while its node leads the catalog: it gathers the state
// of the cluster, asks package plan which changes to make, and carries them out.
package placer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// changePatience bounds how long the placer waits for one change. The change may
// continue after that: a later round sees the result.
const changePatience = 15 * time.Second

// Node is all that a placer needs of its node. The functions are called concurrently.
type Node struct {
	Self *statev1.Node
	Log  *slog.Logger
	// Stabilise and Concurrent are those of cluster.PlacementTiming, and Commit is that of shard.Timing.
	Stabilise  time.Duration
	Concurrent int
	Commit     time.Duration
	// Budget bounds how long a round waits for a split.
	Budget time.Duration
	// Catalog is the node's replica, and Leading returns the term in which the node leads it.
	Catalog *catalog.Catalog
	Leading func() (term uint64, leading bool)
	// Propose proposes a command to the catalog if this node leads it, and Await waits for a state of the catalog.
	Propose func(context.Context, *statev1.Command) (*peerv1.ProposeResponse, error)
	Await   func(ctx context.Context, cond func() (done bool, err error)) error
	Asker   *route.Surveyor
	// ChangeMembership sends a change to one node, which may be this one.
	ChangeMembership func(ctx context.Context, to string, req *peerv1.ChangeMembershipRequest) error
}

// Placer carries out the plans of a cluster. One loop calls Round and Wait; the other methods are safe for concurrent use.
type Placer struct {
	node Node
	// led is the term of the last round.
	led       uint64
	changes   sync.WaitGroup
	transfers *transfers

	mu sync.Mutex // guards the fields below
	// memory is from the last round of the loop. Its maps are never modified: each round
	// builds new ones.
	memory memory
	// running holds the changes under way, by group.
	running map[uint32]plan.Change
}

// New returns the placer of a node.
func New(node Node) *Placer {
	return &Placer{node: node, transfers: newTransfers(), running: map[uint32]plan.Change{}}
}

// Wait waits for the changes that rounds have started.
func (p *Placer) Wait() { p.changes.Wait() }

// Round gathers the state of the cluster once and starts the changes that the planner
// allows, or splits a shard. After a split, the next round may follow at once.
func (p *Placer) Round(ctx context.Context, term uint64) (split bool) {
	if p.node.Catalog.Cluster().ID == "" {
		return false
	}
	if term != p.led {
		p.remember(memory{})
		p.led = term
	}
	look, cancel := context.WithTimeout(ctx, 2*route.SurveyPatience)
	state, _, seen := p.gatherState(look)
	cancel()
	p.transfers.judge(state.Groups, time.Now())
	p.transfers.mark(state.Nodes, time.Now())
	seen.calm = p.grow(ctx, state)
	due, wait := nextSplit(p.node.Catalog.Layout(), state, seen)
	seen.splitWait = wait
	if before := p.lastRound().splitWait; wait.Node != "" && (wait.Node != before.Node || wait.Group != before.Group) {
		p.node.Log.Info("a split waits", "why", wait.Why)
	}
	p.remember(seen)
	next, waiting := plan.Next(state)
	if due != nil && !mayRepair(state, next) && p.split(ctx, due) {
		return true
	}
	for _, w := range waiting {
		p.node.Log.Debug("placement cannot change a group yet", "group", w.Group, "node_waited_for", w.Node, "why", w.Why)
	}
	for _, c := range next {
		// The plan is valid only in the term that it was made in.
		if now, leading := p.node.Leading(); !leading || now != term {
			break
		}
		p.startChange(ctx, c, state)
	}
	return false
}

func groupOf(s plan.State, id uint32) plan.Group {
	for _, g := range s.Groups {
		if g.ID == id {
			return g
		}
	}
	return plan.Group{ID: id}
}

// startChange makes a change concurrently with the loop, unless a change of the same
// group is under way.
func (p *Placer) startChange(ctx context.Context, c plan.Change, state plan.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, busy := p.running[c.Group]; busy {
		return
	}
	p.running[c.Group] = c
	if c.Kind == plan.Transfer {
		p.transfers.begin(c)
	}
	p.changes.Go(func() {
		log := p.node.Log.With("change", c.Kind.String(), "group", c.Group, "on", c.Node)
		log.Info("placement begins a change of a group", "why", c.Why)
		ctx, cancel := context.WithTimeout(ctx, changePatience)
		err := p.MakeChange(ctx, c, state)
		cancel()
		switch {
		case errors.Is(err, context.Canceled):
		case err != nil:
			log.Warn("placement could not complete a change of a group, and plans again", "error", err)
		default:
			log.Info("placement completed a change of a group")
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.running, c.Group)
	})
}

// MakeChange carries out one change. state is what the planner saw.
func (p *Placer) MakeChange(ctx context.Context, c plan.Change, state plan.State) error {
	g := groupOf(state, c.Group)
	switch c.Kind {
	case plan.Place:
		err := p.proposeToCatalog(ctx, &statev1.Command{Kind: &statev1.Command_PlaceReplica{PlaceReplica: &statev1.PlaceReplica{Shard: c.Group, Node: c.Node}}})
		failpoint.Hit("cluster/replica-placed")
		return err
	case plan.Unplace:
		failpoint.Hit("cluster/replica-before-unplace")
		return p.proposeToCatalog(ctx, &statev1.Command{Kind: &statev1.Command_UnplaceReplica{UnplaceReplica: &statev1.UnplaceReplica{Shard: c.Group, Node: c.Node}}})
	case plan.RemoveNode:
		return p.proposeToCatalog(ctx, &statev1.Command{Kind: &statev1.Command_ForgetNode{ForgetNode: &statev1.ForgetNode{Node: c.Node}}})
	}
	kind, ok := map[plan.Kind]peerv1.ChangeMembershipRequest_Kind{
		plan.AddNonvoter: peerv1.ChangeMembershipRequest_KIND_ADD_NONVOTER,
		plan.Promote:     peerv1.ChangeMembershipRequest_KIND_PROMOTE,
		plan.Demote:      peerv1.ChangeMembershipRequest_KIND_DEMOTE,
		plan.Remove:      peerv1.ChangeMembershipRequest_KIND_REMOVE,
		plan.Transfer:    peerv1.ChangeMembershipRequest_KIND_TRANSFER,
	}[c.Kind]
	if !ok {
		return fmt.Errorf("the planner asks for a change of kind %d, which this release does not know", int(c.Kind))
	}
	req := &peerv1.ChangeMembershipRequest{Target: &peerv1.Target{Group: c.Group}, Kind: kind, Node: c.Node}
	for _, r := range g.Replicas {
		if r.Voter {
			req.ExpectedVoters = append(req.ExpectedVoters, r.Node)
		} else {
			req.ExpectedNonvoters = append(req.ExpectedNonvoters, r.Node)
		}
	}
	if c.Kind == plan.Transfer {
		failpoint.Hit("cluster/leadership-before-move")
	}
	// Only the leader that the planner saw is asked: another leader may know a newer configuration.
	err := p.node.ChangeMembership(ctx, g.Leader, req)
	if c.Kind == plan.Transfer && err == nil {
		failpoint.Hit("cluster/leadership-moved")
	}
	return err
}

// proposeToCatalog proposes a command to the catalog if this node still leads it. Another
// leader makes its own plan.
func (p *Placer) proposeToCatalog(ctx context.Context, cmd *statev1.Command) error {
	cmd.Principal = "node/" + p.node.Self.GetId()
	resp, err := p.node.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	if d := resp.GetError(); d != nil {
		return refusal.FromDetail(d)
	}
	return nil
}

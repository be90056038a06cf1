package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/cluster/internal/placer"
	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard/store"
)

// transferPoll is how often Transfer checks which node leads the group.
const transferPoll = 20 * time.Millisecond

// nodeStates maps the states of a node in the catalog to those in the API.
var nodeStates = map[statev1.NodeState]spexv1.NodeState{
	statev1.NodeState_NODE_STATE_ACTIVE:          spexv1.NodeState_NODE_STATE_ACTIVE,
	statev1.NodeState_NODE_STATE_DRAINING:        spexv1.NodeState_NODE_STATE_DRAINING,
	statev1.NodeState_NODE_STATE_DECOMMISSIONING: spexv1.NodeState_NODE_STATE_DECOMMISSIONING,
	statev1.NodeState_NODE_STATE_REMOVED:         spexv1.NodeState_NODE_STATE_REMOVED,
}

// planKinds maps the planner's kinds of changes to those in the API.
var planKinds = map[plan.Kind]spexv1.PlanKind{
	plan.Place:       spexv1.PlanKind_PLAN_KIND_PLACE,
	plan.AddNonvoter: spexv1.PlanKind_PLAN_KIND_ADD,
	plan.Promote:     spexv1.PlanKind_PLAN_KIND_PROMOTE,
	plan.Transfer:    spexv1.PlanKind_PLAN_KIND_TRANSFER,
	plan.Remove:      spexv1.PlanKind_PLAN_KIND_REMOVE,
	plan.Unplace:     spexv1.PlanKind_PLAN_KIND_UNPLACE,
	plan.RemoveNode:  spexv1.PlanKind_PLAN_KIND_REMOVE_NODE,
	plan.Demote:      spexv1.PlanKind_PLAN_KIND_DEMOTE,
}

// GetPlan returns the changes that the leader of the catalog plans for the placement.
func (n *Node) GetPlan(ctx context.Context, _ *spexv1.GetPlanRequest) (*spexv1.GetPlanResponse, error) {
	req := &peerv1.PlacementRequest{Target: &peerv1.Target{Group: store.CatalogGroup}}
	p, err := onLeader(ctx, n, store.CatalogGroup, route.Reads, req, n.PeerPlacement, n.cfg.Peers.Placement)
	if err != nil {
		return nil, err
	}
	resp := &spexv1.GetPlanResponse{
		Paused: p.GetPaused(), DeadAfter: durationpb.New(time.Duration(p.GetDeadAfterNanos())), Replicas: p.GetReplicas(),
		Running: n.planChanges(p.GetRunning()), Next: n.planChanges(p.GetNext()), Steps: n.planChanges(p.GetSteps()),
	}
	for _, w := range p.GetWaiting() {
		resp.Waiting = append(resp.Waiting, &spexv1.PlanWait{Shard: w.GetGroup(), Node: w.GetNode(), NodeName: n.nameOf(w.GetNode()), Why: w.GetWhy()})
	}
	resp.ShardAdvice = placer.AdviseShards(n.catalog.machine, n.stateByGossip())
	return resp, nil
}

func (n *Node) planChanges(list []*peerv1.PlacementChange) []*spexv1.PlanChange {
	var out []*spexv1.PlanChange
	for _, c := range list {
		out = append(out, &spexv1.PlanChange{
			Kind: planKinds[plan.Kind(c.GetKind())], Shard: c.GetGroup(), Node: c.GetNode(), NodeName: n.nameOf(c.GetNode()),
			From: c.GetFrom(), FromName: n.nameOf(c.GetFrom()), Why: c.GetWhy(),
		})
	}
	return out
}

// nameOf returns the name of a node, or "" if the catalog does not know the node.
func (n *Node) nameOf(id string) string {
	node, _ := n.catalog.machine.Node(id)
	return node.GetName()
}

// SetNodeState changes the state of a node. It refuses to mark a node as removed while the
// node answers.
func (n *Node) SetNodeState(ctx context.Context, req *spexv1.SetNodeStateRequest) (*spexv1.SetNodeStateResponse, error) {
	node, err := n.findNode(ctx, req.GetNode())
	if err != nil {
		return nil, err
	}
	if req.GetState() == spexv1.NodeState_NODE_STATE_REMOVED && n.answers(ctx, node.GetId()) {
		return nil, refusal.Errorf(invalidArgument, "the node %s still answers, and only a lost node can be removed: decommission the node, or stop its server first", node.GetId())
	}
	change := &statev1.SetNodeState{Node: node.GetId()}
	for state, name := range nodeStates {
		if name == req.GetState() {
			change.State = state
		}
	}
	res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_SetNodeState{SetNodeState: change}})
	if err != nil {
		return nil, err
	}
	return &spexv1.SetNodeStateResponse{NodeId: node.GetId(), NodeName: node.GetName(), Changed: res.Changed, CatalogIndex: res.Index}, nil
}

// SetPlacement changes the settings of the placement of replicas.
func (n *Node) SetPlacement(ctx context.Context, req *spexv1.SetPlacementRequest) (*spexv1.SetPlacementResponse, error) {
	change := &statev1.SetPlacement{Paused: req.Paused, Replicas: req.Replicas}
	if req.DeadAfter != nil {
		nanos := int64(req.DeadAfter.AsDuration())
		change.DeadAfterNanos = &nanos
	}
	res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_SetPlacement{SetPlacement: change}})
	if err != nil {
		return nil, err
	}
	return &spexv1.SetPlacementResponse{Changed: res.Changed, CatalogIndex: res.Index}, nil
}

// Transfer moves the leadership of a group, and waits until another node leads it.
func (n *Node) Transfer(ctx context.Context, req *spexv1.TransferLeadershipRequest) (*spexv1.TransferLeadershipResponse, error) {
	group, want := req.GetShard(), ""
	if req.GetNode() != "" {
		node, err := n.findNode(ctx, req.GetNode())
		if err != nil {
			return nil, err
		}
		want = node.GetId()
	}
	from, before := n.asker.Leader(ctx, group)
	if from != "" && from == want {
		return &spexv1.TransferLeadershipResponse{From: from, To: want}, nil
	}
	if err := n.TransferLeadership(ctx, group, want); err != nil {
		return nil, err
	}
	n.audit(ctx, "a caller moved a leadership", "group", group, "from", from, "to", want)
	for {
		to, now := n.asker.Leader(ctx, group)
		// After the transfer, placement may have moved the leadership again. A newer term
		// shows that the transfer happened all the same.
		if to != "" && (to == want || want == "" && to != from || before != nil && now.GetTerm() > before.GetTerm()) {
			return &spexv1.TransferLeadershipResponse{From: from, To: to}, nil
		}
		select {
		case <-time.After(transferPoll):
		case <-ctx.Done():
			return nil, &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE,
				Message: fmt.Sprintf("the leader of group %d has transferred its leadership, but no new leader was known in time: see `spex cluster status`", group)}
		}
	}
}

// tolerance returns how many more voters of a group may fail while the group keeps its
// majority. It uses the configuration that the leader reports, and returns nil if there is
// no such report.
func tolerance(lead *peerv1.GroupStatus, groups route.Replicas) *int32 {
	if len(lead.GetVoters()) == 0 {
		return nil
	}
	up := 0
	for _, id := range lead.GetVoters() {
		if own := groups.Of(id, lead.GetGroup()); route.TakesPart(own) && route.Laggard(lead, own, id) == nil {
			up++
		}
	}
	left := int32(up - (len(lead.GetVoters())/2 + 1))
	return &left
}

// findNode finds a node by its id, or by its name if only one node has that name. It reads
// the catalog linearizably before it returns that there is no such node.
func (n *Node) findNode(ctx context.Context, ref string) (*statev1.Node, error) {
	for refreshed := false; ; refreshed = true {
		if node, ok := n.catalog.machine.Node(ref); ok {
			return node, nil
		}
		var named []*statev1.Node
		for _, node := range n.catalog.machine.Nodes() {
			if node.GetName() == ref {
				named = append(named, node)
			}
		}
		switch {
		case len(named) == 1:
			return named[0], nil
		case len(named) > 1:
			return nil, refusal.Errorf(invalidArgument, "%d nodes are named %q: give the id of one: %s", len(named), ref, n.tellApart(ctx, named))
		case refreshed:
			return nil, refusal.Errorf(typesv1.Reason_REASON_NODE_NOT_FOUND, "the cluster has no node with the id or name %q", ref)
		}
		if err := n.catalog.refresh(ctx); err != nil {
			return nil, err
		}
	}
}

// tellApart lists the ids of nodes, and says which of them respond.
func (n *Node) tellApart(ctx context.Context, nodes []*statev1.Node) string {
	var list []string
	for i, response := range n.asker.All(ctx, nodes, false) {
		state := " (runs)"
		if response == nil {
			state = " (does not respond)"
		}
		list = append(list, nodes[i].GetId()+state)
	}
	return strings.Join(list, ", ")
}

// answers reports whether a node answers its peers now.
func (n *Node) answers(ctx context.Context, id string) bool {
	if id == n.cfg.Self.GetId() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, route.SurveyPatience)
	defer cancel()
	_, err := n.cfg.Peers.Status(ctx, id, &peerv1.StatusRequest{SpaceOnly: true})
	return err == nil
}

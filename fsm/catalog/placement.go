package catalog

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

const (
	// DefaultDeadAfter is how long a node must be silent before its replicas are replaced, unless the cluster
	// sets another time.
	DefaultDeadAfter = 10 * time.Minute
	// MinDeadAfter is the lower bound of the setting for how long a node must be silent before its replicas are replaced. It is meant for
	// tests: with so short a time, every restart of a node has its replicas replaced.
	MinDeadAfter = time.Second
	// MaxDeadAfter is the upper bound of the setting for how long a node must be silent before its replicas are replaced. With this time,
	// the cluster in effect never replaces the replicas of a silent node.
	MaxDeadAfter = 10 * 365 * 24 * time.Hour
)

// placementState is the part of the catalog that controls on which nodes replicas are placed: which nodes are draining or leaving, whether
// replicas may be moved, and how long a node may be silent.
type placementState struct {
	// nodeStates has the state of each node that is not in normal service (ACTIVE), such as a draining one, by id. A node that has left the
	// cluster for good (GONE) is remembered only here, and not in the catalog's list of nodes.
	nodeStates map[string]statev1.NodeState // replaced, never changed
	// placementPaused is set while an operator has stopped the cluster from moving replicas between nodes.
	placementPaused bool
	// deadAfter is how long a node must be silent before its replicas are replaced. 0 stands for DefaultDeadAfter.
	deadAfter time.Duration
}

// setNodeState records the state of a node, such as active or draining. It replaces the map of states by a changed copy, since snapshots of
// the catalog share the map.
func (p *placementState) setNodeState(id string, state statev1.NodeState) {
	next := make(map[string]statev1.NodeState, len(p.nodeStates)+1)
	for k, v := range p.nodeStates {
		next[k] = v
	}
	if state == statev1.NodeState_NODE_STATE_ACTIVE {
		delete(next, id)
	} else {
		next[id] = state
	}
	p.nodeStates = next
}

// Placing has the settings by which the cluster decides which nodes hold the replicas of each shard.
type Placing struct {
	// Paused is set while an operator has stopped the cluster from moving replicas between nodes.
	Paused bool
	// DeadAfter is how long a node must be silent before its replicas are replaced.
	DeadAfter time.Duration
	// Replicas is how many nodes should hold each shard.
	Replicas int
}

// Placing returns the settings by which the cluster decides which nodes hold the replicas of each shard.
func (c *Catalog) Placing() Placing {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return Placing{Paused: c.placementPaused, DeadAfter: deadAfterOrDefault(c.deadAfter), Replicas: int(c.replicas)}
}

func deadAfterOrDefault(d time.Duration) time.Duration {
	if d == 0 {
		return DefaultDeadAfter
	}
	return d
}

// applyPlacementCommand applies a command that changes the state of a node or the placement of replicas. For any other command it does
// nothing, and ok is false.
func (c *Catalog) applyPlacementCommand(cmd *statev1.Command) (res machine.Result, ok bool) {
	switch kind := cmd.GetKind().(type) {
	case *statev1.Command_SetNodeState:
		return c.applyNodeState(kind.SetNodeState), true
	case *statev1.Command_ForgetNode:
		return c.applyForgetNode(kind.ForgetNode), true
	case *statev1.Command_PlaceReplica:
		return c.applyPlaceReplica(kind.PlaceReplica), true
	case *statev1.Command_UnplaceReplica:
		return c.applyUnplaceReplica(kind.UnplaceReplica), true
	case *statev1.Command_SetPlacement:
		return c.applySetPlacement(kind.SetPlacement), true
	}
	return machine.Result{}, false
}

// applySetPlacement changes the settings for the placement of replicas for which the command has a value, and keeps the others.
func (c *Catalog) applySetPlacement(s *statev1.SetPlacement) machine.Result {
	var deadAfter *time.Duration
	if s.DeadAfterNanos != nil {
		d := time.Duration(s.GetDeadAfterNanos())
		deadAfter = &d
	}
	if err := CheckPlacing(deadAfter, s.Replicas); err != nil {
		return machine.Result{Err: err}
	}
	before := []any{c.placementPaused, c.deadAfter, c.replicas}
	if s.Paused != nil {
		c.placementPaused = s.GetPaused()
	}
	if s.DeadAfterNanos != nil {
		c.deadAfter = time.Duration(s.GetDeadAfterNanos())
	}
	if s.Replicas != nil {
		c.replicas = s.GetReplicas()
	}
	return c.success(0, !slices.Equal(before, []any{c.placementPaused, c.deadAfter, c.replicas}))
}

// CheckPlacing returns an error if a setting for the placement of replicas is out of bounds. deadAfter is how long a node must be silent
// before its replicas are replaced, or 0 for the default, and replicas is how many nodes should hold each shard. A setting that is nil is
// not checked.
func CheckPlacing(deadAfter *time.Duration, replicas *uint32) *refusal.Error {
	if deadAfter != nil && *deadAfter != 0 && (*deadAfter < MinDeadAfter || *deadAfter > MaxDeadAfter) {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "dead_after is %v: it must be %v to %v, or 0 for the default of %v",
			*deadAfter, MinDeadAfter, MaxDeadAfter, DefaultDeadAfter)
	}
	if replicas != nil && (*replicas < 1 || *replicas > ring.MaxMembers) {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "replicas is %d: it must be 1 to %d", *replicas, ring.MaxMembers)
	}
	return nil
}

// Node returns a node by its id. The caller must not change the message.
func (c *Catalog) Node(id string) (*statev1.Node, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.nodes.Get(&statev1.Node{Id: id})
}

// Nodes lists the nodes of the cluster, in the order of their ids. The caller must not change the messages.
func (c *Catalog) Nodes() []*statev1.Node {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.nodes.Items()
}

// NodeState returns how the cluster may use a node, such as ACTIVE or DRAINING. It is UNSPECIFIED for a node that the catalog does not
// know, and GONE for one that was removed from the cluster for good.
func (c *Catalog) NodeState(id string) statev1.NodeState {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.nodeState(id)
}

func (c *Catalog) nodeState(id string) statev1.NodeState {
	if s, ok := c.nodeStates[id]; ok {
		return s
	}
	if _, ok := c.nodes.Get(&statev1.Node{Id: id}); ok {
		return statev1.NodeState_NODE_STATE_ACTIVE
	}
	return statev1.NodeState_NODE_STATE_UNSPECIFIED
}

// applyRegisterNode adds a node to the cluster, or updates what the node reports about itself. It refuses a node that was removed from the
// cluster for good, and one whose release does not know the cluster's feature level.
func (c *Catalog) applyRegisterNode(r *statev1.RegisterNode) machine.Result {
	n := r.GetNode()
	switch {
	case n.GetId() == "":
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the node has no id")
	case c.nodeState(n.GetId()) == statev1.NodeState_NODE_STATE_GONE:
		return refuseGoneNode(n.GetId())
	}
	if max(n.GetFeatureLevel(), 1) < c.featureLevel {
		return machine.Refuse(typesv1.Reason_REASON_FEATURE_LEVEL,
			"the release of the node %s knows feature level %d, but the cluster is at level %d: upgrade the node",
			n.GetName(), n.GetFeatureLevel(), c.featureLevel)
	}
	if old, ok := c.nodes.Get(n); ok && proto.Equal(old, n) {
		return c.success(0, false)
	}
	c.nodes.Set(n)
	return c.success(0, true)
}

// applyNodeState puts a node of the cluster into another state, such as DRAINING. It refuses the state GONE, which a node gets only when
// the command ForgetNode removes it from the cluster.
func (c *Catalog) applyNodeState(s *statev1.SetNodeState) machine.Result {
	current := c.nodeState(s.GetNode())
	want := s.GetState()
	switch {
	case current == statev1.NodeState_NODE_STATE_GONE:
		return refuseGoneNode(s.GetNode())
	case current == statev1.NodeState_NODE_STATE_UNSPECIFIED:
		return refuseUnknownNode(s.GetNode())
	case want < statev1.NodeState_NODE_STATE_ACTIVE || want > statev1.NodeState_NODE_STATE_REMOVED:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a node cannot be put into the state %s", want)
	case current == want:
		return c.success(0, false)
	}
	c.setNodeState(s.GetNode(), want)
	return c.success(0, true)
}

// applyForgetNode removes a node from the cluster, unless it holds a replica or is the last node. The catalog keeps the id of the node
// forever. Otherwise a node that returns with its old data would join the cluster again, although it no longer holds a replica.
func (c *Catalog) applyForgetNode(f *statev1.ForgetNode) machine.Result {
	id := f.GetNode()
	switch c.nodeState(id) {
	case statev1.NodeState_NODE_STATE_GONE:
		return c.success(0, false)
	case statev1.NodeState_NODE_STATE_UNSPECIFIED:
		return refuseUnknownNode(id)
	}
	for _, p := range c.placements {
		if slices.Contains(p.GetReplicas(), id) {
			return machine.Refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED, "the node %s cannot be removed: it holds a replica of shard %d", id, p.GetShard())
		}
	}
	if c.nodes.Len() == 1 {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the node %s cannot be removed: it is the last one of the cluster", id)
	}
	c.nodes.Delete(&statev1.Node{Id: id})
	c.setNodeState(id, statev1.NodeState_NODE_STATE_GONE)
	return c.success(0, true)
}

func refuseGoneNode(id string) machine.Result {
	return machine.Refuse(typesv1.Reason_REASON_NODE_REMOVED,
		"the node %s was removed from the cluster: start its server with an empty data directory, and it joins as a new node", id)
}

func refuseUnknownNode(id string) machine.Result {
	return machine.Refuse(typesv1.Reason_REASON_NODE_NOT_FOUND, "the cluster has no node %s", id)
}

// Placements lists for every shard, from shard 1, which nodes hold its replicas. The caller must not change the slice or the messages.
func (c *Catalog) Placements() []*statev1.ShardPlacement {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.placements
}

// Placement returns which nodes hold the replicas of a shard, and nil when there is no such shard. The child of a split that is under way
// has the nodes of its parent, and the flag Formed, which says that a shard's Raft group has had a leader, is not set for it yet.
func (c *Catalog) Placement(shard uint32) *statev1.ShardPlacement {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if s := c.splitting; s != nil && s.GetChild() == shard {
		return &statev1.ShardPlacement{Shard: shard, Replicas: c.placements[s.GetParent()-1].GetReplicas()}
	}
	if shard == 0 || int(shard) > len(c.placements) {
		return nil
	}
	return c.placements[shard-1]
}

// applyShardFormed records that a shard is formed: its Raft group has had a leader, so no node may bootstrap it again. From then on its
// placement may change.
func (c *Catalog) applyShardFormed(cmd *statev1.MarkShardFormed) machine.Result {
	i := int(cmd.GetShard()) - 1
	if i < 0 || i >= len(c.placements) {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "there is no shard %d", cmd.GetShard())
	}
	if c.placements[i].GetFormed() {
		return c.success(0, false)
	}
	c.placements = slices.Clone(c.placements)
	c.placements[i] = &statev1.ShardPlacement{Shard: cmd.GetShard(), Replicas: c.placements[i].GetReplicas(), Formed: true}
	return c.success(0, true)
}

// applyPlaceReplica adds a node to the nodes that hold a shard. A repetition changes nothing.
func (c *Catalog) applyPlaceReplica(p *statev1.PlaceReplica) machine.Result {
	switch c.nodeState(p.GetNode()) {
	case statev1.NodeState_NODE_STATE_GONE:
		return refuseGoneNode(p.GetNode())
	case statev1.NodeState_NODE_STATE_UNSPECIFIED:
		return refuseUnknownNode(p.GetNode())
	}
	return c.changePlacement(p.GetShard(), func(replicas []string) ([]string, *refusal.Error) {
		if slices.Contains(replicas, p.GetNode()) {
			return replicas, nil
		}
		return append(slices.Clone(replicas), p.GetNode()), nil
	})
}

// applyUnplaceReplica removes a node from the nodes that hold a shard. It refuses to remove the last one.
func (c *Catalog) applyUnplaceReplica(u *statev1.UnplaceReplica) machine.Result {
	return c.changePlacement(u.GetShard(), func(replicas []string) ([]string, *refusal.Error) {
		i := slices.Index(replicas, u.GetNode())
		switch {
		case i < 0:
			return replicas, nil
		case len(replicas) == 1:
			return nil, refusal.Errorf(typesv1.Reason_REASON_PLACEMENT_CHANGED,
				"the node %s must keep its replica of shard %d: the shard has no other replica", u.GetNode(), u.GetShard())
		}
		return slices.Delete(slices.Clone(replicas), i, i+1), nil
	})
}

// changePlacement replaces the list of nodes that hold a shard by the result of the function change, which adds or removes a node and must
// not modify its argument. It refuses a shard that is being split, and one whose Raft group has not had a leader yet: until then, the nodes
// bootstrap the group from that list.
func (c *Catalog) changePlacement(shard uint32, change func(replicas []string) ([]string, *refusal.Error)) machine.Result {
	i := int(shard) - 1
	if i < 0 || i >= len(c.placements) {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "there is no shard %d", shard)
	}
	old := c.placements[i]
	if !old.GetFormed() {
		return machine.Refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED, "shard %d is not formed yet", shard)
	}
	if c.inCurrentSplit(shard) {
		return machine.Refuse(typesv1.Reason_REASON_PLACEMENT_CHANGED, "shard %d is being split", shard)
	}
	replicas, err := change(old.GetReplicas())
	if err != nil {
		return machine.Result{Err: err}
	}
	if len(replicas) == len(old.GetReplicas()) {
		return c.success(0, false)
	}
	c.placements = slices.Clone(c.placements)
	c.placements[i] = &statev1.ShardPlacement{Shard: shard, Replicas: replicas, Formed: true}
	return c.success(0, true)
}

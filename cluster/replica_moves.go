package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/diskspace"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/failpoint"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// formEvery is how often a node checks the shards that are being formed.
	formEvery = 100 * time.Millisecond
	// belongEvery is how often a node checks whether it still belongs to the cluster.
	belongEvery = 5 * time.Second
	// deleteMovedEvery is how often a node tries again to delete replicas that the catalog no
	// longer places on it.
	deleteMovedEvery = time.Second
)

// placeLoop opens the shards that the catalog places on this node, and bootstraps those
// that have not been formed. Before it does either, this node's replica of the catalog must
// have been up to date once: an old catalog may list a shard as placed here and not yet
// formed, although the shard has been formed, and moved away, in the meantime.
func (n *Node) placeLoop(ctx context.Context) {
	ticker := time.NewTicker(formEvery)
	defer ticker.Stop()
	since := map[uint32]time.Time{}
	current := false
	for {
		changed := n.catalog.changes.Changed()
		again := false
		if !current {
			current = n.catalogCurrent(ctx)
			again = !current
		}
		if current {
			again = n.openPlaced(since)
		}
		again = n.retryUnfinished(ctx) || again
		var tick <-chan time.Time
		if again {
			tick = ticker.C
		}
		select {
		case <-changed:
		case <-tick:
		case id := <-n.stuck:
			n.moving.Lock()
			n.reopen(ctx, id)
			n.moving.Unlock()
		case <-n.space.Changed():
			n.moving.Lock()
			n.followSpace(ctx)
			n.moving.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

// catalogCurrent reports whether this node's replica of the catalog has every change that
// was acknowledged before the call.
func (n *Node) catalogCurrent(ctx context.Context) bool {
	if n.catalog.machine.Cluster().ID == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.RouteBudget)
	defer cancel()
	return n.catalog.refresh(ctx) == nil
}

// openPlaced opens the shards that are placed here and not open, and reports whether one of
// them is still being formed. since has the time at which openPlaced first saw each shard
// that was being formed, or that a split has made.
func (n *Node) openPlaced(since map[uint32]time.Time) (forming bool) {
	waited := func(id uint32) time.Duration {
		if since[id].IsZero() {
			since[id] = n.cfg.Now()
		}
		return n.cfg.Now().Sub(since[id])
	}
	for _, p := range n.catalog.machine.Placements() {
		if !slices.Contains(p.GetReplicas(), n.cfg.Self.GetId()) {
			continue
		}
		if n.catalog.machine.Origin(p.GetShard()) != nil {
			forming = n.openChild(p.GetShard(), waited(p.GetShard())) || forming
			continue
		}
		n.moving.Lock()
		n.openReplica(p.GetShard())
		n.moving.Unlock()
		if p.GetFormed() {
			continue
		}
		forming = true
		n.bootstrapShard(p, waited(p.GetShard()))
	}
	return n.openUnfinished() || forming
}

// deleteMovedLoop deletes the replicas on this node that the catalog no longer places here.
func (n *Node) deleteMovedLoop(ctx context.Context) {
	for {
		changed := n.catalog.changes.Changed()
		var retry <-chan time.Time
		for _, id := range n.movedAway() {
			if err := n.deleteMoved(ctx, id); err != nil {
				n.log.Info("the catalog no longer places the shard on this node, but the replica here cannot be deleted yet", "shard", id, "error", err)
				retry = time.After(deleteMovedEvery)
			}
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// movedAway lists the shards that are open here, or could not be opened, and that this
// node's replica of the catalog no longer places here.
func (n *Node) movedAway() []uint32 {
	n.mu.Lock()
	var here []uint32
	for id := range n.replicas {
		here = append(here, id)
	}
	for id := range n.refused {
		here = append(here, id)
	}
	n.mu.Unlock()
	return slices.DeleteFunc(here, n.placedHere)
}

// placedHere reports whether this node's replica of the catalog lets the node keep a
// replica of the shard.
func (n *Node) placedHere(id uint32) bool {
	p := n.catalog.machine.Placement(id)
	return p == nil || !p.GetFormed() || slices.Contains(p.GetReplicas(), n.cfg.Self.GetId())
}

// deleteMoved closes a replica and deletes its state for good. It does so only if the shard
// no longer counts on the replica's vote, which two sources must confirm: an up-to-date
// catalog, and the shard's leader.
func (n *Node) deleteMoved(ctx context.Context, id uint32) error {
	call, cancel := context.WithTimeout(ctx, n.cfg.RouteBudget)
	defer cancel()
	if err := n.catalog.refresh(call); err != nil {
		return fmt.Errorf("read the catalog: %w", err)
	}
	if n.placedHere(id) {
		return nil
	}
	term, err := n.termIfNotMember(call, id)
	if err != nil {
		return err
	}
	n.moving.Lock()
	defer n.moving.Unlock()
	if n.placedHere(id) {
		return nil
	}
	n.log.Info("the catalog no longer places the shard on this node: the node deletes its replica", "shard", id)
	failpoint.Hit("cluster/replica-before-delete")
	return n.deleteReplica(ctx, id, term)
}

// termIfNotMember returns the term of a shard's leader if, by the leader's committed
// configuration, this node is no longer a member of the shard. Otherwise it fails.
func (n *Node) termIfNotMember(ctx context.Context, id uint32) (term uint64, err error) {
	self := n.cfg.Self.GetId()
	_, lead := n.asker.Leader(ctx, id)
	switch {
	case lead == nil:
		return 0, errors.New("no leader of the shard was found")
	case !lead.GetSettled():
		return 0, errors.New("the members of the shard are being changed")
	case slices.Contains(lead.GetVoters(), self) || slices.Contains(lead.GetNonvoters(), self):
		return 0, errors.New("the shard's leader still counts this node as a member")
	}
	return lead.GetTerm(), nil
}

// deleteReplica closes a replica, if it is open, and deletes its state. The node keeps only
// the replica's term, or the given term if that is later. The caller holds moving.
func (n *Node) deleteReplica(ctx context.Context, id uint32, term uint64) error {
	if err := n.closeReplica(ctx, id, nil); err != nil {
		return fmt.Errorf("close the shard: %w", err)
	}
	failpoint.Hit("cluster/replica-closed")
	err := n.host.Remove(id, term)
	n.mu.Lock()
	defer n.mu.Unlock()
	if err != nil {
		n.refused[id] = &unfinishedError{deleting: true, term: term, err: err}
		return fmt.Errorf("delete the shard: %w", err)
	}
	delete(n.refused, id)
	return nil
}

// closeStores closes the stores of a group, if they are open.
func (n *Node) closeStores(id uint32) error {
	n.mu.Lock()
	st := n.stores[id]
	delete(n.stores, id)
	n.mu.Unlock()
	if st == nil {
		return nil
	}
	return st.Close()
}

// removalLoop finds out whether the cluster has removed this node. No other node reports a
// removal: a node that was removed from the catalog's group receives nothing more from the
// group. So this node asks the others if, as far as it knows, it is not a member of the
// group, or if it knows no leader of the group.
func (n *Node) removalLoop(ctx context.Context) {
	ticker := time.NewTicker(belongEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		voters, nonvoters := n.catalog.group.Members()
		self := n.cfg.Self.GetId()
		_, led := n.catalog.group.Leader()
		if n.catalog.machine.NodeState(self) == statev1.NodeState_NODE_STATE_GONE {
			err := fsm.Errorf(typesv1.Reason_REASON_NODE_REMOVED, "the node %s was removed from the cluster", self)
			n.log.Error("the cluster has removed this node: its server can be stopped, and its data directory deleted")
			n.cfg.OnRemoved(err)
			return
		}
		// The catalog may not show a removal here: the node may have been removed before it
		// ever received the catalog.
		// The registration also gives the catalog the zone, once an upgrade lets it know zones.
		if led && (slices.Contains(voters, self) || slices.Contains(nonvoters, self)) && !n.zoneUnlisted() {
			continue
		}
		call, cancel := context.WithTimeout(ctx, n.cfg.RouteBudget)
		_, err := n.catalog.send(call, n.registration())
		cancel()
		if fsm.ReasonOf(err) == typesv1.Reason_REASON_NODE_REMOVED {
			n.log.Error("the cluster has removed this node: its server can be stopped, and its data directory deleted", "error", err)
			n.cfg.OnRemoved(err)
			return
		}
	}
}

// registration returns the command that records this node's present addresses and zone in the catalog.
func (n *Node) registration() *statev1.Command {
	return &statev1.Command{
		Principal: "node/" + n.cfg.Self.GetId(), Kind: &statev1.Command_RegisterNode{RegisterNode: &statev1.RegisterNode{Node: n.listing()}},
	}
}

// followSpace closes the shards of this node when its disk is nearly full, and opens them
// again when there is space. The caller holds moving.
func (n *Node) followSpace(ctx context.Context) {
	why := n.space.Stopped()
	n.mu.Lock()
	var stop, start []uint32
	for id := range n.replicas {
		stop = append(stop, id)
	}
	for id, err := range n.refused {
		if why == nil && errors.As(err, new(*diskspace.StoppedError)) {
			delete(n.refused, id)
			start = append(start, id)
		}
	}
	n.mu.Unlock()
	for _, id := range start {
		n.openReplica(id)
	}
	if why == nil {
		return
	}
	var work sync.WaitGroup
	for _, id := range stop {
		work.Go(func() { _ = n.closeReplica(ctx, id, why) })
	}
	work.Wait()
}

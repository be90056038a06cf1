package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/sys/failpoint"
)

const (
	// formEvery is how often a node checks the shards that are being formed.
	formEvery = 100 * time.Millisecond
	// deleteMovedEvery is how often a node tries again to delete replicas that the catalog no
	// longer places on it.
	deleteMovedEvery = time.Second
)

// placeLoop opens the shards that the catalog places on this node, and bootstraps those
// that have not been formed. Before it does either, this node's replica of the catalog must
// have been up to date once: an old catalog may list a shard as placed here and not yet
// formed, although the shard has been formed, and moved away, in the meantime.
func (set *replicaSet) placeLoop(ctx context.Context) {
	ticker := time.NewTicker(formEvery)
	defer ticker.Stop()
	since := map[uint32]time.Time{}
	current := false
	for {
		changed := set.node.catalog.changes.Changed()
		again := false
		if !current {
			current = set.catalogCurrent(ctx)
			again = !current
		}
		if current {
			again = set.openPlaced(since)
		}
		again = set.retryUnfinished(ctx) || again
		var tick <-chan time.Time
		if again {
			tick = ticker.C
		}
		select {
		case <-changed:
		case <-tick:
		case id := <-set.stuck:
			set.moving.Lock()
			set.reopen(ctx, id)
			set.moving.Unlock()
		case <-set.node.space.Changed():
			set.moving.Lock()
			set.followSpace(ctx)
			set.moving.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

// catalogCurrent reports whether this node's replica of the catalog has every change that
// was acknowledged before the call.
func (set *replicaSet) catalogCurrent(ctx context.Context) bool {
	if set.node.catalog.machine.Cluster().ID == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, set.node.cfg.RouteBudget)
	defer cancel()
	return set.node.catalog.refresh(ctx) == nil
}

// openPlaced opens the shards that are placed here and not open, and reports whether one of
// them is still being formed. since has the time at which openPlaced first saw each shard
// that was being formed, or that a split has made.
func (set *replicaSet) openPlaced(since map[uint32]time.Time) (forming bool) {
	waited := func(id uint32) time.Duration {
		if since[id].IsZero() {
			since[id] = time.Now()
		}
		return time.Since(since[id])
	}
	for _, p := range set.node.catalog.machine.Placements() {
		if !slices.Contains(p.GetReplicas(), set.node.cfg.Self.GetId()) {
			continue
		}
		if set.node.catalog.machine.Origin(p.GetShard()) != nil {
			forming = set.openChild(p.GetShard(), waited(p.GetShard())) || forming
			continue
		}
		set.moving.Lock()
		set.openReplica(p.GetShard())
		set.moving.Unlock()
		if p.GetFormed() {
			continue
		}
		forming = true
		set.bootstrapShard(p, waited(p.GetShard()))
	}
	return set.openUnfinished() || forming
}

// deleteMovedLoop deletes the replicas on this node that the catalog no longer places here.
func (set *replicaSet) deleteMovedLoop(ctx context.Context) {
	for {
		changed := set.node.catalog.changes.Changed()
		var retry <-chan time.Time
		for _, id := range set.movedAway() {
			if err := set.deleteMoved(ctx, id); err != nil {
				set.node.log.Info("the catalog no longer places the shard on this node, but the replica here cannot be deleted yet", "shard", id, "error", err)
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
func (set *replicaSet) movedAway() []uint32 {
	set.mu.Lock()
	var here []uint32
	for id := range set.open {
		here = append(here, id)
	}
	for id := range set.refused {
		here = append(here, id)
	}
	set.mu.Unlock()
	return slices.DeleteFunc(here, set.placedHere)
}

// placedHere reports whether this node's replica of the catalog lets the node keep a
// replica of the shard.
func (set *replicaSet) placedHere(id uint32) bool {
	p := set.node.catalog.machine.Placement(id)
	return p == nil || !p.GetFormed() || slices.Contains(p.GetReplicas(), set.node.cfg.Self.GetId())
}

// deleteMoved closes a replica and deletes its state for good. It does so only if the shard
// no longer counts on the replica's vote, which two sources must confirm: an up-to-date
// catalog, and the shard's leader.
func (set *replicaSet) deleteMoved(ctx context.Context, id uint32) error {
	call, cancel := context.WithTimeout(ctx, set.node.cfg.RouteBudget)
	defer cancel()
	if err := set.node.catalog.refresh(call); err != nil {
		return fmt.Errorf("read the catalog: %w", err)
	}
	if set.placedHere(id) {
		return nil
	}
	term, err := set.termIfNotMember(call, id)
	if err != nil {
		return err
	}
	set.moving.Lock()
	defer set.moving.Unlock()
	if set.placedHere(id) {
		return nil
	}
	set.node.log.Info("the catalog no longer places the shard on this node: the node deletes its replica", "shard", id)
	failpoint.Hit("cluster/replica-before-delete")
	return set.deleteReplica(ctx, id, term)
}

// termIfNotMember returns the term of a shard's leader if, by the leader's committed
// configuration, this node is no longer a member of the shard. Otherwise it fails.
func (set *replicaSet) termIfNotMember(ctx context.Context, id uint32) (term uint64, err error) {
	self := set.node.cfg.Self.GetId()
	_, lead := set.node.asker.Leader(ctx, id)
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
func (set *replicaSet) deleteReplica(ctx context.Context, id uint32, term uint64) error {
	if err := set.closeReplica(ctx, id, nil); err != nil {
		return fmt.Errorf("close the shard: %w", err)
	}
	failpoint.Hit("cluster/replica-closed")
	err := set.node.host.Remove(id, term)
	set.mu.Lock()
	defer set.mu.Unlock()
	if err != nil {
		set.refused[id] = &unfinishedError{deleting: true, term: term, err: err}
		return fmt.Errorf("delete the shard: %w", err)
	}
	delete(set.refused, id)
	return nil
}

// followSpace closes the shards of this node when its disk is nearly full, and opens them
// again when there is space. The caller holds moving.
func (set *replicaSet) followSpace(ctx context.Context) {
	why := set.node.space.Stopped()
	set.mu.Lock()
	var stop, start []uint32
	for id := range set.open {
		stop = append(stop, id)
	}
	for id, err := range set.refused {
		if why == nil && errors.As(err, new(*diskspace.StoppedError)) {
			delete(set.refused, id)
			start = append(start, id)
		}
	}
	set.mu.Unlock()
	for _, id := range start {
		set.openReplica(id)
	}
	if why == nil {
		return
	}
	var work sync.WaitGroup
	for _, id := range stop {
		work.Go(func() { _ = set.closeReplica(ctx, id, why) })
	}
	work.Wait()
}

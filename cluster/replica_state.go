package cluster

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/diskstate"
	"github.com/spexio/spex/internal/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// markerFileBytes is more than the file of a marker takes.
const markerFileBytes = 4 << 10

// openState opens the machine of a shard at its last checkpoint, and completes the configuration of its group. The node
// keeps the machine until closeState.
func (r *replica) openState(cfg *shard.Config) error {
	n := r.node
	if n.states == nil { // the simulation
		r.machine = fsm.NewShard()
		cfg.Machine = r.machine
		return nil
	}
	files, err := n.openStores(r.id)
	if err != nil {
		return err
	}
	r.state, err = diskstate.Open(diskstate.Options{
		Stores: n.states, Dir: files.StateDir(), Owner: files.ReplicaID(), Budget: n.records, Logger: r.log,
		After: r.divide, Interrupt: func() error { return cmp.Or(n.ctx.Err(), n.space.Stopped()) },
	})
	if err != nil {
		return err
	}
	r.machine = r.state.Shard()
	cfg.Machine, cfg.Stores.State = r.state, r.state
	cfg.Room = func(ctx context.Context, node string, need uint64) (uint64, bool) {
		return n.roomForCopy(ctx, node, r.id, need)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.machines[r.id] = r.state
	return nil
}

// closeState closes the machine of a shard, if it is open. That also ends a write for which its group waits.
func (n *Node) closeState(ctx context.Context, id uint32) error {
	n.mu.Lock()
	m := n.machines[id]
	n.mu.Unlock()
	if m == nil {
		return nil
	}
	err := m.Close(ctx)
	if err != nil && ctx.Err() != nil {
		return err
	} else if err != nil && m.Err() == nil {
		n.log.Warn("the state of the shard did not close cleanly", "shard", id, "error", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.machines, id)
	return nil
}

// checkReads returns an error if a read of the replica's state has failed. The reads of a machine have no error result:
// a response that was made before this call may only be sent if it returns nil.
func (r *replica) checkReads() error {
	if r.state == nil || r.state.Err() == nil {
		return nil
	}
	e := fsm.Errorf(typesv1.Reason_REASON_GROUP_HALTED, "shard %d halted on node %s: %v", r.id, r.node.cfg.Self.GetId(), r.state.Err())
	e.Shard, e.NotApplied = r.id, false
	return e
}

// checkConversion fails if the disk has no room for the states of the shards that an earlier release has kept in memory.
// The node must not start then: it would tell the cluster that it knows the new feature level, and so close the way back.
func (n *Node) checkConversion(groups []uint32) error {
	var shards int
	var need uint64 // a state is smaller than its snapshot, but needs room to be compacted
	for _, id := range groups {
		if size := n.cfg.Store.SnapshotBytes(id); id != store.CatalogGroup && size > markerFileBytes && n.mustConvert(id) {
			shards, need = shards+1, need+size
		}
	}
	if shards == 0 {
		return nil
	}
	if spare := n.spare(n.space.Message()); spare < need {
		return fmt.Errorf("this release keeps instances on disk, and needs %s there to convert the shards of this node, but can use only %s (%s): "+
			"make room or enlarge the disk, or start the earlier release again: its data is unchanged", wording.Bytes(need), wording.Bytes(spare), n.space.Describe())
	}
	n.log.Info("the node converts its shards: from now on it keeps their instances on disk", "shards", shards, "snapshots", wording.Bytes(need))
	return nil
}

// mustConvert reports whether the newest snapshot of a shard is from before the upgrade, and newer than its state: there
// is no state yet, or an earlier release has gone on without it. It leaves the errors to openReplica.
func (n *Node) mustConvert(id uint32) bool {
	files, err := n.openStores(id)
	if err != nil {
		return false
	}
	list, err := files.Snapshots().List()
	if err != nil || len(list) == 0 || list[0].Size == int64(diskstate.MarkerBytes) {
		return false
	}
	_, full, err := files.Snapshots().Open(list[0].ID)
	if err != nil {
		return false
	}
	defer full.Close()
	m, err := diskstate.Open(diskstate.Options{Stores: n.states, Dir: files.StateDir(), Owner: files.ReplicaID()})
	if err != nil {
		return true
	}
	defer m.Close(n.ctx)
	return m.Converts(full)
}

package cluster

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/node/effort"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// markerFileBytes is more than the file of a marker takes.
const markerFileBytes = 4 << 10

// openState opens the machine of a shard at its last checkpoint, and completes the configuration of its group. The node
// keeps the machine until closeState.
func (r *replica) openState(cfg *shard.Config) error {
	set := r.set
	if set.states == nil { // the simulation
		r.machine = fsm.NewShard()
		cfg.Machine = r.machine
		return nil
	}
	files, err := set.openStores(r.id)
	if err != nil {
		return err
	}
	if r.recovered, err = files.Recovered(); err != nil {
		return err
	}
	r.state, err = diskstate.Open(diskstate.Options{
		Stores: set.states, Dir: files.StateDir(), Owner: files.ReplicaID(), Budget: set.records, Logger: r.log,
		After: r.divide, Interrupt: func() error { return cmp.Or(set.node.ctx.Err(), set.node.space.Stopped()) },
	})
	if err != nil {
		return err
	}
	r.machine = r.state.Shard()
	r.effort = effort.NewMeter(r.log, set.node.cfg.ApplyTimer(r.id))
	fsm.Observe(r.machine, r.effort)
	cfg.Machine, cfg.Stores.State, cfg.Meter = r.state, r.state, r.effort
	cfg.Room = func(ctx context.Context, node string, need uint64) (uint64, bool) {
		return set.roomForCopy(ctx, node, r.id, need)
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	set.machines[r.id] = r.state
	return nil
}

// closeState closes the machine of a shard, if it is open. That also ends a write for which its group waits.
func (set *replicaSet) closeState(ctx context.Context, id uint32) error {
	set.mu.Lock()
	m := set.machines[id]
	set.mu.Unlock()
	if m == nil {
		return nil
	}
	err := m.Close(ctx)
	if err != nil && ctx.Err() != nil {
		return err
	} else if err != nil && m.Err() == nil {
		set.node.log.Warn("the state of the shard did not close cleanly", "shard", id, "error", err)
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.machines, id)
	return nil
}

// checkReads returns an error if a read of the replica's state has failed. The reads of a machine have no error result:
// a response that was made before this call may only be sent if it returns nil.
func (r *replica) checkReads() error {
	if r.state == nil || r.state.Err() == nil {
		return nil
	}
	e := refusal.Errorf(typesv1.Reason_REASON_GROUP_HALTED, "shard %d halted on node %s: %v", r.id, r.node.cfg.Self.GetId(), r.state.Err())
	e.Shard, e.NotApplied = r.id, false
	return e
}

// checkConversion fails if the disk has no room for the states of the shards that an earlier release has kept in memory.
// The node must not start then: it would tell the cluster that it knows the new feature level, and so close the way back.
func (set *replicaSet) checkConversion(groups []uint32) error {
	var shards int
	var need uint64 // a state is smaller than its snapshot, but needs room to be compacted
	for _, id := range groups {
		if size := set.node.cfg.Store.SnapshotBytes(id); id != store.CatalogGroup && size > markerFileBytes && set.mustConvert(id) {
			shards, need = shards+1, need+size
		}
	}
	if shards == 0 {
		return nil
	}
	if spare := set.spare(set.node.space.Message()); spare < need {
		return fmt.Errorf("this release keeps instances on disk, and needs %s there to convert the shards of this node, but can use only %s (%s): "+
			"make room or enlarge the disk, or start the earlier release again: its data is unchanged", wording.Bytes(need), wording.Bytes(spare), set.node.space.Describe())
	}
	set.node.log.Info("the node converts its shards: from now on it keeps their instances on disk", "shards", shards, "snapshots", wording.Bytes(need))
	return nil
}

// mustConvert reports whether the newest snapshot of a shard is from before the upgrade, and newer than its state: there
// is no state yet, or an earlier release has gone on without it. It leaves the errors to openReplica.
func (set *replicaSet) mustConvert(id uint32) bool {
	files, err := set.openStores(id)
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
	m, err := diskstate.Open(diskstate.Options{Stores: set.states, Dir: files.StateDir(), Owner: files.ReplicaID()})
	if err != nil {
		return true
	}
	defer m.Close(set.node.ctx)
	return m.Converts(full)
}

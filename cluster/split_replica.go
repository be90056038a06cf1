package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard"
)

// seedPatience is how long a node waits for its replica of a parent to reach a split, before it asks for a copy of the child.
const seedPatience = 30 * time.Second

// births has the children that replicas on this node have seeded.
type births struct {
	// creating is held while the stores of a child are created: either with the state of its parent, or empty.
	creating sync.Mutex

	mu sync.Mutex // guards the fields below
	// announced is when this node learned of the split that makes child.
	child     uint32
	announced time.Time
	// unopened waits for birthLoop, which wake wakes.
	unopened []uint32
	wake     signal.Wake
}

// divide completes a split on this replica. It runs when the state is opened, and after each entry, so it is repeated after a crash.
// The checkpoint with the split is the first state of both shards: the child gets a clone of it, which it divides when it opens.
func (r *replica) divide(state *diskstate.Machine) error {
	machine := state.Shard()
	if s := machine.Dividing(); s != nil {
		if err := r.seed(state, s); err != nil {
			return fmt.Errorf("seed shard %d: %w", s.GetChild(), err)
		}
		if err := state.Divide(r.id); err != nil {
			return fmt.Errorf("divide the shard: %w", err)
		}
		if r.id == s.GetParent() {
			failpoint.Hit("cluster/split-divided")
			if err := r.node.cfg.AtSplit(r.ctx, "divided"); err != nil {
				return err
			}
		}
	}
	if n := len(machine.Splits()); n != r.splits { // also after a copy
		r.splits = n
		r.divided.Fire()
		r.verdicts.WakeAll()
	}
	return nil
}

// seed makes this node's replica of the child. On the child that is its Raft state, and on the parent the clone.
func (r *replica) seed(state *diskstate.Machine, s *statev1.Split) error {
	set := r.set
	if r.id == s.GetChild() {
		stores, err := set.openStores(r.id)
		if err != nil {
			return err
		}
		return shard.Seed(shard.Stores{Logs: stores.Logs(), Stable: stores.Stable(), Snapshots: stores.Snapshots()}, s.GetIndex(), s.GetVoters())
	}
	failpoint.Hit("cluster/split-applied")
	if err := set.node.cfg.AtSplit(r.ctx, "applied"); err != nil || !slices.Contains(s.GetVoters(), set.node.cfg.Self.GetId()) {
		return err
	}
	if _, err := state.Shard().Checkpoint(); err != nil {
		return err
	}
	set.births.creating.Lock()
	defer set.births.creating.Unlock()
	// A replica that is there, or was, may have voted or acknowledged entries. A new one with the first state would not know.
	if had, err := set.node.cfg.Store.HasHad(s.GetChild()); had || err != nil {
		return err
	}
	if err := state.CloneTo(set.node.cfg.Store.StateDir(s.GetChild())); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	failpoint.Hit("cluster/split-cloned")
	if err := set.node.cfg.AtSplit(r.ctx, "cloned"); err != nil {
		return err
	}
	if _, err := set.openStores(s.GetChild()); err != nil {
		return err
	}
	failpoint.Hit("cluster/split-seeded")
	if err := set.node.cfg.AtSplit(r.ctx, "seeded"); err != nil {
		return err
	}
	set.births.mu.Lock()
	defer set.births.mu.Unlock()
	set.births.unopened = append(set.births.unopened, s.GetChild())
	set.births.wake.Set()
	return nil
}

// birthLoop opens the children that were seeded here. It needs no catalog. While a split is announced, it also has the parent
// write a checkpoint, so that little is left to write during the pause.
func (set *replicaSet) birthLoop(ctx context.Context) {
	var prepared uint32
	for {
		changed := set.node.catalog.changes.Changed()
		if s := set.node.catalog.machine.Splitting(); s.GetChild() > prepared {
			prepared = s.GetChild()
			set.births.mu.Lock()
			set.births.child, set.births.announced = prepared, time.Now()
			set.births.mu.Unlock()
			if r, _ := set.get(s.GetParent()); r != nil {
				_ = r.state.Checkpoint(ctx) // the split writes what is left, and reports a failure
			}
		}
		select {
		case <-changed:
		case <-set.births.wake:
			set.openSeeded()
		case <-ctx.Done():
			return
		}
	}
}

// stuckSplit returns an alarm if a split has been under way for long, and otherwise "".
func (set *replicaSet) stuckSplit() string {
	set.births.mu.Lock()
	child, since := set.births.child, set.births.announced
	set.births.mu.Unlock()
	s := set.node.catalog.machine.Splitting()
	if s == nil || s.GetChild() != child || time.Since(since) < seedPatience {
		return ""
	}
	return fmt.Sprintf("the split of shard %d into the new shard %d has not finished after %s, and instances of both may be unavailable: "+
		"start the nodes that had shard %[1]d when it began, or if most of their disks are lost, see `spex recover --help`. "+
		"Ask those nodes first: this node may only be cut off, and a recovery can lose data", s.GetParent(), s.GetChild(), time.Since(since).Round(time.Second))
}

func (set *replicaSet) openSeeded() {
	set.births.mu.Lock()
	children := set.births.unopened
	set.births.unopened = nil
	set.births.mu.Unlock()
	set.moving.Lock()
	defer set.moving.Unlock()
	for _, id := range children {
		set.openReplica(id)
	}
	set.node.catalog.changes.Fire() // the catalog may have moved these children elsewhere long ago
}

// openChild opens a shard that a split has made and that is placed here, unless it is better to wait until a replica on this node
// seeds it. Otherwise the shard opens empty, and gets a copy. waited is for how long the node has known the shard.
func (set *replicaSet) openChild(id uint32, waited time.Duration) (waits bool) {
	if r, refused := set.get(id); r != nil || refused != nil {
		return false
	}
	if waited < seedPatience && set.willSeed(id) {
		return true
	}
	set.moving.Lock()
	defer set.moving.Unlock()
	set.births.creating.Lock()
	_, _ = set.openStores(id) // openReplica meets the error again
	set.births.creating.Unlock()
	set.openReplica(id)
	return false
}

// willSeed reports whether a replica on this node has yet to reach the split that has made a shard.
func (set *replicaSet) willSeed(id uint32) bool {
	s := set.node.catalog.machine.Origin(id)
	if s == nil || !slices.Contains(s.GetVoters(), set.node.cfg.Self.GetId()) || !set.placedHere(s.GetParent()) {
		return false
	}
	parent, refused := set.get(s.GetParent())
	if parent == nil {
		return refused == nil && set.willSeed(s.GetParent())
	}
	return parent.splitInto(id) == nil && parent.group.Status().Halted == nil
}

// openUnfinished opens the child of the split that is under way if the parent here has passed the split by a copy, and so seeded
// nothing. The child may need this vote. It must not open sooner, or it might be empty on all nodes. openUnfinished reports
// whether a split is under way.
func (set *replicaSet) openUnfinished() (splitting bool) {
	s := set.node.catalog.machine.Splitting()
	if s == nil {
		return false
	}
	if parent, _ := set.get(s.GetParent()); parent != nil && slices.Contains(parent.splitInto(s.GetChild()).GetVoters(), set.node.cfg.Self.GetId()) {
		set.openChild(s.GetChild(), seedPatience)
	}
	return true
}

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/internal/clock"
	"github.com/spexio/spex/cluster/internal/nodelog"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/internal/node/workflows"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// bootstrapPatience is how long the other replicas of a new shard wait for its owner to
// bootstrap it before they do so themselves.
const bootstrapPatience = 2 * time.Second

// reopenPatience bounds how long the node waits for a shard to close.
const reopenPatience = 30 * time.Second

// replicaNode is all that the replicas of shards, and their set, need of their node.
type replicaNode struct {
	cfg *NodeConfig
	log *slog.Logger
	// ctx ends when the node closes.
	ctx     context.Context
	catalog *catalogReplica
	host    groups
	// groupConfig returns what the configurations of all groups share.
	groupConfig func(id uint32) shard.Config

	// The set decides with these which replicas run, and keeps the counts of those that close.
	space    *diskspace.Watch
	asker    *route.Surveyor
	meter    *workflows.Meter
	transfer func(ctx context.Context, group uint32, to string) error

	// A replica serves and leads with these.
	clock      *clock.Clock
	judge      *models.Judge
	queries    *query.Cache
	deviations *nodelog.Deviations
	lists      *deviations.Room
	leads      *nodelog.Leadership
}

// replicaSet opens, closes, mends, splits and deletes the replicas of shards on a node, as the catalog and the disk demand.
// It is safe for concurrent use.
type replicaSet struct {
	node   *replicaNode
	births births
	// reserved has the room for the copies that this node receives.
	reserved reservations

	// states is what the stores of the shards' instances share. It is nil in the simulation.
	states *pebblekv.Shared
	// records divides the cache of records among the shards.
	records *diskstate.Budget
	// stateFailed is set when there may be work for mendLoop.
	stateFailed signal.Wake

	// stuck receives the shards whose Raft makes no progress until the shard is reopened.
	stuck chan uint32

	// moving is held while the node opens, closes or deletes a replica to follow the
	// catalog, so that it never opens a replica that is being deleted.
	moving sync.Mutex

	// mu guards open, stores, machines and refused.
	mu       sync.Mutex
	open     map[uint32]*replica
	stores   map[uint32]*store.Group
	machines map[uint32]*diskstate.Machine
	// refused holds why a shard that was placed here is not open.
	refused map[uint32]error
}

func newReplicaSet(node replicaNode) *replicaSet {
	return &replicaSet{
		node: &node, births: births{wake: signal.NewWake()}, reserved: reservations{by: map[uint32]reservation{}},
		stateFailed: signal.NewWake(), stuck: make(chan uint32, 16),
		open: map[uint32]*replica{}, stores: map[uint32]*store.Group{}, machines: map[uint32]*diskstate.Machine{}, refused: map[uint32]error{},
	}
}

// get returns the replica of a shard on this node, or why it could not be opened.
func (set *replicaSet) get(id uint32) (*replica, error) {
	set.mu.Lock()
	defer set.mu.Unlock()
	return set.open[id], set.refused[id]
}

// list returns the replicas that are open, and why the others on this node are not, both by shard.
func (set *replicaSet) list() (open map[uint32]*replica, refused map[uint32]error) {
	set.mu.Lock()
	defer set.mu.Unlock()
	return maps.Clone(set.open), maps.Clone(set.refused)
}

// openReplicas opens the shards that the parameter groups lists, several at a time, since
// reading their logs, or converting them, takes long.
func (set *replicaSet) openReplicas(groups []uint32) {
	var work sync.WaitGroup
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, id := range groups {
		if id == store.CatalogGroup {
			continue
		}
		slots <- struct{}{}
		work.Go(func() {
			set.openReplica(id)
			<-slots
		})
	}
	work.Wait()
}

// openReplica opens a shard on this node and stores the replica in open, or the
// error in refused.
func (set *replicaSet) openReplica(id uint32) {
	if r, err := set.get(id); r != nil || err != nil {
		return
	}
	r := &replica{
		id: id, node: set.node, set: set, log: set.node.log.With("shard", id),
		judgeWake: signal.NewWake(), syncWake: signal.NewWake(), installs: map[machine.SpecKey]*installation{},
	}
	err := set.node.space.Stopped()
	if err == nil {
		if err = r.open(); err != nil {
			_ = set.closeState(set.node.ctx, id) // it fails only while the node closes, which tries again
		}
	}
	defer set.stateFailed.Set()
	set.mu.Lock()
	defer set.mu.Unlock()
	if err != nil {
		r.log.Error("the shard cannot be opened on this node; its replicas on other nodes continue", "error", describeFailure(err))
		set.refused[id] = err
		return
	}
	set.open[id] = r
}

// awaitReplica waits until a shard is open on this node. It returns nil if the shard is refused, or ctx ends first.
func (set *replicaSet) awaitReplica(ctx context.Context, id uint32) *replica {
	for pause := time.Millisecond; ; pause = min(2*pause, shortPause) {
		if r, refused := set.get(id); r != nil || refused != nil || signal.Sleep(ctx, pause) != nil {
			return r
		}
	}
}

// bootstrapShard bootstraps a shard with its first configuration, which is frozen in the
// catalog. The owner does so at once, which makes it the first leader. The other replicas
// would write the same entry, and do so only if the shard has no leader after
// bootstrapPatience.
func (set *replicaSet) bootstrapShard(p *statev1.ShardPlacement, waited time.Duration) {
	r, _ := set.get(p.GetShard())
	if r == nil || p.GetReplicas()[0] != set.node.cfg.Self.GetId() && waited < bootstrapPatience {
		return
	}
	if _, led := r.group.Leader(); led {
		return
	}
	if err := r.group.Bootstrap(p.GetReplicas(), nil); err != nil && !errors.Is(err, shard.ErrHasState) {
		r.log.Warn("could not bootstrap the shard; the node tries again", "error", err)
	}
}

// reopen closes a shard whose Raft is stuck until the shard is reopened, and opens the
// shard again. The caller holds moving.
func (set *replicaSet) reopen(ctx context.Context, id uint32) {
	if r, _ := set.get(id); r == nil {
		return
	}
	set.node.log.Warn("the Raft of the shard is stuck on this node: the node closes the shard and opens it again", "shard", id)
	if set.closeReplica(ctx, id, nil) == nil {
		set.openReplica(id)
	}
}

// unfinishedError states that a shard is not open here because the node could not close the
// shard yet, or could not delete its old state yet.
type unfinishedError struct {
	// deleting is set if the node has begun to delete the state of the shard and failed. The
	// node deletes the rest in any case, since what is left may be incomplete. This loses no
	// data: the shard's leader had confirmed that this node is no longer a member. term is
	// that leader's term.
	deleting bool
	term     uint64
	err      error
}

func (e *unfinishedError) Error() string {
	if e.deleting {
		return "its old state cannot be deleted yet, the node tries again: " + e.err.Error()
	}
	return "it has not closed yet, the node opens it again after that: " + e.err.Error()
}

func (e *unfinishedError) Unwrap() error { return e.err }

// closeReplica closes a shard on this node, if it is open, and its stores, so that the node
// can open it again or delete it. If why is not nil, refused keeps it as the reason why the
// shard is not open. After an error, refused has an unfinishedError, and the node tries again.
func (set *replicaSet) closeReplica(ctx context.Context, id uint32, why error) error {
	set.mu.Lock()
	r := set.open[id]
	delete(set.open, id)
	if r != nil && why != nil {
		set.refused[id] = why
	}
	set.mu.Unlock()
	if r != nil {
		r.close()
	}
	ctx, cancel := context.WithTimeout(ctx, reopenPatience)
	defer cancel()
	err := set.node.host.CloseGroup(ctx, id)
	if r != nil && err == nil { // a shard that hangs may hold the lock of its machine
		set.node.meter.Keep(set.node.catalog.machine, r.machine)
	}
	if err = cmp.Or(err, set.closeState(ctx, id)); err == nil {
		err = set.closeStores(id)
	}
	if err != nil {
		if r != nil {
			set.node.log.Error("the shard has not closed on this node yet; the node tries again", "shard", id, "error", err)
		}
		set.mu.Lock()
		defer set.mu.Unlock()
		set.refused[id] = &unfinishedError{err: err}
	}
	return err
}

// retryUnfinished tries again to close or delete the shards for which that has failed, and then
// opens them. It reports whether it failed again for some of them. It leaves shards that are placed
// elsewhere to deleteMovedLoop.
func (set *replicaSet) retryUnfinished(ctx context.Context) (left bool) {
	set.mu.Lock()
	unfinished := map[uint32]*unfinishedError{}
	for id, err := range set.refused {
		if u := (*unfinishedError)(nil); errors.As(err, &u) {
			unfinished[id] = u
		}
	}
	set.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(unfinished)) {
		set.moving.Lock()
		if set.placedHere(id) && !set.retryOne(ctx, id, unfinished[id]) {
			left = true
		}
		set.moving.Unlock()
	}
	return left
}

// retryOne is retryUnfinished for one shard, and reports whether it succeeded. The caller
// holds moving.
func (set *replicaSet) retryOne(ctx context.Context, id uint32, u *unfinishedError) bool {
	// A shard that hangs closes later or never: a longer wait here does not help.
	ctx, cancel := context.WithTimeout(ctx, formEvery)
	defer cancel()
	var err error
	if u.deleting {
		err = set.deleteReplica(ctx, id, u.term)
	} else {
		err = set.closeReplica(ctx, id, nil)
	}
	if err != nil {
		return false
	}
	set.mu.Lock()
	delete(set.refused, id)
	set.mu.Unlock()
	set.openReplica(id)
	return true
}

// openStores returns the durable stores of a group, and opens them if they are not open yet. That reads the whole
// log and the newest snapshot, while the requests for other shards need mu.
func (set *replicaSet) openStores(id uint32) (*store.Group, error) {
	g, err := set.node.cfg.Store.Group(id)
	if err != nil {
		return nil, err
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	set.stores[id] = g
	return g, nil
}

// closeStores closes the stores of a group, if they are open.
func (set *replicaSet) closeStores(id uint32) error {
	set.mu.Lock()
	st := set.stores[id]
	delete(set.stores, id)
	set.mu.Unlock()
	if st == nil {
		return nil
	}
	return st.Close()
}

// close ends the work of the leaders, and closes all groups of the node, also that of the catalog, and their files.
func (set *replicaSet) close(ctx context.Context) error {
	set.mu.Lock()
	replicas := make([]*replica, 0, len(set.open))
	for _, r := range set.open {
		replicas = append(replicas, r)
	}
	stores, machines := set.stores, slices.Collect(maps.Keys(set.machines))
	set.mu.Unlock()
	for _, r := range replicas {
		r.close()
	}
	errs := make([]error, 1+len(machines))
	errs[0] = set.node.host.Close(ctx)
	var checkpoints sync.WaitGroup
	for i, id := range machines {
		checkpoints.Go(func() { errs[1+i] = set.closeState(ctx, id) })
	}
	checkpoints.Wait()
	err := errors.Join(errs...)
	if err != nil {
		// A group that hangs may still use its stores, so they stay open.
		return fmt.Errorf("close the groups: %w", err)
	}
	for _, s := range stores {
		err = errors.Join(err, s.Close())
	}
	if set.states != nil {
		set.states.Close()
	}
	return err
}

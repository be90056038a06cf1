package local

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/internal/node/timers"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// shardID is the id of the only shard.
const shardID = 1

var errClosed = &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: "the manager is closed", NotApplied: true}

// engine is a catalog and a shard on one log. Only one goroutine, the loop, changes them;
// every goroutine may read them.
type engine struct {
	opts    Options
	storage storage
	catalog *catalog.Catalog
	shard   *fsm.Shard
	// state keeps the shard on disk. It is nil without a directory.
	state *diskstate.Machine

	// jobs is unbuffered: the loop carries out every job that it receives.
	jobs chan *job
	// stop is closed by Close, stopped when the loop has ended.
	stop, stopped chan struct{}
	// running ends once stop is closed.
	running  context.Context
	cancel   context.CancelFunc
	closing  sync.Once
	closeErr error
	timers   *timers.Timers
	// identity distinguishes the reports of this directory from the reports of other
	// directories.
	identity identity
	// reported wakes the watches, and broken is closed when the engine has failed.
	reported signal.Broadcast
	broken   chan struct{}
	// tasks counts judgements, the timers and a snapshot that is being written.
	tasks sync.WaitGroup

	// The fields from here to failed belong to the loop.
	index    uint64 // of the last entry
	logBytes int64  // since the last snapshot
	// snapshotting is full while a snapshot is being written.
	snapshotting chan struct{}
	lastReport   position // the newest reports for which the watches were woken
	failed       error    // never changes once broken is closed

	cache *model.Cache[api.ModelKey, pendingKey]
	// service answers the requests about models, and follower keeps the shard in step with the catalog.
	service  *models.Service
	follower *models.Follower
	// reader answers reads of instances.
	reader *api.Reader
	// verdicts has the callers that wait for a verdict.
	verdicts api.Verdicts

	mu sync.Mutex // guards the fields below
	// judging has the steps whose verdicts are being computed. turns bounds how many
	// judgements against one specification run concurrently.
	judging map[machine.StepRef]bool
	turns   map[machine.SpecKey]chan struct{}
	// jointly is set while deviations are judged together. jointlyMore is set if more may
	// have arrived in the meantime.
	jointly, jointlyMore bool
	closed               bool
}

func newEngine(ctx context.Context, opts Options, st storage) (*engine, error) {
	e := &engine{
		opts: opts, storage: st, catalog: catalog.New(), state: st.state(),
		jobs: make(chan *job), stop: make(chan struct{}), stopped: make(chan struct{}), broken: make(chan struct{}),
		snapshotting: make(chan struct{}, 1), cache: model.NewCache[api.ModelKey, pendingKey](model.CacheLimits{}),
		judging: map[machine.StepRef]bool{}, turns: map[machine.SpecKey]chan struct{}{},
	}
	if e.state != nil {
		e.shard = e.state.Shard()
	} else {
		e.shard = fsm.NewShard()
	}
	e.running, e.cancel = context.WithCancel(context.Background())
	e.verdicts.Stop = e.stop
	e.timers = e.newTimers()
	e.service, e.follower = e.newService(), e.newFollower()
	e.reader = &api.Reader{ID: shardID, Machine: e.shard, Queries: &query.Cache{}, Now: e.clock}
	last, err := st.load(e.restore, func(index uint64, to target, entry []byte) error { return e.replay(ctx, index, to, entry) })
	if err != nil {
		return nil, err
	}
	if e.index = last; e.shard.Applied() > last {
		return nil, fmt.Errorf("the log is damaged: it ends at entry %d, but the instances have entry %d", last, e.shard.Applied())
	}
	if e.identity, err = st.identity(); err != nil {
		return nil, err
	}
	if err := e.prepareMachines(); err != nil {
		return nil, err
	}
	go func() {
		defer close(e.stopped)
		e.loop()
	}()
	e.tasks.Go(e.runChores)
	e.judgeRest()
	e.judgeTogether()
	return e, nil
}

func (e *engine) restore(to target, r io.Reader) error {
	if to == toCatalog {
		return e.catalog.Restore(r)
	}
	return e.state.Restore(r)
}

// prepareMachines forms the catalog of a new directory, and completes what a killed
// process has left unfinished.
func (e *engine) prepareMachines() error {
	if e.catalog.Cluster().ID == "" {
		node := &statev1.Node{Id: "local", Name: "local", FeatureLevel: feature.Newest}
		_, err := e.applyOne(toCatalog, &statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: &statev1.FormCluster{
			ClusterId: "local", ClusterName: "local", Shards: 1, Replicas: 1, FeatureLevel: feature.Newest, Nodes: []*statev1.Node{node},
			Placements: []*statev1.ShardPlacement{{Shard: shardID, Replicas: []string{"local"}, Formed: true}},
			Slots:      []*statev1.SlotRange{{First: 0, Last: ring.Slots - 1, Shard: shardID}},
		}}})
		if err != nil {
			return err
		}
	}
	if e.catalog.Cluster().FeatureLevel < feature.Newest { // the directory is from an earlier release
		if err := e.raiseFeatureLevel(); err != nil {
			return err
		}
	}
	if err := e.applyRetention(); err != nil {
		return err
	}
	// A process that was killed may have retired a version of a specification only in
	// part.
	if err := e.retireAll(); err != nil {
		return err
	}
	return e.sync()
}

// raiseFeatureLevel raises a directory of an earlier release to the feature level of this
// build.
func (e *engine) raiseFeatureLevel() error {
	node := &statev1.Node{Id: "local", Name: "local", FeatureLevel: feature.Newest}
	for _, cmd := range []*statev1.Command{
		{Kind: &statev1.Command_RegisterNode{RegisterNode: &statev1.RegisterNode{Node: node}}},
		{Kind: &statev1.Command_RaiseFeatureLevel{RaiseFeatureLevel: &statev1.RaiseFeatureLevel{Level: feature.Newest}}},
	} {
		if _, err := e.applyOne(toCatalog, cmd); err != nil {
			return err
		}
	}
	return nil
}

// applyOne applies one command and returns its value, or the error with which the machine
// refused it.
func (e *engine) applyOne(to target, cmd *statev1.Command) (any, error) {
	if cmd.Principal == "" {
		cmd.Principal = principal
	}
	res, err := e.apply(to, true, cmd)
	if err != nil {
		return nil, err
	}
	if res[0].Err != nil {
		return nil, res[0].Err
	}
	return res[0].Value, nil
}

// applyToCatalog is applyOne for the catalog.
func (e *engine) applyToCatalog(_ context.Context, cmd *statev1.Command) (*catalog.Result, error) {
	value, err := e.applyOne(toCatalog, cmd)
	res, _ := value.(*catalog.Result)
	return res, err
}

// applyEach applies each command as an entry of its own, until one is refused.
func (e *engine) applyEach(to target, cmds []*statev1.Command) error {
	for _, cmd := range cmds {
		if _, err := e.applyOne(to, cmd); err != nil {
			return err
		}
	}
	return nil
}

// settle does the work that follows from stored commands: judgements, changes of the
// model, timers and snapshots. Only the loop calls it.
func (e *engine) settle(results []machine.Result) {
	for _, r := range results {
		switch v := r.Value.(type) {
		case *fsm.StepResult:
			if v.Verdict == typesv1.Verdict_VERDICT_PENDING && v.Held == nil {
				e.judgeSoon(v.Ref)
			}
			for _, ref := range v.Released() {
				e.judgeSoon(ref)
			}
		case *fsm.EndHoldResult:
			for _, ref := range v.Took {
				e.judgeSoon(ref)
			}
		}
	}
	if e.shard.Stats().Outbox > 0 {
		if err := e.sync(); err != nil {
			e.opts.Logger.Error("could not update the models after the latest steps; the manager will try again", "error", err)
		}
	}
	if at, ok := e.shard.Soonest(); ok {
		e.timers.Changed(at)
	}
	e.maybeSnapshot()
}

// maybeSnapshot starts to write a snapshot if the log has grown enough and no snapshot is
// being written.
func (e *engine) maybeSnapshot() {
	if e.logBytes < e.opts.SnapshotBytes {
		return
	}
	select {
	case e.snapshotting <- struct{}{}:
	default:
		return
	}
	e.logBytes = 0
	index, catalog, applied := e.index, e.catalog.Snapshot(), e.shard.Applied()
	e.tasks.Go(func() {
		defer func() { <-e.snapshotting }()
		defer catalog.Release()
		if err := e.storage.snapshot(index, catalog, applied); err != nil {
			e.opts.Logger.Error("could not write a snapshot; the manager keeps the log and tries again when it has grown further", "index", index, "error", err)
		}
	})
}

// Close ends the loop and waits for the running judgements. It cannot interrupt a
// comparison of a model with its specification. A second Close does nothing.
func (e *engine) Close() error {
	e.closing.Do(func() {
		e.mu.Lock()
		e.closed = true
		e.mu.Unlock()
		close(e.stop)
		e.cancel()
		<-e.stopped
		e.tasks.Wait()
		if err := e.storage.close(); err != nil {
			e.closeErr = fmt.Errorf("local: close: %w", err)
		}
	})
	return e.closeErr
}

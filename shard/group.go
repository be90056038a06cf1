package shard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/node/effort"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/hclogslog"
	"github.com/spexio/spex/internal/sys/signal"
)

// Group is one Raft group on this node. All methods are safe for concurrent use.
type Group struct {
	cfg      Config
	raft     *raft.Raft
	adapter  *fsmAdapter
	queue    *queue
	stall    *stall
	ballots  *ballots
	laggards *laggards
	// returning is nil unless this replica must catch up before it votes.
	returning *returning

	// leadTerm is the last term in which this node, as leader, applied the command Lead.
	// Compare it with Raft's present term before use: see Leading.
	leadTerm     atomic.Uint64
	featureLevel atomic.Uint32
	// leadLevel is the feature level of this node's last command Lead. Only leaderLoop uses it. raised is set when
	// featureLevel has risen.
	leadLevel uint32
	raised    signal.Wake
	// opened is when the group was opened. led counts from this moment: it is a duration
	// and not a time, so that setting the machine's clock does not affect it.
	opened time.Time
	// led is the time from opened to the last moment at which this node was seen to
	// lead.
	led atomic.Int64
	// noGrowth is the reason why the group refuses commands that add data, nil if it
	// accepts them (see RefuseGrowth).
	noGrowth atomic.Pointer[string]
	// noMemory is the same for lack of memory (see RefuseForMemory).
	noMemory atomic.Pointer[memoryRefusal]

	// ctx ends when the group stops; the loops end with it.
	ctx  context.Context
	stop context.CancelFunc
	// inFlight holds a token while a batch is in flight or leadership is being
	// transferred.
	inFlight chan struct{}
	// proposing is closed when the proposer's goroutine has ended.
	proposing chan struct{}
	// snapshots carries requests for an immediate snapshot, each with a channel for the
	// result.
	snapshots chan chan error
	// changing holds a token while a change of membership is under way.
	changing chan struct{}
	// begun counts the changes of membership that have begun.
	begun atomic.Uint64
	// written is set when an entry of this node is committed.
	written signal.Wake
	// readWake is set when reads wait.
	readWake signal.Wake
	// suspectWake is set when another voter asked about a leader that this node has lost
	// too.
	suspectWake signal.Wake

	closeOnce sync.Once
	// closed is closed when no goroutine of the group runs any longer.
	closed chan struct{}

	// shutdown is closed when Raft and all its goroutines have ended.
	shutdown     chan struct{}
	shutdownOnce sync.Once
	// idle is closed when the group sends no further requests to Raft (see quiet) and
	// Raft has answered the earlier ones.
	idle chan struct{}

	// changed wakes the waiters at every change of leadership.
	changed signal.Broadcast

	mu sync.Mutex // guards the fields below
	// tasks counts the group's goroutines. It grows only while ending is false.
	tasks  sync.WaitGroup
	ending bool
	// futures counts the futures that Raft has not answered. After quiet is set, the
	// group sends no further requests to Raft, so futures does not grow.
	futures int
	quiet   bool
	// reads has a channel for each read that waits for the next confirm round.
	reads []chan readResult
}

// Open starts the group on this node: it restores the newest snapshot and takes part in
// the group. It does not wait until the log is replayed or a leader is known. A group
// without any state waits for Bootstrap, or for a leader that adds this node.
func Open(cfg Config) (*Group, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	cfg.Logger = cfg.Logger.With("group", cfg.ID)
	if err := forgetHalfBootstrap(cfg.Stores, cfg.Logger); err != nil {
		return nil, fmt.Errorf("open group %d on node %s: %w", cfg.ID, cfg.NodeID, err)
	}
	if failpoint.BreaksEnabled && failpoint.IsBroken(failpoint.TailLost) {
		loseTail(cfg)
	}
	if err := skipLostEntries(cfg); err != nil {
		return nil, fmt.Errorf("open group %d on node %s: %w", cfg.ID, cfg.NodeID, err)
	}
	back, err := newReturning(cfg)
	if err != nil {
		return nil, fmt.Errorf("open group %d on node %s: %w", cfg.ID, cfg.NodeID, err)
	}
	r := newFSMAdapter(cfg)
	stall := r.stall
	votes := &ballots{wake: signal.NewWake()}
	behind := newLaggards(cfg.Timing)
	var trans raft.Transport = ballotTransport{quieten(newStallTransport(cfg, stall, behind), stall, cfg.Timing), cfg.Transport.(raft.WithPreVote), votes}
	if back != nil {
		trans = returningTransport{trans, cfg.Transport.(raft.WithPreVote), back}
	}
	node, err := newRaft(cfg, r, trans, behind)
	if err != nil {
		r.cancel()
		if cause := r.haltCause(); cause != nil {
			err = errors.Join(err, cause)
		}
		return nil, fmt.Errorf("open group %d on node %s: %w", cfg.ID, cfg.NodeID, err)
	}
	stall.node.Store(node)
	g := &Group{
		cfg:       cfg,
		raft:      node,
		adapter:   r,
		returning: back,
		queue:     newQueue(cfg.QueueCommands, effort.NewBudget(cfg.Meter)),
		stall:     stall,
		ballots:   votes,
		laggards:  behind,
		opened:    time.Now(),
		inFlight:  make(chan struct{}, 1),
		proposing: make(chan struct{}),
		snapshots: make(chan chan error),
		changing:  make(chan struct{}, 1),
		readWake:  signal.NewWake(),
		written:   signal.NewWake(),
		raised:    signal.NewWake(),

		suspectWake: signal.NewWake(),
		closed:      make(chan struct{}),
		shutdown:    make(chan struct{}),
		idle:        make(chan struct{}),
	}
	g.featureLevel.Store(cfg.FeatureLevel)
	g.ctx, g.stop = context.WithCancel(context.Background())
	g.spawn(g.leaderLoop)
	g.spawn(g.proposeLoop)
	g.spawn(g.readLoop)
	g.spawn(g.snapshotLoop)
	g.spawn(g.haltLoop)
	g.spawn(g.stuckLoop)
	g.spawn(g.suspectLoop)
	g.spawn(g.returningLoop)
	if cfg.Announce {
		g.spawn(g.announceLoop)
	}
	return g, nil
}

// newRaft starts Raft, which first restores the newest snapshot.
func newRaft(cfg Config, r *fsmAdapter, trans raft.Transport, behind *laggards) (*raft.Raft, error) {
	log, stable := stallLog{cfg.Stores.Logs, r.stall}, risingTerm{&voteStable{StableStore: cfg.Stores.Stable}}
	if r.state == nil {
		return raft.NewRaft(raftConfig(cfg), r, log, stable, cfg.Stores.Snapshots, trans)
	}
	c, err := newCopies(cfg, r, behind)
	if err != nil {
		return nil, err
	}
	defer c.started.Store(true)
	return raft.NewRaft(raftConfig(cfg), r, heldLog{log, c.holds}, stable, c, copyTransport{trans, trans.(raft.WithPreVote), c})
}

// raftConfig returns Raft's settings for a group. The package comment has the reasons.
func raftConfig(cfg Config) *raft.Config {
	rc := raft.DefaultConfig()
	rc.ProtocolVersion = raft.ProtocolVersionMax
	rc.LocalID = raft.ServerID(cfg.NodeID)
	rc.HeartbeatTimeout = cfg.Timing.Heartbeat
	rc.ElectionTimeout = cfg.Timing.Election
	rc.LeaderLeaseTimeout = cfg.Timing.LeaderLease
	rc.CommitTimeout = cfg.Timing.Commit
	rc.MaxAppendEntries = MaxAppendEntries
	rc.ShutdownOnRemove = false
	// With BatchApplyCh Raft could accept an entry and lose the entry at shutdown without
	// answering its future.
	rc.BatchApplyCh = false
	rc.SnapshotInterval = 365 * 24 * time.Hour
	rc.SnapshotThreshold = ^uint64(0)
	rc.PreVoteDisabled = false
	rc.NoLegacyTelemetry = true
	rc.Logger = quietAboutCuts{hclogslog.Quiet(cfg.Logger)}
	return rc
}

// ID is the group's number.
func (g *Group) ID() uint32 { return g.cfg.ID }

// Now returns the time of the clock that stamps the entries which this node proposes;
// see Config.Now.
func (g *Group) Now() time.Time { return g.cfg.Now() }

// SetFeatureLevel sets the feature level that a replica needs to apply the entries
// proposed from now on. The leader of a group with Stores.State writes an entry at once, so
// that the machines of an idle group reach the level too.
func (g *Group) SetFeatureLevel(level uint32) {
	if g.featureLevel.Swap(level) < level {
		g.raised.Set()
	}
}

// spawn runs a task on a goroutine that Close waits for. It reports false, and does not
// run the task, when the group is ending.
func (g *Group) spawn(task func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ending {
		return false
	}
	g.tasks.Go(task)
	return true
}

// Close stops the group on this node. The group refuses new commands, lets the batch in
// flight finish and hands leadership to another voter. Then it ends Raft, the transport
// and every goroutine. Each step before the end of Raft has a time limit from Timing. ctx
// limits the whole call: if ctx ends first, Close returns an error, although some
// goroutines still run. A second call of Close waits for them.
func (g *Group) Close(ctx context.Context) error {
	g.closeOnce.Do(func() {
		g.beginClose(ctx)
		go func() {
			defer close(g.closed)
			<-g.shutdown
			g.tasks.Wait()
		}()
	})
	select {
	case <-g.closed:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("close group %d: goroutines still run: %w", g.cfg.ID, ctx.Err())
	}
}

// beginClose lets the group finish its work and hand over leadership, for as long as ctx
// allows, and then starts the shutdown of Raft.
func (g *Group) beginClose(ctx context.Context) {
	g.queue.close(g.closedError())
	g.drain(ctx)
	g.lastHandOver(ctx)
	g.quiesce(ctx)
	g.mu.Lock()
	g.ending = true
	g.mu.Unlock()
	g.stop()
	g.beginShutdown()
}

// awaitFuture calls begin, which sends a request to Raft, and waits for the future of the
// request until Raft has ended or giveUp is closed. A future has no deadline, and Raft
// may never answer it: this happens if Raft ends while the entry is on its way to the
// machine. So before the group ends Raft, it stops sending requests and waits for the
// open futures. That wait is bounded (see quiesce). If a future is still open after that
// wait, the goroutine that waits for the future may never end.
func (g *Group) awaitFuture(begin func() raft.Future, giveUp <-chan struct{}) (gaveUp bool, err error) {
	g.mu.Lock()
	if g.quiet {
		g.mu.Unlock()
		return false, raft.ErrNotLeader
	}
	g.futures++
	g.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		done <- begin().Error()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.futures--
		if g.futures == 0 && g.quiet {
			close(g.idle)
		}
	}()
	select {
	case err := <-done:
		return false, err
	case <-g.shutdown:
		select {
		case err := <-done: // Raft answered before it ended
			return false, err
		default:
			return false, raft.ErrRaftShutdown
		}
	case <-giveUp:
		return true, nil
	}
}

// drain waits until the batch in flight is answered, for at most Timing.Drain. The
// caller has closed the queue.
func (g *Group) drain(ctx context.Context) {
	g.waitBriefly(ctx, g.proposing, "a batch")
}

// quiesce stops further requests to Raft, and waits until Raft has answered the open
// ones, for at most Timing.Drain.
func (g *Group) quiesce(ctx context.Context) {
	g.mu.Lock()
	if !g.quiet {
		g.quiet = true
		if g.futures == 0 {
			close(g.idle)
		}
	}
	g.mu.Unlock()
	g.waitBriefly(ctx, g.idle, "a request")
}

func (g *Group) waitBriefly(ctx context.Context, done <-chan struct{}, what string) {
	timer := time.NewTimer(g.cfg.Timing.Drain)
	defer timer.Stop()
	select {
	case <-done:
		return
	case <-timer.C:
	case <-ctx.Done():
	}
	g.cfg.Logger.Warn("the group stops before its work in flight has ended", "what", what)
}

// lastHandOver hands leadership to another voter when the group closes. It takes at most
// two election timeouts.
func (g *Group) lastHandOver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*g.cfg.Timing.Election)
	defer cancel()
	if err := g.HandOver(ctx); err != nil {
		g.cfg.Logger.Info("the group closes without handing its leadership to another voter", "error", err)
	}
}

// beginShutdown starts the shutdown of Raft. It closes the transport at once, because a
// goroutine of Raft may be waiting for an answer from a peer.
func (g *Group) beginShutdown() {
	g.shutdownOnce.Do(func() {
		future := g.raft.Shutdown()
		if t, ok := g.cfg.Transport.(io.Closer); ok {
			if err := t.Close(); err != nil {
				g.cfg.Logger.Warn("could not close the transport of a group", "error", err)
			}
		}
		go func() {
			defer close(g.shutdown)
			if err := future.Error(); err != nil {
				g.cfg.Logger.Warn("raft did not shut down cleanly", "error", err)
			}
		}()
	})
}

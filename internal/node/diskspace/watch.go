package diskspace

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/node/backoff"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// waitingEvery is how often Await logs that the node has too little space to start.
const waitingEvery = 30 * time.Second

// A disk with less than tightBytes above the limit at which shards stop is measured every tightPeriod.
const tightBytes, tightPeriod = 256 << 20, 50 * time.Millisecond

// Await returns when there is enough space to open the node's storage. If there is too little, it
// first deletes the reserve, and then waits. Waiting is better than a start that fails on the full
// disk again and again.
func Await(ctx context.Context, c Config, log *slog.Logger) error {
	if !c.on() {
		return nil
	}
	pause := time.NewTicker(c.period())
	defer pause.Stop()
	var logged time.Time
	for {
		u, err := c.measure()
		if err != nil {
			return err
		}
		if c.Limits.canOpen(u) {
			return nil
		}
		released, err := store.ReleaseReserve(c.Dir)
		if err != nil {
			return fmt.Errorf("release the reserve of disk space: %w", err)
		}
		if released {
			log.Warn("the disk is nearly full: the reserve was released to let the node start", "space", u.String())
			continue
		}
		if now := time.Now(); now.Sub(logged) >= waitingEvery {
			logged = now
			log.Error("the node cannot start yet: there is too little room on its disk. It starts as soon as there is enough, or with a lower --space-stop", "directory", c.Dir, "space", u.String())
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// StoppedError reports that the shards of a node are stopped for lack of disk space.
type StoppedError struct{ Usage store.Usage }

// Error returns why the shards are stopped, and the usage of the disk.
func (e *StoppedError) Error() string {
	return "stopped until there is room on the node's disk: " + e.Usage.String() + "; make room, or restart the node with a lower --space-stop and delete instances"
}

// Group is the part of a Raft group that a Watch uses; see shard.Group.
type Group interface {
	ID() uint32
	Leader() (id string, known bool)
	Leading() (term uint64, ok bool)
	Status() shard.Status
	TransferLeadership(ctx context.Context, to string) error
	RefuseGrowth(why string)
}

// Node gives a Watch access to its own node and to the other nodes.
type Node struct {
	// ID is the id of this node.
	ID string
	// Groups lists the open groups of this node.
	Groups func() []Group
	// AskSpace asks another node about its disk.
	AskSpace func(ctx context.Context, id string) (*typesv1.Space, error)
	// Transfers is how many leaderships the node may transfer at a time.
	Transfers int
	Log       *slog.Logger
}

// Watch measures the disk of a node, and knows the levels of the nodes that vote in
// the groups that this node leads. Its methods are safe for concurrent use.
type Watch struct {
	node Node
	cfg  Config
	// changed is set when the node must stop its shards, or may open them again.
	changed signal.Wake
	// reserved is set once the reserve exists. Only Run uses it.
	reserved bool
	// transferring is set while transfers of leaderships are under way.
	transferring atomic.Bool
	// pauses has the nodes to which a transfer has failed.
	pauses backoff.Pauses

	mu    sync.Mutex // guards the fields below
	usage store.Usage
	level typesv1.SpaceLevel
	// peers holds the last known levels of other nodes.
	peers map[string]typesv1.SpaceLevel
}

// NewWatch returns a Watch that has measured once, so that a node without space opens no shard.
func NewWatch(node Node, cfg Config) *Watch {
	w := &Watch{node: node, cfg: cfg, changed: signal.NewWake(), peers: map[string]typesv1.SpaceLevel{}}
	w.measure()
	return w
}

// Changed returns a channel that has a value after the result of Stopped has changed. Only one
// goroutine may receive from it.
func (w *Watch) Changed() <-chan struct{} { return w.changed }

// Stopped returns why the shards of this node must not run, nil if they may.
func (w *Watch) Stopped() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.level != typesv1.SpaceLevel_SPACE_LEVEL_STOP {
		return nil
	}
	return &StoppedError{w.usage}
}

// Message returns what the node reports to others about its disk.
func (w *Watch) Message() *typesv1.Space {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := spaceMessage(w.usage)
	m.Level = w.level
	return m
}

// Run watches the disk until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	if !w.cfg.on() {
		return
	}
	ticker := time.NewTicker(w.cfg.period())
	defer ticker.Stop()
	var transfers sync.WaitGroup
	defer transfers.Wait()
	for {
		w.measure()
		w.keepReserve()
		// Transfers may take long, so the loop does not wait for them: it goes on to measure the disk
		// and to decide which groups refuse writes.
		if away := w.relieveGroups(ctx); len(away) > 0 && w.transferring.CompareAndSwap(false, true) {
			transfers.Go(func() {
				defer w.transferring.Store(false)
				w.handAway(ctx, away)
			})
		}
		if !w.awaitRound(ctx, ticker.C) {
			return
		}
	}
}

// awaitRound waits for a tick, and returns false if ctx ends first. Where writers could take the node past a limit until then, it
// measures in between, and returns as soon as the level changes. A disk that is short still gets writes, while most other voters have room.
func (w *Watch) awaitRound(ctx context.Context, tick <-chan time.Time) bool {
	for {
		var soon <-chan time.Time
		w.mu.Lock()
		level := w.level
		if level != typesv1.SpaceLevel_SPACE_LEVEL_STOP && w.cfg.Limits.Spare(w.usage.FreeBytes, w.usage.TotalBytes) < tightBytes && w.cfg.Measure == nil {
			soon = time.After(tightPeriod)
		}
		w.mu.Unlock()
		select {
		case <-tick:
			return true
		case <-ctx.Done():
			return false
		case <-soon:
		}
		if w.measure(); w.Message().GetLevel() != level {
			return true
		}
	}
}

// measure measures the disk and records the level.
func (w *Watch) measure() {
	if !w.cfg.on() {
		return
	}
	u, err := w.cfg.measure()
	if err != nil {
		w.node.Log.Warn("could not measure the free space on the disk; the node tries again", "error", err)
		return
	}
	w.mu.Lock()
	was := w.level
	w.usage, w.level = u, w.cfg.Limits.level(u, was)
	now := w.level
	w.mu.Unlock()
	if now == was {
		return
	}
	const stop = typesv1.SpaceLevel_SPACE_LEVEL_STOP
	log := w.node.Log.With("space", u.String())
	switch {
	case now == stop:
		log.Error("the disk is nearly full: the node stops its shards until there is room. Make room, or restart it with a lower --space-stop and delete instances", "limit_percent", w.cfg.Limits.Stop)
	case now == typesv1.SpaceLevel_SPACE_LEVEL_LOW:
		log.Warn("disk space is low: the node transfers its leaderships, and a shard refuses writes unless most of its voters have room", "limit_percent", w.cfg.Limits.Low)
	case was != typesv1.SpaceLevel_SPACE_LEVEL_UNSPECIFIED:
		log.Info("there is room on the disk again")
	}
	if now == stop || was == stop {
		w.changed.Set()
	}
}

// keepReserve creates the reserve when there is space for it.
func (w *Watch) keepReserve() {
	w.mu.Lock()
	usage, level := w.usage, w.level
	w.mu.Unlock()
	if w.reserved || w.cfg.Dir == "" || level != typesv1.SpaceLevel_SPACE_LEVEL_OK {
		return
	}
	size := w.cfg.Limits.reserve(usage)
	if size == 0 {
		return
	}
	if err := store.HoldReserve(w.cfg.Dir, int64(size)); err != nil {
		w.node.Log.Warn("could not create the reserve of disk space; the node tries again", "error", err)
		return
	}
	w.reserved = true
}

// relieveGroups makes every group that this node leads refuse or accept writes, as relieve decides.
// It returns the leaderships that the node should transfer.
func (w *Watch) relieveGroups(ctx context.Context) []transfer {
	var led []Group
	voters := map[Group][]string{}
	var others []string
	leads := map[string]int{}
	for _, g := range w.node.Groups() {
		if leader, known := g.Leader(); known {
			leads[leader]++
		}
		if _, leading := g.Leading(); !leading {
			g.RefuseGrowth("")
			continue
		}
		led = append(led, g)
		voters[g] = g.Status().Voters
		for _, id := range voters[g] {
			if id != w.node.ID && !slices.Contains(others, id) {
				others = append(others, id)
			}
		}
	}
	answered := w.askPeers(ctx, others)
	var away []transfer
	for _, g := range led {
		target, refuse := relieve(w.rooms(voters[g], answered), leads)
		if refuse {
			g.RefuseGrowth(w.refusal(voters[g]))
		} else {
			g.RefuseGrowth("")
		}
		if target != "" {
			away = append(away, transfer{g, target})
			leads[target]++
		}
	}
	return away
}

// transfer is a leadership that the node should transfer to another voter.
type transfer struct {
	group Group
	to    string
}

// handAway transfers leaderships to nodes with enough space, a few at a time.
func (w *Watch) handAway(ctx context.Context, away []transfer) {
	var work sync.WaitGroup
	places := make(chan struct{}, w.node.Transfers)
	for _, t := range away {
		places <- struct{}{}
		work.Go(func() {
			defer func() { <-places }()
			if _, leading := t.group.Leading(); !leading || ctx.Err() != nil {
				return
			}
			call, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			if err := t.group.TransferLeadership(call, t.to); err != nil {
				w.pauses.Failed(t.to, time.Now())
				w.node.Log.Warn("could not transfer the leadership of a group to a node with room on its disk; the node tries again while its own disk is short of space", "group", t.group.ID(), "to", t.to, "error", err)
			}
		})
	}
	work.Wait()
}

// rooms returns what this node knows about the disks of the voters. This node is the first, as
// relieve requires.
func (w *Watch) rooms(ids []string, answered map[string]bool) []voterRoom {
	w.mu.Lock()
	defer w.mu.Unlock()
	self := w.node.ID
	rooms := []voterRoom{{id: self, level: w.level, fresh: true}}
	for _, id := range ids {
		if id != self {
			rooms = append(rooms, voterRoom{id: id, level: w.peers[id], fresh: answered[id], paused: w.pauses.Left(id, time.Now()) > 0})
		}
	}
	return rooms
}

// refusal returns the text of the error for clients whose writes a group refuses.
func (w *Watch) refusal(voters []string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	short := 0
	for _, id := range voters {
		level := w.peers[id]
		if id == w.node.ID {
			level = w.level
		}
		if level > typesv1.SpaceLevel_SPACE_LEVEL_OK {
			short++
		}
	}
	return fmt.Sprintf("it takes no new data: %d of the %d nodes that hold it have less than %g %% of their disk free; "+
		"reads and deletions go on; delete instances or make room, and it takes data again", short, len(voters), w.cfg.Limits.Low)
}

// askPeers asks nodes about their disks, and returns which of them answered.
func (w *Watch) askPeers(ctx context.Context, ids []string) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, max(w.cfg.period(), time.Second))
	defer cancel()
	answered := map[string]bool{}
	var work sync.WaitGroup
	for _, id := range ids {
		work.Go(func() {
			space, err := w.node.AskSpace(ctx, id)
			if err != nil {
				return
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.peers[id] = space.GetLevel()
			answered[id] = true
		})
	}
	work.Wait()
	return answered
}

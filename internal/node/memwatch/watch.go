package memwatch

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// Group is the part of a Raft group that a Watch uses; see shard.Group.
type Group interface {
	Leading() (term uint64, ok bool)
	Members() (voters, nonvoters []string)
	RefuseForMemory(why string, steps bool)
}

// Node gives a Watch access to its own node and to the other nodes.
type Node struct {
	// ID is the id of this node.
	ID string
	// Groups lists the open groups of this node.
	Groups func() []Group
	// AskMemory asks another node about its memory, and passes the answer to Watch.Heard.
	AskMemory func(ctx context.Context, id string)
	Log       *slog.Logger
}

const (
	// heardFor is how long the last answer of a node counts. A node that is gone does not keep a shard from
	// growing, but one that restarts needs its memory again.
	heardFor = time.Minute
	// askAfter is the number of periods after which a Watch asks a node again. The watch over the disks asks
	// the same nodes in every period, and their answers have the memory too.
	askAfter = 2
)

// peer is what a Watch knows about the memory of another node.
type peer struct {
	memory *typesv1.Memory
	heard  time.Time
}

// Watch measures the memory of a node, and knows that of the nodes that hold the groups that this node leads.
// Each log entry grows on all of them, so the leader of a group refuses new instances if one of them is short.
// Its methods are safe for concurrent use.
type Watch struct {
	node Node
	cfg  Config

	mu    sync.Mutex // guards the fields below
	usage store.Usage
	level typesv1.MemoryLevel
	peers map[string]peer
}

// NewWatch returns a Watch that has measured once.
func NewWatch(node Node, cfg Config) *Watch {
	w := &Watch{node: node, cfg: cfg, peers: map[string]peer{}}
	w.measure()
	return w
}

// Message returns what the node reports to others about its memory, nil if it does not watch its memory.
func (w *Watch) Message() *typesv1.Memory {
	if !w.cfg.on() {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return &typesv1.Memory{Level: w.level, FreeBytes: w.usage.FreeBytes, TotalBytes: w.usage.TotalBytes}
}

// Heard records what another node reported about its memory.
func (w *Watch) Heard(id string, m *typesv1.Memory) {
	if !w.cfg.on() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.peers[id] = peer{m, time.Now()}
}

// Run watches the memory until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	if !w.cfg.on() {
		return
	}
	ticker := time.NewTicker(w.cfg.period())
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		w.measure()
		w.decide(ctx)
	}
}

// measure measures the memory and records the level.
func (w *Watch) measure() {
	if !w.cfg.on() {
		return
	}
	u, err := w.cfg.Measure()
	if err != nil {
		w.node.Log.Warn("could not measure the free memory; the node tries again", "error", err)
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
	log := w.node.Log.With("memory", u.String())
	switch {
	case now == levelFull:
		log.Error("the memory is full: the shards of this node refuse new instances, steps and specifications until there is room", "limit_percent", w.cfg.Limits.Stop/2)
	case now == levelStop:
		log.Error("the memory is nearly full: the shards of this node refuse new instances until there is room", "limit_percent", w.cfg.Limits.Stop)
	case now == levelLow:
		log.Warn("memory is low: give the node more memory, or a smaller --instance-cache, before its shards refuse new instances", "limit_percent", w.cfg.Limits.Low)
	case was != typesv1.MemoryLevel_MEMORY_LEVEL_UNSPECIFIED:
		log.Info("there is room in memory again")
	}
}

// decide makes every group that this node leads refuse or accept data.
func (w *Watch) decide(ctx context.Context) {
	groups := w.node.Groups()
	members := make([][]string, len(groups))
	var ask []string
	for i, g := range groups {
		if _, leading := g.Leading(); !leading {
			continue
		}
		voters, nonvoters := g.Members()
		members[i] = slices.Concat(voters, nonvoters)
		for _, id := range members[i] {
			if id != w.node.ID && !slices.Contains(ask, id) && !w.heardWithin(id, askAfter*w.cfg.period()) {
				ask = append(ask, id)
			}
		}
	}
	w.askPeers(ctx, ask)
	for i, g := range groups {
		g.RefuseForMemory(w.refusal(members[i]))
	}
}

func (w *Watch) heardWithin(id string, d time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	p, known := w.peers[id]
	return known && time.Since(p.heard) <= d
}

// askPeers asks nodes about their memory.
func (w *Watch) askPeers(ctx context.Context, ids []string) {
	ctx, cancel := context.WithTimeout(ctx, max(w.cfg.period(), time.Second))
	defer cancel()
	var work sync.WaitGroup
	for _, id := range ids {
		work.Go(func() { w.node.AskMemory(ctx, id) })
	}
	work.Wait()
}

// refusal returns why a group on the given nodes refuses new instances, "" if it accepts them. It also
// reports whether the group refuses steps and specifications too.
func (w *Watch) refusal(members []string) (why string, steps bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var short []string
	for _, id := range members {
		m := &typesv1.Memory{Level: w.level, FreeBytes: w.usage.FreeBytes, TotalBytes: w.usage.TotalBytes}
		if id != w.node.ID {
			p := w.peers[id]
			if time.Since(p.heard) > heardFor {
				continue
			}
			m = p.memory
		}
		if m.GetLevel() >= levelStop {
			short = append(short, fmt.Sprintf("node %s has only %d of %d MiB of memory free", id, m.GetFreeBytes()>>20, m.GetTotalBytes()>>20))
			steps = steps || m.GetLevel() >= levelFull
		}
	}
	if len(short) == 0 {
		return "", false
	}
	what, others := "new instances", "steps, reads and deletions go on"
	if steps {
		what, others = "new data", "reads and deletions go on"
	}
	return fmt.Sprintf("it takes no %s: %s; %s; give the node more memory or a smaller --instance-cache, or delete unused specifications with their instances, and it takes them again",
		what, strings.Join(short, ", and "), others), steps
}

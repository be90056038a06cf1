package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm"
)

// stallsEvery is how often a node looks for stalled replicas to log.
const stallsEvery = time.Second

// Stalled returns which replicas of this node have spent more than ten seconds on one entry, and "" if there are none. It waits for
// no lock of a state machine.
func (n *Node) Stalled() string {
	var ids []uint32
	for id, why := range n.stalls() {
		if why != "" {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	return "it applies no entries of " + route.ListGroups(ids) + ": its log says what it waits for"
}

// stalls returns shard.Status.Stalled for each open group.
func (n *Node) stalls() map[uint32]string {
	all := map[uint32]string{}
	for _, g := range n.host.Groups() {
		all[g.ID()] = g.Status().Stalled
	}
	return all
}

// logStalls logs when a replica stalls and when it goes on, until ctx ends.
func (n *Node) logStalls(ctx context.Context) {
	ticker := time.NewTicker(stallsEvery)
	defer ticker.Stop()
	var before map[uint32]string
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		now := n.stalls()
		for _, id := range slices.Sorted(maps.Keys(now)) {
			switch why := now[id]; {
			case why == before[id]:
			case why == "":
				n.log.Info("the replica applies entries again", "of", route.ListGroups([]uint32{id}))
			default:
				n.log.Warn("the replica is behind", "of", route.ListGroups([]uint32{id}), "why", why)
			}
		}
		before = now
	}
}

// shardFigures is what a status reports of the machine of a shard.
type shardFigures struct {
	stats fsm.Stats
	// time is when the leader dated the last entry that the machine has applied.
	time time.Time
}

// lastFigures has the figures of a shard as of its last entry or snapshot. A status reads them here, since an entry that hangs may
// hold the lock of the machine. It is safe for concurrent use.
type lastFigures struct {
	mu   sync.Mutex // guards last
	last shardFigures
}

// update reads the figures from a machine that has changed, and returns them.
func (f *lastFigures) update(machine *fsm.Shard) shardFigures {
	now := shardFigures{machine.Stats(), machine.Time()}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last = now
	return now
}

func (f *lastFigures) get() shardFigures {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

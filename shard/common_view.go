package shard

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/fsm/machine"
)

// viewEvery is the distance between two indexes at which all replicas of a group take views that can be compared.
const viewEvery = 32

// commonViews takes views of a replica at indexes that every other replica chooses alike, while entries arrive.
type commonViews struct {
	wanted atomic.Bool
	mu     sync.Mutex // guards waiting
	// waiting has a channel for each caller, with room for its view.
	waiting []chan machine.Snapshot
}

// applied takes the views that callers wait for, if a common index lies between two entries that the machine has
// applied.
func (v *commonViews) applied(m Machine, before, index uint64) {
	if !v.wanted.Load() || before/viewEvery == index/viewEvery {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, to := range v.waiting {
		to <- m.Snapshot()
	}
	v.waiting = nil
	v.wanted.Store(false)
}

// CommonView returns a view of this replica's state. While the group is written to, replicas that are asked at about
// the same time choose the same index, so that their states can be compared. CommonView waits for that index as
// long as patience. If it does not come, the view is of the last entry. The caller releases the view.
func (g *Group) CommonView(patience time.Duration) machine.Snapshot {
	v := &g.adapter.views
	mine := make(chan machine.Snapshot, 1)
	v.mu.Lock()
	v.waiting = append(v.waiting, mine)
	v.wanted.Store(true)
	v.mu.Unlock()
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case s := <-mine:
		return s
	case <-timer.C:
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if i := slices.Index(v.waiting, mine); i >= 0 {
		v.waiting = slices.Delete(v.waiting, i, i+1)
		return g.adapter.machine.Snapshot()
	}
	return <-mine // it has just come
}

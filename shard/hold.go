package shard

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/text/wording"
)

const (
	// holdBytes is how much log a leader keeps for a follower that gets a copy, or the size of the state if that is more:
	// then another copy is cheaper than the log.
	holdBytes = 1 << 30
	// holdPatience is how long the log is kept for a follower that has its copy, and takes no entries.
	holdPatience = time.Minute
)

// holds keeps a leader from cutting the entries that a follower needs after its copy. Without it, a copy that takes longer
// than the log lasts would be followed by another one, forever. It is safe for concurrent use.
type holds struct {
	adapter *fsmAdapter
	// any is false if there is no hold.
	any atomic.Bool

	mu sync.Mutex // guards the fields below
	by map[raft.ServerID]hold
	// kept is set if the last cut spared entries.
	kept bool
}

// hold is the last entry that a follower has or is getting. moved is when that changed, and zero during the copy.
type hold struct {
	index uint64
	moved time.Time
}

// begin holds the log from the index of a copy on.
func (h *holds) begin(id raft.ServerID, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.by[id] = hold{index: index}
	h.any.Store(true)
}

// end records the end of a copy.
func (h *holds) end(id raft.ServerID, installed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if held, ok := h.by[id]; ok && installed {
		h.by[id] = hold{held.index, time.Now()}
	} else {
		h.releaseLocked(id)
	}
}

// advance records that a follower has the log up to an index.
func (h *holds) advance(id raft.ServerID, index uint64) {
	if !h.any.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if held, ok := h.by[id]; ok && index+minTrailingLogs/2 >= h.adapter.appliedIndex() {
		h.releaseLocked(id)
	} else if ok && index > held.index {
		h.by[id] = hold{index, time.Now()}
	}
}

// releaseLocked ends a hold. After the last one, a snapshot cuts what was spared, also in a group that is idle by now.
func (h *holds) releaseLocked(id raft.ServerID) {
	delete(h.by, id)
	h.any.Store(len(h.by) > 0)
	if h.kept && len(h.by) == 0 {
		h.kept = false
		h.adapter.demandSnapshot()
	}
}

// spare returns up to which entry the log may be cut, if Raft wants to cut it up to through.
func (h *holds) spare(through uint64) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.kept = false
	may, limit := through, max(holdBytes, h.adapter.state.Bytes())
	for id, held := range h.by {
		switch {
		case !held.moved.IsZero() && time.Since(held.moved) > holdPatience:
			h.releaseLocked(id)
		case h.adapter.bytesAfter(held.index) > limit:
			h.adapter.logger.Warn("the shard is written faster than a follower takes its copy: the leader keeps no more log for it, so it will need another copy; raise --copy-rate, or write less",
				"follower", string(id), "kept", wording.Bytes(uint64(limit)))
			h.releaseLocked(id)
		default:
			may = min(may, held.index-1)
		}
	}
	h.kept = may < through
	return may
}

// heldLog is the log that Raft gets in a group with a DiskState.
type heldLog struct {
	stallLog
	holds *holds
}

// DeleteRange implements raft.LogStore. A leader deletes entries only to cut the beginning of its log.
func (l heldLog) DeleteRange(from, through uint64) error {
	if node := l.stall.node.Load(); node != nil && node.State() == raft.Leader {
		if through = l.holds.spare(through); through < from {
			return nil
		}
	}
	return l.stallLog.DeleteRange(from, through)
}

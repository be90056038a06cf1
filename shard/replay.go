package shard

import "sync"

const (
	// replayBytes bounds the log that a host applies again after a crash, for all its groups with markers together. A
	// command counts as commandBytes more than its size: after a restart it first reads its instance from disk. So the
	// bound is about 75,000 steps, or a few seconds of processor time.
	replayBytes  = 40 << 20
	commandBytes = 400
)

// replay bounds the log after the newest snapshots of a host's groups, however many they are. It is safe for concurrent
// use.
type replay struct {
	limit int64

	mu sync.Mutex // guards the fields below
	// costs has what each group has applied since it began its last snapshot, or was asked for one. total is their sum.
	costs map[*fsmAdapter]int64
	total int64
}

// add counts an entry of a group. It returns the group that should take a snapshot now, if any.
func (p *replay) add(r *fsmAdapter, bytes int64, commands int) (longest *fsmAdapter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	cost := bytes + commandBytes*int64(commands)
	p.costs[r] += cost
	if p.total += cost; p.total <= p.limit {
		return nil
	}
	for other, cost := range p.costs {
		if cost > p.costs[longest] {
			longest = other
		}
	}
	p.forgetLocked(longest)
	return longest
}

// forget drops what a group has applied so far.
func (p *replay) forget(r *fsmAdapter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgetLocked(r)
}

func (p *replay) forgetLocked(r *fsmAdapter) {
	p.total -= p.costs[r]
	delete(p.costs, r)
}

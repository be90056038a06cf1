package diskstate

import (
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/internal/storage/kv"
)

const (
	// One part in evenShare of a budget is divided evenly, so that a shard that was idle has something to begin with.
	evenShare = 4
	// A budget is divided anew when entries of one part in dividePeriod of its size have been applied. Each time, earlier
	// entries lose one part in fade of their weight.
	dividePeriod, fade = 64, 8
	// minPeriod keeps a tiny budget from being divided at every entry.
	minPeriod = 16 << 10
	// The reserve for long records is reserveTimes the budget, which is as much as the node's whole cache of instances.
	reserveTimes = 3
)

// Budget divides a cache among machines, mostly by the size of the entries that each has applied of late. It has no timer.
// The machines also take turns at sweeping, and share a reserve for records that are too long for their part.
type Budget struct {
	total int64
	// applied counts the bytes of all entries since the last division.
	applied  atomic.Int64
	sweeping sweeping
	reserve  *kv.Reserve

	mu      sync.Mutex // guards weights
	weights map[*Machine]float64
}

// NewBudget returns a budget of so many bytes of records.
func NewBudget(bytes int64) *Budget {
	b := &Budget{total: bytes, weights: map[*Machine]float64{}}
	b.reserve = kv.NewReserve(int(reserveTimes*bytes), b.recall)
	return b
}

// recall asks all machines for the borrowed memory that they do not use.
func (b *Budget) recall() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for m := range b.weights {
		m.filling.Set()
	}
}

// join and leave, like note, do nothing without a budget.
func (b *Budget) join(m *Machine)  { b.divide(func() { b.weights[m] = 0 }) }
func (b *Budget) leave(m *Machine) { b.divide(func() { delete(b.weights, m) }) }

// note counts an entry of a machine.
func (b *Budget) note(m *Machine, bytes int) {
	if b == nil {
		return
	}
	m.unweighed.Add(int64(bytes))
	if b.applied.Add(int64(bytes)) < max(b.total/dividePeriod, minPeriod) {
		return
	}
	b.applied.Store(0)
	b.divide(func() {
		for m, weight := range b.weights {
			b.weights[m] = weight - weight/fade + float64(m.unweighed.Swap(0))
		}
	})
}

// divide changes the weights, and gives each machine its share.
func (b *Budget) divide(change func()) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
	var sum float64
	for _, weight := range b.weights {
		sum += weight
	}
	total, even := float64(b.total), 1/float64(len(b.weights))
	for m, weight := range b.weights {
		share := even
		if sum > 0 {
			share = even/evenShare + weight/sum*(evenShare-1)/evenShare
		}
		// Small changes are not worth waking the machine.
		if next, now := int64(total*share), m.cacheBytes.Load(); max(next-now, now-next) > now/16 {
			m.SetCacheBytes(next)
		}
	}
}

package ledger

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A refused step may come again: a client repeats it until its instance has begun, or a person sends it once the cause is mended. So an
// entry keeps hashes of its newest refused steps, and is said to await them. A second refusal then counts as a repetition, and success
// withdraws the first refusal.

// MaxAwaited bounds the refused steps that a ledger recognises.
const MaxAwaited = 4096

// Awaited is a refused step that counts as unchecked unless it is sent again with success. Hash identifies the step, and At is when it
// first came, in Unix nanoseconds.
type Awaited struct {
	Hash uint64
	At   int64
}

// An awaitedIndex finds the entries that await a refused step, by the hash of the step. It is computed from the entries.
type awaitedIndex struct {
	keys map[uint64][]Key
	// lengths has the number of awaited steps for each entry with any, and total their sum.
	lengths map[Key]int
	total   int
}

func (a *awaitedIndex) add(k Key, steps ...Awaited) {
	for _, st := range steps {
		a.keys[st.Hash] = append(a.keys[st.Hash], k)
		a.lengths[k]++
		a.total++
	}
}

func (a *awaitedIndex) remove(k Key, steps ...Awaited) {
	for _, st := range steps {
		a.keys[st.Hash] = slices.DeleteFunc(a.keys[st.Hash], func(other Key) bool { return other == k })
		if len(a.keys[st.Hash]) == 0 {
			delete(a.keys, st.Hash)
		}
		a.lengths[k]--
		a.total--
	}
	if a.lengths[k] == 0 {
		delete(a.lengths, k)
	}
}

// longest returns the key of the entry that awaits the most steps. The lowest key wins a tie, so the order of the map decides nothing.
func (a *awaitedIndex) longest() (key Key) {
	most := 0
	for k, n := range a.lengths {
		if n > most || n == most && k.compare(key) < 0 {
			key, most = k, n
		}
	}
	return key
}

// AwaitsAny reports whether the ledger awaits any refused step. If not, the caller need not compute the hash of a new step.
func (l Ledger) AwaitsAny() bool { return l.awaited.total > 0 }

// Awaits reports whether the step with this hash is counted as unchecked already, and may still come again.
func (l Ledger) Awaits(hash uint64) bool { return len(l.awaited.keys[hash]) > 0 }

// Await counts a refused step as unchecked until it comes again. example may be nil. Beyond MaxAwaited steps, the entry that awaits the
// most forgets its oldest step, which stays counted.
func (l Ledger) Await(k Key, step Awaited, example *statev1.ReportRecord) {
	e := l.edit(k)
	if slices.Contains(l.awaited.keys[step.Hash], e.Key) { // two specifications have had to share an entry
		return
	}
	e.count(1, step.At, example)
	e.Awaited = append(e.Awaited, step) // only the newest copy of an entry appends, so the older copies stay as they are
	l.awaited.add(e.Key, step)
	l.store(e)
	if l.awaited.total > MaxAwaited {
		full := l.edit(l.awaited.longest())
		l.awaited.remove(full.Key, full.Awaited[0])
		full.Awaited = full.Awaited[1:]
		if len(full.Awaited) < cap(full.Awaited)/2 || len(full.Awaited)%64 == 0 { // frees the forgotten steps
			full.Awaited = slices.Clone(full.Awaited)
		}
		l.store(full)
	}
}

// CameAgain records that an awaited step has been sent again with success. Each entry that awaits it counts it as withdrawn, and drops its
// example. instance is the identifier of the step's instance.
func (l Ledger) CameAgain(hash uint64, instance string) {
	for _, k := range slices.Clone(l.awaited.keys[hash]) {
		e := l.edit(k)
		i := slices.IndexFunc(e.Awaited, func(st Awaited) bool { return st.Hash == hash })
		step := e.Awaited[i]
		l.awaited.remove(k, step)
		e.Awaited = slices.Concat(e.Awaited[:i], e.Awaited[i+1:])
		e.Recent = slices.DeleteFunc(slices.Clone(e.Recent), func(r *statev1.ReportRecord) bool {
			return r.GetTime() == step.At && r.GetStep().GetKey().GetId() == instance
		})
		e.Withdrawn++
		l.store(e)
	}
}

// ForChild returns the ledger of a shard that is split off. It has no counts, and awaits the same steps.
func (l Ledger) ForChild() Ledger {
	child := New()
	for e := range l.All() {
		if len(e.Awaited) == 0 {
			continue
		}
		steps := make([]Awaited, len(e.Awaited))
		for i, st := range e.Awaited {
			steps[i].Hash = st.Hash // without a time, since the parent has counted the step
		}
		child.Set(Entry{Key: e.Key, Awaited: steps})
	}
	return child
}

// flatAwaited returns the stored form of awaited steps: pairs of a hash and a time.
func flatAwaited(steps []Awaited) (flat []uint64) {
	for _, st := range steps {
		flat = append(flat, st.Hash, uint64(st.At))
	}
	return flat
}

// awaitedOf decodes awaited steps from the form that flatAwaited returns.
func awaitedOf(flat []uint64) (steps []Awaited) {
	for i := 0; i+1 < len(flat); i += 2 {
		steps = append(steps, Awaited{flat[i], int64(flat[i+1])})
	}
	return steps
}

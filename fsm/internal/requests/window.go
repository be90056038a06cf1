// Package requests remembers which requests were applied to an identifier (a namespace and an instance's id), so that a retry gets the
// first response. Each identifier has a [Window] of its recent requests. The windows are part of a shard's replicated state.
package requests

import (
	"time"

	"github.com/spexio/spex/fsm/internal/segments"
	"github.com/spexio/spex/internal/storage/settings"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Kind says what a remembered request did to its instance, such as begin it or add a step.
type Kind uint8

// The kinds of requests. Their numbers are stored, in snapshots of a shard and in its records.
const (
	// Init is the kind of a request that began an instance.
	Init Kind = iota + 1
	// Step is the kind of a request that added a step to an instance.
	Step
	// Delete is the kind of a request that removed an instance, or found none to remove.
	Delete
	// Mock is the kind of a request that created an instance directly in a given state, without a step, and replaced any existing one.
	Mock
	// Observe is the kind of a request that stored no step, such as a record of a source that changed nothing, or a step that came too
	// late.
	Observe
)

// Request is what a window remembers of a request that was applied: its id, a hash of its contents, and what is needed to give a retry the
// first response. At and Index are the time and the index of the Raft log entry that applied it. Incarnation and Seq name the step that the
// response is about.
type Request struct {
	ID             string
	Hash           uint64
	At             int64
	Kind           Kind
	Broken         bool  // the request's step broke a rule
	Effect         uint8 // a typesv1.Effect: what the request did, such as adopt the instance; 0 for an ordinary step
	AfterForbidden bool  // the request also stored an implied step before its own, and that step is forbidden
	Incarnation    uint64
	Seq            uint64
	From           string // the instance's state before the request's step, or the initial state if the request began it
	Verdict        typesv1.Verdict
	Index          uint64
}

// SameStep reports whether the requests e and o tell of the same step: they have the same time, kind, incarnation, sequence number, state
// and verdict. It compares no other field.
func (e *Request) SameStep(o *Request) bool {
	return e.At == o.At && e.Kind == o.Kind && e.Incarnation == o.Incarnation && e.Seq == o.Seq && e.From == o.From && e.Verdict == o.Verdict
}

// Window remembers the recent requests of one identifier with their results, across incarnations, so that a retry gets the first response.
// A reader's copy of a window is not affected by later changes, except for the hash table of ids, which only the newest copy may use.
type Window struct {
	// entries has the requests in the order in which they were applied.
	entries segments.List[Request]
	// fingerprints has a short hash of the id of each request that lies in a stored segment, the oldest first, so that a new id rarely
	// causes a read. It may begin with those of requests that were forgotten since.
	fingerprints string
	// EvictedThrough is the newest time, in Unix milliseconds, in the id of a request that the window has forgotten. An unknown id up to
	// that time may be a retry, and is refused. Ids from clients with fast clocks do not count while the window keeps their hashes.
	EvictedThrough int64
	// ahead has the time and hash of each forgotten request id that came from a client with a fast clock, in order. They are kept one by
	// one, since refusing all ids up to their times would lock out the other clients.
	ahead []Ahead
	// index is a hash table that finds a request by its id, among those in no stored segment. It is nil for a window with few requests.
	index *index
	// tags has a one-byte hash of each of the last eight request ids, the newest in the lowest byte. A window that is too small for a hash
	// table compares these first, so that a look-up need not read the ids from memory.
	tags uint64
}

// shortTag returns a one-byte hash of a request id, by which a small window rules out most ids without comparing them. It hashes only the
// last four bytes, since ids mostly differ at their ends.
func shortTag(id string) (tag byte) {
	for i := max(len(id)-4, 0); i < len(id); i++ {
		tag = tag*31 + id[i]
	}
	return tag
}

// Len returns the number of requests that the window remembers.
func (w *Window) Len() int { return w.entries.Len() }

// At returns the request at an index below Len, in the order in which the requests were applied. The caller must not
// change the request.
func (w *Window) At(i int) *Request { return w.entries.At(i) }

// Grow allocates memory for n more requests, which the caller is about to add with Push.
func (w *Window) Grow(n int) { w.entries.Grow(n) }

// Recycled returns an empty window that reuses, and so overwrites, the memory of w. No reader may have a copy of w.
func (w *Window) Recycled() Window { return Window{entries: w.entries.Recycled()} }

// Find returns the newest remembered request with the id, or false if there is none. It must not be called on an earlier copy of a window
// that has changed since, because the copies share a hash table.
func (w *Window) Find(id string) (Request, bool) {
	recent := w.entries.Recent()
	if w.index != nil {
		if i := w.index.find(recent, id); i >= 0 {
			return *recent.At(i), true
		}
		return w.findInSegments(id)
	}
	tag, tags := shortTag(id), w.tags
	for i := recent.Len() - 1; i >= 0; i, tags = i-1, tags>>8 {
		if byte(tags) == tag && recent.At(i).ID == id {
			return *recent.At(i), true
		}
	}
	return w.findInSegments(id)
}

// Push appends a request to the window and makes it findable by its id. It forgets no old request, so it suits loading a stored window.
func (w *Window) Push(e Request) {
	w.entries.Append(e)
	w.tags = w.tags<<8 | uint64(shortTag(e.ID))
	switch {
	case w.index != nil && !w.index.full():
		w.index.add(e.ID)
	case w.index != nil || w.entries.Recent().Len() >= indexedFrom:
		w.index = newIndex(w.entries.Recent())
	}
}

// Add remembers the request e, and then forgets old ones: those beyond the newest 1,024 (MaxRemembered), and those beyond the newest 64
// (MinRemembered) that were applied more than the duration keep ago. now is the time of the Raft log, in Unix nanoseconds. fair is set from
// feature.FastClocks on: a forgotten id from a client with a fast clock then does not get the ids of other clients refused.
func (w *Window) Add(e Request, now int64, keep time.Duration, fair bool) {
	w.Push(e)
	for {
		n, first := w.entries.Len(), w.entries.At(0)
		old := n > settings.MinRemembered && now-first.At > int64(keep)
		if !old && n <= settings.MaxRemembered {
			return
		}
		w.forget(first, fair)
		w.entries.DropFirst()
	}
}

// NewestID returns the highest time, in Unix milliseconds, in the id of a remembered or forgotten request.
func (w *Window) NewestID() int64 {
	newest := w.EvictedThrough
	if n := len(w.ahead); n > 0 {
		newest = max(newest, w.ahead[n-1].Time)
	}
	for _, e := range w.entries.Backward() {
		if ms, ok := TimeOf(e.ID); ok {
			newest = max(newest, ms)
		}
	}
	return newest
}

// Untimed reports whether the window holds a request whose id carries no time, as any id but a UUIDv7. Once such a request is forgotten, a
// retry of it looks like a new request.
func (w *Window) Untimed() bool {
	for _, e := range w.entries.Backward() {
		if _, ok := TimeOf(e.ID); !ok {
			return true
		}
	}
	return false
}

// Has reports whether the window still holds the request that stored the step seq of the given incarnation.
func (w *Window) Has(incarnation, seq uint64) bool { return w.position(incarnation, seq) >= 0 }

// Of returns the request that stored the step seq of the given incarnation, or false if the window does not hold it.
func (w *Window) Of(incarnation, seq uint64) (e Request, ok bool) {
	if i := w.position(incarnation, seq); i >= 0 {
		return *w.entries.At(i), true
	}
	return Request{}, false
}

// position returns the index in the window of the newest request that stored the step seq of the given incarnation, or -1 if there is none.
func (w *Window) position(incarnation, seq uint64) int {
	for i, e := range w.entries.Backward() {
		if e.Kind != Delete && e.Kind != Observe && e.Incarnation == incarnation && e.Seq == seq {
			return i
		}
	}
	return -1
}

// SetVerdict sets the verdict in the remembered request that stored the step seq of the given incarnation, so that a retry gets the new
// verdict. It does nothing if the window has forgotten that request.
func (w *Window) SetVerdict(incarnation, seq uint64, v typesv1.Verdict) {
	if i := w.position(incarnation, seq); i >= 0 {
		e := *w.entries.At(i)
		e.Verdict = v
		w.entries.Set(i, e)
	}
}

// Revise corrects remembered responses after steps were judged again, so that a retry gets an answer that agrees with the history. It calls
// the function change with each request that began the given incarnation or added a step to it, and keeps what that changes. It stops at
// requests that were applied before the time since.
func (w *Window) Revise(incarnation uint64, since int64, change func(*Request)) {
	for i := w.Len() - 1; i >= 0 && w.At(i).At >= since; i-- {
		e := *w.At(i)
		if e.Kind != Init && e.Kind != Step || e.Incarnation != incarnation {
			continue
		}
		if change(&e); e != *w.At(i) {
			w.entries.Set(i, e)
		}
	}
}

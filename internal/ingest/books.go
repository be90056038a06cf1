package ingest

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxReported bounds each list of spexv1.SourceRecords.
	maxReported = 1024
	// Further lines of the books lose their input from maxWithInput on, and their specification from maxWithSpec on.
	maxWithInput, maxWithSpec = maxReported / 2, maxReported - int(fates)
)

// A fate is what became of a record, or of a step that no shard counts. It is unchecked unless it is passed or ignored on purpose.
type fate uint8

const (
	// unaccounted is the fate of a record that no code has given another one.
	unaccounted fate = iota
	// passed: the record has become steps, which the shards count.
	passed
	unmatched
	// foreign: the key of a deleted row has named an instance of another specification.
	foreign
	bad
	refused
	// refusedAndCounted: the step has no reading, so Spex has counted its refusal.
	refusedAndCounted
	incomplete
	edited
	unknownValue
	orphaned
	misread
	// remapped: the record was read before with another mapping.
	remapped
	// untimed: the record has become steps that lack the time which deadlines need.
	untimed
	emptied
	fates
)

// reason returns that of a spexv1.RecordCount, or "" if Spex counts such records by itself.
func (f fate) reason() string {
	switch f {
	case passed, refusedAndCounted:
		return ""
	case unmatched, foreign:
		return "unmatched"
	case bad, misread, orphaned, remapped:
		return "bad_record"
	case refused:
		return "refused_record"
	case incomplete:
		return "incomplete"
	case edited:
		return "edited"
	case unknownValue:
		return "unknown_value"
	case untimed:
		return "no_time"
	case emptied:
		return "emptied"
	}
	return "unaccounted"
}

// An entry is a fate with the fields of a spexv1.RecordCount.
type entry struct {
	fate                   fate
	spec, instance, detail string
	input                  uint64
	// of identifies the record of an unchecked entry.
	of fingerprint
}

var unaccountedEntry = entry{detail: "spex ingest has dropped a record without a reason. That is a fault of Spex: please report it."}

type lineKey struct {
	spec, reason string
	input        uint64
}

// books gives each record that the source hands over one fate. The zero value is empty, and it is safe for concurrent use.
type books struct {
	// changes counts the changes of what Spex is to be told, and doubts those of them that are about something unchecked.
	changes, doubts atomic.Int64

	mu sync.Mutex // guards the fields below
	// open counts the records that have no fate yet, and closed all others.
	open, closed int64
	totals       [fates]int64
	lines        map[lineKey]*line
	// cleared is SourceRecords.ReadAgain, and clearedAt the number of its last change.
	cleared   []uint64
	clearedAt int64
	// listed has the entries that earlier runs have told Spex of, and fresh the first maxListed others. Without a memo, listed is nil.
	listed map[fingerprint]bool
	fresh  []fingerprint
}

type line struct {
	count            uint64
	instance, detail string
	// changed is books.changes at its last change, and unnamed at the last change for a record without an instance.
	changed, unnamed int64
}

// receive counts a record at the entrance.
func (b *books) receive() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open++
}

// close gives a record that was received its fate.
func (b *books) close(e entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open--
	b.closed++
	b.addLocked(e, 1)
}

// balance ends a call of the source, after which so many records wait for their commit. All other open records are unaccounted,
// unless the call has failed: then the source still has them.
func (b *books) balance(waiting int, failure error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if lost := b.open - int64(waiting); lost > 0 && failure == nil {
		b.closed += lost
		b.addLocked(unaccountedEntry, lost)
	}
	b.open = int64(waiting)
}

// giveBack forgets the open records, which the source will hand over again.
func (b *books) giveBack() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open = 0
}

// add counts what has no record of its own, or has come to light after its record was closed.
func (b *books) add(e entry, n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addLocked(e, n)
}

func (b *books) addLocked(e entry, n int64) {
	b.totals[e.fate] += n
	reason := e.fate.reason()
	if reason == "" {
		return
	}
	if b.listed != nil && e.of != 0 {
		f := e.of.with(reason, e.spec)
		if b.listed[f] {
			return
		}
		if len(b.fresh) < maxListed {
			b.fresh = append(b.fresh, f)
		}
	}
	l := b.lineLocked(lineKey{e.spec, reason, e.input})
	l.count += uint64(n)
	l.detail, l.instance = e.detail, strings.Clone(e.instance) // an id shares the memory of its record
	l.changed = b.changes.Add(1)
	if reason != unmatched.reason() {
		b.doubts.Add(1)
	}
	if e.instance == "" || spec.CheckIdentifier("", e.instance) != nil {
		l.unnamed = l.changed
	}
}

func (b *books) lineLocked(k lineKey) *line {
	if l := b.lines[k]; l != nil {
		return l
	}
	switch {
	case len(b.lines) >= maxWithInput && k.input != 0:
		return b.lineLocked(lineKey{spec: k.spec, reason: k.reason})
	case len(b.lines) >= maxWithSpec && k.spec != "":
		return b.lineLocked(lineKey{reason: k.reason})
	case b.lines == nil:
		b.lines = map[lineKey]*line{}
	}
	b.lines[k] = &line{}
	return b.lines[k]
}

// recall takes the entries that Spex has from earlier runs. They count only in the totals of this run.
func (b *books) recall(earlier []fingerprint) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listed, b.fresh = make(map[fingerprint]bool, len(earlier)), nil
	for _, f := range earlier {
		b.listed[f] = true
	}
}

// listedBy returns the entries that this run has added to the list, or nil unless Spex has accepted all changes.
func (b *books) listedBy(accepted int64) []fingerprint {
	b.mu.Lock()
	defer b.mu.Unlock()
	if accepted != b.changes.Load() {
		return nil
	}
	return slices.Clone(b.fresh)
}

// clear notes inputs in which nothing that earlier runs have counted is in doubt any more.
func (b *books) clear(inputs []uint64) {
	if len(inputs) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cleared = append(b.cleared, inputs[:min(len(inputs), maxReported-len(b.cleared))]...)
	b.clearedAt = b.changes.Add(1)
}

// report returns the counts that have changed after some of the changes, the newest last.
func (b *books) report(after int64) *spexv1.SourceRecords {
	b.mu.Lock()
	defer b.mu.Unlock()
	records := &spexv1.SourceRecords{}
	if b.clearedAt > after {
		records.ReadAgain = slices.Clone(b.cleared)
	}
	changed := map[lineKey]bool{} // without specifications: Spex adds the count for any specification to that of each
	for k, l := range b.lines {
		if l.changed > after {
			changed[lineKey{reason: k.reason, input: k.input}] = true
		}
	}
	byChange := func(x, y lineKey) int { return cmp.Compare(b.lines[x].changed, b.lines[y].changed) }
	for _, k := range slices.SortedFunc(maps.Keys(b.lines), byChange) {
		l := b.lines[k]
		if !changed[lineKey{reason: k.reason, input: k.input}] {
			continue
		}
		c := &spexv1.RecordCount{Spec: k.spec, Reason: k.reason, Input: k.input, Count: l.count, Detail: shorten(l.detail)}
		if l.unnamed <= after && l.unnamed != l.changed {
			c.Instance = l.instance
		}
		records.Counts = append(records.Counts, c)
	}
	return records
}

// fill sets the counts that come from the books.
func (b *books) fill(c *Counts) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := &b.totals
	c.Records, c.Unmatched, c.Bad, c.Incomplete = b.closed, t[unmatched], t[bad], t[incomplete]
	c.Edited, c.UnknownValues, c.Orphans, c.Unaccounted = t[edited], t[unknownValue], t[orphaned], t[unaccounted]
	c.Refused, c.Misread = t[refused]+t[refusedAndCounted], t[misread]
}

package ledger

import (
	"cmp"
	"slices"
	"strings"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// maxOutcomes is the number of a specification's outcome entries from which further reporters are counted together, as otherReporters.
	maxOutcomes = 256
	// maxRuns bounds the runs of ingest whose counts an entry remembers, and maxRunCounts the counts of all their inputs.
	maxRuns, maxRunCounts = 64, 2048
)

// OutcomeKey returns the key that counts the records and requests of a reporter that had one outcome. The reporter is empty for a count
// that belongs to no source or service.
func OutcomeKey(namespace, spec, reporter string, o Outcome) Key {
	return Key{Namespace: namespace, Spec: spec, Kind: Unchecked, Reporter: reporter, Reason: int32(o)}
}

// Outcome returns the outcome that the key counts. ok is false unless OutcomeKey has made the key.
func (k Key) Outcome() (o Outcome, ok bool) {
	return Outcome(k.Reason), k.Kind == Unchecked && k.Rule == "" && k.Version == 0
}

// OrderUnknownKey returns the key that counts the instances of a specification that are not checked, since the order of their steps is
// unknown. CountOne adds an instance, and Withdraw takes back one whose order has become known.
func OrderUnknownKey(namespace, spec string) Key {
	return OutcomeKey(namespace, spec, "", OrderUnknown)
}

// CountOne adds 1 to the entry of an outcome, for something that was not checked at a time in Unix nanoseconds. example may be nil.
func (l Ledger) CountOne(k Key, at int64, example *statev1.ReportRecord) {
	l.Count(k, 1, at, example)
}

// Count adds n to the entry of an outcome, at a time in Unix nanoseconds. example may be nil.
func (l Ledger) Count(k Key, n uint64, at int64, example *statev1.ReportRecord) {
	e := l.edit(k)
	e.count(n, at, example)
	l.store(e)
}

// Describe replaces the Detail of the entry of an outcome, which says what has happened last.
func (l Ledger) Describe(k Key, detail string) {
	e := l.edit(k)
	e.Detail = detail
	l.store(e)
}

// Withdraw takes back n of the records or instances that the entry of an unchecked outcome has counted, as when records are read again.
func (l Ledger) Withdraw(k Key, n uint64) {
	if n > 0 {
		e := l.edit(k)
		e.Withdrawn += n
		l.store(e)
	}
}

// count adds n to an entry that is not in a ledger yet, and makes example its newest example unless that is nil.
func (e *Entry) count(n uint64, at int64, example *statev1.ReportRecord) {
	e.Count += n
	e.Last = max(e.Last, at)
	if example != nil {
		e.Recent = append([]*statev1.ReportRecord{example}, e.Recent[:min(len(e.Recent), maxRecent-1)]...)
	}
}

// edit returns a copy of the entry of an outcome, or a new entry. The caller changes it and stores it. Beyond maxOutcomes, a new reporter
// gets the entry of otherReporters.
func (l Ledger) edit(k Key) *Entry {
	e := &Entry{Key: k}
	old, exists := l.entries.Get(e)
	if !exists && k.Reporter != "" && l.groupSizes[groupKey(k)] >= maxOutcomes {
		e.Reporter = otherReporters
		old, exists = l.entries.Get(e)
	}
	if exists {
		*e = *old
	} else { // the names may share the memory of a whole log entry
		e.Namespace, e.Spec = strings.Clone(k.Namespace), strings.Clone(k.Spec)
	}
	return e
}

// Bounded returns the key under which to count an outcome of a specification that may exist nowhere. Callers choose such names freely, so
// the size of the whole ledger is the bound: first new entries lose their specification and reporter, and then their namespace, unless
// knownNamespace reports that it exists.
func (l Ledger) Bounded(k Key, knownNamespace func() bool) Key {
	if !l.fits(k, MaxNamed) {
		k.Spec, k.Reporter = "", otherReporters
	}
	if !l.fits(k, maxWithUnknown) && !knownNamespace() {
		k.Namespace = ""
	}
	return k
}

// CountRun records the total that one run of ingest has reached for an outcome in one input, such as a file. It adds the increase over the
// run's previous total to the entry, and returns that increase. So a repetition changes nothing. example may be nil.
func (l Ledger) CountRun(k Key, run *statev1.RunCount, at int64, detail string, example *statev1.ReportRecord) (added uint64) {
	e := l.edit(k)
	var before uint64
	runs := []*statev1.RunCount{run}
	kept := map[uint64]bool{run.GetRun(): true}
	for _, old := range e.Runs {
		switch {
		case old.GetRun() == run.GetRun() && old.GetInput() == run.GetInput():
			before = old.GetCount()
		case len(runs) < maxRunCounts && (kept[old.GetRun()] || len(kept) < maxRuns):
			kept[old.GetRun()] = true
			runs = append(runs, old)
		}
	}
	if run.GetCount() <= before {
		return 0
	}
	e.Runs, e.Detail = runs, cmp.Or(detail, e.Detail)
	e.count(run.GetCount()-before, at, example)
	l.store(e)
	return run.GetCount() - before
}

// RecordUnattributed adds a time to the histogram of an outcome. At that time, the outcome has counted a loss that could not be recorded as
// the missing step of any instance.
func (l Ledger) RecordUnattributed(k Key, at int64) {
	e := l.edit(k)
	e.Course.Add(at)
	l.store(e)
}

// ReadAgain records that a run of ingest reads some inputs again. It withdraws what the reporter's other runs left unchecked in these
// inputs.
func (l Ledger) ReadAgain(namespace, spec, reporter string, run uint64, inputs []uint64) {
	for _, old := range l.Of(namespace, spec) {
		if o, _ := old.Outcome(); old.Reporter != reporter || !o.IsUnchecked() {
			continue
		}
		e := *old
		e.Runs = nil
		for _, r := range old.Runs {
			if r.GetRun() != run && r.GetInput() != 0 && slices.Contains(inputs, r.GetInput()) {
				e.Withdrawn += r.GetCount()
			} else {
				e.Runs = append(e.Runs, r)
			}
		}
		if e.Withdrawn >= e.Count {
			e.Course = Course{}
		}
		l.store(&e)
	}
}

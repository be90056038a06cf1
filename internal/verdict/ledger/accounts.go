package ledger

import (
	"cmp"
	"slices"
	"strings"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// maxOutcomes is the number of outcomes of a specification from which further reporters count as others.
	maxOutcomes = 256
	// maxRuns bounds the runs whose counts an entry remembers, and maxRunCounts the counts of all their inputs.
	maxRuns, maxRunCounts = 64, 2048
)

// OutcomeKey returns the key of the records and requests of a reporter that had one outcome. The reporter is empty for what is in
// no account.
func OutcomeKey(namespace, spec, reporter string, o Outcome) Key {
	return Key{Namespace: namespace, Spec: spec, Kind: Unchecked, Reporter: reporter, Reason: int32(o)}
}

// Outcome returns the outcome of an OutcomeKey, and false for any other key.
func (k Key) Outcome() (o Outcome, ok bool) {
	return Outcome(k.Reason), k.Kind == Unchecked && k.Rule == "" && k.Version == 0
}

// OrderUnknownKey returns the key of the instances of a specification that are not checked, since the order of their steps is
// unknown. Drop counts them, and Mend those whose order has become known.
func OrderUnknownKey(namespace, spec string) Key {
	return OutcomeKey(namespace, spec, "", OrderUnknown)
}

// Drop counts something that was not checked at a time. example may be nil.
func (l Ledger) Drop(k Key, at int64, example *statev1.ReportRecord) {
	l.Count(k, 1, at, example)
}

// Count adds to an outcome. example may be nil.
func (l Ledger) Count(k Key, n uint64, at int64, example *statev1.ReportRecord) {
	e := l.edit(k)
	e.count(n, at, example)
	l.store(e)
}

// CountDetailed adds one to an outcome, and says what has happened.
func (l Ledger) CountDetailed(k Key, at int64, detail string) {
	e := l.edit(k)
	e.count(1, at, nil)
	e.Detail = detail
	l.store(e)
}

// Mend counts unchecked records as withdrawn, since they are read again.
func (l Ledger) Mend(k Key, n uint64) {
	if n > 0 {
		e := l.edit(k)
		e.Withdrawn += n
		l.store(e)
	}
}

func (e *Entry) count(n uint64, at int64, example *statev1.ReportRecord) {
	e.Count += n
	e.Last = max(e.Last, at)
	if example != nil {
		e.Recent = append([]*statev1.ReportRecord{example}, e.Recent[:min(len(e.Recent), maxRecent-1)]...)
	}
}

// edit returns a copy of the entry of an outcome, or a new entry. The caller changes it and stores it.
func (l Ledger) edit(k Key) *Entry {
	e := &Entry{Key: k}
	old, exists := l.entries.Get(e)
	if !exists && k.Reporter != "" && l.named[group(k)] >= maxOutcomes {
		e.Reporter = others
		old, exists = l.entries.Get(e)
	}
	if exists {
		*e = *old
	} else { // the names may share the memory of a whole log entry
		e.Namespace, e.Spec = strings.Clone(k.Namespace), strings.Clone(k.Spec)
	}
	return e
}

// Bounded returns the key that counts for an outcome of a specification that may exist nowhere. Callers choose such names freely,
// so the size of the whole ledger is the bound: first new entries lose their specification and reporter, and then their namespace.
// knownNamespace is asked before that.
func (l Ledger) Bounded(k Key, knownNamespace func() bool) Key {
	if !l.fits(k, MaxNamed) {
		k.Spec, k.Reporter = "", others
	}
	if !l.fits(k, maxWithUnknown) && !knownNamespace() {
		k.Namespace = ""
	}
	return k
}

// CountRun raises the count that a run has for an outcome in one input, and returns by how much. A repetition changes nothing.
// example may be nil.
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

// NoteUnmarked adds a time to the course of an outcome, at which the outcome has counted something that marked no instance.
func (l Ledger) NoteUnmarked(k Key, at int64) {
	e := l.edit(k)
	e.Course.Add(at)
	l.store(e)
}

// ReadAgain withdraws what other runs of a reporter left unchecked in some inputs.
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

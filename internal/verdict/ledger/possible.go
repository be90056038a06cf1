package ledger

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// An entry of the kind Possible counts the instances with one possible deviation, in all versions.

// radix is the base in which PossibleKey packs three numbers into Key.Reason: the outcome, the cause and the kind of the fault. Each of the
// last two is below radix.
const radix = 16

// PossibleKey returns the key for a possible deviation. fault is the key that it would have if it were proved; without a kind, it stands
// for the faults beyond a limit. The outcome is OrderUnknown or LacksStep, and says why the fault is not proved. cause is the number that
// package possible gives to the exact reason, so that each reason has a key of its own.
func PossibleKey(fault Key, doubt Outcome, cause int) Key {
	fault.Kind, fault.Reason = Possible, (int32(doubt)*radix+int32(cause))*radix+int32(fault.Kind)
	return fault
}

// Fault unpacks the key of a possible deviation: it returns the key of the fault itself, and OrderUnknown or LacksStep for why the fault is
// not proved.
func (k Key) Fault() (fault Key, doubt Outcome) {
	doubt = Outcome(k.Reason / radix / radix)
	k.Kind, k.Reason = typesv1.ReportKind(k.Reason%radix), 0
	return k, doubt
}

// Cause returns, for the key of a possible deviation, the number of the exact reason why it is not proved. Package possible assigns these
// numbers.
func (k Key) Cause() int { return int(k.Reason / radix % radix) }

// editPossible returns a copy of the entry of a possible deviation, or a new entry, for the caller to change and store. If the group of a
// new key is full, it returns the overflow entry.
func (l Ledger) editPossible(k Key) *Entry {
	_, exists := l.entries.Get(&Entry{Key: k})
	if !exists && k.Rule == "" && l.groupSizes[groupKey(k)] >= MaxNamed {
		k = k.overflow()
	}
	return l.edit(k)
}

// CountPossible counts one more instance with the possible deviation k. The report r describes the instance, and becomes an example.
func (l Ledger) CountPossible(k Key, r *statev1.ReportRecord) {
	e := l.editPossible(k)
	example := &statev1.ReportRecord{Time: r.Time, Spec: r.Spec, Step: r.Step, EventTime: r.EventTime, Possible: r.Possible, Revisable: true}
	if e.Count == e.Withdrawn {
		e.First = example
	}
	e.count(1, r.Time, example)
	l.store(e)
}

// RepeatPossible records that a counted instance has its possible deviation at a further step. The report r describes that step, and
// replaces the instance's example. The count stays.
func (l Ledger) RepeatPossible(k Key, r *statev1.ReportRecord) {
	e := l.editPossible(k)
	e.forgetExample(r.GetStep().GetKey().GetId())
	e.count(0, r.Time, r)
	l.store(e)
}

// UndoRepeat drops the example of the instance id, which has lost its possible deviation at the newest of several steps. The instance stays
// counted.
func (l Ledger) UndoRepeat(k Key, id string) {
	e := l.editPossible(k)
	e.forgetExample(id)
	l.store(e)
}

// WithdrawPossible takes back an instance that no longer has a possible deviation.
func (l Ledger) WithdrawPossible(k Key, id string) {
	e := l.editPossible(k)
	e.Withdrawn++
	e.forgetExample(id)
	if e.First.GetStep().GetKey().GetId() == id { // the time and the reason may still stand for others
		e.First = &statev1.ReportRecord{Time: e.First.Time, Spec: e.First.Spec, Possible: proto.CloneOf(e.First.Possible)}
		e.First.Possible.Findings = nil // no erasure would find them without their instance
	}
	l.store(e)
}

// AmendPossible renews what the examples of one instance say about its possible deviation k. present returns the report that is now true
// for an example of the step seq. The examples keep their times.
func (l Ledger) AmendPossible(k Key, id string, incarnation uint64, present func(seq uint64) *statev1.ReportRecord) {
	isOwn := func(r *statev1.ReportRecord) bool {
		return r.GetStep().GetKey().GetId() == id && r.GetStep().GetIncarnation() == incarnation
	}
	amended := func(old *statev1.ReportRecord) *statev1.ReportRecord {
		if !isOwn(old) {
			return old
		}
		r := present(old.Step.Seq)
		return &statev1.ReportRecord{
			Time: old.Time, Spec: old.Spec, Step: r.Step, EventTime: r.EventTime, Possible: r.Possible, Revisable: old.Revisable,
		}
	}
	e := l.editPossible(k)
	if !isOwn(e.First) && !slices.ContainsFunc(e.Recent, isOwn) {
		return
	}
	e.First, e.Recent = amended(e.First), slices.Clone(e.Recent)
	for i, r := range e.Recent {
		e.Recent[i] = amended(r)
	}
	l.store(e)
}

// ChartPossible adds n to the histogram of the possible deviation k: 1 just before CountPossible counts the instance id at the time at, or
// -1 just before WithdrawPossible takes it back. For that, at is a time before which the instance was not counted. The time of its
// example, if the entry has one, is more exact.
func (l Ledger) ChartPossible(k Key, id string, at, n int64) {
	e := l.editPossible(k)
	for _, r := range append([]*statev1.ReportRecord{e.First}, e.Recent...) {
		if n < 0 && r.GetRevisable() && r.GetStep().GetKey().GetId() == id {
			at = max(at, r.Time)
		}
	}
	e.Course = e.PossibleCourse().Plus(Course{now: periodCount{minuteOf(at), n}})
	l.store(e)
}

// PossibleCourse returns the histogram of the instances of a possible deviation, by when they were counted. Those that were counted
// without a histogram, below feature.PossibleValues, are dated by their example, or else by the first instance.
func (e *Entry) PossibleCourse() Course {
	course, lacking := e.Course, int64(e.Count-e.Withdrawn)
	for _, p := range course.periods() {
		lacking -= p.count
	}
	for _, r := range e.Recent {
		if lacking > 0 && r.GetRevisable() {
			course.Add(r.Time)
			lacking--
		}
	}
	if lacking <= 0 {
		return course
	}
	return course.Plus(Course{now: periodCount{minuteOf(e.First.GetTime()), lacking}})
}

// FirstPossible returns when the first instance that still has a possible deviation was counted, in Unix nanoseconds, or 0. If the very
// first is withdrawn, the result is only as exact as the histogram.
func (e *Entry) FirstPossible() int64 {
	first, periods := e.First.GetTime(), e.PossibleCourse().periods()
	if e.First.GetStep() != nil || len(periods) == 0 || periods[0].count < 0 {
		return first
	}
	return max(first, periods[0].minute*int64(time.Minute))
}

func (e *Entry) forgetExample(id string) {
	e.Recent = slices.DeleteFunc(slices.Clone(e.Recent), func(r *statev1.ReportRecord) bool { return r.GetStep().GetKey().GetId() == id })
}

// CountGone counts an instance with the possible deviation k that was pruned, deleted or erased.
func (l Ledger) CountGone(k Key) {
	e := l.editPossible(k)
	e.Gone++
	l.store(e)
}

// Young returns how many instances of a possible deviation were counted after a time, and are not withdrawn. If the first instance is that
// young, all are. Otherwise Young counts only the examples, so the result may be too low.
func (e *Entry) Young(after int64) (n uint64) {
	standing := e.Count - min(e.Count, e.Withdrawn)
	if e.First.GetTime() > after {
		return standing
	}
	for _, r := range e.Recent {
		if r.GetTime() > after && r.GetRevisable() { // a further step does not make its instance young again
			n++
		}
	}
	return min(n, standing)
}

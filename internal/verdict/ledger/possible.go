package ledger

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// An entry of the kind Possible counts the instances with one possible deviation, in all versions.

// The reason in a key of the kind Possible packs the doubt, its cause and the kind of the fault. Each of the last two is below radix.
const radix = 16

// PossibleKey returns the key for a fault that is not proved, since the doubt OrderUnknown or LacksStep remains. Each cause of the
// doubt has a key of its own. A fault without a kind stands for those that had no room.
func PossibleKey(fault Key, doubt Outcome, cause int) Key {
	fault.Kind, fault.Reason = Possible, (int32(doubt)*radix+int32(cause))*radix+int32(fault.Kind)
	return fault
}

// Fault returns the fault and the doubt of PossibleKey.
func (k Key) Fault() (fault Key, doubt Outcome) {
	doubt = Outcome(k.Reason / radix / radix)
	k.Kind, k.Reason = typesv1.ReportKind(k.Reason%radix), 0
	return k, doubt
}

// Cause returns the cause of PossibleKey.
func (k Key) Cause() int { return int(k.Reason / radix % radix) }

// editPossible is edit for a key of the kind Possible.
func (l Ledger) editPossible(k Key) *Entry {
	_, exists := l.entries.Get(&Entry{Key: k})
	if !exists && k.Rule == "" && l.named[group(k)] >= MaxNamed {
		k = k.overflow()
	}
	return l.edit(k)
}

// CountPossible counts the instance of a report about a possible deviation.
func (l Ledger) CountPossible(k Key, r *statev1.ReportRecord) {
	e := l.editPossible(k)
	example := &statev1.ReportRecord{Time: r.Time, Spec: r.Spec, Step: r.Step, EventTime: r.EventTime, Possible: r.Possible, Revisable: true}
	if e.Count == e.Withdrawn {
		e.First = example
	}
	e.count(1, r.Time, example)
	l.store(e)
}

// RepeatPossible notes that a counted instance has its possible deviation at a further step, which the record describes.
func (l Ledger) RepeatPossible(k Key, r *statev1.ReportRecord) {
	e := l.editPossible(k)
	e.forgetExample(r.GetStep().GetKey().GetId())
	e.count(0, r.Time, r)
	l.store(e)
}

// UndoRepeat notes that an instance no longer has its possible deviation at the newest of several steps.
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
		e.First = &statev1.ReportRecord{Time: e.First.Time, Spec: e.First.Spec, Possible: e.First.Possible}
	}
	l.store(e)
}

func (e *Entry) forgetExample(id string) {
	e.Recent = slices.DeleteFunc(slices.Clone(e.Recent), func(r *statev1.ReportRecord) bool { return r.GetStep().GetKey().GetId() == id })
}

// NoteGone counts that an instance with a possible deviation is pruned, deleted or erased.
func (l Ledger) NoteGone(k Key) {
	e := l.editPossible(k)
	e.Gone++
	l.store(e)
}

// Young returns how many of the instances that stand in an entry of the kind Possible were counted after a time. If all its examples
// are young, it counts only these, unless the first instance is young too.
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

package ledger

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// An entry of the kind Possible counts the instances with one possible deviation, in all versions.

// faultKinds is above each kind of a fault. The reason in a key of the kind Possible has the doubt times this, plus that kind.
const faultKinds = 16

// PossibleKey returns the key for a fault that is not proved, since the doubt OrderUnknown or LacksStep remains. A fault without a
// kind stands for those that had no room.
func PossibleKey(fault Key, doubt Outcome) Key {
	fault.Kind, fault.Reason = Possible, int32(doubt)*faultKinds+int32(fault.Kind)
	return fault
}

// Fault is the inverse of PossibleKey.
func (k Key) Fault() (fault Key, doubt Outcome) {
	doubt = Outcome(k.Reason / faultKinds)
	k.Kind, k.Reason = typesv1.ReportKind(k.Reason%faultKinds), 0
	return k, doubt
}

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
	example := &statev1.ReportRecord{Time: r.Time, Kind: r.Kind, Spec: r.Spec, Step: r.Step, EventTime: r.EventTime, Possible: r.Possible}
	if e.Count == e.Withdrawn {
		e.First = example
	}
	e.count(1, r.Time, example)
	l.store(e)
}

// WithdrawPossible takes back an instance that no longer has a possible deviation.
func (l Ledger) WithdrawPossible(k Key, id string) {
	e := l.editPossible(k)
	isOwn := func(r *statev1.ReportRecord) bool { return r.GetStep().GetKey().GetId() == id }
	e.Withdrawn++
	if i := slices.IndexFunc(e.Recent, isOwn); i >= 0 {
		e.Recent = slices.Concat(e.Recent[:i], e.Recent[i+1:])
	}
	if isOwn(e.First) { // the time and the reason may still stand for others
		e.First = &statev1.ReportRecord{Time: e.First.Time, Possible: e.First.Possible}
	}
	l.store(e)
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
		if r.GetTime() > after {
			n++
		}
	}
	return min(n, standing)
}

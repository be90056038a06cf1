package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// ResetTime changes the state of an instance whose steps were stored at times after now, as if they had been stored now. It is for
// a restore that sets the time of the log back. now is in Unix nanoseconds.
//
// An open deadline counts from now at the latest, so it passes no earlier than it would have by a right clock. The time of a last step in
// the future becomes unknown, since a rule may ask for a least distance from it.
func (s *Set) ResetTime(state *statev1.RuleState, now int64) {
	if state.GetEventClock() {
		return
	}
	deadlines := state.GetDeadlines()
	for _, doubt := range state.GetDoubts() {
		deadlines = slices.Concat(deadlines, doubt.Deadlines)
	}
	for _, d := range deadlines {
		if d.Overdue || d.Due-d.Within <= now {
			continue
		}
		if d.Due = now + d.Within; d.Happened == 0 {
			d.EventDue = d.Due
		}
	}
	var totals []byte
	for r := entryReader(state.GetTotals()); len(r) > 0; {
		index, key, values := r.uvarint(), r.bytes(), r.bytes()
		if index < uint64(len(s.rules)) {
			values = s.rules[index].withoutFuture(values, now)
		}
		totals = appendEntry(totals, int(index), key, values)
	}
	state.Totals = totals
	for _, r := range s.following {
		undated := func(values entryReader) []byte { return values[:len(values)-len(r.afterPrevious(values))] }
		if state.Recall != nil {
			state.Recall.Entries = r.rewriteEntries(state.Recall.Entries, undated)
		}
	}
}

// withoutFuture re-encodes the values of one entry of the rule's totals, with each last_time after now replaced by an unknown value.
func (r *rule) withoutFuture(values entryReader, now int64) (changed []byte) {
	for _, t := range r.totals {
		v := values.value()
		if t.Op == "last_time" && v.unknown == nil && v.n.compare(numberOf(now)) > 0 {
			v = value{unknown: &unknownReason{reason: noTotals}}
		}
		changed = appendValue(changed, v)
	}
	return changed
}

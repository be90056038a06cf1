package rules

import (
	"encoding/binary"
	"math"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file keeps the recall of an instance. Totals come from the steps of named actions, but the recall has what any step can tell: the
// previous values of fields, and the keys of for_every. A total that lacks a step is unknown for good, whereas the next step with a field
// makes its previous value known again.
//
// The recall is a list of entries, encoded like the totals. An entry has a previousValue for each element of program.previous, or nothing
// if steps have only named its key. The entry with lostKey has the unknown value that stands for all that the other entries of its rule
// lack.

const (
	noPrevious      = typesv1.UncheckedReason_UNCHECKED_REASON_NO_PREVIOUS
	previousUnknown = typesv1.UncheckedReason_UNCHECKED_REASON_PREVIOUS_UNKNOWN

	// lostKey is the key of the recall entry that says why a rule has lost previous values or keys. It is no valid list of texts, so no
	// real key equals it.
	lostKey = "\xff"
	// NoAction is the pseudo-action of the records that have data but are no step. It is used where a function says which actions a history
	// may lack.
	NoAction = ""
)

// previousValue is the value of an operand last.F, with where it came from. After a step with balance=70, last.balance is 70 at the next.
//
// Previous values: last.F comes from the latest earlier step with F and the same key, even a forbidden one. A record that is no step,
// such as an update that keeps the state, sets it too. has(last.F) is false until then. After a malformed F, it is true and last.F is
// unknown.
//
// last.F and has(last.F) are unknown until the next step with F, for the key of the step or record, after:
//   - a step that lacks F although a rule needs it (owes). A rule does not if its when is false, or if it holds without F;
//   - a late step with F that cannot be put at its rank, or a step of a backfill with F;
//   - a late record that is no step, and whose F differs from the steps before it. It also withdraws the findings that it could explain.
//
// They are unknown for all keys after:
//   - a step with F and no key. That hides all previous values of the rule;
//   - a step that is missing, stored as __missed__, or taken for a possible duplicate. After a restore, a rule that holds still passes;
//   - an adoption, a gap or a mock;
//   - a migration that adds an action which may have happened, or rebuilds the rule from a history without F.
type previousValue struct {
	value
	// seq is the sequence number of the step that has given the value, or 0.
	seq uint64
	// unsure is set if the field may have had another value at the next step, since a row does not show which steps it already reflects.
	unsure bool
	// recordTime is the event time of the record that has set the value, if that record is no step, and otherwise 0. No history has such a
	// record, so only this time can tell that a step which arrives later happened before it.
	recordTime int64
	// ofRow is set if that record is a change of a database row.
	ofRow bool
}

// mayInclude reports whether v may already reflect the step st: v comes from a record that is no step, and st happened before that record
// or in its transaction.
func (v previousValue) mayInclude(st *Step) bool {
	return v.recordTime != 0 && (st.time() < v.recordTime || st.time() == v.recordTime && v.ofRow)
}

// previousValue decodes the next previous value of a recall entry.
func (r *entryReader) previousValue() previousValue {
	origin, shown := r.uvarint(), r.uvarint()
	return previousValue{seq: origin >> 2, unsure: origin&1 != 0, ofRow: origin&2 != 0, recordTime: int64(shown), value: r.value()}
}

// appendPreviousValue encodes v for a recall entry: a varint with seq and the two flags, a varint with recordTime, and the value.
func appendPreviousValue(b []byte, v previousValue) []byte {
	origin := v.seq << 2
	if v.unsure {
		origin |= 1
	}
	if v.ofRow {
		origin |= 2
	}
	b = binary.AppendUvarint(b, origin)
	b = binary.AppendUvarint(b, uint64(v.recordTime))
	return appendValue(b, v.value)
}

// follows reports whether the rule must look at every step, whatever its action, because it reads previous values or has for_every.
func (r *rule) follows() bool { return len(r.previous)+len(r.ForEvery) > 0 }

// Follows reports whether some rule must look at every step, whatever its action, because it reads previous values or has for_every.
func (s *Set) Follows() bool { return len(s.following) > 0 }

// earlierValues holds what one rule reads of the earlier steps with one key: its totals and previous values, decoded from the rule state.
// The step that is being checked is not yet part of them. For "sum.spend.amount + data.amount <= sum.load.amount" on a wallet that has
// loaded 50 and spent 30, values is [30, 50].
type earlierValues struct {
	// values has a value for each element of program.totals, and then for each element of program.previous.
	values []value
	// key is the key of the values. dates has, for each last or previous value, the time from which a missing step may have replaced it.
	// Both are set only if the step has MissingBefore.
	key   string
	dates lastValueDates
	// since is the sequence number of the earliest step that has given one of the previous values. It is 0 if no step has given one of
	// them.
	since uint64
	// unsure is set if the previous values can confirm a step, but cannot refute it. unsureIndex is then the index in program.previous of
	// one such value. A pointer here would move the values of every rule to the heap.
	unsure      bool
	unsureIndex int
}

// whyUnsure returns the reason for leaving the rule unchecked because of the unsure previous value in m. m.unsure must be set.
func (r *rule) whyUnsure(m earlierValues) *unknownReason {
	return &unknownReason{reason: previousUnknown, field: r.previous[m.unsureIndex].Field, ofRecord: true}
}

// despiteUnsure returns v, the result of rule r for m, or an unknown value if v is false only because of previous values that are unsure.
// A value is unsure if:
//   - it comes from an adoption, a resync, a snapshot, or a record that only shows a missed step. The first row of a case in an event log
//     is sure;
//   - a record that is no step has changed it, and a service also reports to the instance. The old value is kept then;
//   - it comes from such a record, and the step happened before that record;
//   - it comes from such a record of a database, and the step is in the same transaction, or follows with the same value;
//   - a migration or a dry run took it from a history that may lack such records. That holds for all steps from before the migration.
func (c *stepCheck) despiteUnsure(r *rule, m earlierValues, v value) value {
	if !m.unsure || v != truth(false) {
		return v
	}
	sure := earlierValues{values: slices.Clone(m.values[:len(r.totals)]), key: m.key, dates: m.dates, since: m.since}
	for range r.previous {
		sure.values = append(sure.values, value{unknown: r.whyUnsure(m)})
	}
	return c.holdsFor(r, sure)
}

// earlierValuesOf returns the totals and previous values of rule r for a key. e is the key's entry in the stored totals, and totals has its
// decoded values.
func (c *stepCheck) earlierValuesOf(r *rule, key string, e entryLocation, totals []value) earlierValues {
	m := c.earlierTotalsOf(r, key, e, totals)
	if len(r.previous) == 0 {
		return m
	}
	entries := c.state.GetRecall().GetEntries()
	return c.withPrevious(m, r, findEntry(entries, r.index, key).values, lostReason(entries, r))
}

// earlierTotalsOf returns the earlierValues of rule r for a key with the totals alone, and no previous values. e is the key's entry in the
// stored totals, and totals has its decoded values.
func (c *stepCheck) earlierTotalsOf(r *rule, key string, e entryLocation, totals []value) earlierValues {
	m := earlierValues{values: c.visibleTotals(r, totals)}
	if c.MissingBefore != nil {
		m.key, m.dates = key, r.afterTotals(e.values).dates()
	}
	return m
}

// withPrevious returns m with the previous values of r added. stored has the values of the key's recall entry, and may be empty. lost is
// why the rule has lost previous values, or nil.
func (c *stepCheck) withPrevious(m earlierValues, r *rule, stored entryReader, lost *unknownReason) earlierValues {
	m.since = math.MaxUint64
	mayLackSteps := totalsStatus(c.state, NoAction).GetUnknown()&r.bit() != 0
	for i, v := range r.readPrevious(make([]previousValue, 0, 2), stored, lost) {
		m.values = append(m.values, v.value)
		m.since = min(m.since, v.seq)
		mayBeWrong := v.unsure || mayLackSteps
		if mayBeWrong || v.mayInclude(c.Step) || c.echoes(r, r.previous[i], v) {
			m.unsure, m.unsureIndex = true, i
		}
	}
	if c.MissingBefore != nil {
		for i, at := range r.afterPrevious(stored).dates() {
			m.dates = m.dates.with(len(r.totals)+i, at)
		}
	}
	return m
}

// readPrevious decodes the previous values of a recall entry, and appends them to list. If stored is empty, it appends unknown values: for
// the reason lost, or, if lost is nil, because no step has had the field yet.
func (r *rule) readPrevious(list []previousValue, stored entryReader, lost *unknownReason) []previousValue {
	for _, operand := range r.previous {
		var v previousValue
		switch {
		case len(stored) > 0:
			v = stored.previousValue()
		case lost == nil:
			v.unknown = &unknownReason{reason: noPrevious, field: operand.Field}
		case lost.reason == noTotals:
			v.unknown = &unknownReason{reason: previousUnknown, field: operand.Field, text: lost.text}
		default:
			v.unknown = lost
		}
		list = append(list, v)
	}
	return list
}

// lostReason returns why rule r has lost previous values or keys, according to the recall entries. It returns nil if r has lost none.
func lostReason(entries []byte, r *rule) *unknownReason {
	e := findEntry(entries, r.index, lostKey)
	return e.values.value().unknown
}

// storeRecall writes values into e, the recall entry of r and key. If that would exceed the limits, it removes the entry instead, and
// records that the rule has lost a key.
func (c *stepCheck) storeRecall(r *rule, key string, e entryLocation, values []byte) {
	recall := editRecall(c.state)
	next := appendEntry(make([]byte, 0, 160), r.index, key, values)
	if e.fits(recall.Entries, key, next) {
		recall.Entries = slices.Replace(recall.Entries, e.from, e.to, next...)
		return
	}
	recall.Entries = slices.Delete(recall.Entries, e.from, e.to)
	r.setLost(recall, &unknownReason{reason: overLimit})
}

// editRecall returns the recall of a rule state, which it creates if there is none.
func editRecall(state *statev1.RuleState) *statev1.Recall {
	if state.Recall == nil {
		state.Recall = &statev1.Recall{}
	}
	return state.Recall
}

// setLost records in the recall why the rule has lost previous values or keys. It writes the entry with lostKey, which no limit applies to.
func (r *rule) setLost(recall *statev1.Recall, why *unknownReason) {
	e := findEntry(recall.Entries, r.index, lostKey)
	next := appendEntry(nil, r.index, lostKey, appendValue(nil, value{unknown: why}))
	recall.Entries = slices.Replace(recall.Entries, e.from, e.to, next...)
}

// forgetPrevious makes all previous values of the rule unknown for the reason why, and records that the rule may lack keys. The keys of
// for_every that it has stay.
func (r *rule) forgetPrevious(state *statev1.RuleState, why *unknownReason) {
	recall := editRecall(state)
	var kept []byte
	for rest := entryReader(recall.Entries); len(rest) > 0; {
		n, key, values := int(rest.uvarint()), rest.bytes(), rest.bytes()
		if n != r.index {
			kept = appendEntry(kept, n, key, values)
		} else if len(r.ForEvery) > 0 {
			kept = appendEntry(kept, n, key, nil)
		}
	}
	recall.Entries = kept
	r.setLost(recall, why)
}

// forgetPrevious makes the previous values of all rules unknown, after steps that the rules have not seen.
func (s *Set) forgetPrevious(state *statev1.RuleState) { s.forgetPreviousFor(state, "") }

// forgetPreviousFor makes the previous values of all rules unknown, after steps that the rules have not seen. reason is a reason of package
// missingstep that says why, or "".
func (s *Set) forgetPreviousFor(state *statev1.RuleState, reason string) {
	for _, r := range s.following {
		r.forgetPrevious(state, &unknownReason{reason: noTotals, text: reason})
	}
}

// lacksRecall reports whether a rule may have to leave a step unchecked, because it has lost previous values or keys.
func (r *rule) lacksRecall(state *statev1.RuleState) bool {
	entries := state.GetRecall().GetEntries()
	lost := lostReason(entries, r)
	if len(r.keyFields) > 0 {
		return lost != nil
	}
	isUnknown := func(v previousValue) bool { return v.unknown != nil && v.unknown.reason != noPrevious }
	return slices.ContainsFunc(r.readPrevious(nil, findEntry(entries, r.index, "").values, lost), isUnknown)
}

// actionsOf returns the distinct actions of a specification's transitions, sorted.
func actionsOf(s *typesv1.Specification) (actions []string) {
	for _, t := range s.GetTransitions() {
		actions = append(actions, t.GetAction())
	}
	slices.Sort(actions)
	return slices.Compact(actions)
}

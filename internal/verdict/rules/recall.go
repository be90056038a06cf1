package rules

import (
	"encoding/binary"
	"math"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Totals come from the steps of named actions. The recall of an instance has what any step can tell: the previous values of fields, and
// the keys of for_every. A total that lacks a step is unknown for good, but the next step with a field makes its previous value known.
//
// The recall is a list of entries, like the totals. An entry has a recalled for each of program.previous, or nothing if steps have only
// named its key. The entry with lostKey has the unknown value that stands for all that the other entries of its rule do not have.

const (
	noPrevious      = typesv1.UncheckedReason_UNCHECKED_REASON_NO_PREVIOUS
	previousUnknown = typesv1.UncheckedReason_UNCHECKED_REASON_PREVIOUS_UNKNOWN

	// lostKey is no list of texts.
	lostKey = "\xff"
	// NoAction stands for the records that have data and are no step, where a function says which actions a history may lack.
	NoAction = ""
)

// recalled is the previous value of a field.
//
// Previous values: last.F comes from the latest earlier step with F and the same key, even a forbidden one. A record that is no step,
// such as an update that keeps the state, sets it too. has(last.F) is false until then. After a malformed F, it is true and last.F is
// unknown.
//
// Both are unknown until the next step with F, for the key of the step or record, after:
//   - a step that lacks F although a rule needs it (owes). A rule does not if its when is false, or if it holds without F;
//   - a late step with F that cannot take its place, or an existing row with F;
//   - a late record that is no step, and whose F differs from the steps before it. It also withdraws the findings that it could explain.
//
// They are unknown for all keys after:
//   - a step with F and no key. That hides all previous values of the rule;
//   - a step that is missing, stored as __missed__, or taken for a possible duplicate. After a restore, a rule that holds still passes;
//   - an adoption, a gap or a mock;
//   - a migration that adds an action which may have happened, or rebuilds the rule from a history without F.
type recalled struct {
	value
	// seq is the step that has given the value, or 0.
	seq uint64
	// unsure is set if the field may have had another value at the next step: a row does not show which steps it includes.
	unsure bool
	// shown is the event time of a record that has set the value and is no step, or 0. No history has that record, so only this time
	// tells that a step which arrives later did not follow it.
	shown int64
	// ofRow is Step.OfRow of that record.
	ofRow bool
}

// mayInclude reports whether a step may have happened before the record that has shown the value, or in its transaction.
func (v recalled) mayInclude(st *Step) bool {
	return v.shown != 0 && (st.time() < v.shown || st.time() == v.shown && v.ofRow)
}

func (r *reader) recalled() recalled {
	origin, shown := r.number(), r.number()
	return recalled{seq: origin >> 2, unsure: origin&1 != 0, ofRow: origin&2 != 0, shown: int64(shown), value: r.value()}
}

func appendRecalled(b []byte, v recalled) []byte {
	origin := v.seq << 2
	if v.unsure {
		origin |= 1
	}
	if v.ofRow {
		origin |= 2
	}
	b = binary.AppendUvarint(b, origin)
	b = binary.AppendUvarint(b, uint64(v.shown))
	return appendValue(b, v.value)
}

// follows reports whether steps with any action concern the rule.
func (r *rule) follows() bool { return len(r.previous)+len(r.ForEvery) > 0 }

// Follows reports whether steps with any action concern a rule of the Set.
func (s *Set) Follows() bool { return len(s.following) > 0 }

// memory is what a rule knows of the earlier steps with one key.
type memory struct {
	// values has those of program.totals, and then those of program.previous.
	values []value
	// key and dates are set only in an instance with holes.
	key   string
	dates dates
	// since is the earliest step that has given a previous value. It is 0 if a field has none.
	since uint64
	// unsure is set if the previous values can confirm a step, but cannot refute it. doubted is then the place of such a value in
	// program.previous. A pointer here would move the values of every rule to the heap.
	unsure  bool
	doubted int
}

// whyUnsure returns the cause for a memory that is unsure.
func (r *rule) whyUnsure(m memory) *cause {
	return &cause{reason: previousUnknown, field: r.previous[m.doubted].Field, ofRecord: true}
}

// despiteUnsure returns the result v of a rule, or an unknown value if the rule is false only by previous values that are unsure.
// A value is unsure if:
//   - it comes from an adoption, a resync, a snapshot, or a record that only shows a missed step. The first row of a case in an event log
//     is sure;
//   - a record that is no step has changed it, and a service also reports to the instance. The old value is kept then;
//   - it comes from such a record, and the step happened before that record;
//   - it comes from such a record of a database, and the step is in the same transaction, or follows with the same value;
//   - a migration or a dry run took it from a history that may lack such records. That holds for all steps from before the migration.
func (c *check) despiteUnsure(r *rule, m memory, v value) value {
	if !m.unsure || v != truth(false) {
		return v
	}
	sure := memory{values: slices.Clone(m.values[:len(r.totals)]), key: m.key, dates: m.dates, since: m.since}
	for range r.previous {
		sure.values = append(sure.values, value{unknown: r.whyUnsure(m)})
	}
	return c.holdsFor(r, sure)
}

// memoryOf returns the memory of a rule for a key, given the entry and the totals that are stored for that key.
func (c *check) memoryOf(r *rule, key string, e entry, totals []value) memory {
	m := c.memoryOfTotals(r, key, e, totals)
	if len(r.previous) == 0 {
		return m
	}
	entries := c.state.GetRecall().GetEntries()
	return c.withPrevious(m, r, findEntry(entries, r.index, key).values, lostOf(entries, r))
}

// memoryOfTotals is memoryOf without the previous values.
func (c *check) memoryOfTotals(r *rule, key string, e entry, totals []value) memory {
	m := memory{values: c.readable(r, totals)}
	if c.Holes != nil {
		m.key, m.dates = key, r.afterTotals(e.values).dates()
	}
	return m
}

// withPrevious adds the previous values of an entry, which may be empty, to a memory. lost is the result of lostOf.
func (c *check) withPrevious(m memory, r *rule, stored reader, lost *cause) memory {
	m.since = math.MaxUint64
	mayLackSteps := totalsOf(c.state, NoAction).GetUnknown()&r.bit() != 0
	for i, v := range r.recall(make([]recalled, 0, 2), stored, lost) {
		m.values = append(m.values, v.value)
		m.since = min(m.since, v.seq)
		mayBeWrong := v.unsure || mayLackSteps
		if mayBeWrong || v.mayInclude(c.Step) || c.echoes(r, r.previous[i], v) {
			m.unsure, m.doubted = true, i
		}
	}
	if c.Holes != nil {
		for i, at := range r.afterPrevious(stored).dates() {
			m.dates = m.dates.with(len(r.totals)+i, at)
		}
	}
	return m
}

// recall appends the previous values of an entry, which may be empty, to list. lost is the result of lostOf.
func (r *rule) recall(list []recalled, stored reader, lost *cause) []recalled {
	for _, operand := range r.previous {
		var v recalled
		switch {
		case len(stored) > 0:
			v = stored.recalled()
		case lost == nil:
			v.unknown = &cause{reason: noPrevious, field: operand.Field}
		case lost.reason == noTotals:
			v.unknown = &cause{reason: previousUnknown, field: operand.Field, text: lost.text}
		default:
			v.unknown = lost
		}
		list = append(list, v)
	}
	return list
}

// lostOf returns why a rule lacks previous values and keys, or nil if it has all.
func lostOf(entries []byte, r *rule) *cause {
	e := findEntry(entries, r.index, lostKey)
	return e.values.value().unknown
}

// remember replaces an entry of the recall. If there is no room, the key is lost.
func (c *check) remember(r *rule, key string, e entry, values []byte) {
	recall := editRecall(c.state)
	next := appendEntry(make([]byte, 0, 160), r.index, key, values)
	if e.fits(recall.Entries, key, next) {
		recall.Entries = slices.Replace(recall.Entries, e.from, e.to, next...)
		return
	}
	recall.Entries = slices.Delete(recall.Entries, e.from, e.to)
	r.lose(recall, &cause{reason: overLimit})
}

func editRecall(state *statev1.RuleState) *statev1.Recall {
	if state.Recall == nil {
		state.Recall = &statev1.Recall{}
	}
	return state.Recall
}

// lose sets the entry with lostKey. That entry always has room.
func (r *rule) lose(recall *statev1.Recall, why *cause) {
	e := findEntry(recall.Entries, r.index, lostKey)
	next := appendEntry(nil, r.index, lostKey, appendValue(nil, value{unknown: why}))
	recall.Entries = slices.Replace(recall.Entries, e.from, e.to, next...)
}

// forget makes all previous values of a rule unknown, and notes that it may lack keys. The keys that it has stay.
func (r *rule) forget(state *statev1.RuleState, why *cause) {
	recall := editRecall(state)
	var kept []byte
	for rest := reader(recall.Entries); len(rest) > 0; {
		n, key, values := int(rest.number()), rest.bytes(), rest.bytes()
		if n != r.index {
			kept = appendEntry(kept, n, key, values)
		} else if len(r.ForEvery) > 0 {
			kept = appendEntry(kept, n, key, nil)
		}
	}
	recall.Entries = kept
	r.lose(recall, why)
}

// forget is for steps that rules have not seen.
func (s *Set) forget(state *statev1.RuleState) { s.forgetFor(state, "") }

// forgetFor is forget with a reason of package missingstep.
func (s *Set) forgetFor(state *statev1.RuleState, reason string) {
	for _, r := range s.following {
		r.forget(state, &cause{reason: noTotals, text: reason})
	}
}

// lacksRecall reports whether a rule may have to leave a step unchecked, because it has lost previous values or keys.
func (r *rule) lacksRecall(state *statev1.RuleState) bool {
	entries := state.GetRecall().GetEntries()
	lost := lostOf(entries, r)
	if len(r.keyFields) > 0 {
		return lost != nil
	}
	isUnknown := func(v recalled) bool { return v.unknown != nil && v.unknown.reason != noPrevious }
	return slices.ContainsFunc(r.recall(nil, findEntry(entries, r.index, "").values, lost), isUnknown)
}

// actionsOf returns the actions of a specification.
func actionsOf(s *typesv1.Specification) (actions []string) {
	for _, t := range s.GetTransitions() {
		actions = append(actions, t.GetAction())
	}
	slices.Sort(actions)
	return slices.Compact(actions)
}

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
type recalled struct {
	value
	// seq is the step that has given the value, or 0.
	seq uint64
	// unsure is set if the field may have had another value at the next step: a row does not show which steps it includes.
	unsure bool
	// shown is the event time of a record that has set the value and is no step, or 0. No history has that record, so only this time
	// tells that a step which arrives later did not follow it.
	shown int64
}

// mayInclude reports whether a step may have happened before the record that has shown the value, or in its transaction.
func (v recalled) mayInclude(st *Step) bool { return v.shown != 0 && st.time() <= v.shown }

func (r *reader) recalled() recalled {
	origin, shown := r.number(), r.number()
	return recalled{seq: origin >> 1, unsure: origin&1 != 0, shown: int64(shown), value: r.value()}
}

func appendRecalled(b []byte, v recalled) []byte {
	origin := v.seq << 1
	if v.unsure {
		origin |= 1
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
	// since is the earliest step that has given a previous value. It is 0 if a field has none.
	since uint64
	// unsure is set if the previous values can confirm a step, but cannot refute it.
	unsure *cause
}

// despiteUnsure returns the result v of a rule, or an unknown value if the rule is false only by previous values that are unsure.
func (c *check) despiteUnsure(r *rule, m memory, v value) value {
	if m.unsure == nil || v != truth(false) {
		return v
	}
	sure := memory{values: slices.Clone(m.values[:len(r.totals)]), since: m.since}
	for range r.previous {
		sure.values = append(sure.values, value{unknown: m.unsure})
	}
	return c.holdsFor(r, sure)
}

// memoryOf returns the memory of a rule for a key, given the totals that are stored for that key.
func (c *check) memoryOf(r *rule, key string, totals []value) memory {
	m := memory{values: c.readable(r, totals)}
	if len(r.previous) == 0 {
		return m
	}
	entries := c.state.GetRecall().GetEntries()
	return c.withPrevious(m, r, findEntry(entries, r.index, key).values, lostOf(entries, r))
}

// withPrevious adds the previous values of an entry, which may be empty, to a memory. lost is the result of lostOf.
func (c *check) withPrevious(m memory, r *rule, stored reader, lost *cause) memory {
	m.since = math.MaxUint64
	mayLackSteps := totalsOf(c.state, NoAction).GetUnknown()&r.bit() != 0
	for i, v := range r.recall(make([]recalled, 0, 2), stored, lost) {
		m.values = append(m.values, v.value)
		m.since = min(m.since, v.seq)
		if v.unsure || mayLackSteps || v.mayInclude(c.Step) {
			m.unsure = &cause{reason: previousUnknown, field: r.previous[i].Field}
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
			v.unknown = &cause{reason: previousUnknown, field: operand.Field}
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

// follow notes the previous values and the key that the step gives to a rule.
func (c *check) follow(r *rule) {
	changes := func(operand *typesv1.Instruction) bool { return c.has(operand.Field) || c.owes(operand.Field) }
	changesValue := slices.ContainsFunc(r.previous, changes)
	// The totals have the keys of the steps that they count, until they are incomplete.
	counted := r.counts(func(action string) bool { return action == c.Action })
	namesKey := slices.ContainsFunc(r.ForEvery, c.has) && !counted
	if counted && len(r.ForEvery) > 0 && c.state.Incomplete&r.bit() != 0 {
		_, why := c.key(r)
		namesKey = why == nil
	}
	if !changesValue && !namesKey {
		return
	}
	key, why := c.key(r)
	if why != nil && !changesValue { // a key may be missing from now on, but the known keys keep their values
		r.lose(editRecall(c.state), why.ofKey())
		return
	}
	if why != nil {
		r.forget(c.state, why.ofKey())
		return
	}
	entries := c.state.GetRecall().GetEntries()
	e := findEntry(entries, r.index, key)
	values := make([]byte, 0, 96)
	if !changesValue {
		c.remember(r, key, e, append(values, e.values...))
		return
	}
	for i, v := range r.recall(make([]recalled, 0, 2), e.values, lostOf(entries, r)) {
		if operand := r.previous[i]; changes(operand) {
			v = c.after(operand, v)
		}
		values = appendRecalled(values, v)
	}
	c.remember(r, key, e, values)
}

// Notice takes the previous values and the keys from a record that is no step, and reports whether that has changed anything. st has
// no action, and the number of the step before the record. The record may include each step up to the event time of st.
func (s *Set) Notice(state *statev1.RuleState, st *Step) (_ *statev1.RuleState, changed bool) {
	before := slices.Clone(state.GetRecall().GetEntries())
	c := s.begin(state, st)
	for _, r := range s.following {
		c.follow(r)
	}
	if slices.Equal(before, c.state.GetRecall().GetEntries()) {
		return state, false
	}
	return c.state, true
}

// Changes reports whether a record has another value than the earlier steps have left, in a field whose previous value a rule reads.
// earlier has the data of those steps, the latest first.
func (s *Set) Changes(record Data, earlier []Data) bool {
	for _, r := range s.following {
		for _, operand := range r.previous {
			if _, has := record.get(operand.Field); has && !r.repeats(operand, record, earlier) {
				return true
			}
		}
	}
	return false
}

// repeats reports whether the latest earlier step with a field, and with the key of a record, has the value of that record.
func (r *rule) repeats(operand *typesv1.Instruction, record Data, earlier []Data) bool {
	text, _ := record.get(operand.Field)
	shown, valid := parse(operand.Type, text)
	for _, data := range earlier {
		differs := func(field string) bool {
			own, _ := record.get(field)
			other, _ := data.get(field)
			return own != other
		}
		if text, has := data.get(operand.Field); has && !slices.ContainsFunc(r.keyFields, differs) {
			left, _ := parse(operand.Type, text)
			return valid && left == shown
		}
	}
	return false
}

// ofKey returns why values are unknown after a step whose key is unknown for this cause.
func (why *cause) ofKey() *cause {
	if why.seq == 0 {
		return &cause{reason: noTotals}
	}
	return &cause{reason: previousUnknown, field: why.field, seq: why.seq}
}

// has reports whether the step has a field, or may have had it before its sender left it out.
func (st *Step) has(field string) bool {
	_, present := st.Data.get(field)
	return present || st.HeedsLeftOut && st.Data.leavesOut(field)
}

// owes reports whether a rule needs a field from the step. A step that lacks such a field has probably changed it all the same, and the
// next step must not be held to the value from before.
func (c *check) owes(field string) bool {
	isOwn := func(action string) bool { return action == c.Action || slices.Contains(c.Maybe, action) }
	needs := func(r *rule) bool {
		if !slices.ContainsFunc(r.Actions, isOwn) || r.exempts(c.Step, ofStep) {
			return false
		}
		v := evaluate(r.code, c.Step, nil, ofStep)
		if len(r.Expect) == 0 && v == truth(false) {
			return true
		}
		undecided := v.unknown != nil || r.selectsBy(c.Step, ofStep).unknown != nil
		return undecided && !r.testsFor(field)
	}
	return slices.ContainsFunc(c.set.readers[field], needs)
}

// testsFor reports whether a rule has has(data.field).
func (r *rule) testsFor(field string) bool {
	for i, in := range r.Program {
		if in.Op == "has" && r.Program[i-1].Op == "data" && r.Program[i-1].Field == field {
			return true
		}
	}
	return false
}

// after returns the previous value that the step leaves behind, in place of an old one.
func (c *check) after(operand *typesv1.Instruction, old recalled) recalled {
	v := recalled{value: c.data(operand.Field, operand.Type), seq: c.Seq, unsure: c.Gap != nil || c.Unsure}
	switch {
	case c.Action == NoAction && v.value == old.value:
		return old
	case c.Action == NoAction && c.Unsure && old.unknown == nil: // the step that has made this change may still come
		v.value, v.seq = old.value, old.seq
	case c.ofPast || c.Unplaced:
		v.value = value{unknown: &cause{reason: previousUnknown, field: operand.Field}}
	case v.absent():
		v.value = value{unknown: &cause{reason: previousUnknown, field: operand.Field, seq: c.Seq}}
	}
	if c.Action == NoAction {
		v.shown = max(c.EventTime, old.shown)
	} else if old.mayInclude(c.Step) {
		v.shown = old.shown
		v.unsure = v.unsure || old.unsure || v.value != old.value
	}
	return v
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
func (s *Set) forget(state *statev1.RuleState) {
	for _, r := range s.following {
		r.forget(state, &cause{reason: noTotals})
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

// readersOf returns Set.readers.
func readersOf(all []*rule) map[string][]*rule {
	readers := map[string][]*rule{}
	for _, r := range all {
		for _, operand := range r.previous {
			reads := func(in *typesv1.Instruction) bool { return in.GetOp() == "data" && in.Field == operand.Field }
			isNoReader := func(other *rule) bool { return !slices.ContainsFunc(other.GetProgram(), reads) }
			readers[operand.Field] = slices.DeleteFunc(slices.Clone(all), isNoReader)
		}
	}
	return readers
}

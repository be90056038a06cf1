package rules

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strings"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Rules count the steps that they see, whatever they have not seen: that is the plain reading. sight.known says what each operand may
// truly be. A rule is decided if it has one result for all those values. If it is false only in the plain reading, it is possibly broken.

// Holes tells the rules at one step about the steps that they have not seen.
type Holes interface {
	// Missing returns the marks of the steps that may have happened before.
	Missing() marks.Steps
	// MayHave reports whether the marks without an action may stand for an action.
	MayHave(action string) bool
	// OtherStates returns the states besides its own in which the step may have ended.
	OtherStates() []string
	// Since returns the time from which a missing step may follow a step, or math.MinInt64.
	Since(seq uint64) int64
	// Earlier yields up to limit kept steps before this one, the latest first.
	Earlier(limit int) iter.Seq[*Step]
}

// A Suspicion is a rule that a step breaks unless an unseen step explains it. Reason is one of package missingstep.
type Suspicion struct{ Rule, Reason string }

// A sight is the view that one rule has of the earlier steps with one key.
type sight struct {
	*rule
	state *statev1.RuleState
	holes Holes
	// missing has the marks that count.
	missing marks.Steps
	key     string
	// searches is set if it is worth reading the history for the step that has set a value.
	searches bool
}

// maxSearched bounds that search.
const maxSearched = 128

// A total without an upper bound gets endless as one, unless the total is beyond modest. That leaves room to add amounts.
var modest, endless = number{lo: unit}.times(1e18), number{lo: unit}.times(1e19).times(9)

// known returns what an operand may truly be, and why that is more than its value in the plain reading; see seen.
//
//   - A last value is known if a step has set it after all unseen steps.
//   - A count is at least what was seen, and higher by at most the number of missing steps.
//   - A sum is at least what was seen if its rule limits it, and the marks tell that no amount is negative.
//   - An undone step lowers a count by at most one, and leaves a sum unknown.
func (s sight) known(operand *typesv1.Instruction, v seen) (interval, *cause) {
	isTotal := operand.Op == "count" || operand.Op == "sum"
	if totalsOf(s.state, operand.Action).GetFilling()&s.bit() != 0 {
		return anything, &cause{reason: noTotals, text: marks.Rows}
	}
	missing, unseen := s.missingFor(operand), s.lacksAction(s.state, operand.Action)
	if !isTotal {
		missing = s.missingSince(missing, operand, v)
		unseen = unseen && (v.at == 0 || s.lacksAnywhere(s.state, operand.Action))
	}
	var why *cause
	switch {
	case unseen:
		why = &cause{reason: noTotals, text: s.whyUnseen(s.state)}
	case len(missing) > 0:
		why = &cause{reason: MissingStep, field: cmp.Or(operand.Action, operand.Field), text: missing.Reason()}
	default:
		return exactly(v.value), nil
	}
	undone := missing.Undone(operand.Action)
	switch {
	case !isTotal, v.unknown != nil, v.n.compare(modest) > 0, missing.UndoAny():
		return anything, why
	case undone > 0 && operand.Op == "count":
		return interval{v.plus(value{n: number{lo: unit}.times(uint64(undone)).negated()}), value{n: modest}}, why
	case undone > 0:
		return anything, why
	case operand.Op == "count" && !unseen && missing.Most() != 0:
		return interval{v.value, v.plus(value{n: number{lo: unit}.times(uint64(missing.Most()))})}, why
	case operand.Op == "count":
		return interval{v.value, value{n: modest}}, why
	case !unseen && s.onlyGrows(operand, missing):
		return interval{v.value, value{n: endless}}, why
	}
	return anything, why
}

// seen is the value of an operand in the plain reading.
type seen struct {
	value
	// at is the date of a last value, and seq the step that has given a previous value. Either may be 0.
	at  int64
	seq uint64
}

// missingFor returns the marks whose steps may have changed an operand.
func (s sight) missingFor(operand *typesv1.Instruction) marks.Steps {
	if operand.Op == "previous" {
		return s.missing
	}
	return s.missing.Where(func(m *statev1.MissingStep) bool {
		if one := (marks.Steps{m}); one.UndoAny() || one.Undone(operand.Action) > 0 {
			return true
		}
		return slices.Contains(m.Actions, operand.Action) || len(m.Actions) == 0 && s.holes.MayHave(operand.Action)
	})
}

// missingSince returns those of some marks that may follow the step which has set a last value.
func (s sight) missingSince(missing marks.Steps, operand *typesv1.Instruction, v seen) marks.Steps {
	switch {
	case len(missing) == 0:
		return nil
	case v.at != 0:
		return missing.After(v.at)
	case operand.Op == "previous":
		return missing.After(s.holes.Since(v.seq))
	case s.searches && v.unknown == nil:
		return missing.After(s.lastTaken(operand.Action))
	}
	return missing
}

// lastTaken returns Holes.Since for the last step with an action and the key.
func (s sight) lastTaken(action string) int64 {
	seq := s.lastStep(func(st *Step) bool { return st.Action == action && len(st.Maybe) == 0 })
	if seq == 0 {
		return math.MinInt64
	}
	return s.holes.Since(seq)
}

// lastStep returns the sequence number of the last step that fits and has the key, or 0.
func (s sight) lastStep(fits func(*Step) bool) uint64 {
	for st := range s.holes.Earlier(maxSearched) {
		if !fits(st) {
			continue
		}
		key, why := (&check{Step: st}).key(s.rule)
		if why == nil && key == s.key {
			return st.Seq
		}
	}
	return 0
}

// onlyGrows reports whether missing steps can only have raised a sum: a missing refund does not excuse an excessive one.
func (r *rule) onlyGrows(sum *typesv1.Instruction, missing marks.Steps) bool {
	limited := r.limit != nil && slices.Contains(r.Actions, sum.Action)
	mayLower := len(sum.Term) > 0 || slices.ContainsFunc(missing, (*statev1.MissingStep).GetMayLower) // a mark tells the signs of fields only
	return limited && !mayLower
}

// operand returns the operand with a place in memory.values.
func (r *rule) operand(i int) *typesv1.Instruction {
	if i < len(r.totals) {
		return r.totals[i]
	}
	return r.previous[i-len(r.totals)]
}

// knownOf is known for a whole memory. why is nil if the memory is exact.
func (s sight) knownOf(m memory) (all []interval, why *cause) {
	all = make([]interval, 0, len(m.values))
	for i, v := range m.values {
		one, doubt := s.known(s.operand(i), seen{v, m.dates.of(i), m.since})
		all, why = append(all, one), cmp.Or(why, doubt)
	}
	return all, why
}

// holdsOver is holds for a memory of intervals. It returns false for decided unless there is one result.
func (r *rule) holdsOver(st *Step, known []interval) (holds, decided bool) {
	selected, required := exactly(truth(true)), bind(r.code, st).over(known)
	if len(r.when) > 0 {
		selected = bind(r.when, st).over(known)
	}
	if selected == exactly(truth(false)) || required == exactly(truth(true)) {
		return true, true
	}
	return false, selected == exactly(truth(true)) && required == exactly(truth(false))
}

// decide returns whether the step is in order for one key, whatever the unseen steps were. A mark puts a pass in doubt only if it names
// its action.
func (c *check) decide(r *rule, m memory) value {
	plain := r.holds(c.Step, m.values)
	s := sight{rule: r, state: c.state, holes: c.Holes, missing: c.Holes.Missing(), searches: plain == truth(false)}
	s.key = strings.Clone(m.key) // or the memory of each rule would move to the heap
	if plain == truth(true) {
		s.missing = s.missing.Where(marks.NamesAction)
	}
	known, why := s.knownOf(m)
	elsewhere := plain == truth(false) && len(s.missing) > 0 && (c.mayHoldElsewhere(r, known) || s.mayHaveOtherMeta())
	if elsewhere {
		why = cmp.Or(why, &cause{reason: MissingStep, field: c.Action, text: s.missing.Reason()})
	}
	if why == nil || plain.unknown != nil && !plain.unknown.isForWantOfStep() {
		return plain
	}
	if holds, decided := r.holdsOver(c.Step, known); decided && !elsewhere {
		return truth(holds)
	}
	if plain == truth(false) && m.key != lostKey && why.text != marks.Rows {
		c.suspicions = append(c.suspicions, Suspicion{r.Name, why.text})
	}
	return value{unknown: why}
}

// mayHoldElsewhere reports whether a rule may hold in another state that the step may have ended in.
func (c *check) mayHoldElsewhere(r *rule, known []interval) bool {
	return slices.ContainsFunc(c.Holes.OtherStates(), func(state string) bool {
		st := *c.Step
		st.To = state
		holds, decided := r.holdsOver(&st, known)
		return holds || !decided
	})
}

// mayHaveOtherMeta reports whether the rule reads metadata that are of a beginning which was undone.
func (s sight) mayHaveOtherMeta() bool {
	isMeta := func(in instruction) bool { return in.Op == "meta" }
	return s.missing.Undone(spec.Initialisation) > 0 && slices.ContainsFunc(slices.Concat(s.code, s.when), isMeta)
}

// isForWantOfStep reports whether a value is unknown only because no earlier step has set it.
func (why *cause) isForWantOfStep() bool { return why.reason == noStep || why.reason == noPrevious }

// requireDespiteHoles is trigger for a rule with require, in an instance with holes.
func (c *check) requireDespiteHoles(r *rule, key string, m memory) *cause {
	selected := r.selects(c.Step, m.values)
	if selected.unknown != nil && !selected.unknown.isForWantOfStep() {
		return selected.unknown
	}
	v := c.holdsFor(r, m)
	if selected != truth(true) {
		return v.unknown
	}
	return c.conclude(r, key, c.withoutUnseen(r, m, true), v)
}

// withoutUnseen returns a memory in which those values are unknown that lack steps without a mark. Lower bounds stay if atLeast is set.
func (c *check) withoutUnseen(r *rule, m memory, atLeast bool) memory {
	if c.Holes == nil || !HasUnseen(c.state) {
		return m
	}
	known, why := sight{rule: r, state: c.state}.knownOf(m)
	m.values = slices.Clone(m.values)
	for i, one := range known {
		if one == anything || !one.isExact() && !atLeast {
			m.values[i] = value{unknown: why}
		}
	}
	return m
}

// Explained reports whether unseen steps could explain the finding of a rule, with the help of one of the marks by. state is that of
// the instance, or nil. A broken rule that has lost its values counts as explained by other actions than its own.
func (s *Set) Explained(f *typesv1.Finding, state *statev1.RuleState, holes Holes, by marks.Steps) bool {
	i := s.Index(f.Rule)
	if i < 0 || f.ExistingRows {
		return false
	}
	r := s.rules[i]
	view := sight{rule: r, holes: holes, missing: by, key: keyOfFinding(f), searches: true}
	inDoubt := func(in instruction) bool {
		if !in.readsMemory() {
			return false
		}
		_, why := view.known(in.Instruction, seen{seq: f.FieldSeq})
		return why != nil
	}
	switch {
	case slices.ContainsFunc(r.when, inDoubt), len(by) > 0 && slices.ContainsFunc(holes.OtherStates(), r.mayDifferIn):
		return true
	case !slices.ContainsFunc(r.code, inDoubt):
		return false
	case f.Kind == Overdue:
		return true
	case len(f.Values) == 0:
		return slices.ContainsFunc(r.code, func(in instruction) bool { return inDoubt(in) && !slices.Contains(r.Actions, in.Action) })
	}
	view.state, view.missing = state, holes.Missing()
	return !view.staysFalse(f)
}

// mayDifferIn reports whether a rule that has applied to a step may have another result in another state.
func (r *rule) mayDifferIn(state string) bool {
	mayExempt := slices.ContainsFunc(r.when, isState) && r.selectsBy(&Step{To: state}, []string{"state"}) != truth(true)
	return mayExempt || slices.ContainsFunc(r.code, isState)
}

func isState(in instruction) bool { return in.Op == "state" }

// staysFalse reports whether a requirement is false for all that the values of its finding may truly have been.
func (s sight) staysFalse(f *typesv1.Finding) bool {
	operands, _, fits := parseOperands(s.code, f.Values)
	if !fits {
		return false
	}
	known := make([]interval, len(s.totals)+len(s.previous))
	for i, in := range s.code {
		if in.readsMemory() {
			known[in.total], _ = s.known(in.Instruction, seen{value: operands[i], seq: f.FieldSeq})
		}
	}
	return formula{s.code, operands}.over(known) == exactly(truth(false))
}

// keyOfFinding returns the key to which the values of a finding belong. No step has it if the finding has shortened it.
func keyOfFinding(f *typesv1.Finding) string {
	values := f.Key
	if len(f.FailedKeys) > 0 {
		values = slices.Concat(values, f.FailedKeys[0].Values)
	}
	var key []byte
	for _, v := range values {
		key = appendText(key, v)
	}
	return string(key)
}

package rules

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A busy instance has too many orders to try them all. But most wrong steps are wrong for each value that their rule could have read.
// A count or a sum lies between two bounds, and a last value is that of one of a few steps.

// maxReadings bounds the combinations of last values that BreaksInAnyOrder tries.
const maxReadings = 256

// A Side says where a step stands in relation to another one, by all that is proved.
type Side uint8

// The sides.
const (
	Before Side = iota
	EitherSide
	After
)

// Neighbours are the latest steps of an instance, in an order that fits the evidence.
type Neighbours interface {
	Len() int
	// Load fills in a step as rules see it.
	Load(i int, st *Step)
	// Side says where the step i stands in relation to the step k.
	Side(i, k int) Side
}

// A Neighbourhood judges the steps among some neighbours. It remembers what it has read of them.
type Neighbourhood struct {
	steps Neighbours
	// own has the step that is judged, and other the neighbour that was read last.
	own, other check
	// gifts has those of the neighbours for each operand, the latest step first.
	gifts map[*typesv1.Instruction][]gift
}

// A gift is what a step adds to a count or a sum, or leaves as a last value. The value is unknown if its key is.
type gift struct {
	value
	key string
	// isRead is set once the rest is filled in, and concerns if the step gives anything.
	isRead, concerns bool
}

// Among returns the neighbourhood of some steps. The state has all of them.
func (s *Set) Among(state *statev1.RuleState, steps Neighbours) *Neighbourhood {
	return &Neighbourhood{
		steps: steps, own: check{Step: &Step{}, set: s, state: state}, other: check{Step: &Step{}, set: s}, gifts: map[*typesv1.Instruction][]gift{},
	}
}

// BreaksInAnyOrder reports whether the step i breaks a rule in each order of its neighbours. False means nothing. The rule has a require
// for the action of the step. No order may change the actions of the steps, or a state that the rule reads.
func (n *Neighbourhood) BreaksInAnyOrder(name string, i int) bool {
	s := n.own.set
	index := s.Index(name)
	if index < 0 || n.own.state == nil || len(s.rules[index].ForEvery) > 0 {
		return false
	}
	v := vicinity{Neighbourhood: n, rule: s.rules[index], at: i}
	n.steps.Load(i, v.own.Step)
	var why *cause
	v.key, why = v.own.key(v.rule)
	if why != nil {
		return false
	}
	choices := v.choices()
	readings := 1
	for _, intervals := range choices {
		readings = min(readings*len(intervals), maxReadings+1)
	}
	if readings == 0 || readings > maxReadings {
		return false
	}
	v.condition, v.requirement = bind(v.when, v.own.Step), bind(v.code, v.own.Step)
	return v.breaksFor(make([]interval, 0, len(choices)), choices)
}

// vicinity is a step that a rule checks, among its neighbours.
type vicinity struct {
	*Neighbourhood
	*rule
	at  int
	key string
	// condition and requirement are when and require for the step.
	condition, requirement formula
}

// choices returns what each element of memory.values may be. An element has no choice if that is unknown.
func (v *vicinity) choices() (all [][]interval) {
	totals, _ := v.own.totals(nil, v.rule, findEntry(v.own.state.Totals, v.index, v.key))
	for i, total := range v.own.readable(v.rule, totals) {
		switch {
		case total.unknown != nil && (total.unknown.reason == noTotals || total.unknown.reason == overLimit): // no step makes it known again
			all = append(all, nil)
		case isLast(v.totals[i]):
			all = append(all, v.lastValues(v.totals[i]))
		default:
			all = append(all, v.bounds(v.totals[i], total))
		}
	}
	for _, operand := range v.previous {
		all = append(all, v.lastValues(operand))
	}
	return all
}

// gives returns the gift of the neighbour i for the key of the step.
func (v *vicinity) gives(i int, operand *typesv1.Instruction) (given value, concerns bool) {
	gifts, age := v.gifts[operand], v.steps.Len()-1-i
	if age >= len(gifts) {
		gifts = append(gifts, make([]gift, age+1-len(gifts))...)
		v.gifts[operand] = gifts
	}
	g := &gifts[age]
	if !g.isRead {
		*g = v.read(i, operand)
		g.isRead = true
	}
	if !g.concerns || g.key != v.key && g.key != lostKey {
		return given, false
	}
	return g.value, true
}

// read returns the gift of the neighbour i. It has lostKey if its key is unknown.
func (v *vicinity) read(i int, operand *typesv1.Instruction) gift {
	c := &v.other
	v.steps.Load(i, c.Step)
	ofAnyAction := operand.Op == "previous"
	if ofAnyAction && !slices.ContainsFunc(v.previous, c.changes) || !ofAnyAction && c.Action != operand.Action {
		return gift{}
	}
	key, why := c.key(v.rule)
	switch {
	case why != nil: // the rule forgets all its previous values then
		return gift{value: value{unknown: why}, key: lostKey, concerns: true}
	case ofAnyAction:
		return gift{value: c.data(operand.Field, operand.Type), key: key, concerns: len(v.previous) == 1 || c.changes(operand)}
	}
	return gift{value: c.counted(v.rule, operand, value{}), key: key, concerns: true}
}

// bounds returns the interval of a count or a sum, given its value after all steps.
func (v *vicinity) bounds(operand *typesv1.Instruction, total value) []interval {
	s := exactly(total)
	for i := range v.steps.Len() {
		side := After
		if i != v.at {
			side = v.steps.Side(i, v.at)
		}
		if side == Before {
			continue
		}
		given, _ := v.gives(i, operand)
		if side == After || given.n.hi >= 0 {
			s.low = combine("-", s.low, given)
		}
		if side == After || given.n.hi < 0 {
			s.high = combine("-", s.high, given)
		}
	}
	if s.low.unknown != nil || s.high.unknown != nil {
		return nil
	}
	return []interval{s}
}

// lastValues returns the values of the steps that may have been the last to set an operand. These are all that no such step is proved
// to follow, which is itself proved to precede the step.
func (v *vicinity) lastValues(operand *typesv1.Instruction) (values []interval) {
	surely := -1
	for i := v.steps.Len() - 1; i >= 0; i-- {
		if i == v.at || i < surely && v.steps.Side(i, surely) == Before {
			continue
		}
		side := v.steps.Side(i, v.at)
		if side == After {
			continue
		}
		given, concerns := v.gives(i, operand)
		if given.unknown != nil {
			return nil
		}
		if concerns {
			values = append(values, exactly(given))
		}
		if concerns && side == Before {
			surely = max(surely, i)
		}
	}
	if surely < 0 {
		return nil
	}
	return values
}

// breaksFor reports whether the step breaks the rule for each memory that begins with some operands, and goes on with any choices.
func (v *vicinity) breaksFor(operands []interval, choices [][]interval) bool {
	if len(choices) > 0 {
		return !slices.ContainsFunc(choices[0], func(s interval) bool { return !v.breaksFor(append(operands, s), choices[1:]) })
	}
	selected := len(v.when) == 0 || v.condition.over(operands) == exactly(truth(true))
	return selected && v.requirement.over(operands) == exactly(truth(false))
}

package rules

import (
	"math"
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file tells lint which results a rule can have. It tries each answer to each comparison, and drops only the combinations that
// plainly contradict each other. So it may find a result that no step has, but it misses none. No state machine runs it.

// Facts is what the transitions say about a step.
type Facts struct {
	// State is the state after the step, or empty if it may be any.
	State string
	// First is set if no step can come before.
	First bool
	// Earlier returns the least and the most steps with an action that can come before. The most may be math.MaxInt.
	Earlier func(action string) (least, most int)
}

// Outlook is a set of the results of a rule, for steps that have all the fields that the rule needs.
type Outlook uint8

// The results. A deadline that is over before it begins counts as MayBreak.
const (
	MayPass Outlook = 1 << iota
	MayBreak
	MayBeUnchecked
	MayBeExempt

	anyResult = MayPass | MayBreak | MayBeUnchecked | MayBeExempt
)

// Forecaster works out the Outlook of one compiled rule.
type Forecaster struct {
	when, code *node
	isDeadline bool
	// left is how many more cases it may try. Once they are used up, each result seems possible.
	left int
}

// maxCases bounds the work on one rule.
const maxCases = 4096

// NewForecaster returns the Forecaster of a valid program.
func NewForecaster(code []*typesv1.Instruction, isDeadline bool) *Forecaster {
	p := load(code)
	return &Forecaster{when: treeOf(p.when), code: treeOf(p.code), isDeadline: isDeadline, left: maxCases}
}

// node is an expression as a tree.
type node struct {
	*instruction
	args []*node
	// text is the same for equal expressions.
	text string
}

// treeOf returns nil for empty code.
func treeOf(code []instruction) *node {
	if len(code) == 0 {
		return nil
	}
	last := len(code) - 1
	n := &node{instruction: &code[last], text: write(code, (*instruction).source).text}
	for rest := code[:last]; len(rest) > 0; {
		first := beginning(rest)
		n.args = slices.Insert(n.args, 0, treeOf(rest[first:]))
		rest = rest[:first]
	}
	return n
}

// Outlook returns the results that the rule may have at a step.
func (f *Forecaster) Outlook(facts Facts) (results Outlook) {
	g := guess{Facts: facts}
	for more := true; more; more = g.next() {
		isSound := results&(MayPass|MayBreak) == MayPass|MayBreak // lint has nothing to say of such a rule
		if f.left--; f.left < 0 || isSound {
			return anyResult
		}
		if result := f.resultOf(&g); !g.contradicts {
			results |= result
		}
	}
	return results
}

func (f *Forecaster) resultOf(g *guess) Outlook {
	if f.when != nil {
		switch selected, _ := g.valueOf(f.when); {
		case selected.unknown != nil:
			return MayBeUnchecked
		case selected == truth(false):
			return MayBeExempt
		}
	}
	switch v, free := g.valueOf(f.code); {
	case v.unknown != nil:
		return MayBeUnchecked
	case free:
		return MayPass
	case f.isDeadline && v.n.hi < 0, !f.isDeadline && v == truth(false):
		return MayBreak
	}
	return MayPass
}

// guess is one combination of answers to the questions that the facts leave open.
type guess struct {
	Facts
	// answers are in the order in which the questions came up.
	answers []answer
	// ranges has what the answers leave of each expression that was compared with a known value.
	ranges      map[string]span
	contradicts bool
}

type answer struct {
	question       string
	chosen, choice int
}

// ask returns the answer to a question, from 0 to choice-1.
func (g *guess) ask(question string, choice int) int {
	i := slices.IndexFunc(g.answers, func(a answer) bool { return a.question == question })
	if i < 0 {
		g.answers = append(g.answers, answer{question: question, choice: choice})
		return 0
	}
	return g.answers[i].chosen
}

// next changes to the next combination, and reports whether there is one.
func (g *guess) next() bool {
	g.ranges, g.contradicts = nil, false
	for len(g.answers) > 0 {
		last := &g.answers[len(g.answers)-1]
		if last.chosen++; last.chosen < last.choice {
			return true
		}
		g.answers = g.answers[:len(g.answers)-1]
	}
	return false
}

// valueOf returns the value of an expression. free is set if it may be any; a bool never is.
func (g *guess) valueOf(n *node) (v value, free bool) {
	switch n.Op {
	case "has":
		_, free = g.operand(n.args[0])
		return truth(free && g.ask(n.text, 2) == 1), false
	case "?:":
		condition, _ := g.valueOf(n.args[0])
		if condition.unknown != nil {
			return condition, false
		}
		return g.valueOf(n.args[2-condition.n.lo])
	case "in":
		return g.isIn(n), false
	}
	if len(n.args) == 0 {
		v, free = g.operand(n)
		if free && n.Type == typesv1.DataType_DATA_TYPE_BOOL {
			return truth(g.ask(n.text, 2) == 1), false
		}
		return v, free
	}
	a, aFree := g.valueOf(n.args[0])
	if len(n.args) == 1 {
		return n.unary(a), aFree
	}
	if n.Op == "||" && a == truth(true) {
		return a, false
	}
	if n.Op == "&&" && a == truth(false) {
		return a, false
	}
	b, bFree := g.valueOf(n.args[1])
	switch {
	case a.unknown != nil, b.unknown != nil, !aFree && !bFree:
		return combine(n.Op, a, b), false
	case n.Op == "+", n.Op == "-", n.Op == "*":
		return value{}, true
	}
	var order int
	switch {
	case !bFree:
		order = g.compareWith(n.args[0], b)
	case !aFree:
		order = -g.compareWith(n.args[1], a)
	default:
		order = g.compare(n.args[0].text, n.args[1].text)
	}
	return combine(n.Op, value{n: numberOf(int64(order))}, value{}), false
}

// operand is valueOf for an operand, of which a bool may be free.
func (g *guess) operand(n *node) (v value, free bool) {
	switch {
	case n.Op == "const":
		return n.values[0], false
	case n.Op == "state" && g.State != "":
		return value{text: g.State}, false
	case n.Op == "previous" && g.First:
		return value{unknown: &cause{reason: noPrevious}}, false
	case n.Action == "":
		return value{}, true
	}
	if _, most := g.Earlier(n.Action); most == 0 {
		return noSteps(n.Instruction), false
	}
	return value{}, true
}

func (g *guess) isIn(n *node) value {
	v, free := g.valueOf(n.args[0])
	if !free {
		return n.unary(v)
	}
	isEqual := func(listed value) bool { return g.compareWith(n.args[0], listed) == 0 }
	return truth(slices.ContainsFunc(n.values, isEqual))
}

// compare guesses the order of two free expressions.
func (g *guess) compare(a, b string) int {
	switch {
	case a == b:
		return 0
	case a > b:
		return -g.compare(b, a)
	}
	return g.ask(a+"\x00"+b, 3) - 1
}

// compareWith guesses the order of a free expression and a known value.
func (g *guess) compareWith(n *node, v value) int {
	order := g.ask(n.text+"\x00\x00"+v.text+"\x00"+v.n.decimal(), 3) - 1
	s, narrowed := g.ranges[n.text]
	if !narrowed && n.Op == "count" {
		s = spanOfCount(g.Earlier(n.Action))
	} else if !narrowed && n.Op == "abs" {
		s.low = &bound{}
	}
	s = s.with(order, v)
	if g.ranges == nil {
		g.ranges = map[string]span{}
	}
	g.ranges[n.text] = s
	g.contradicts = g.contradicts || s.isEmpty()
	return order
}

// span is the values between two bounds, of which each may be nil.
type span struct {
	low, high *bound
	// whole is set if it has only whole numbers.
	whole bool
}

type bound struct {
	value
	excluded bool
}

func spanOfCount(least, most int) span {
	count := func(n int) *bound { return &bound{value: value{n: numberOf(int64(n)).times(unit)}} }
	s := span{low: count(least), whole: true}
	if most != math.MaxInt {
		s.high = count(most)
	}
	return s
}

// with returns the part of a span that has an order to a value: -1 for the values below it, 0 for itself, 1 for those above.
func (s span) with(order int, v value) span {
	b := &bound{value: v, excluded: order != 0}
	if s.whole && v.n.isWhole() {
		b = &bound{value: value{n: v.n.plus(numberOf(int64(order)).times(unit))}}
	}
	if order >= 0 && (s.low == nil || b.isTighter(s.low, 1)) {
		s.low = b
	}
	if order <= 0 && (s.high == nil || b.isTighter(s.high, -1)) {
		s.high = b
	}
	return s
}

// isTighter reports whether b leaves less than another bound. side is 1 for lower bounds, and -1 for upper ones.
func (b *bound) isTighter(other *bound, side int) bool {
	order := b.compare(other.value) * side
	return order > 0 || order == 0 && b.excluded
}

func (s span) isEmpty() bool {
	if s.low == nil || s.high == nil {
		return false
	}
	order := s.low.compare(s.high.value)
	return order > 0 || order == 0 && (s.low.excluded || s.high.excluded)
}

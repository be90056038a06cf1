package rules

import (
	"math"
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file tells the linter which results a rule can have, so that it can warn of a rule that never fails or never passes. It tries each
// outcome of each comparison, and drops only the combinations that plainly contradict each other. So it may find a result that no step has,
// but it misses none. No state machine runs this code.

// Facts is what the transitions of a specification alone say about a step, for a Forecaster. For example, one pay must come before a ship.
type Facts struct {
	// State is the state after the step, or empty if it may be any.
	State string
	// First is set if no step can come before.
	First bool
	// Earlier returns the least and the greatest number of steps with the given action that can come before. most is math.MaxInt if there
	// is no limit.
	Earlier func(action string) (least, most int)
}

// Outlook is the set of the results that a rule can have at a step, such as MayPass|MayBreak. It assumes that steps have all the fields
// that the rule needs.
type Outlook uint8

// The results in an Outlook. MayBeExempt means that the rule's when can be false. A deadline whose duration is negative counts as MayBreak.
const (
	MayPass Outlook = 1 << iota
	MayBreak
	MayBeUnchecked
	MayBeExempt

	anyResult = MayPass | MayBreak | MayBeUnchecked | MayBeExempt
)

// Forecaster works out, without any data, which results one compiled rule can have. It finds, for example, that "count.pay > 0" cannot fail
// at a step that only follows pay. All calls of Outlook share one budget of work.
type Forecaster struct {
	// when is the rule's condition, or nil. code is the expression of within if isDeadline is set, and otherwise of require.
	when, code *exprNode
	isDeadline bool
	// casesLeft is how many more cases the Forecaster may try. Once they are used up, it reports every result as possible.
	casesLeft int
}

// maxCases is the most combinations of outcomes that a Forecaster tries for one rule.
const maxCases = 4096

// NewForecaster returns a Forecaster for the program of a rule, which must be valid. isDeadline is set if the rule has expect and within.
func NewForecaster(code []*typesv1.Instruction, isDeadline bool) *Forecaster {
	p := load(code)
	return &Forecaster{when: treeOf(p.when), code: treeOf(p.code), isDeadline: isDeadline, casesLeft: maxCases}
}

// exprNode is a node in the syntax tree of an expression: an operator with its arguments, or an operand.
type exprNode struct {
	*instruction
	args []*exprNode
	// text is the source form of the subtree, and so is the same for equal expressions.
	text string
}

// treeOf converts postfix code into a syntax tree. It returns nil for empty code.
func treeOf(code []instruction) *exprNode {
	if len(code) == 0 {
		return nil
	}
	last := len(code) - 1
	n := &exprNode{instruction: &code[last], text: write(code, (*instruction).source).text}
	for rest := code[:last]; len(rest) > 0; {
		first := expressionStart(rest)
		n.args = slices.Insert(n.args, 0, treeOf(rest[first:]))
		rest = rest[:first]
	}
	return n
}

// Outlook returns the results that the rule may have at a step with the given facts. It may return all results once it has found that the
// rule can both pass and break, and does so if its budget is used up.
func (f *Forecaster) Outlook(facts Facts) (results Outlook) {
	g := forecastCase{Facts: facts}
	for more := true; more; more = g.next() {
		isSound := results&(MayPass|MayBreak) == MayPass|MayBreak // the linter has nothing to say about such a rule
		if f.casesLeft--; f.casesLeft < 0 || isSound {
			return anyResult
		}
		if result := f.resultOf(&g); !g.contradicts {
			results |= result
		}
	}
	return results
}

// resultOf returns the one result that the rule has in case g.
func (f *Forecaster) resultOf(g *forecastCase) Outlook {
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

// forecastCase is one case that a Forecaster tries: an assumed answer to each question that the facts leave open, such as "is data.amount
// below, at or above 100?". Evaluating a rule adds the questions as they come up, and next moves on to the next combination of answers.
type forecastCase struct {
	Facts
	// answers are in the order in which the questions came up.
	answers []assumedAnswer
	// ranges has the values that the answers still allow for each expression that was compared with a known value, by exprNode.text.
	// contradicts is set if one of these ranges is empty, so that the case is impossible.
	ranges      map[string]valueRange
	contradicts bool
}

// assumedAnswer is the answer that a forecastCase assumes for one question. chosen runs from 0 to options-1.
type assumedAnswer struct {
	question        string
	chosen, options int
}

// ask returns the answer that this case assumes for a question, from 0 to choice-1. A new question gets the answer 0.
func (g *forecastCase) ask(question string, choice int) int {
	i := slices.IndexFunc(g.answers, func(a assumedAnswer) bool { return a.question == question })
	if i < 0 {
		g.answers = append(g.answers, assumedAnswer{question: question, options: choice})
		return 0
	}
	return g.answers[i].chosen
}

// next advances g to the next combination of answers, and reports whether there is one.
func (g *forecastCase) next() bool {
	g.ranges, g.contradicts = nil, false
	for len(g.answers) > 0 {
		last := &g.answers[len(g.answers)-1]
		if last.chosen++; last.chosen < last.options {
			return true
		}
		g.answers = g.answers[:len(g.answers)-1]
	}
	return false
}

// valueOf evaluates an expression under the assumed answers. free is set if the expression may have any value, and v means nothing then. A
// bool is never free, since an answer is assumed for it.
func (g *forecastCase) valueOf(n *exprNode) (v value, free bool) {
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

// operand returns the value that the facts give an operand. free is set if they leave it open, even if the operand is a bool.
func (g *forecastCase) operand(n *exprNode) (v value, free bool) {
	switch {
	case n.Op == "const":
		return n.values[0], false
	case n.Op == "state" && g.State != "":
		return value{text: g.State}, false
	case n.Op == "previous" && g.First:
		return value{unknown: &unknownReason{reason: noPrevious}}, false
	case n.Action == "":
		return value{}, true
	}
	if _, most := g.Earlier(n.Action); most == 0 {
		return emptyTotal(n.Instruction), false
	}
	return value{}, true
}

// isIn evaluates the operator "in" under the assumed answers.
func (g *forecastCase) isIn(n *exprNode) value {
	v, free := g.valueOf(n.args[0])
	if !free {
		return n.unary(v)
	}
	isEqual := func(listed value) bool { return g.compareWith(n.args[0], listed) == 0 }
	return truth(slices.ContainsFunc(n.values, isEqual))
}

// compare returns the assumed order (-1, 0 or 1) of two expressions that may have any value. a and b are their texts.
func (g *forecastCase) compare(a, b string) int {
	switch {
	case a == b:
		return 0
	case a > b:
		return -g.compare(b, a)
	}
	return g.ask(a+"\x00"+b, 3) - 1
}

// compareWith returns the assumed order (-1, 0 or 1) of the expression n, which may have any value, and the known value v. It narrows the
// range of n to match, and sets g.contradicts if nothing is left.
func (g *forecastCase) compareWith(n *exprNode, v value) int {
	order := g.ask(n.text+"\x00\x00"+v.text+"\x00"+v.n.decimal(), 3) - 1
	s, narrowed := g.ranges[n.text]
	if !narrowed && n.Op == "count" {
		s = spanOfCount(g.Earlier(n.Action))
	} else if !narrowed && n.Op == "abs" {
		s.low = &rangeBound{}
	}
	s = s.with(order, v)
	if g.ranges == nil {
		g.ranges = map[string]valueRange{}
	}
	g.ranges[n.text] = s
	g.contradicts = g.contradicts || s.isEmpty()
	return order
}

// valueRange is the values between two bounds, such as 0 <= x < 100. A nil bound leaves that side open.
type valueRange struct {
	low, high *rangeBound
	// whole is set if the range has only whole numbers, as for a count.
	whole bool
}

// rangeBound is one end of a valueRange. excluded is set if the value itself is outside the range.
type rangeBound struct {
	value
	excluded bool
}

// spanOfCount returns the range of the whole numbers from least to most. math.MaxInt as most means no upper bound.
func spanOfCount(least, most int) valueRange {
	count := func(n int) *rangeBound { return &rangeBound{value: value{n: numberOf(int64(n)).times(unit)}} }
	s := valueRange{low: count(least), whole: true}
	if most != math.MaxInt {
		s.high = count(most)
	}
	return s
}

// with returns the part of the range that is below v if order is -1, equal to v if it is 0, and above v if it is 1.
func (s valueRange) with(order int, v value) valueRange {
	b := &rangeBound{value: v, excluded: order != 0}
	if s.whole && v.n.isWhole() {
		b = &rangeBound{value: value{n: v.n.plus(numberOf(int64(order)).times(unit))}}
	}
	if order >= 0 && (s.low == nil || b.isTighter(s.low, 1)) {
		s.low = b
	}
	if order <= 0 && (s.high == nil || b.isTighter(s.high, -1)) {
		s.high = b
	}
	return s
}

// isTighter reports whether b should replace other because it allows fewer values. side is 1 for lower bounds, and -1 for upper ones.
func (b *rangeBound) isTighter(other *rangeBound, side int) bool {
	order := b.compare(other.value) * side
	return order > 0 || order == 0 && b.excluded
}

func (s valueRange) isEmpty() bool {
	if s.low == nil || s.high == nil {
		return false
	}
	order := s.low.compare(s.high.value)
	return order > 0 || order == 0 && (s.low.excluded || s.high.excluded)
}

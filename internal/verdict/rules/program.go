package rules

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// program is the expressions of one rule, ready to run on a stack machine. The code is in postfix order: "data.amount <= 100" is
// data.amount, 100, <=. It has no jumps, so its cost is bounded by its length. Code that is not empty leaves exactly one value on the
// stack.
type program struct {
	// code is the expression of require or within. when is the rule's condition, and empty if it has none.
	code, when []instruction
	// totals lists each distinct operand that sums up the earlier steps with an action, such as count.pay. previous lists each distinct
	// last.FIELD.
	totals, previous []*typesv1.Instruction
	// terms maps each total that sums an expression, such as quantity * price, to the code of that expression.
	terms map[*typesv1.Instruction][]instruction
}

// instruction is one operand or operator of a program: its stored form, with what load has worked out for running it.
type instruction struct {
	*typesv1.Instruction
	// operands is how many values the instruction takes from the stack. It is 0 for an operand.
	operands int
	values   []value // the parsed literals
	// valueIndex is the index in earlierValues.values of the total or previous value that the instruction reads.
	valueIndex int
}

// operandCounts maps every operator of typesv1.Instruction to the number of values that it takes from the stack.
var operandCounts = map[string]int{
	"has": 1, "!": 1, "neg": 1, "in": 1, "+": 2, "-": 2, "==": 2, "!=": 2, "<": 2, "<=": 2, ">": 2, ">=": 2, "&&": 2, "||": 2,
	"when": 2, "abs": 1, "round": 1, "floor": 1, "ceil": 1, "*": 2, "?:": 3,
}

// Instructions returns the instructions of a program, followed by the instructions of the expressions that it sums. The list is for
// inspection, and cannot be run.
func Instructions(code []*typesv1.Instruction) []*typesv1.Instruction {
	all := slices.Clip(code)
	for _, c := range code {
		all = append(all, termOf(c)...)
	}
	return all
}

// termOf returns the code of the expression that a sum adds up for each step, or nil if the instruction has none.
func termOf(sum *typesv1.Instruction) (code []*typesv1.Instruction) {
	for _, c := range sum.GetTerm() {
		code = append(code, &typesv1.Instruction{Op: c.GetOp(), Type: c.GetType(), Field: c.GetField(), Literals: c.GetLiterals()})
	}
	return code
}

// Unreadable describes the first rule whose program this build cannot run, or returns "" if it can run them all. A build that knows the
// program would judge steps differently, so a replica must halt at such a rule.
func Unreadable(list ...*typesv1.Rule) string {
	for _, r := range list {
		for _, c := range Instructions(r.GetProgram()) {
			if feature.OfOperation(c.GetOp()) == 0 {
				return fmt.Sprintf("a rule %.60q with an operator or name %.60q", r.GetName(), c.GetOp())
			}
		}
		if len(r.GetProgram()) > 0 && len(load(r.GetProgram()).code) == 0 {
			return fmt.Sprintf("a rule %.60q with a form of expression", r.GetName())
		}
	}
	return ""
}

// Level returns the feature level that a compiled rule needs.
func Level(r *typesv1.Rule) uint32 {
	level := uint32(feature.Rules)
	if len(r.GetForEvery()) > 0 {
		level = feature.ForEvery
	}
	for _, c := range Instructions(r.GetProgram()) {
		level = max(level, feature.OfOperation(c.GetOp()))
		if len(c.GetTerm()) > 0 {
			level = max(level, feature.Arithmetic)
		}
	}
	return level
}

// load validates stored instructions and turns them into a program. It returns an empty program if the compiler of this build cannot have
// made them.
func load(code []*typesv1.Instruction) (p program) {
	depth, second := 0, 0 // second is where the second operand of the last operator begins
	for i, c := range code {
		if depth == 1 {
			second = i
		}
		in := instruction{Instruction: c, operands: operandCounts[c.GetOp()]}
		valid := in.operands > 0 && in.operands <= depth
		switch c.GetOp() {
		case "const":
			valid = len(c.Literals) == 1
		case "data", "meta", "time", "state", "id":
			valid = true
		case "when":
			valid = valid && i == len(code)-1
		case "count", "sum", "last", "last_time":
			p.totals, in.valueIndex = internOperand(p.totals, c)
			valid = len(c.Term) == 0 || p.loadTerm(p.totals[in.valueIndex])
		case "round", "floor", "ceil":
			valid = valid && len(c.Literals) == 1 && ValidDigits(c.Literals[0])
		case "previous":
			p.previous, in.valueIndex = internOperand(p.previous, c)
			valid = true
		}
		for _, text := range c.GetLiterals() {
			v, ok := parse(c.Type, text)
			in.values, valid = append(in.values, v), valid && ok
		}
		if !valid {
			return program{}
		}
		p.code, depth = append(p.code, in), depth+1-in.operands
	}
	if depth != 1 {
		return program{}
	}
	for i, in := range p.code {
		if in.Op == "previous" {
			p.code[i].valueIndex += len(p.totals)
		}
	}
	if last := len(code) - 1; code[last].GetOp() == "when" {
		p.when, p.code = p.code[:second], p.code[second:last]
	}
	return p
}

// loadTerm adds the expression that a sum adds up to p.terms. It reports whether the expression is valid, which requires that it reads no
// earlier step.
func (p *program) loadTerm(sum *typesv1.Instruction) bool {
	term := load(termOf(sum))
	if p.terms == nil {
		p.terms = map[*typesv1.Instruction][]instruction{}
	}
	p.terms[sum] = term.code
	return len(term.code) > 0 && len(term.when)+len(term.totals)+len(term.previous) == 0
}

// ValidDigits reports whether text is a valid number of decimal places for round, floor or ceil: an integer from 0 to 18.
func ValidDigits(text string) bool {
	n, err := strconv.Atoi(text)
	return err == nil && 0 <= n && n <= fractionDigits
}

// internOperand appends operand to list unless an equal one is there. It returns the list, and the index of the operand in it.
func internOperand(list []*typesv1.Instruction, operand *typesv1.Instruction) ([]*typesv1.Instruction, int) {
	if i := slices.IndexFunc(list, func(t *typesv1.Instruction) bool { return proto.Equal(t, operand) }); i >= 0 {
		return list, i
	}
	return append(list, operand), len(list)
}

// run returns the value of require or within for a step. totals has the totals and then the previous values from the steps before it.
func (p *program) run(st *Step, totals []value) value {
	return evaluate(p.code, st, totals, nil)
}

// evaluate runs the code of an expression for a step. totals has the totals and then the previous values. If known is not nil, only
// constants and the kinds of operands that it lists, such as "meta", have a value, and all others are unknown.
func evaluate(code []instruction, st *Step, totals []value, known []string) value {
	if len(code) == 0 {
		return value{unknown: &unknownReason{}}
	}
	stack := make([]value, 0, 6)
	for i := range code {
		switch in, top := &code[i], len(stack)-1; {
		case in.operands == 0 && known != nil && in.Op != "const" && !slices.Contains(known, in.Op):
			stack = append(stack, value{unknown: &unknownReason{reason: unseen}})
		case in.operands == 0:
			stack = append(stack, in.operand(st, totals))
		case in.operands == 1:
			stack[top] = in.unary(stack[top])
		case in.operands == 2:
			stack[top-1], stack = combine(in.Op, stack[top-1], stack[top]), stack[:top]
		default:
			stack[top-2], stack = choose(stack[top-2], stack[top-1], stack[top]), stack[:top-1]
		}
	}
	return stack[0]
}

// operand returns the value of an operand instruction: a constant, something of the step, or an element of totals.
func (in *instruction) operand(st *Step, totals []value) value {
	switch in.Op {
	case "const":
		return in.values[0]
	case "data":
		return st.data(in.Field, in.Type)
	case "meta":
		return st.meta(in.Field, in.Type)
	case "time":
		return st.timeValue()
	case "state":
		return st.stateValue()
	case "id":
		return value{text: st.ID}
	}
	if in.valueIndex >= len(totals) { // a step of a backfill has no previous values
		return value{unknown: &unknownReason{reason: previousUnknown, field: in.Field}}
	}
	return totals[in.valueIndex]
}

// unary applies an operator that takes one operand to v.
func (in *instruction) unary(v value) value {
	switch {
	case in.Op == "has" && (v.unknown == nil || v.unknown.reason == malformed):
		return truth(true)
	case in.Op == "has" && (v.absent() || v.unknown.reason == noStep || v.unknown.reason == noPrevious):
		return truth(false)
	case v.unknown != nil:
		return v.unbounded()
	case in.Op == "!":
		return truth(v == truth(false))
	case in.Op == "neg":
		return value{n: v.n.negated()}
	case in.Op == "abs":
		return value{n: v.n.abs()}
	case in.Op == "in":
		return truth(slices.Contains(in.values, v))
	}
	digits, _ := in.values[0].n.divided(unit)
	return v.rounded(in.Op, int(digits.lo))
}

// choose evaluates condition ? a : b. The value that is not chosen may be unknown without affecting the result.
func choose(condition, a, b value) value {
	switch condition {
	case truth(true):
		return a
	case truth(false):
		return b
	}
	return condition.unbounded()
}

// combine applies the binary operator op to a and b. True decides ||, and false decides &&, even if the other operand is unknown.
func combine(op string, a, b value) value {
	if decides := truth(op == "||"); (op == "||" || op == "&&") && (a == decides || b == decides) {
		return decides
	}
	if a.unknown != nil || b.unknown != nil {
		return combineUnknown(op, a, b)
	}
	switch order := a.compare(b); op {
	case "+":
		return a.plus(b)
	case "-":
		return a.plus(value{n: b.n.negated()})
	case "*":
		return a.times(b)
	case "==":
		return truth(order == 0)
	case "!=":
		return truth(order != 0)
	case "<":
		return truth(order < 0)
	case "<=":
		return truth(order <= 0)
	case ">":
		return truth(order > 0)
	case ">=":
		return truth(order >= 0)
	}
	return a // op is && or ||, and neither operand decides it, so the two are equal
}

// unknownOperand is the text that stands in Finding.Values for an operand whose value is unknown.
const unknownOperand = "(unknown)"

// operandTexts returns the value of each operand of p.code but the constants, from left to right, as the texts for Finding.Values.
func (p *program) operandTexts(st *Step, totals []value) (list []string) {
	for _, in := range p.code {
		if in.operands > 0 || in.Op == "const" {
			continue
		}
		switch v := in.operand(st, totals); {
		case v.isLeftOut():
			list = append(list, leftOutOperand)
		case v.unknown != nil:
			list = append(list, unknownOperand)
		default:
			list = append(list, shortened(v.format(in.Type)))
		}
	}
	return list
}

// FalseFor reports whether a condition is false for the operand values that a finding has recorded. The condition takes its operands from
// the front of values, and rest has the values left over. fits is false if there are too few values, or one is of another type.
func FalseFor(condition []*typesv1.Instruction, values []string) (isFalse bool, rest []string, fits bool) {
	return falseFor(load(condition).code, values, func(_ *typesv1.Instruction, v value) value { return v })
}

// falseFor reports whether code is false for the operand values at the front of values, with rest and fits as in FalseFor. known maps an
// operand and its recorded value to the value to use. If the values fit, falseFor overwrites the operands in code with constants.
func falseFor(code []instruction, values []string, known func(*typesv1.Instruction, value) value) (isFalse bool, rest []string, fits bool) {
	operands, rest, fits := parseOperands(code, values)
	if !fits {
		return false, nil, false
	}
	for i, in := range code {
		if in.operands == 0 && in.Op != "const" {
			code[i] = instruction{Instruction: &typesv1.Instruction{Op: "const"}, values: []value{known(in.Instruction, operands[i])}}
		}
	}
	return evaluate(code, nil, nil, nil) == truth(false), rest, true
}

// parseOperands parses the operand values that a finding has recorded, from the front of values. operands[i] is the value of code[i] if
// that is an operand, and rest has the values left over. fits is false if there are too few values, or one is of another type.
func parseOperands(code []instruction, values []string) (operands []value, rest []string, fits bool) {
	operands = make([]value, len(code))
	for i, in := range code {
		if in.Op == "const" {
			operands[i] = in.values[0]
		}
		if in.operands > 0 || in.Op == "const" {
			continue
		}
		if len(values) == 0 {
			return nil, nil, false
		}
		v, valid := parse(in.Type, values[0])
		switch {
		case values[0] == unknownOperand:
			v = value{unknown: &unknownReason{reason: missing}}
		case values[0] == leftOutOperand:
			v = leftOutValue(in.Field, 0)
		case len(values[0]) >= maxQuoted && strings.HasSuffix(values[0], "…"):
			v = value{unknown: &unknownReason{reason: unseen}}
		case !valid:
			return nil, nil, false
		}
		operands[i], values = v, values[1:]
	}
	return operands, values, true
}

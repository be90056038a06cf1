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

// program is an expression in postfix order. It has no jumps, so its cost is bounded by its length.
type program struct {
	// code is require or within. when is empty for a rule without that condition.
	code, when []instruction
	// totals has each distinct operand that depends on the earlier steps with an action, and previous each distinct last.FIELD.
	totals, previous []*typesv1.Instruction
	// terms has the code of each total that sums an expression.
	terms map[*typesv1.Instruction][]instruction
}

type instruction struct {
	*typesv1.Instruction
	// operands is how many values it takes from the stack.
	operands int
	values   []value // the literals
	// total is the place of the operand in memory.values.
	total int
}

// operandCounts has every operator; see typesv1.Instruction.
var operandCounts = map[string]int{
	"has": 1, "!": 1, "neg": 1, "in": 1, "+": 2, "-": 2, "==": 2, "!=": 2, "<": 2, "<=": 2, ">": 2, ">=": 2, "&&": 2, "||": 2,
	"when": 2, "abs": 1, "round": 1, "floor": 1, "ceil": 1, "*": 2, "?:": 3,
}

// Instructions returns a program with the terms of its sums, in no useful order.
func Instructions(code []*typesv1.Instruction) []*typesv1.Instruction {
	all := slices.Clip(code)
	for _, c := range code {
		all = append(all, termOf(c)...)
	}
	return all
}

// termOf returns the term of a sum as a program.
func termOf(sum *typesv1.Instruction) (code []*typesv1.Instruction) {
	for _, c := range sum.GetTerm() {
		code = append(code, &typesv1.Instruction{Op: c.GetOp(), Type: c.GetType(), Field: c.GetField(), Literals: c.GetLiterals()})
	}
	return code
}

// Unreadable returns what this build does not know in the programs of rules, or "" if it can run them. A build that knows
// it would judge steps differently, so a replica must halt at such a rule.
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

// load prepares stored instructions. It returns an empty program if the compiler of this build cannot have made them.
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
			p.totals, in.total = including(p.totals, c)
			valid = len(c.Term) == 0 || p.loadTerm(p.totals[in.total])
		case "round", "floor", "ceil":
			valid = valid && len(c.Literals) == 1 && ValidDigits(c.Literals[0])
		case "previous":
			p.previous, in.total = including(p.previous, c)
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
			p.code[i].total += len(p.totals)
		}
	}
	if last := len(code) - 1; code[last].GetOp() == "when" {
		p.when, p.code = p.code[:second], p.code[second:last]
	}
	return p
}

// loadTerm prepares the term of a sum, and reports whether it is valid.
func (p *program) loadTerm(sum *typesv1.Instruction) bool {
	term := load(termOf(sum))
	if p.terms == nil {
		p.terms = map[*typesv1.Instruction][]instruction{}
	}
	p.terms[sum] = term.code
	return len(term.code) > 0 && len(term.when)+len(term.totals)+len(term.previous) == 0
}

// ValidDigits reports whether a rounding can keep that many digits after the point.
func ValidDigits(text string) bool {
	n, err := strconv.Atoi(text)
	return err == nil && 0 <= n && n <= fractionDigits
}

// including returns a list that has an operand, and its place there.
func including(list []*typesv1.Instruction, operand *typesv1.Instruction) ([]*typesv1.Instruction, int) {
	if i := slices.IndexFunc(list, func(t *typesv1.Instruction) bool { return proto.Equal(t, operand) }); i >= 0 {
		return list, i
	}
	return append(list, operand), len(list)
}

// run returns the value of require or within for a step, given the totals of the steps before it.
func (p *program) run(st *Step, totals []value) value {
	return evaluate(p.code, st, totals, nil)
}

// evaluate returns the value of an expression. Unless known is nil, it has the only names that have a value.
func evaluate(code []instruction, st *Step, totals []value, known []string) value {
	if len(code) == 0 {
		return value{unknown: &cause{}}
	}
	stack := make([]value, 0, 6)
	for i := range code {
		switch in, top := &code[i], len(stack)-1; {
		case in.operands == 0 && known != nil && in.Op != "const" && !slices.Contains(known, in.Op):
			stack = append(stack, value{unknown: &cause{reason: unseen}})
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
	if in.total >= len(totals) { // an existing row has no previous values
		return value{unknown: &cause{reason: previousUnknown, field: in.Field}}
	}
	return totals[in.total]
}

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

// choose is the operator ?:. It does not matter whether the other value is known.
func choose(condition, a, b value) value {
	switch condition {
	case truth(true):
		return a
	case truth(false):
		return b
	}
	return condition.unbounded()
}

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
	return a // of && and ||, where neither decides
}

// unknownOperand stands for an operand without a value in a finding.
const unknownOperand = "(unknown)"

// operands returns the field values of a finding.
func (p *program) operands(st *Step, totals []value) (list []string) {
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

// FalseFor reports whether a condition is false if its operands have the first values of a finding, and returns the other values.
// fits is false if there are too few values, or one is of another type.
func FalseFor(condition []*typesv1.Instruction, values []string) (isFalse bool, rest []string, fits bool) {
	return falseFor(load(condition).code, values, func(_ *typesv1.Instruction, v value) value { return v })
}

// falseFor is FalseFor for code that it may change. known returns what is known of an operand with a value.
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

// parseOperands returns the value of each operand of some code at its place, from the first values of a finding.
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
			v = value{unknown: &cause{reason: missing}}
		case values[0] == leftOutOperand:
			v = leftOutValue(in.Field, 0)
		case len(values[0]) >= maxQuoted && strings.HasSuffix(values[0], "…"):
			v = value{unknown: &cause{reason: unseen}}
		case !valid:
			return nil, nil, false
		}
		operands[i], values = v, values[1:]
	}
	return operands, values, true
}

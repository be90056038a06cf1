package rules

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file turns compiled programs back into the text of expressions, for explanations and for the linter.

// exprText is the text of an expression or of a part of it, such as "a + b". loose says how loosely its outermost operator binds, which
// decides whether it needs parentheses.
type exprText struct {
	text  string
	loose int
}

// looseness ranks the infix operators from the one that binds most tightly. Operands, functions and prefix operators have 0.
var looseness = map[string]int{"*": 1, "+": 2, "-": 2, "in": 3, "==": 3, "!=": 3, "<": 3, "<=": 3, ">": 3, ">=": 3, "&&": 4, "||": 5, "?:": 6}

// parenthesized returns the text, in parentheses if its outermost operator binds more loosely than loose.
func (t exprText) parenthesized(loose int) string {
	if t.loose > loose {
		return "(" + t.text + ")"
	}
	return t.text
}

// write formats postfix code, which must not be empty, as an infix expression. It calls operand for the text of each operand, from left to
// right.
func write(code []instruction, operand func(*instruction) string) exprText {
	var stack []exprText
	for _, in := range code {
		var text string
		args, loose := stack[len(stack)-in.operands:], looseness[in.Op]
		switch {
		case in.operands == 0:
			text = operand(&in)
		case in.Op == "has":
			text = "has(" + strings.Replace(args[0].text, unknownOperand, "nothing", 1) + ")"
		case in.Op == "abs", in.Op == "round", in.Op == "floor", in.Op == "ceil":
			text = "math." + in.Op + "(" + args[0].text + digitsOf(&in) + ")"
		case in.Op == "in":
			text = args[0].parenthesized(loose) + " in [" + literals(in.Type, in.Literals) + "]"
		case in.operands == 1:
			text = strings.Replace(in.Op, "neg", "-", 1) + args[0].parenthesized(0)
		case in.operands == 2:
			text = args[0].parenthesized(loose) + " " + in.Op + " " + args[1].parenthesized(loose-1)
		default:
			text = args[0].parenthesized(loose-1) + " ? " + args[1].parenthesized(loose-1) + " : " + args[2].text
		}
		stack = append(stack[:len(stack)-in.operands], exprText{text, loose})
	}
	return stack[0]
}

// digitsOf formats the second argument of round, floor or ceil, such as ", 2". It returns "" for the default of 0 digits.
func digitsOf(in *instruction) string {
	if len(in.Literals) == 0 || in.Literals[0] == "0" {
		return ""
	}
	return ", " + in.Literals[0]
}

// withValues formats the expression with the values of a finding in place of its operands, such as "30 + 20.01 <= 50". ok is false if the
// number of values does not match.
func (p *program) withValues(values []string) (text string, ok bool) {
	if len(p.code) == 0 {
		return "", false
	}
	enough := true
	filled := write(p.code, func(in *instruction) string {
		if in.Op == "const" {
			return literals(in.Type, in.Literals)
		}
		if len(values) == 0 {
			enough = false
			return ""
		}
		first := values[:1]
		values = values[1:]
		return literals(in.Type, first)
	})
	return filled.text, enough && len(values) == 0
}

// workedOut computes both sides of each comparison that contains a product, for the values of a finding. It formats them as the end of a
// sentence, such as " (59.97 == 60)", or returns "" if there are none. A reader can work out the other comparisons unaided.
func (p *program) workedOut(values []string) string {
	filled := slices.Clone(p.code)
	if _, _, fits := falseFor(filled, values, func(_ *typesv1.Instruction, v value) value { return v }); !fits {
		return ""
	}
	multiplies := func(in instruction) bool { return in.Op == "*" }
	hasTime := func(in instruction) bool {
		return in.Type == typesv1.DataType_DATA_TYPE_TIME || in.Type == typesv1.DataType_DATA_TYPE_DURATION
	}
	var comparisons []string
	for end, in := range p.code {
		if in.operands != 2 || looseness[in.Op] != looseness["=="] {
			continue
		}
		second := expressionStart(p.code[:end])
		first := expressionStart(p.code[:second])
		sides := p.code[first:end]
		if !slices.ContainsFunc(sides, multiplies) || slices.ContainsFunc(sides, hasTime) || !isNumber(treeOf(p.code[first:second])) {
			continue
		}
		a, b := evaluate(filled[first:second], nil, nil, nil), evaluate(filled[second:end], nil, nil, nil)
		if a.unknown == nil && b.unknown == nil {
			comparisons = append(comparisons, a.n.decimal()+" "+in.Op+" "+b.n.decimal())
		}
	}
	if len(comparisons) == 0 {
		return ""
	}
	return " (" + strings.Join(comparisons, ", ") + ")"
}

// isNumber reports whether an expression, which must have no times or durations, has a number as its result.
func isNumber(n *exprNode) bool {
	switch n.Op {
	case "+", "-", "*", "neg", "abs":
		return true
	case "?:":
		return isNumber(n.args[1])
	}
	return n.Op != "in" && n.Type == typesv1.DataType_DATA_TYPE_NUMBER
}

// literals formats values of type t as a rule would have them, separated by commas. Texts are quoted, except for the placeholders of
// unknown and left-out operands.
func literals(t typesv1.DataType, values []string) string {
	values = slices.Clone(values)
	for i, v := range values {
		if t == typesv1.DataType_DATA_TYPE_TEXT && v != unknownOperand && v != leftOutOperand {
			values[i] = strconv.Quote(v)
		}
	}
	return strings.Join(values, ", ")
}

var (
	identifier = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	keywords   = []string{"in", "true", "false", "null"}
)

// source formats an operand as it is written in a rule, such as sum.pay.amount.
func (in *instruction) source() string {
	switch {
	case in.Op == "previous":
		return LastSource(in.Field)
	case len(in.Term) > 0:
		return "sum(" + strconv.Quote(in.Action) + ", " + write(load(termOf(in.Instruction)).code, (*instruction).source).text + ")"
	case in.Op == "last_time":
		return Path("last", in.Action, "time")
	case in.Op != "const":
		return Path(in.Op, in.Action, in.Field)
	case in.Type == typesv1.DataType_DATA_TYPE_DURATION:
		return "duration(" + strconv.Quote(in.Literals[0]) + ")"
	case in.Type == typesv1.DataType_DATA_TYPE_TIME:
		return "timestamp(" + strconv.Quote(in.Literals[0]) + ")"
	}
	return literals(in.Type, in.Literals)
}

// LastSource formats the previous value of a field as it is written in a rule, such as last.balance.
func LastSource(field string) string { return Path("last", field) }

// Path formats an operand as it is written in a rule: text, followed by each name that is not empty. A name that is no identifier goes in
// brackets, as in data["unit price"].
func Path(text string, names ...string) string {
	for _, name := range names {
		switch {
		case name == "":
		case identifier.MatchString(name) && !slices.Contains(keywords, name):
			text += "." + name
		default:
			text += "[" + strconv.Quote(name) + "]"
		}
	}
	return text
}

package compile

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// dataType is the type of a field or of an expression: text, number, time, duration or bool.
type dataType = typesv1.DataType

const (
	text     = typesv1.DataType_DATA_TYPE_TEXT
	number   = typesv1.DataType_DATA_TYPE_NUMBER
	instant  = typesv1.DataType_DATA_TYPE_TIME
	duration = typesv1.DataType_DATA_TYPE_DURATION
	boolean  = typesv1.DataType_DATA_TYPE_BOOL

	languageHint = "rules have + - *, comparisons, && || !, ? :, in [...], has(), sum(), math.abs(), math.round(), math.floor(), math.ceil(), duration() and timestamp()"
	durationHint = `write a duration like duration("5m")`
	timeHint     = `write a time like timestamp("2026-03-14T09:00:00Z")`
)

var typeNames = map[dataType]string{text: "a text", number: "a number", instant: "a time", duration: "a duration", boolean: "a bool"}

// expression emits the code of e, and returns its type.
func (c *compiler) expression(e ast.Expr) (dataType, error) {
	if e.Kind() != ast.CallKind || isLiteral(e) || e.AsCall().FunctionName() == operators.Index {
		in, err := c.operand(e)
		if err != nil {
			return 0, err
		}
		c.emit(in)
		return in.Type, nil
	}
	name, args := e.AsCall().FunctionName(), e.AsCall().Args()
	switch sign, _ := operators.FindReverse(name); name {
	case operators.Has:
		return boolean, c.has(e.AsCall())
	case operators.In:
		return boolean, c.in(args[0], args[1])
	case operators.LogicalNot:
		return c.unary("!", sign, args[0], boolean)
	case operators.Negate:
		return c.unary("neg", sign, args[0], number, duration)
	case operators.LogicalAnd, operators.LogicalOr:
		return boolean, c.logical(sign, args)
	case operators.Add, operators.Subtract, operators.Multiply:
		return c.binary(sign, args[0], args[1])
	case operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals, operators.Greater, operators.GreaterEquals:
		return c.binary(sign, args[0], args[1])
	case operators.Divide:
		return 0, c.fail("write a / 100 as a * 0.01, or a / b == c as a == c * b", "uses /, which rules do not have")
	case operators.Modulo:
		return 0, c.fail("let the program send the result as a field", "uses %s, which rules do not have", sign)
	case operators.Conditional:
		return c.conditional(args[0], args[1], args[2])
	case "abs":
		return c.abs(e.AsCall())
	case "round", "floor", "ceil":
		return number, c.rounding(name, e.AsCall())
	case "sum":
		return c.sumOf(e.AsCall())
	case "min", "max", "least", "greatest":
		return 0, c.fail("write (a < b ? a : b) for the lesser value, and (a > b ? a : b) for the greater", "calls the unknown function %q", name)
	case "all", "exists":
		return 0, c.fail("to check each key, name its field under for_every", "calls the unknown function %q", name)
	}
	if form, ok := operandForms[name]; ok {
		return 0, c.fail("write "+form, "calls %s, which is not a function", name)
	}
	return 0, c.fail(languageHint, "calls the unknown function %.60q", name)
}

// typed emits the code of e, an operand of the operator or function sign, and returns its type. It fails unless that is one of the types in
// want.
func (c *compiler) typed(sign string, e ast.Expr, want ...dataType) (dataType, error) {
	t, err := c.expression(e)
	if err == nil && !slices.Contains(want, t) {
		err = c.fail(sign+" needs "+typeNames[want[0]], "applies %s to %s, which is %s", sign, c.show(e), typeNames[t])
	}
	return t, err
}

func (c *compiler) unary(op, sign string, e ast.Expr, want ...dataType) (dataType, error) {
	t, err := c.typed(sign, e, want...)
	c.emit(&typesv1.Instruction{Op: op})
	return t, err
}

func (c *compiler) logical(op string, args []ast.Expr) error {
	for i, e := range args {
		if _, err := c.typed(op, e, boolean); err != nil {
			return err
		}
		if i > 0 {
			c.emit(&typesv1.Instruction{Op: op})
		}
	}
	return nil
}

// conditional emits condition ? a : b. Both values are evaluated, since programs have no jumps.
func (c *compiler) conditional(condition, a, b ast.Expr) (dataType, error) {
	if _, err := c.typed("?", condition, boolean); err != nil {
		return 0, err
	}
	first, err := c.expression(a)
	if err != nil {
		return 0, err
	}
	second, err := c.expression(b)
	if err != nil {
		return 0, err
	}
	if first != second {
		return 0, c.fail("give both the same type; ?: binds last, so write x == (c ? a : b) with brackets",
			"chooses between %s, %s, and %s, %s", c.show(a), typeNames[first], c.show(b), typeNames[second])
	}
	c.emit(&typesv1.Instruction{Op: "?:"})
	return first, nil
}

// arithmetic has the result type of +, - and * for each allowed pair of operand types.
var arithmetic = map[string]map[[2]dataType]dataType{
	"+": {{number, number}: number, {duration, duration}: duration, {instant, duration}: instant, {duration, instant}: instant},
	"-": {{number, number}: number, {duration, duration}: duration, {instant, duration}: instant, {instant, instant}: duration},
	"*": {{number, number}: number, {duration, number}: duration, {number, duration}: duration},
}

func (c *compiler) binary(op string, left, right ast.Expr) (dataType, error) {
	a, err := c.expression(left)
	if err != nil {
		return 0, err
	}
	b, err := c.expression(right)
	if err != nil {
		return 0, err
	}
	result, ok := boolean, a == b && (a != boolean || op == "==" || op == "!=")
	if results := arithmetic[op]; results != nil {
		result, ok = results[[2]dataType{a, b}]
	}
	if !ok {
		return 0, c.typeMismatch(op, left, right, a, b)
	}
	c.emit(&typesv1.Instruction{Op: op})
	return result, nil
}

// typeMismatch returns the error for operands whose types a and b do not fit an operator.
func (c *compiler) typeMismatch(op string, left, right ast.Expr, a, b dataType) error {
	hint, wanted := "check the types under data", a
	if isLiteral(left) {
		wanted = b
	}
	switch {
	case a == boolean && (op[0] == '<' || op[0] == '>'):
		hint = "write a < b < c as a < b && b < c"
	case op == "*":
		hint = "multiply a number or a duration by a number"
	case a == b || left.Kind() != ast.LiteralKind && right.Kind() != ast.LiteralKind:
	case wanted == duration || wanted == instant && arithmetic[op] != nil:
		hint = durationHint
	case wanted == instant:
		hint = timeHint
	case wanted == text:
		hint += ", or put the value in quotes"
	case a == text || b == text:
		hint += ", or remove the quotes"
	}
	return c.fail(hint, "applies %s to %s, %s, and %s, %s", op, c.show(left), typeNames[a], c.show(right), typeNames[b])
}

func (c *compiler) has(call ast.CallExpr) error {
	if len(call.Args()) == 1 && !call.IsMemberFunction() {
		if _, err := c.expression(call.Args()[0]); err != nil {
			return err
		}
		switch c.code[len(c.code)-1].Op {
		case "data", "meta", "last", "last_time", "previous":
			c.emit(&typesv1.Instruction{Op: "has"})
			return nil
		}
	}
	return c.fail("write has(data.FIELD), has(meta.FIELD), has(last.FIELD) or has(last.ACTION.FIELD)", "applies has to something else than one field")
}

func (c *compiler) in(e, list ast.Expr) error {
	t, err := c.expression(e)
	if err != nil {
		return err
	}
	elements := list.AsList().Elements()
	if len(elements) == 0 || slices.ContainsFunc(elements, func(e ast.Expr) bool { return !isLiteral(e) }) {
		return c.fail(`write for example in ["card", "bank"]`, "needs a list of constants after in, not %s", c.show(list))
	}
	in := &typesv1.Instruction{Op: "in", Type: t}
	for _, element := range elements {
		v, err := c.literal(element)
		if err != nil {
			return err
		}
		if v.Type != t {
			return c.typeMismatch("in", e, element, t, v.Type)
		}
		in.Literals = append(in.Literals, v.Literals...)
	}
	c.emit(in)
	return nil
}

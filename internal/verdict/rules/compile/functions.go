package compile

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// isOfMath reports whether a call has the form math.f(x), as in CEL's math library, or just f(x).
func isOfMath(call ast.CallExpr) bool {
	return !call.IsMemberFunction() || call.Target().AsIdent() == "math"
}

// abs emits math.abs(x).
func (c *compiler) abs(call ast.CallExpr) (dataType, error) {
	if len(call.Args()) != 1 || !isOfMath(call) {
		return 0, c.fail("write math.abs(a - b)", "applies abs to something else than one value")
	}
	return c.unary("abs", "math.abs", call.Args()[0], number, duration)
}

// rounding emits math.round(x), math.floor(x) or math.ceil(x). A second argument says how many digits stay after the point.
func (c *compiler) rounding(name string, call ast.CallExpr) error {
	args, digits := call.Args(), "0"
	if len(args) == 2 {
		digits, _ = c.numeral(args[1])
	}
	argsFit := len(args) == 1 || len(args) == 2
	if !argsFit || !isOfMath(call) || !rules.ValidDigits(digits) {
		return c.fail("write math."+name+"(x), or math."+name+"(x, 2) for cents", "needs a value for %s, and perhaps a number of digits from 0 to 18", name)
	}
	_, err := c.typed("math."+name, args[0], number)
	c.emit(&typesv1.Instruction{Op: name, Type: number, Literals: []string{digits}})
	return err
}

const sumHint = "write sum.ACTION.FIELD, or sum(ACTION, data.price * data.quantity)"

// sumOf emits sum(ACTION, TERM), which adds up TERM over the earlier steps with the action. Within TERM, data and time refer to each of
// these steps.
func (c *compiler) sumOf(call ast.CallExpr) (dataType, error) {
	if len(call.Args()) != 2 || call.IsMemberFunction() {
		return 0, c.fail(sumHint, "calls sum without an action and a value")
	}
	action := call.Args()[0].AsIdent()
	if quoted, isText := call.Args()[0].AsLiteral().(types.String); isText {
		action = string(quoted)
	}
	if action == "" {
		return 0, c.fail(`write an action with other signs than letters, digits and _ like sum("add-line", data.price)`, "sums over %s", c.show(call.Args()[0]))
	}
	if !slices.Contains(c.actions, action) {
		return 0, c.fail(wording.Instead(action, c.actions), "has the unknown action %.60q", action)
	}
	inner := *c
	inner.code, inner.atInit = nil, false
	t, err := inner.typed("sum", call.Args()[1], number, duration)
	if err != nil {
		return 0, err
	}
	if reads(inner.code, "count", "sum", "last", "last_time", "previous", "state", "id") {
		return 0, c.fail("use only data, meta and time within it", "sums %s, which reads other steps or the state", c.show(call.Args()[1]))
	}
	c.nodes = inner.nodes
	sum := &typesv1.Instruction{Op: "sum", Type: t, Action: action}
	for _, in := range inner.code {
		sum.Term = append(sum.Term, &typesv1.TermInstruction{Op: in.Op, Type: in.Type, Field: in.Field, Literals: in.Literals})
	}
	c.emit(sum)
	return t, nil
}

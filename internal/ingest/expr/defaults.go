package expr

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"
)

// Webhooks and databases clear a field with null, but CEL's orValue and or take their default only for an absent field. Here they take
// it for null too. The question mark keeps its meaning, so e.?x.hasValue() is true for null.

// The names of the calls in which null takes the default. No expression can have them.
const (
	nullOr      = "@or"
	nullOrValue = "@orValue"
)

var nullAware = map[string]string{"or": nullOr, "orValue": nullOrValue}

// withNullDefaults returns a copy of an expression in which the calls with a default have their names from nullAware. Two kinds of call
// keep CEL's meaning, since their author has thought of null: a test for it, as in e.?x.orValue("absent") == null, and a lookup in a
// table that the expression writes out, as in {"test": null}[?e.kind].orValue(e.kind).
func withNullDefaults(tree *ast.AST) *ast.AST {
	tree = ast.Copy(tree)
	tested := map[int64]bool{}
	ast.PreOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		call := e.AsCall()
		if tested[e.ID()] || testsForNull(call) {
			for _, source := range valueSources(call) {
				tested[source.ID()] = true
			}
		}
		if name := nullAware[call.FunctionName()]; name != "" && !tested[e.ID()] && !looksUpInTable(call.Target()) {
			e.SetKindCase(ast.NewExprFactory().NewMemberCall(e.ID(), name, call.Target(), call.Args()...))
		}
	}))
	return tree
}

// testsForNull reports whether a call compares something with the constant null, by ==, != or in.
func testsForNull(call ast.CallExpr) bool {
	isNull := func(e ast.Expr) bool { return literalOf(e) == types.NullValue }
	switch call.FunctionName() {
	case operators.Equals, operators.NotEquals:
		return slices.ContainsFunc(call.Args(), isNull)
	case operators.In:
		return slices.ContainsFunc(call.Args()[1].AsList().Elements(), isNull)
	}
	return false
}

// valueSources returns the operands whose null a call would compare or pass on.
func valueSources(call ast.CallExpr) []ast.Expr {
	switch call.FunctionName() {
	case "or", "orValue", "value":
		return append([]ast.Expr{call.Target()}, call.Args()...)
	case operators.Conditional:
		return call.Args()[1:]
	}
	if testsForNull(call) {
		return call.Args()
	}
	return nil
}

func looksUpInTable(e ast.Expr) bool {
	call := e.AsCall()
	return call.FunctionName() == operators.OptIndex && slices.Contains([]ast.ExprKind{ast.MapKind, ast.ListKind}, call.Args()[0].Kind())
}

// takingDefaults gives the calls that withNullDefaults has renamed their meaning.
func takingDefaults(node interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	call, ok := node.(interpreter.InterpretableCall)
	if !ok || call.Function() != nullOr && call.Function() != nullOrValue {
		return node, nil
	}
	return &defaultCall{id: call.ID(), optional: call.Args()[0], otherwise: call.Args()[1], unwraps: call.Function() == nullOrValue}, nil
}

// defaultCall is optional.or(otherwise), or with unwraps optional.orValue(otherwise).
type defaultCall struct {
	id                  int64
	optional, otherwise interpreter.InterpretableV2
	unwraps             bool
}

// ID implements interpreter.Interpretable.
func (c *defaultCall) ID() int64 { return c.id }

// Eval implements interpreter.Interpretable.
func (c *defaultCall) Eval(a interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(a, c.Exec)
}

// Exec implements interpreter.InterpretableV2.
func (c *defaultCall) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	v := c.optional.Exec(frame)
	found, ok := v.(*types.Optional)
	switch {
	case !ok:
		return types.MaybeNoSuchOverloadErr(v)
	case !found.HasValue():
		return c.otherwise.Exec(frame)
	case found.GetValue() == types.NullValue && !recordOf(frame).Floating:
		// If or finds nothing else, the null stays, so that hasValue and value still see it.
		other := c.otherwise.Exec(frame)
		if second, ok := other.(*types.Optional); c.unwraps || !ok || second.HasValue() {
			return other
		}
	case c.unwraps:
		return found.GetValue()
	}
	return found
}

package expr

import (
	"fmt"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/parser"
)

// A Term is a part of a condition. It joins other terms, or has a Condition. It has neither if it cannot stand alone, as with a macro.
type Term struct {
	// All has the terms that && joins, and Any the terms that || joins.
	All, Any  []*Term
	Condition *Expr
	// Subject is set if the Condition says, by == or in, that it has one of the Values. These are texts, or with Numbers whole numbers.
	Subject *Expr
	Values  []string
	Numbers bool
}

// Terms takes a Condition apart.
func (x *Expr) Terms() *Term { return x.termOf(x.tree.Expr()) }

func (x *Expr) termOf(e ast.Expr) *Term {
	var subject ast.Expr
	var constants []ast.Expr
	switch args := e.AsCall().Args(); e.AsCall().FunctionName() {
	case operators.LogicalAnd:
		return &Term{All: []*Term{x.termOf(args[0]), x.termOf(args[1])}}
	case operators.LogicalOr:
		return &Term{Any: []*Term{x.termOf(args[0]), x.termOf(args[1])}}
	case operators.Equals:
		subject, constants = args[0], args[1:]
		if literalOf(subject) != nil {
			subject, constants = args[1], args[:1]
		}
	case operators.In:
		subject, constants = args[0], args[1].AsList().Elements()
	}
	t := &Term{Condition: x.part(e, Condition)}
	for _, c := range constants {
		switch value := literalOf(c).(type) {
		case types.String:
			t.Values = append(t.Values, string(value))
		case types.Int:
			t.Values, t.Numbers = append(t.Values, fmt.Sprint(int64(value))), true
		}
	}
	if len(t.Values) > 0 && len(t.Values) == len(constants) {
		t.Subject = x.part(subject, Text)
	}
	return t
}

// part compiles a part of the expression. It returns nil if that cannot stand alone.
func (x *Expr) part(e ast.Expr, want Result) *Expr {
	text, err := parser.Unparse(e, x.tree.SourceInfo())
	if err != nil {
		return nil
	}
	part, err := CompileWithItem(text, want)
	if err != nil {
		return nil
	}
	return part
}

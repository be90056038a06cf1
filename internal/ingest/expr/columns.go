package expr

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// A Column is a field of e.before or e.after that an expression names.
type Column struct {
	Name string
	// Before is set for e.before.
	Before bool
	// Asked is set if the expression asks whether the column is there, with has, in or a question mark.
	Asked bool
	// InUpdates is set unless e.op keeps an update from this part of the expression.
	InUpdates bool
}

// Columns returns each mention of a column, for a record that is the change of a row.
func (x *Expr) Columns() (columns []Column) {
	var visit func(e ast.NavigableExpr, inUpdates bool)
	visit = func(e ast.NavigableExpr, inUpdates bool) {
		if c, ok := columnOf(e); ok {
			c.InUpdates = inUpdates
			columns = append(columns, c)
			return
		}
		inUpdates = inUpdates && ofUpdate(e) == unsure
		children := e.Children()
		for i, child := range children {
			passedBy := e.AsCall().FunctionName() == operators.Conditional && i > 0 && ofUpdate(children[0]) == answerOf(i == 2)
			visit(child, inUpdates && !passedBy)
		}
	}
	visit(ast.NavigateAST(x.tree), true)
	return columns
}

// ExcludesUpdates reports whether a Condition is false for every update.
func (x *Expr) ExcludesUpdates() bool { return ofUpdate(x.tree.Expr()) == no }

func columnOf(e ast.Expr) (c Column, ok bool) {
	row, name := selection(e)
	c.Asked = asks(e)
	if call := e.AsCall(); call.FunctionName() == operators.In {
		if text, isText := literalOf(call.Args()[0]).(types.String); isText {
			row, name, c.Asked = call.Args()[1], string(text), true
		}
	}
	if row == nil {
		return c, false
	}
	record, side := selection(row)
	if record == nil || record.AsIdent() != variable || side != "before" && side != "after" {
		return c, false
	}
	return Column{Name: name, Before: side == "before", Asked: c.Asked || asks(row)}, true
}

// asks reports whether a selection does without its key.
func asks(e ast.Expr) bool {
	name := e.AsCall().FunctionName()
	return name == operators.OptSelect || name == operators.OptIndex || e.Kind() == ast.SelectKind && e.AsSelect().IsTestOnly()
}

// ofUpdate returns yes or no if e.op being "u" decides a condition, and otherwise unsure.
func ofUpdate(e ast.Expr) answer {
	opposite := map[answer]answer{yes: no, no: yes, unsure: unsure}
	switch args := e.AsCall().Args(); e.AsCall().FunctionName() {
	case operators.LogicalNot:
		return opposite[ofUpdate(args[0])]
	case operators.LogicalAnd:
		return both(ofUpdate(args[0]), ofUpdate(args[1]))
	case operators.LogicalOr:
		return opposite[both(opposite[ofUpdate(args[0])], opposite[ofUpdate(args[1])])]
	case operators.Equals:
		return min(updateAmong(args[0], args[1:]), updateAmong(args[1], args[:1]))
	case operators.NotEquals:
		return opposite[min(updateAmong(args[0], args[1:]), updateAmong(args[1], args[:1]))]
	case operators.In:
		if args[1].Kind() == ast.ListKind {
			return updateAmong(args[0], args[1].AsList().Elements())
		}
	}
	return unsure
}

func both(a, b answer) answer {
	if a == no || b == no {
		return no
	}
	return max(a, b)
}

// updateAmong is unsure unless e is e.op, and is compared with constants.
func updateAmong(e ast.Expr, constants []ast.Expr) answer {
	if keys, ok := keysOf(e); !ok || !slices.Equal(keys, []string{"op"}) || slices.ContainsFunc(constants, func(c ast.Expr) bool { return literalOf(c) == nil }) {
		return unsure
	}
	return answerOf(slices.ContainsFunc(constants, func(c ast.Expr) bool { return literalOf(c) == types.String("u") }))
}

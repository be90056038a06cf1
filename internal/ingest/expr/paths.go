package expr

import (
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// Paths returns the keys of each field that the expression reads or asks for, without the objects on the way to it.
func (x *Expr) Paths() [][]string { return x.paths }

// pathsOf returns the paths from a variable. Only an item can be a value by itself, with an empty path.
func pathsOf(root ast.Expr, name string) (paths [][]string) {
	onTheWay := map[int64]bool{}
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		var keys []string
		at := e
		for from, key := selection(at); from != nil && !onTheWay[e.ID()]; from, key = selection(at) {
			keys, at, onTheWay[from.ID()] = append([]string{key}, keys...), from, true
		}
		isValue := len(keys) > 0 || name == itemVariable && !onTheWay[e.ID()]
		if isValue && at.Kind() == ast.IdentKind && at.AsIdent() == name {
			paths = append(paths, keys)
		}
	}))
	return paths
}

// selection returns the object and the constant key that e selects in any way, or nil.
func selection(e ast.Expr) (from ast.Expr, key string) {
	if e.Kind() == ast.SelectKind {
		return e.AsSelect().Operand(), e.AsSelect().FieldName()
	}
	switch call := e.AsCall(); call.FunctionName() {
	case operators.Index, operators.OptIndex, operators.OptSelect:
		if text, ok := literalOf(call.Args()[1]).(types.String); ok {
			return call.Args()[0], string(text)
		}
	}
	return nil, ""
}

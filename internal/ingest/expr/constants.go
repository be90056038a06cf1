package expr

import (
	"cmp"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/parser"
)

// Results returns the constant texts that the expression may have as its value: itself, the branches of a choice, the values
// of a table of codes, and a default.
func (x *Expr) Results() []string { return resultsOf(x.tree.Expr()) }

func resultsOf(e ast.Expr) (texts []string) {
	if text, ok := literalOf(e).(types.String); ok {
		return []string{string(text)}
	}
	if e.Kind() != ast.CallKind {
		return nil
	}
	var branches []ast.Expr
	switch call := e.AsCall(); call.FunctionName() {
	case operators.Conditional:
		branches = call.Args()[1:]
	case "orValue":
		branches = []ast.Expr{call.Target(), call.Args()[0]}
	case operators.Index, operators.OptIndex:
		switch table := call.Args()[0]; table.Kind() {
		case ast.ListKind:
			branches = table.AsList().Elements()
		case ast.MapKind:
			for _, entry := range table.AsMap().Entries() {
				branches = append(branches, entry.AsMapEntry().Value())
			}
		}
	}
	for _, branch := range branches {
		texts = append(texts, resultsOf(branch)...)
	}
	return texts
}

// A Comparison is a constant text that a condition compares something with.
type Comparison struct {
	Text string
	// Excludes means that the condition asks for any other text.
	Excludes bool
}

// ComparisonsWith returns the constant texts that a condition compares with another expression, by ==, != or in.
func (x *Expr) ComparisonsWith(other *Expr) []Comparison {
	return x.comparisons(other.spelling(other.tree.Expr()))
}

// ComparisonsWithField is ComparisonsWith for the field with some keys.
func (x *Expr) ComparisonsWithField(keys ...string) []Comparison { return x.comparisons(NameOf(keys)) }

func (x *Expr) comparisons(subject string) (found []Comparison) {
	var visit func(e ast.Expr, negated bool)
	visit = func(e ast.Expr, negated bool) {
		if e.Kind() != ast.CallKind {
			return
		}
		args := e.AsCall().Args()
		switch operator := e.AsCall().FunctionName(); operator {
		case operators.LogicalNot, operators.LogicalAnd, operators.LogicalOr, operators.Conditional:
			for _, arg := range args {
				visit(arg, negated != (operator == operators.LogicalNot))
			}
		case operators.Equals, operators.NotEquals, operators.In:
			for i, arg := range args {
				if subject == "" || x.spelling(arg) != subject {
					continue
				}
				constants := args[1-i : 2-i]
				if constants[0].Kind() == ast.ListKind {
					constants = constants[0].AsList().Elements()
				}
				for _, c := range constants {
					if text, ok := literalOf(c).(types.String); ok {
						found = append(found, Comparison{string(text), negated != (operator == operators.NotEquals)})
					}
				}
			}
		}
	}
	visit(x.tree.Expr(), false)
	return found
}

// spelling writes a part of the expression so that equal parts have equal texts. It is empty for one with a macro.
func (x *Expr) spelling(e ast.Expr) string {
	if f := fieldOf(e); f != nil {
		return NameOf(f.keys)
	}
	text, _ := parser.Unparse(e, x.tree.SourceInfo())
	return text
}

// Constant returns the text that the expression is, if it is one.
func (x *Expr) Constant() (text string, ok bool) {
	if x.constant == nil {
		return "", false
	}
	return *x.constant, true
}

// Requires returns the text that a field must equal for a condition to hold, or "" if the condition does not say that with == and &&.
func (x *Expr) Requires(keys ...string) string { return required(x.tree.Expr(), NameOf(keys)) }

func required(e ast.Expr, name string) string {
	if e.Kind() != ast.CallKind {
		return ""
	}
	switch args := e.AsCall().Args(); e.AsCall().FunctionName() {
	case operators.LogicalAnd:
		return cmp.Or(required(args[0], name), required(args[1], name))
	case operators.Equals:
		for i, arg := range args {
			if f := fieldOf(arg); f != nil && NameOf(f.keys) == name {
				text, _ := literalOf(args[1-i]).(types.String)
				return string(text)
			}
		}
	}
	return ""
}

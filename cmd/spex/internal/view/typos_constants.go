package view

import (
	"maps"
	"slices"

	"cel.dev/cel-go/cel"
	celast "cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// constant is a text that an expression compares with a name of the instance, or looks for in a list of rules.
type constant struct{ of, text string }

// The values of constant.of.
const (
	ofSpec        = "spec"
	ofState       = "state"
	ofConformance = "conformance"
	ofRule        = "rule"
)

// constantsOf returns the constants of an expression, each once. An expression that is not well-formed has none: the server
// says what is wrong with it.
func constantsOf(source string) []constant {
	// Without macros, a loop is a call whose first argument is its variable.
	env, err := cel.NewEnv(cel.ClearMacros())
	if err != nil {
		return nil
	}
	parsed, issues := env.Parse(source)
	if issues.Err() != nil {
		return nil
	}
	var found finder
	found.visit(parsed.NativeRep().Expr(), scope{ofSpec: ofSpec, ofState: ofState, ofConformance: ofConformance})
	return found
}

// scope says of what each variable holds a name.
type scope map[string]string

type finder []constant

func (f *finder) visit(e celast.Expr, names scope) {
	if e.Kind() != celast.CallKind {
		return
	}
	call := e.AsCall()
	args := call.Args()
	switch call.FunctionName() {
	case operators.Equals, operators.NotEquals:
		f.add(names[args[0].AsIdent()], args[1])
		f.add(names[args[1].AsIdent()], args[0])
	case operators.In:
		if listsRules(args[1]) {
			f.add(ofRule, args[0])
		}
		for _, element := range args[1].AsList().Elements() {
			f.add(names[args[0].AsIdent()], element)
		}
	case operators.All, operators.Exists, operators.ExistsOne:
		if len(args) == 2 {
			names = names.inLoop(args[0].AsIdent(), call.Target())
		}
	}
	for _, arg := range args {
		f.visit(arg, names)
	}
}

// inLoop returns the scope inside a loop, whose variable may hide another.
func (s scope) inLoop(variable string, over celast.Expr) scope {
	inner := maps.Clone(s)
	if delete(inner, variable); listsRules(over) {
		inner[variable] = ofRule
	}
	return inner
}

func (f *finder) add(of string, e celast.Expr) {
	if of == "" || e.Kind() != celast.LiteralKind {
		return
	}
	if text, ok := e.AsLiteral().Value().(string); ok && !slices.Contains(*f, constant{of, text}) {
		*f = append(*f, constant{of, text})
	}
}

// listsRules reports whether an expression is one of the lists of rules, or a sum of these.
func listsRules(e celast.Expr) bool {
	if call := e.AsCall(); e.Kind() == celast.CallKind && call.FunctionName() == operators.Add {
		return listsRules(call.Args()[0]) && listsRules(call.Args()[1])
	}
	return slices.Contains([]string{"broken_rules", "overdue_rules", "unchecked_rules"}, e.AsIdent())
}

package query

import (
	"slices"
	"strings"

	celast "cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"

	"github.com/spexio/spex/internal/verdict/sieve"
)

// maxCheapCalls is how many calls stay below MaxCost together, if each reads the longest text that metadata can hold.
const maxCheapCalls = 16

// metaTests returns tests of which each failure proves that an expression is false. They come from the parts that && joins at its
// top. These are evaluated from the left, so the tests end at the first part that could fail with ErrCost.
func metaTests(e celast.Expr) (tests []sieve.Test) {
	calls := 0
	for _, part := range partsOf(e) {
		n, linear := countCalls(part)
		calls += n
		if !linear || calls > maxCheapCalls {
			break
		}
		if t := metaTest(part); t.Key != "" {
			tests = append(tests, t)
		}
	}
	return tests
}

func partsOf(e celast.Expr) (parts []celast.Expr) {
	if e.AsCall().FunctionName() != operators.LogicalAnd {
		return []celast.Expr{e}
	}
	for _, side := range e.AsCall().Args() {
		parts = append(parts, partsOf(side)...)
	}
	return parts
}

// countCalls counts the calls in an expression. linear is set if each runs once, and costs no more than reading one value.
func countCalls(tree celast.Expr) (calls int, linear bool) {
	costly := []string{overloads.Matches, overloads.Contains, operators.Add}
	linear = true
	celast.PreOrderVisit(tree, celast.NewExprVisitor(func(e celast.Expr) {
		if e.Kind() == celast.CallKind {
			calls++
		}
		if e.Kind() == celast.ComprehensionKind || slices.Contains(costly, e.AsCall().FunctionName()) {
			linear = false
		}
	}))
	return calls, linear
}

// metaTest returns the test for one part of an expression. Its key is empty if there is none.
func metaTest(e celast.Expr) sieve.Test {
	if s := e.AsSelect(); s.IsTestOnly() && s.Operand().AsIdent() == "meta" {
		return sieve.Test{Key: s.FieldName(), Passes: func(_ string, present bool) bool { return present }}
	}
	equal := func(value, text string) bool { return value == text }
	call := e.AsCall()
	args := call.Args()
	switch call.FunctionName() {
	case operators.Equals:
		if args[0].Kind() == celast.LiteralKind {
			return valueTest(args[1], equal, args[0])
		}
		return valueTest(args[0], equal, args[1])
	case operators.In:
		if list := args[1].AsList().Elements(); len(list) > 0 {
			return valueTest(args[0], equal, list...)
		}
	case overloads.StartsWith:
		return valueTest(call.Target(), strings.HasPrefix, args[0])
	}
	return sieve.Test{}
}

// valueTest demands that a value of the metadata fits one of some constants. An instance without the key passes: for it the
// comparison is not false but has no value, which a page reports.
func valueTest(field celast.Expr, fits func(value, text string) bool, constants ...celast.Expr) sieve.Test {
	var texts []string
	for _, c := range constants {
		text, ok := constantIn(c).(string)
		if !ok {
			return sieve.Test{}
		}
		texts = append(texts, text)
	}
	return sieve.Test{Key: metaKey(field), Passes: func(value string, present bool) bool {
		return !present || slices.ContainsFunc(texts, func(text string) bool { return fits(value, text) })
	}}
}

// metaKey returns the key in meta.key or meta["key"], and "" for any other expression.
func metaKey(e celast.Expr) (key string) {
	if s := e.AsSelect(); !s.IsTestOnly() && s.Operand().AsIdent() == "meta" {
		return s.FieldName()
	}
	if call := e.AsCall(); call.FunctionName() == operators.Index && call.Args()[0].AsIdent() == "meta" {
		key, _ = constantIn(call.Args()[1]).(string)
	}
	return key
}

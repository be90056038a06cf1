// Package expr evaluates the CEL expressions of a mapping on a JSON record, which they call e.
//
// Most expressions are a field, or compare fields with constants. They are answered from the
// text of the record (direct.go). Only the others pay for the interpreter.
package expr

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/ext"

	"github.com/spexio/spex/internal/text/jsonrecords"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/celduration"
)

// MaxBytes bounds the text of an expression.
const MaxBytes = 4 << 10

// variable is the name of the record.
const variable = "e"

// Result is what an expression is for.
type Result uint8

const (
	// Text is a string, or a number, boolean, time or duration that is written as one.
	Text Result = iota
	// Condition is a boolean.
	Condition
	// Texts is a Text or a list of them.
	Texts
	// List is a list of any values.
	List
)

// An Expr is a compiled expression. It may be used concurrently.
type Expr struct {
	source  string
	tree    *ast.AST
	program cel.Program
	// needs has the fields that it reads without asking for them with has.
	needs  []*field
	parsed []parsedField
	paths  [][]string
	// readsItem is set by CompileWithItem.
	readsItem bool
	// At most one of field, constant, pieces and test is set, if the interpreter can be spared.
	field    *field
	constant *string
	pieces   []piece
	test     test
}

// A CompileError says why an expression is refused.
type CompileError struct{ Problem, Hint string }

// Error returns the problem and the hint.
func (e *CompileError) Error() string { return strings.TrimSuffix(e.Problem+": "+e.Hint, ": ") }

// Missing is the error of an expression that needs a field which is absent or null. It
// names the field, such as e.after.id. It is empty if the result itself is null.
type Missing string

// Error names the field.
func (m Missing) Error() string {
	if m == "" {
		return "the value is null"
	}
	return string(m) + " is missing or null"
}

// IsMissing reports whether an error of this package is a Missing.
func IsMissing(err error) bool {
	_, ok := errors.AsType[Missing](err)
	return ok
}

var environment = sync.OnceValues(func() (*cel.Env, error) {
	return cel.NewEnv(append(mixedNumbers(),
		cel.Variable(variable, cel.MapType(cel.StringType, cel.DynType)),
		cel.OptionalTypes(), ext.Strings(), cel.CrossTypeNumericComparisons(true), cel.DefaultUTCTimeZone(true),
		cel.ParserExpressionSizeLimit(MaxBytes), celduration.Option(), parsing(),
		cel.ASTValidators(cel.ValidateDurationLiterals(), cel.ValidateTimestampLiterals(), cel.ValidateRegexLiterals()))...)
})

// Compile checks an expression. What is wrong with it is a *CompileError.
func Compile(source string, want Result) (*Expr, error) { return compileIn(environment, source, want) }

func compileIn(environment func() (*cel.Env, error), source string, want Result) (*Expr, error) {
	env, err := environment()
	if err != nil {
		return nil, err
	}
	checked, issues := env.Compile(source)
	if issues.Err() != nil {
		return nil, refusal(env, source, issues.Errors()[0].Message)
	}
	if err := checkType(checked.OutputType(), want); err != nil {
		return nil, err
	}
	x := &Expr{source: source, tree: checked.NativeRep()}
	if root := x.tree.Expr(); want == Condition && root.Kind() == ast.CallKind && arithmetic[root.AsCall().FunctionName()] != nil {
		return nil, &CompileError{"the value is a calculation, and must be true or false", "compare it with something"}
	}
	x.program, err = env.PlanProgram(withNullDefaults(x.tree),
		cel.EvalOptions(cel.OptOptimize), cel.CustomDecoratorV2(exactly), cel.CustomDecoratorV2(takingDefaults))
	if err != nil {
		return nil, &CompileError{Problem: err.Error()}
	}
	x.prepare(x.tree.Expr(), want)
	return x, nil
}

func checkType(t *cel.Type, want Result) error {
	switch kind := t.Kind(); {
	case kind == types.DynKind, kind == types.OpaqueKind && t.TypeName() == types.OptionalType.TypeName():
	case want == Condition && kind != types.BoolKind:
		return &CompileError{fmt.Sprintf("the value is of type %s, and must be true or false", t), "compare it with something"}
	case want == List && kind != types.ListKind:
		return &CompileError{fmt.Sprintf("the value is of type %s, and must be a list", t), "name a field that has one, such as e.lines"}
	case kind == types.MapKind, kind == types.BytesKind, kind == types.ListKind && want == Text:
		return &CompileError{fmt.Sprintf("the value is of type %s, and must be a text or a number", t), "name one field, such as e.id"}
	}
	return nil
}

var undeclared = regexp.MustCompile(`^undeclared reference to '([^']*)'`)

// refusal adds a hint to the first message of the compiler.
func refusal(env *cel.Env, source, message string) error {
	e := &CompileError{Problem: strings.ReplaceAll(message, " (in container '')", "")}
	name := undeclared.FindStringSubmatch(message)
	switch {
	case name != nil && strings.Contains(source, name[1]+"("):
		var functions []string
		for f := range env.Functions() {
			functions = append(functions, f)
		}
		slices.Sort(functions)
		e.Problem, e.Hint = fmt.Sprintf("there is no function %q", name[1]), wording.DidYouMean(name[1], functions)
	case name != nil && name[1] == itemVariable:
		e.Problem, e.Hint = `unknown name "item"`, "only the other keys of a step with each have it; write e.item for the field of the record"
	case name != nil:
		quoted := `"` + name[1] + `"`
		if source == name[1] {
			quoted = "'" + quoted + "'" // YAML takes the outer quotes
		}
		e.Problem, e.Hint = fmt.Sprintf("unknown name %q", name[1]), fmt.Sprintf("write e.%s for the field of the record, or %s for the text", name[1], quoted)
	case strings.Contains(message, "token recognition error at: '="):
		e.Hint = "compare with =="
	case strings.Contains(message, "token recognition error at: '@"), strings.Contains(message, "token recognition error at: '$"):
		e.Hint = `the record is e; write a field with special characters as e["@timestamp"]`
	case strings.Contains(source, " and "), strings.Contains(source, " or "), strings.HasPrefix(source, "not "):
		e.Hint = "write && for and, || for or, and ! for not"
	}
	e.Problem, _, _ = strings.Cut(e.Problem, " expecting {") // a list of all tokens follows
	return e
}

// String returns the expression as it was written.
func (x *Expr) String() string { return x.source }

// Text evaluates a Text. A number that comes straight from a field keeps the digits with which it is written.
func (x *Expr) Text(r *Record) (string, error) {
	text, _, err := x.Value(r)
	return text, err
}

// Value is Text, and also reports whether the value is a number.
func (x *Expr) Value(r *Record) (text string, isNumber bool, err error) {
	switch {
	case x.constant != nil:
		return *x.constant, false, nil
	case x.field != nil:
		v := x.field.in(r)
		text, err = x.field.text(v)
		return text, v.Kind() == jsonrecords.Number, err
	case x.pieces != nil:
		if text, ok := join(x.pieces, r.JSON); ok {
			return text, false, nil
		}
	}
	v, err := x.interpret(r)
	if err != nil {
		return "", false, err
	}
	text, err = textOf(v)
	return text, v.Type() == types.DoubleType || v.Type() == types.IntType || v.Type() == types.UintType, err
}

// Texts evaluates Texts. It leaves out the elements that are null.
func (x *Expr) Texts(r *Record) (texts []string, err error) {
	add := func(text string, failure error) {
		if failure == nil {
			texts = append(texts, text)
		} else if !IsMissing(failure) {
			err = failure
		}
	}
	if x.field != nil {
		v := x.field.in(r)
		if v.Kind() != jsonrecords.Array {
			text, err := x.field.text(v)
			return []string{text}, err
		}
		for _, element := range v.All() {
			add(x.field.text(element))
		}
		return texts, err
	}
	v, err := x.interpret(r)
	if err != nil {
		return nil, err
	}
	list, ok := v.(traits.Lister)
	if !ok {
		text, err := textOf(v)
		return []string{text}, err
	}
	for it := list.Iterator(); it.HasNext() == types.True; {
		add(textOf(it.Next()))
	}
	return texts, err
}

// Holds evaluates a Condition.
func (x *Expr) Holds(r *Record) (bool, error) {
	if x.test != nil {
		switch answer := x.test(r.JSON); answer {
		case yes, no:
			return answer == yes, nil
		case fails:
			if err := x.missing(r); err != nil {
				return false, err
			}
		}
	}
	v, err := x.interpret(r)
	if err != nil {
		return false, err
	}
	switch v := v.(type) {
	case types.Bool:
		return bool(v), nil
	case types.Null:
		return false, Missing("")
	}
	return false, fmt.Errorf("the value is of type %s, and must be true or false", v.Type().TypeName())
}

func (x *Expr) interpret(r *Record) (ref.Val, error) {
	v, _, err := x.program.Eval((*activation)(r))
	if optional, ok := v.(*types.Optional); ok {
		if v = types.NullValue; optional.HasValue() {
			v = optional.GetValue()
		}
	}
	if err != nil || v == types.NullValue {
		if missing := x.missing(r); missing != nil {
			return nil, missing
		}
	}
	return v, err
}

// missing explains a failure by the first field that is needed and has no value. The interpreter has no error type for that.
func (x *Expr) missing(r *Record) error {
	for _, f := range x.needs {
		if f.in(r).Kind() <= jsonrecords.Null {
			return f.missing
		}
	}
	for _, f := range x.parsed {
		if f.isMissingIn(r) {
			return f.missing()
		}
	}
	return nil
}

package expr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// field is a path of constant keys from the record or the item, such as e.after["user-id"].
type field struct {
	keys []string
	path jsonrecords.Path
	// missing is its Missing, made once.
	missing error
}

func newField(keys []string) *field {
	path := keys
	if InItem(keys) {
		path = keys[1:]
	}
	return &field{keys: keys, path: jsonrecords.PathOf(path...), missing: Missing(NameOf(keys))}
}

// NameOf returns one of the Paths for a message: e.order.id, item.price.
func NameOf(keys []string) string {
	if InItem(keys) {
		return itemVariable + strings.TrimPrefix(strings.Join(keys, "."), itemKey)
	}
	return variable + "." + strings.Join(keys, ".")
}

// in returns the value of the field, which may be absent.
func (f *field) in(r *Record) jsonrecords.Value {
	switch {
	case !InItem(f.keys):
		return r.JSON.Get(f.path)
	case len(f.keys) == 1:
		return r.item
	case r.item.Kind() == jsonrecords.Object:
		return r.item.Get(f.path)
	}
	return ""
}

func (f *field) text(v jsonrecords.Value) (string, error) {
	switch kind := v.Kind(); kind {
	case jsonrecords.Absent, jsonrecords.Null:
		return "", f.missing
	case jsonrecords.Array, jsonrecords.Object:
		return "", fmt.Errorf("%s is %s, and must be a text or a number", NameOf(f.keys), kind)
	}
	return v.Text(), nil
}

// keysOf returns the keys that lead from the record to e, if e is a field or the record itself.
func keysOf(e ast.Expr) (keys []string, ok bool) { return keysFrom(variable, e) }

// itemKeysOf is keysOf for the item and its fields.
func itemKeysOf(e ast.Expr) (keys []string, ok bool) {
	keys, ok = keysFrom(itemVariable, e)
	return slices.Insert(keys, 0, itemKey), ok
}

func keysFrom(name string, e ast.Expr) (keys []string, ok bool) {
	var from ast.Expr
	var key string
	switch {
	case e.Kind() == ast.IdentKind:
		return nil, e.AsIdent() == name
	case e.Kind() == ast.SelectKind && !e.AsSelect().IsTestOnly():
		from, key = e.AsSelect().Operand(), e.AsSelect().FieldName()
	case e.Kind() == ast.CallKind && e.AsCall().FunctionName() == operators.Index:
		args := e.AsCall().Args()
		text, _ := literalOf(args[1]).(types.String)
		from, key = args[0], string(text)
	}
	if strings.Trim(key, "0123456789") == "" { // a path would take it for the index of an array
		return nil, false
	}
	keys, ok = keysFrom(name, from)
	return append(keys, key), ok
}

func fieldOf(e ast.Expr) *field {
	if keys, ok := keysOf(e); ok && len(keys) > 0 {
		return newField(keys)
	}
	return nil
}

func literalOf(e ast.Expr) ref.Val {
	if e.Kind() != ast.LiteralKind {
		return nil
	}
	return e.AsLiteral()
}

// prepare finds the fields of the expression, and a way around the interpreter.
func (x *Expr) prepare(root ast.Expr, want Result) {
	x.paths = pathsOf(root, variable)
	x.parsed = parsedFieldsOf(root)
	x.needs = neededFields(root, keysOf)
	if want == Condition {
		x.test = testOf(root)
	} else if text, ok := literalOf(root).(types.String); ok {
		x.constant = new(string(text))
	} else if x.field = fieldOf(root); x.field == nil {
		x.pieces = piecesOf(root)
	}
}

// neededFields returns the fields of one variable that an expression reads without asking for them with has.
func neededFields(root ast.Expr, keysOf func(ast.Expr) ([]string, bool)) (needs []*field) {
	var asked []string
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		if keys, ok := keysOf(e); ok && len(keys) > 0 {
			needs = append(needs, newField(keys))
		} else if e.Kind() == ast.SelectKind {
			if keys, ok := keysOf(e.AsSelect().Operand()); ok {
				asked = append(asked, NameOf(append(keys, e.AsSelect().FieldName())))
			}
		}
	}))
	return slices.DeleteFunc(needs, func(f *field) bool {
		return slices.ContainsFunc(asked, func(name string) bool { return strings.HasPrefix(NameOf(f.keys)+".", name+".") })
	})
}

// answer is the result of a test.
type answer uint8

const (
	no answer = iota
	yes
	// fails: the interpreter would return an error, since a field is absent.
	fails
	// unsure: only the interpreter can tell.
	unsure
)

func answerOf(b bool) answer {
	if b {
		return yes
	}
	return no
}

// test is a condition without the interpreter.
type test func(record jsonrecords.Value) answer

// testOf returns nil unless e consists of fields, has, comparisons of a field with constants, !, && and ||.
func testOf(e ast.Expr) test {
	if f := fieldOf(e); f != nil {
		return onField(f, func(v jsonrecords.Value) answer {
			if v.Kind() != jsonrecords.Bool {
				return unsure
			}
			return answerOf(v == "true")
		})
	}
	if b, ok := literalOf(e).(types.Bool); ok {
		return func(jsonrecords.Value) answer { return answerOf(bool(b)) }
	}
	if e.Kind() == ast.SelectKind && e.AsSelect().IsTestOnly() {
		return presence(e.AsSelect())
	}
	if e.Kind() != ast.CallKind {
		return nil
	}
	switch args := e.AsCall().Args(); e.AsCall().FunctionName() {
	case operators.LogicalNot:
		return not(testOf(args[0]))
	case operators.LogicalAnd:
		return and(testOf(args[0]), testOf(args[1]))
	case operators.LogicalOr:
		return not(and(not(testOf(args[0])), not(testOf(args[1]))))
	case operators.Equals:
		return among(args[0], args[1:])
	case operators.NotEquals:
		return not(among(args[0], args[1:]))
	case operators.In:
		if args[1].Kind() == ast.ListKind {
			return among(args[0], args[1].AsList().Elements())
		}
	}
	return nil
}

func onField(f *field, decide func(jsonrecords.Value) answer) test {
	return func(record jsonrecords.Value) answer {
		if v := record.Get(f.path); v != "" {
			return decide(v)
		}
		return fails
	}
}

func presence(has ast.SelectExpr) test {
	keys, ok := keysOf(has.Operand())
	if !ok {
		return nil
	}
	key := jsonrecords.PathOf(has.FieldName())
	in := func(v jsonrecords.Value) answer {
		if v.Kind() != jsonrecords.Object {
			return unsure
		}
		return answerOf(v.Get(key) != "")
	}
	if len(keys) == 0 {
		return in
	}
	return onField(newField(keys), in)
}

func not(t test) test {
	if t == nil {
		return nil
	}
	return func(record jsonrecords.Value) answer {
		a := t(record)
		if a > yes {
			return a
		}
		return answerOf(a == no)
	}
}

// and is false if either side is, even if the other fails.
func and(left, right test) test {
	if left == nil || right == nil {
		return nil
	}
	return func(record jsonrecords.Value) answer {
		a := left(record)
		if a == no {
			return no
		}
		b := right(record)
		if b == no {
			return no
		}
		return max(a, b)
	}
}

// among tests whether a field equals one of some constants.
func among(e ast.Expr, constants []ast.Expr) test {
	f := fieldOf(e)
	if f == nil || len(constants) == 0 {
		return nil
	}
	var texts, others []string // others are in JSON
	for _, c := range constants {
		switch v := literalOf(c).(type) {
		case types.String:
			texts = append(texts, string(v))
		case types.Bool:
			others = append(others, strconv.FormatBool(bool(v)))
		case types.Int:
			others = append(others, strconv.FormatInt(int64(v), 10))
		case types.Null:
			others = append(others, "null")
		default:
			return nil
		}
	}
	return onField(f, func(v jsonrecords.Value) answer {
		switch kind := v.Kind(); {
		case kind == jsonrecords.String:
			return answerOf(slices.Contains(texts, v.Text()))
		case slices.Contains(others, string(v)):
			return yes
		case kind == jsonrecords.Number && (strings.ContainsAny(string(v), ".eE") || v == "-0" || len(v) > 18):
			return unsure // 1.0 equals 1
		}
		return no
	})
}

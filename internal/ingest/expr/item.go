package expr

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

const (
	// itemVariable is the name of the present element of a list.
	itemVariable = "item"
	// itemKey begins the paths that lead into that element. It is not UTF-8, so no record has such a key.
	itemKey = "\xffitem"
)

var itemEnvironment = sync.OnceValues(func() (*cel.Env, error) {
	env, err := environment()
	if err != nil {
		return nil, err
	}
	return env.Extend(cel.Variable(itemVariable, cel.DynType))
})

// CompileWithItem is Compile for an expression that may also read item. See Record.SetItem.
func CompileWithItem(source string, want Result) (*Expr, error) {
	x, err := Compile(source, want)
	if err == nil { // if it has an item, that is the variable of a macro
		return x, nil
	}
	x, err = compileIn(itemEnvironment, source, want)
	if err != nil {
		return nil, err
	}
	x.readsItem = true
	root := x.tree.Expr()
	for _, keys := range pathsOf(root, itemVariable) {
		x.paths = append(x.paths, slices.Insert(keys, 0, itemKey))
	}
	x.needs = append(x.needs, neededFields(root, itemKeysOf)...)
	if keys, ok := itemKeysOf(root); ok && want != Condition {
		x.field = newField(keys)
	}
	return x, nil
}

// ReadsItem reports whether the expression depends on the element of a list.
func (x *Expr) ReadsItem() bool { return x.readsItem }

// InItem reports whether one of the Paths leads into the element of a list, and not into the record.
func InItem(path []string) bool { return len(path) > 0 && path[0] == itemKey }

// SetItem sets the value of item. While that is empty, an expression that needs it fails with a Missing.
func (r *Record) SetItem(element jsonrecords.Value) { r.item, r.decodedItem = element, nil }

// Elements evaluates a List, and returns its first elements, up to a limit.
func (x *Expr) Elements(r *Record, limit int) (elements []jsonrecords.Value, _ error) {
	list, err := x.asJSON(r)
	if err != nil {
		return nil, err
	}
	if list.Kind() != jsonrecords.Array {
		return nil, fmt.Errorf("the value is %s, and must be a list", list.Kind())
	}
	for _, element := range list.All() {
		if len(elements) == limit {
			break
		}
		elements = append(elements, element)
	}
	return elements, nil
}

func (x *Expr) asJSON(r *Record) (jsonrecords.Value, error) {
	if x.field != nil {
		return x.field.in(r), x.missing(r)
	}
	v, err := x.interpret(&Record{JSON: r.JSON, Floating: r.Floating, NoNullText: r.NoNullText, sorted: true})
	if err != nil {
		return "", err
	}
	text, err := jsonOf(v)
	return jsonrecords.Value(text), err
}

// jsonOf writes a value of the interpreter, with exact numbers.
func jsonOf(v ref.Val) (string, error) {
	var parts []string
	switch v := v.(type) {
	case types.Null:
		return "null", nil
	case types.Bool, types.Int, types.Uint, types.Double, longNumber:
		return textOf(v)
	case traits.Lister:
		for it := v.Iterator(); it.HasNext() == types.True; {
			element, err := jsonOf(it.Next())
			if err != nil {
				return "", err
			}
			parts = append(parts, element)
		}
		return "[" + strings.Join(parts, ",") + "]", nil
	case traits.Mapper:
		for it := v.Iterator(); it.HasNext() == types.True; {
			key := it.Next()
			value, err := jsonOf(v.Get(key))
			if err != nil {
				return "", err
			}
			parts = append(parts, quoted(fmt.Sprint(key.Value()))+":"+value)
		}
		return "{" + strings.Join(parts, ",") + "}", nil
	}
	text, err := textOf(v)
	return quoted(text), err
}

func quoted(text string) string {
	b, _ := json.Marshal(text) // a text has no error
	return string(b)
}

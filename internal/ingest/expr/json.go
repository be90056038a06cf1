package expr

import (
	"fmt"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// parseJSON is the name of the function that reads an object from a text.
const parseJSON = "parseJSON"

func parsing() cel.EnvOption {
	parse := func(text ref.Val) ref.Val {
		object, err := objectIn(string(text.(types.String)))
		if err != nil {
			return types.WrapErr(fmt.Errorf("%s: %w", parseJSON, err))
		}
		return types.DefaultTypeAdapter.NativeToValue((&Record{sorted: true}).decode(object))
	}
	result := cel.MapType(cel.StringType, cel.DynType)
	return cel.Function(parseJSON, cel.Overload(parseJSON+"_string", []*cel.Type{cel.StringType}, result, cel.UnaryBinding(parse)))
}

// objectIn returns an object without fields for plain text, which a log may have between its events. An object that is cut off is an error.
func objectIn(text string) (jsonrecords.Value, error) {
	if !strings.HasPrefix(strings.TrimSpace(text), "{") {
		return "{}", nil
	}
	object, err := jsonrecords.Parse(text)
	if err != nil {
		return "", err
	}
	return object.Resolved(), nil
}

// parsedField is a field such as parseJSON(e.body).amount. It can be missing, as a field of the record can.
type parsedField struct {
	text *field
	path jsonrecords.Path
}

// parsedFieldsOf returns the parsed fields that an expression reads without asking for them with has.
func parsedFieldsOf(root ast.Expr) (fields []parsedField) {
	var asked []Missing
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		var keys []string
		at := e
		for from, key := selection(at); from != nil; from, key = selection(at) {
			keys = slices.Insert(keys, 0, key)
			at = from
		}
		if len(keys) == 0 || at.AsCall().FunctionName() != parseJSON {
			return
		}
		f := parsedField{fieldOf(at.AsCall().Args()[0]), jsonrecords.PathOf(keys...)}
		switch {
		case f.text == nil:
		case e.AsSelect().IsTestOnly():
			asked = append(asked, f.missing())
		case e.Kind() == ast.SelectKind || e.AsCall().FunctionName() == operators.Index:
			fields = append(fields, f)
		}
	}))
	return slices.DeleteFunc(fields, func(f parsedField) bool { return slices.Contains(asked, f.missing()) })
}

func (f parsedField) missing() Missing {
	return Missing(fmt.Sprintf("%s(%s).%s", parseJSON, NameOf(f.text.keys), f.path))
}

func (f parsedField) isMissingIn(r *Record) bool {
	text := r.JSON.Get(f.text.path)
	object, err := objectIn(text.Text())
	return text.Kind() == jsonrecords.String && err == nil && object.Get(f.path).Kind() <= jsonrecords.Null
}

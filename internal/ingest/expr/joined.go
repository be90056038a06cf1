package expr

import (
	"strconv"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// A piece is a part of a text that + joins, as in the usual id: "order-" + string(e.id). It is a constant unless it has a field.
type piece struct {
	constant string
	field    *field
	// converted is set for string(field).
	converted bool
}

// piecesOf returns nil unless e consists of such pieces.
func piecesOf(e ast.Expr) []piece {
	if text, ok := literalOf(e).(types.String); ok {
		return []piece{{constant: string(text)}}
	} else if f := fieldOf(e); f != nil {
		return []piece{{field: f}}
	}
	switch call := e.AsCall(); call.FunctionName() {
	case overloads.TypeConvertString:
		if f := fieldOf(call.Args()[0]); f != nil {
			return []piece{{field: f, converted: true}}
		}
	case operators.Add:
		if left, right := piecesOf(call.Args()[0]), piecesOf(call.Args()[1]); left != nil && right != nil {
			return append(left, right...)
		}
	}
	return nil
}

// join reports false if only the interpreter can tell.
func join(pieces []piece, record jsonrecords.Value) (text string, ok bool) {
	b := make([]byte, 0, 64)
	for _, p := range pieces {
		if p.field == nil {
			b = append(b, p.constant...)
			continue
		}
		switch v := record.Get(p.field.path); {
		case v.Kind() == jsonrecords.String:
			b = append(b, v.Text()...)
		case v.Kind() == jsonrecords.Number && p.converted:
			n, err := strconv.ParseInt(string(v), 10, 64)
			if err != nil {
				return "", false
			}
			b = strconv.AppendInt(b, n, 10)
		default:
			return "", false
		}
	}
	return string(b), true
}

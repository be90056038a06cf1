package expr

import (
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// IsField reports whether the expression is just the field with some keys.
func (x *Expr) IsField(keys ...string) bool {
	return x.field != nil && slices.Equal(x.field.keys, keys)
}

// CallsMethodOf reports whether the expression calls a method of the field with some keys, such as replace. A number has none.
func (x *Expr) CallsMethodOf(keys ...string) (calls bool) {
	ast.PreOrderVisit(x.tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() == ast.CallKind && e.AsCall().IsMemberFunction() {
			f := fieldOf(e.AsCall().Target())
			calls = calls || f != nil && slices.Equal(f.keys, keys)
		}
	}))
	return calls
}

// PaddedOperand returns a fraction such as 1.10 whose last zeros the evaluation of the expression has dropped, or "".
func (x *Expr) PaddedOperand(r *Record) string {
	if x.field != nil || r.decoded == nil && r.decodedItem == nil {
		return ""
	}
	for _, f := range x.needs {
		v := f.in(r)
		_, decimals, _ := strings.Cut(string(v), ".")
		isPadded := strings.HasSuffix(decimals, "0") && decimals != "0" && !strings.ContainsAny(decimals, "eE")
		if v.Kind() == jsonrecords.Number && isPadded {
			return string(v)
		}
	}
	return ""
}

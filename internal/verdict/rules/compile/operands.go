package compile

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// operandForms maps each name that an operand can begin with to the full form of that operand, such as "sum.ACTION.FIELD".
var operandForms = map[string]string{
	"time": "time", "state": "state", "id": "id", "data": "data.FIELD", "meta": "meta.FIELD", "count": "count.ACTION", "sum": "sum.ACTION.FIELD", "last": "last.ACTION.FIELD",
}

// operand returns the instruction for a literal, or for a name such as sum.refund.amount.
func (c *compiler) operand(e ast.Expr) (*typesv1.Instruction, error) {
	if isLiteral(e) {
		return c.literal(e)
	}
	path := pathOf(e)
	if path == nil {
		return nil, c.fail(languageHint, "cannot use %s", c.show(e))
	}
	form, known := operandForms[path[0]]
	if !known {
		return nil, c.fail(c.insteadOfName(path[0]), "has the unknown name %.60q", path[0])
	}
	if path[0] == "last" && len(path) == 2 {
		return c.previous(path[1], e)
	}
	if len(path) == 2 && path[0] == "sum" && c.fields[path[1]] != 0 {
		return nil, c.fail("write "+form, "cannot use %s", c.show(e))
	}
	in := &typesv1.Instruction{Op: path[0]}
	if len(path) > 1 && strings.Contains(form, "ACTION") {
		if in.Action = path[1]; in.Action != spec.Initialisation && !slices.Contains(c.actions, in.Action) {
			return nil, c.fail(cmp.Or(c.bracketsHint(in.Action, c.actions), wording.Instead(in.Action, c.actions)), "has the unknown action %.60q", in.Action)
		}
	}
	switch last := path[len(path)-1]; {
	case len(path) != 1+strings.Count(form, "."):
		return nil, c.fail("write "+form, "cannot use %s", c.show(e))
	case in.Op == "time":
		in.Type = instant
	case in.Op == "state", in.Op == "id":
		in.Type = text
	case in.Op == "count":
		in.Type = number
	case in.Op == "last" && last == "time" && c.fields[last] != 0:
		return nil, c.fail("give the field another name", "has %s, which may be the time of that step or its field", c.show(e))
	case in.Op == "last" && last == "time":
		in.Op, in.Type = "last_time", instant
	default:
		in.Field, in.Type = last, c.fields[last]
		return in, c.checkField(in, e)
	}
	return in, nil
}

// previous returns the instruction for last.FIELD.
func (c *compiler) previous(field string, e ast.Expr) (*typesv1.Instruction, error) {
	in := &typesv1.Instruction{Op: "previous", Field: field, Type: c.fields[field]}
	switch {
	case in.Type != 0:
	case field == "time":
		return nil, c.fail("write last.ACTION.time", "cannot use %s", c.show(e))
	case field == "state":
		return nil, c.fail("let the transitions say from which states the step may come", "cannot use %s", c.show(e))
	case field == spec.Initialisation || slices.Contains(c.actions, field):
		return nil, c.fail("write "+operandForms["last"], "cannot use %s", c.show(e))
	case c.bracketsHint(field, c.actions) != "":
		return nil, c.fail(c.bracketsHint(field, c.actions), "has the unknown action %.60q", field)
	}
	return in, c.checkField(in, e)
}

func (c *compiler) checkField(in *typesv1.Instruction, e ast.Expr) error {
	switch {
	case in.Type == 0:
		declared := slices.Sorted(maps.Keys(c.fields))
		hint := cmp.Or(c.bracketsHint(in.Field, declared), wording.DidYouMean(in.Field, declared), "declare it under data, with its type")
		return c.fail(hint, "has the undeclared field %.60q", in.Field)
	case in.Action == spec.Initialisation || in.Op == "data" && c.atInit:
		return c.fail("use meta."+in.Field, "reads %s, but %s has no data", c.show(e), spec.Initialisation)
	case in.Op == "sum" && in.Type != number && in.Type != duration:
		return c.fail("declare it as a number or a duration", "sums %q, which is %s", in.Field, typeNames[in.Type])
	}
	return nil
}

// pathOf returns the names in an expression like a.b["c"], here a, b and c, or nil if e has another form.
func pathOf(e ast.Expr) []string {
	switch {
	case e.Kind() == ast.IdentKind:
		return []string{e.AsIdent()}
	case e.Kind() == ast.SelectKind:
		if path := pathOf(e.AsSelect().Operand()); path != nil {
			return append(path, e.AsSelect().FieldName())
		}
	case e.AsCall().FunctionName() == operators.Index:
		args := e.AsCall().Args()
		name, ok := args[1].AsLiteral().(types.String)
		if path := pathOf(args[0]); ok && path != nil {
			return append(path, string(name))
		}
	}
	return nil
}

func (c *compiler) insteadOfName(name string) string {
	switch {
	case c.fields[name] != 0:
		return fmt.Sprintf("did you mean data.%s or meta.%[1]s?", name)
	case slices.Contains(c.actions, name):
		return fmt.Sprintf("did you mean count.%s or last.%[1]s.FIELD?", name)
	}
	return cmp.Or(wording.DidYouMean(name, slices.Sorted(maps.Keys(operandForms))), "use data, meta, time, state, count, sum or last, and put a text in quotes")
}

// bracketsHint returns a hint to write ["mark-paid"] if the parser took only the beginning of a known name, as in count.mark-paid.
// Otherwise it returns "".
func (c *compiler) bracketsHint(beginning string, known []string) string {
	for _, name := range known {
		if (strings.HasPrefix(name, beginning+"-") || strings.HasPrefix(name, beginning+".")) && strings.Contains(c.source, "."+name) {
			return fmt.Sprintf("write [%q] in place of .%[1]s", name)
		}
	}
	return ""
}

// conversions has the functions that turn a text into a literal, as in duration("5m"), each with its result type and a hint for errors.
var conversions = map[string]struct {
	result dataType
	hint   string
}{"duration": {duration, durationHint}, "timestamp": {instant, timeHint}}

func isLiteral(e ast.Expr) bool {
	_, converts := conversions[e.AsCall().FunctionName()]
	return converts || e.Kind() == ast.LiteralKind
}

func constant(t dataType, value string) *typesv1.Instruction {
	return &typesv1.Instruction{Op: "const", Type: t, Literals: []string{value}}
}

func (c *compiler) literal(e ast.Expr) (*typesv1.Instruction, error) {
	if call := e.AsCall(); e.Kind() == ast.CallKind {
		to := conversions[call.FunctionName()]
		if len(call.Args()) == 1 && !call.IsMemberFunction() {
			if v, ok := call.Args()[0].AsLiteral().(types.String); ok && rules.Valid(to.result, string(v)) {
				return constant(to.result, string(v)), nil
			}
		}
		return nil, c.fail(to.hint+", or declare a field with this type", "cannot use %s", c.show(e))
	}
	if written, ok := c.numeral(e); ok {
		if !rules.Valid(number, written) {
			return nil, c.fail("write a decimal with up to 20 digits before the point and 18 after", "cannot use the number %.60s", written)
		}
		return constant(number, written), nil
	}
	switch v := e.AsLiteral().(type) {
	case types.String:
		return constant(text, string(v)), nil
	case types.Bool:
		return constant(boolean, strconv.FormatBool(bool(v))), nil
	}
	return nil, c.fail("use a number, a text, true or false; has() tests whether a field is there", "cannot use %s", c.show(e))
}

// digits matches a CEL number at the beginning of a text. Its first group is the number without its sign.
var digits = regexp.MustCompile(`^(?:[-\s]|//.*)*(0[xX]\w+|[\d.]+(?:[eE][-+]?\d+)?[uU]?)`)

// numeral returns a number literal as it is written in the source; ok is false if e is none. The value in the syntax tree is rounded, and
// only gives the sign.
func (c *compiler) numeral(e ast.Expr) (written string, ok bool) {
	switch v := e.AsLiteral().(type) {
	case types.Int, types.Uint, types.Double:
		at, _ := c.info.GetOffsetRange(e.ID())
		if m := digits.FindStringSubmatch(string([]rune(c.source)[at.Start:])); m != nil {
			if v.ConvertToType(types.DoubleType).(types.Double) < 0 {
				return "-" + m[1], true
			}
			return m[1], true
		}
	}
	return "", false
}

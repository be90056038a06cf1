package query

import (
	"time"

	celast "cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"

	"github.com/spexio/spex/internal/verdict/celduration"
	"github.com/spexio/spex/internal/verdict/conformance"
)

// needs is what an instance must be like to match an expression, as far as an index can tell. Zero values demand
// nothing. The expression is still evaluated for the instances that remain, so needs may demand too little, and its
// bounds may include their ends.
type needs struct {
	spec, state string
	// prefix is what the id begins with or, with wholeID, the id.
	prefix  string
	wholeID bool

	offModel, overdue, findings, unfinished bool

	minAge, maxAge                         time.Duration
	updatedFrom, updatedUntil, createdFrom time.Time
}

// needsOf looks at the parts that && joins at the top of an expression. If one of them is false, the whole is false,
// also where another one has no value.
func needsOf(e celast.Expr) (n needs) {
	n.add(e)
	return n
}

func (n *needs) add(e celast.Expr) {
	if e.Kind() == celast.IdentKind {
		n.flag(e.AsIdent(), true)
	}
	if e.Kind() != celast.CallKind {
		return
	}
	call := e.AsCall()
	args := call.Args()
	switch call.FunctionName() {
	case operators.LogicalAnd:
		for _, part := range args {
			n.add(part)
		}
	case operators.LogicalNot:
		n.flag(args[0].AsIdent(), false)
	case operators.Equals:
		n.equal(args[0].AsIdent(), constantIn(args[1]))
		n.equal(args[1].AsIdent(), constantIn(args[0]))
	case operators.In:
		n.findings = n.findings || listsRules(args[1])
	case operators.Less, operators.LessEquals:
		n.findings = n.findings || call.FunctionName() == operators.Less && hasRules(args[1], args[0])
		n.below(args[0], args[1])
	case operators.Greater, operators.GreaterEquals:
		n.findings = n.findings || call.FunctionName() == operators.Greater && hasRules(args[0], args[1])
		n.below(args[1], args[0])
	case overloads.StartsWith:
		if text, ok := constantIn(args[0]).(string); ok && call.Target().AsIdent() == "id" && !n.wholeID {
			n.prefix = text
		}
	}
}

// flag notes that a variable of type bool has a value.
func (n *needs) flag(name string, value bool) {
	n.offModel = n.offModel || value && name == "off_model"
	n.overdue = n.overdue || value && (name == "overdue" || name == "timed_out")
	n.unfinished = n.unfinished || !value && name == "terminal"
}

func (n *needs) equal(name string, value any) {
	switch value := value.(type) {
	case bool:
		n.flag(name, value)
	case string:
		switch name {
		case "spec":
			n.spec = value
		case "state":
			n.state = value
		case "conformance":
			n.findings = n.findings || value == conformance.Forbidden
		case "id":
			n.prefix, n.wholeID = value, true
		}
	}
}

// below notes that low is not above high.
func (n *needs) below(low, high celast.Expr) {
	switch low.AsIdent() {
	case "age":
		n.maxAge = durationIn(high)
	case "updated":
		n.updatedUntil = timeIn(high)
	}
	switch high.AsIdent() {
	case "age":
		n.minAge = durationIn(low)
	case "updated":
		n.updatedFrom = timeIn(low)
	case "created":
		n.createdFrom = timeIn(low)
	}
}

// listsRules reports whether an expression is broken_rules, overdue_rules, or a sum of these.
func listsRules(e celast.Expr) bool {
	if call := e.AsCall(); e.Kind() == celast.CallKind && call.FunctionName() == operators.Add {
		return listsRules(call.Args()[0]) && listsRules(call.Args()[1])
	}
	return e.AsIdent() == "broken_rules" || e.AsIdent() == "overdue_rules"
}

// hasRules reports whether high > low says that such a list is not empty.
func hasRules(high, low celast.Expr) bool {
	call := high.AsCall()
	if least, ok := constantIn(low).(int64); !ok || least < 0 || high.Kind() != celast.CallKind || call.FunctionName() != overloads.Size {
		return false
	}
	if call.IsMemberFunction() {
		return listsRules(call.Target())
	}
	return listsRules(call.Args()[0])
}

// constantIn returns the value of a constant, and nil for any other expression.
func constantIn(e celast.Expr) any {
	if e.Kind() != celast.LiteralKind {
		return nil
	}
	return e.AsLiteral().Value()
}

// converted returns the text in a call such as duration("1h"), and "" for any other expression.
func converted(e celast.Expr, function string) string {
	if call := e.AsCall(); e.Kind() == celast.CallKind && call.FunctionName() == function && len(call.Args()) == 1 {
		text, _ := constantIn(call.Args()[0]).(string)
		return text
	}
	return ""
}

// durationIn returns a constant duration that is above 0, or else 0.
func durationIn(e celast.Expr) time.Duration {
	d, ok := celduration.Parse(converted(e, overloads.TypeConvertDuration))
	if !ok {
		return 0
	}
	return max(d, 0)
}

// timeIn returns a constant time, or else the zero time.
func timeIn(e celast.Expr) time.Time {
	t, err := time.Parse(time.RFC3339, converted(e, overloads.TypeConvertTimestamp))
	if err != nil {
		return time.Time{}
	}
	return t
}

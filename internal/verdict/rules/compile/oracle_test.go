package compile

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"pgregory.net/rapid"
)

// The naive evaluator follows docs/rules.md#conditions-require. It keeps no totals, and reads all earlier steps for each operand. Its
// values are *big.Rat, string, bool, or nil for unknown. This file has its expressions, and oracle_rule_test.go its rules.

type event struct {
	action, state string
	time          time.Time
	data          map[string]string
	keys
}

// scene is what an expression sees.
type scene struct {
	event
	meta map[string]string
	// earlier has the steps with the same key. lost is set if a step that counts had none.
	earlier []event
	lost    bool
	// previous returns last.F and has(last.F) for the field of a type.
	previous func(dataType) (value, has any)
}

var (
	fieldOf  = map[dataType]string{number: "amount", text: "who", instant: "due", duration: "ttl", boolean: "ok"}
	allTypes = []dataType{number, text, instant, duration, boolean}
	actions  = rapid.SampledFrom([]string{"pay", "refund"})
	samples  = map[dataType]*rapid.Generator[string]{
		number: rapid.OneOf(
			rapid.SampledFrom([]string{"0", "1", "1.00", "2", "-1", "0.1", "0.2", "0.30", "1e-18", "1.000000000000000001"}),
			rapid.SampledFrom([]string{"1e10", "-9999999999.5", "1e-9", "5e-10", "0.5", "18446744073709551616.0"}), // for products at the limits
			rapid.StringMatching(`-?(9{20}\.9{18}|5e19|[0-9]{1,20}\.[0-9]{1,18}|[0-9]{20}\.[0-9]{18})`)),
		text:     rapid.SampledFrom([]string{"a", "b", "", "ä"}),
		instant:  rapid.SampledFrom([]string{"2026-03-14T09:00:00Z", "2026-03-14T10:00:00+01:00", "2026-03-14T09:01:00Z", "0001-01-01T00:00:00Z", "9999-12-31T23:59:59.999999999Z"}),
		duration: rapid.SampledFrom([]string{"1m", "60s", "0s", "-1.5h", "1ns", "2562047h"}),
		boolean:  rapid.SampledFrom([]string{"true", "false"}),
	}
	garbage = rapid.SampledFrom([]string{"", "60,00", "NaN", "1e20", "1e-19", "340282366920938463464", "2026-02-30T00:00:00Z", "2562048h"})
)

// decimal returns r if it has up to 20 digits before the point and 18 after.
// Times and durations count 10^18 nanoseconds, so they have the same 38 digits.
func decimal(r *big.Rat) any {
	if !new(big.Rat).Mul(r, big.NewRat(1e18, 1)).IsInt() || new(big.Rat).Abs(r).Cmp(new(big.Rat).SetFloat64(1e20)) >= 0 {
		return nil
	}
	return r
}

func valueOf(t dataType, s string) any {
	switch t {
	case number:
		if r, ok := new(big.Rat).SetString(s); ok {
			return decimal(r)
		}
	case instant:
		if at, err := time.Parse(time.RFC3339, s); err == nil {
			return add(big.NewRat(at.Unix(), 1e9), big.NewRat(int64(at.Nanosecond()), 1e18))
		}
	case duration:
		if d, err := time.ParseDuration(s); err == nil {
			return big.NewRat(int64(d), 1e18)
		}
	case boolean:
		return map[string]any{"true": true, "false": false}[s]
	case text:
		return s
	}
	return nil
}

// lookUp reads the field of a type from the first map that has it.
func lookUp(t dataType, places ...map[string]string) any {
	for _, fields := range places {
		if s, ok := fields[fieldOf[t]]; ok {
			return valueOf(t, s)
		}
	}
	return nil
}

func add(a, b any) any {
	if a == nil || b == nil {
		return nil
	}
	return decimal(new(big.Rat).Add(a.(*big.Rat), b.(*big.Rat)))
}

func opposite(v any) any {
	switch v := v.(type) {
	case bool:
		return !v
	case *big.Rat:
		return new(big.Rat).Neg(v)
	}
	return nil
}

func operate(op string, a, b any) any {
	switch {
	case op == "&&":
		return opposite(operate("||", opposite(a), opposite(b)))
	case op == "||" && (a == true || b == true):
		return true
	case a == nil || b == nil:
		return nil
	case op == "||":
		return false
	case op == "+":
		return add(a, b)
	case op == "-":
		return add(a, opposite(b))
	}
	order := strings.Compare(fmt.Sprint(a), fmt.Sprint(b))
	if r, ok := a.(*big.Rat); ok {
		order = r.Cmp(b.(*big.Rat))
	}
	return map[string]bool{"==": order == 0, "!=": order != 0, "<": order < 0, "<=": order <= 0, ">": order > 0, ">=": order >= 0}[op]
}

// How loosely the operators bind. An operand has 0.
const (
	asProduct = iota + 1
	asSum
	asComparison
	asAnd
	asOr
	asChoice
)

// term is source text with its meaning. loose is how loosely its last operator binds.
type term struct {
	source string
	loose  int
	value  func(scene) any
}

func (e term) within(loose int) string {
	if e.loose > loose {
		return "(" + e.source + ")"
	}
	return e.source
}

func join(a term, op string, loose int, b term) term {
	return term{a.within(loose) + " " + op + " " + b.within(loose-1), loose, func(s scene) any { return operate(op, a.value(s), b.value(s)) }}
}

// author draws the expressions of one rule, and notes what they mention.
type author struct {
	*rapid.T
	// counted has the actions of totals, and forms has the forms whose results are counted.
	counted, forms map[string]bool
	// read has the fields of data.F, tested those of has(data.F), and recalled those of last.F and has(last.F).
	read, tested, recalled map[dataType]bool
	// seen counts what has come up in the whole test.
	seen map[string]int
}

func newAuthor(t *rapid.T, seen map[string]int) author {
	return author{t, map[string]bool{}, map[string]bool{}, map[dataType]bool{}, map[dataType]bool{}, map[dataType]bool{}, seen}
}

func pick[T any](g author, choices ...T) T { return rapid.SampledFrom(choices).Draw(g.T, "choice") }

func (g author) literal(t dataType) term { return literalOf(t, samples[t].Draw(g.T, "literal")) }

func literalOf(t dataType, s string) term {
	source := map[dataType]string{number: s, boolean: s, text: strconv.Quote(s), instant: "timestamp('" + s + "')", duration: "duration('" + s + "')"}[t]
	return term{source, 0, func(scene) any { return valueOf(t, s) }}
}

// total folds the earlier steps with an action.
func (g author) total(format string, first any, next func(any, event) any) term {
	action := actions.Draw(g.T, "action")
	g.counted[action] = true
	return term{fmt.Sprintf(format, action), 0, func(s scene) any {
		if s.lost {
			return nil
		}
		v := first
		for _, e := range s.earlier {
			if e.action == action {
				v = next(v, e)
			}
		}
		return v
	}}
}

func (g author) operand(t dataType) term {
	field := fieldOf[t]
	has := func(e event) any { _, ok := e.data["amount"]; return ok }
	when := func(e event) any { return big.NewRat(e.time.Unix(), 1e9) }
	special := map[dataType][]string{number: {"sum", "count"}, text: {"state"}, duration: {"sum"}, instant: {"time", "last time"}, boolean: {"has", "has last", "has previous"}}
	switch pick(g, append(special[t], "data", "previous", "literal", "meta", "last")...) {
	case "previous":
		g.recalled[t], g.forms["last.F"] = true, true
		return term{"last." + field, 0, func(s scene) any { value, _ := s.previous(t); return value }}
	case "has previous":
		of := pick(g, allTypes...)
		g.recalled[of], g.forms["has(last.F)"] = true, true
		return term{"has(last." + fieldOf[of] + ")", 0, func(s scene) any { _, has := s.previous(of); return has }}
	case "data":
		g.read[t] = true
		return term{"data." + field, 0, func(s scene) any { return lookUp(t, s.data) }}
	case "meta":
		return term{"meta['" + field + "']", 0, func(s scene) any { return lookUp(t, s.meta) }}
	case "time":
		return term{"time", 0, func(s scene) any { return when(s.event) }}
	case "state":
		return term{"state", 0, func(s scene) any { return s.state }}
	case "has":
		g.tested[number] = true
		return term{"has(data.amount)", 0, func(s scene) any { return has(s.event) }}
	case "count":
		return g.total("count[%q]", new(big.Rat), func(v any, _ event) any { return add(v, big.NewRat(1, 1)) })
	case "sum":
		return g.total("sum.%s."+field, new(big.Rat), func(v any, e event) any { return add(v, lookUp(t, e.data)) })
	case "last":
		return g.total("last.%s."+field, nil, func(_ any, e event) any { return lookUp(t, e.data) })
	case "last time":
		return g.total("last.%s.time", nil, func(_ any, e event) any { return when(e) })
	case "has last":
		return g.total("has(last.%s.amount)", false, func(_ any, e event) any { return has(e) })
	}
	return g.literal(t)
}

func (g author) expression(t dataType, depth int) term {
	sub := func(t dataType) term { return g.expression(t, pick(g, depth-1, 0)) }
	if depth == 0 || t == text && pick(g, true, true, false) {
		return g.operand(t)
	}
	forms := map[dataType][]string{
		number: {"*", "+", "-", "opposite", "abs", "round", "sum of"}, duration: {"*", "+", "-", "opposite", "between", "abs"}, instant: {"shift"},
		boolean: {"order", "equal", "&&", "||", "opposite", "in"},
	}
	switch form := pick(g, append(forms[t], "choice")...); form {
	case "*":
		a, b := sub(t), sub(number)
		if pick(g, false, true) {
			a, b = b, a
		}
		return g.product(t, a, b)
	case "round":
		return g.rounding(sub(t), pick(g, "round", "floor", "ceil"), pick(g, 0, 2, 17, 18))
	case "sum of":
		return g.sumOfProducts()
	case "abs":
		return g.magnitude(sub(t))
	case "choice":
		condition := g.expression(boolean, pick(g, 0, min(depth-1, 1))) // a deeper condition could cross the limit of 64 nodes
		return g.choice(condition, sub(t), sub(t))
	case "opposite":
		e, sign := sub(t), map[bool]string{true: "!", false: "-"}[t == boolean]
		return term{sign + e.within(0), 0, func(s scene) any { return opposite(e.value(s)) }}
	case "between":
		return join(sub(instant), "-", asSum, sub(instant))
	case "shift":
		return join(sub(instant), pick(g, "+", "-"), asSum, sub(duration))
	case "order":
		t = pick(g, number, duration, instant, text)
		return join(sub(t), pick(g, "<", "<=", ">", ">="), asComparison, sub(t))
	case "equal":
		t = pick(g, allTypes...)
		return join(sub(t), pick(g, "==", "!="), asComparison, sub(t))
	case "in":
		t = pick(g, allTypes...)
		e, a, b := sub(t), g.literal(t), g.literal(t)
		either := join(join(e, "==", asComparison, a), "||", asOr, join(e, "==", asComparison, b))
		return term{e.within(asComparison) + " in [" + a.source + ", " + b.source + "]", asComparison, either.value}
	default:
		return join(sub(t), form, map[string]int{"+": asSum, "-": asSum, "&&": asAnd, "||": asOr}[form], sub(t))
	}
}

func (g author) fields() map[string]string {
	fields := map[string]string{}
	for _, t := range allTypes {
		switch rapid.IntRange(0, 12).Draw(g.T, "fault") {
		case 5:
		case 6:
			fields[fieldOf[t]] = garbage.Draw(g.T, "garbage")
		default:
			fields[fieldOf[t]] = samples[t].Draw(g.T, "value")
		}
	}
	return fields
}

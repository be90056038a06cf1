package invariant

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// Rule returns the invariant as a rule without actions. Its description has no full stop, and its name may not be unique.
func (v *Invariant) Rule() spec.Rule {
	r := spec.Rule{Name: v.name(), Require: v.expression()}
	var when, openings []string
	if v.Entry != "" {
		r.Name += "-at-" + v.Entry
		openings = append(openings, "on the way into "+v.Entry)
	}
	if v.states != nil {
		when = append(when, Among("state", v.states))
		openings = append(openings, "in "+strings.Join(v.states, " or "))
	}
	if v.except != nil {
		when = append(when, NotAmong("state", v.except))
		openings = append(openings, "except in "+strings.Join(v.except, " or "))
	}
	if v.guard != nil {
		guard := about(v.guard, nonzero)
		when = append(when, guard.expression())
		openings = append(openings, "if "+guard.clause())
		r.Name += "-if-" + v.guard.Name
	}
	opening := cmp.Or(strings.Join(openings, ", "), "in every state")
	r.Description = strings.ToUpper(opening[:1]) + opening[1:] + ", " + v.clause()
	for _, c := range v.also {
		r.Require += " && " + c.expression()
		r.Description += ", and " + c.clause()
	}
	word := " while "
	for _, q := range v.idle {
		when = append(when, about(q, zero).expression())
		r.Description += word + about(q, zero).clause()
		word = " and "
	}
	r.When = strings.Join(when, " && ")
	return r
}

// Among returns the condition that an expression has one of some texts, in the language of rules and in that of mappings.
func Among(expression string, texts []string) string {
	if len(texts) == 1 {
		return expression + " == " + strconv.Quote(texts[0])
	}
	return expression + " in [" + joined(texts, ", ", strconv.Quote) + "]"
}

// NotAmong returns the opposite of Among.
func NotAmong(expression string, texts []string) string {
	if len(texts) == 1 {
		return expression + " != " + strconv.Quote(texts[0])
	}
	return "!(" + Among(expression, texts) + ")"
}

func joined[T any](list []T, separator string, text func(T) string) string {
	var texts []string
	for _, element := range list {
		texts = append(texts, text(element))
	}
	return strings.Join(texts, separator)
}

func (c claim) name() string {
	name := func(q *Quantity) string { return q.Name }
	if c.relation == equal && len(c.terms()) > 2 {
		return c.left[0].Name + "-adds-up"
	}
	format := [...]string{
		equal: "%s-equals-", atMost: "%s-within-", zero: "no-%s", nonzero: "has-%s", single: "one-%s",
		notNegative: "%s-not-negative", notPositive: "%s-not-positive",
	}[c.relation]
	return fmt.Sprintf(format, joined(c.left, "-and-", name)) + joined(c.right, "-and-", name)
}

func (q *Quantity) expression() string {
	if q.Minus == "" {
		return q.Plus
	}
	return q.Plus + " - " + q.Minus
}

func (c claim) expression() string {
	first := c.left[0]
	left := joined(c.left, " + ", (*Quantity).expression)
	right := joined(c.right, " + ", (*Quantity).expression)
	switch {
	case first.Kind == Flag && c.relation == zero:
		return first.Minus
	case first.Kind == Flag:
		return first.Plus
	case c.slack() > epsilon && c.relation == equal:
		return fmt.Sprintf("math.abs(%s - (%s)) <= %v", left, right, c.slack())
	case c.slack() > epsilon:
		return fmt.Sprintf("%s <= %s + %v", left, right, c.slack())
	}
	operators := [...]string{equal: " == ", atMost: " <= ", zero: " == 0", nonzero: " != 0", single: " <= 1", notNegative: " >= 0", notPositive: " <= 0"}
	return left + operators[c.relation] + right
}

func (q *Quantity) noun() string {
	if q.Kind == Count {
		return "the number of " + q.Says
	}
	return q.Says
}

func (c claim) clause() string {
	switch first := c.left[0]; {
	case first.Kind == Flag && c.relation == zero:
		return first.Denies
	case first.Kind == Flag:
		return first.Says
	case first.Kind == Count && c.relation == zero:
		return "there are no " + first.Says
	case first.Kind == Count && c.relation == nonzero:
		return "there are " + first.Says
	}
	verbs := [...]string{
		equal: " equals ", atMost: " is at most ", zero: " is 0", nonzero: " is not 0", single: " is at most 1",
		notNegative: " is at least 0", notPositive: " is at most 0",
	}
	text := joined(c.left, " plus ", (*Quantity).noun) + verbs[c.relation] + joined(c.right, " plus ", (*Quantity).noun)
	if c.slack() > epsilon {
		text += ", but for rounding"
	}
	return text
}

package compile

import (
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
)

// Conditions splits a valid expression at each && outside of all brackets, and returns the operands as they are written. An expression that
// is no such conjunction is one condition.
func Conditions(expression string) (list []string) {
	bare := quotedText.ReplaceAllStringFunc(expression, func(text string) string { return strings.Repeat("_", len(text)) })
	depth, begin := 0, 0
	for i, c := range bare {
		switch {
		case c == '/', (c == '|' || c == '?') && depth == 0: // a comment may hide anything, and || and ?: bind less than &&
			return []string{expression}
		case c == '(':
			depth++
		case c == ')':
			depth--
		case depth == 0 && strings.HasPrefix(bare[i:], "&&"):
			list = append(list, strings.TrimSpace(expression[begin:i]))
			begin = i + len("&&")
		}
	}
	return append(list, strings.TrimSpace(expression[begin:]))
}

// FalseConditions splits an expression of s with Conditions, and returns the conditions that are false for the operand values which a
// finding has recorded. It returns nil if the values do not fit this expression.
func FalseConditions(s *spec.Specification, expression string, values []string) (list []string) {
	for _, condition := range Conditions(expression) {
		c := compiler{fields: s.Data, actions: s.Actions()}
		if c.compile("require", condition, boolean, "") != nil {
			return nil
		}
		isFalse, rest, fits := rules.FalseFor(c.code, values)
		if !fits {
			return nil
		}
		if isFalse {
			list = append(list, condition)
		}
		values = rest
	}
	if len(values) > 0 {
		return nil
	}
	return list
}

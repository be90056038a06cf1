package spec

import (
	"fmt"
	"time"
	"unicode/utf8"
)

// Limits of data and rules.
const (
	// MaxDataFields and MaxDataBytes bound the data of a step. Names count as bytes too.
	MaxDataFields, MaxDataBytes = 16, 1 << 10
	// MaxRules bounds the rules of a specification.
	MaxRules = 64
	// MaxExpressionNodes bounds the operands and operators of an expression.
	MaxExpressionNodes = 64
	// MaxDeclaredFields bounds the fields that a specification declares.
	MaxDeclaredFields = 256
	// MaxRuleActions bounds the actions of a rule, and again those that it expects.
	MaxRuleActions = 256
	// MaxTextBytes bounds a description or an expression.
	MaxTextBytes = 4 << 10
	// MaxKeyFields bounds the fields of per and for_every together.
	MaxKeyFields = 4
	// MaxKeys and MaxTotalsBytes bound the totals of an instance, and again its deadlines. Further keys are unchecked.
	MaxKeys, MaxTotalsBytes = 1000, 64 << 10
)

// Limits on what a request says about the rows of a database.
const (
	// MaxPastSteps bounds the steps of a past in one request, and again its actions. A longer past comes in parts.
	MaxPastSteps = 256
	// MaxOnceKeys bounds the keys of rows that an instance remembers. The oldest make room.
	MaxOnceKeys = 1000
	// MaxLinks bounds the links of a request, and of an instance, where the oldest make room.
	MaxLinks = 100
)

// CheckData checks the data of a step against its limits. The error is a *FieldError.
func CheckData(data map[string]string) error {
	if len(data) > MaxDataFields {
		return &FieldError{Field: "data", Problem: fmt.Sprintf("has %d fields, the limit is %d", len(data), MaxDataFields), Hint: "send only the fields that rules read", Kind: Limit}
	}
	size := 0
	for name, v := range data {
		size += len(name) + len(v)
		if err := checkText("data field", name, MaxDataBytes); err != nil {
			return err
		}
		if !utf8.ValidString(v) {
			return &FieldError{Field: "data value of " + quote(name), Problem: "is not valid UTF-8", Hint: "encode the text as UTF-8", Kind: Malformed}
		}
	}
	if size > MaxDataBytes {
		return &FieldError{Field: "data", Problem: fmt.Sprintf("is %d bytes, the limit is %d", size, MaxDataBytes), Hint: "send only the fields that rules read", Kind: Limit}
	}
	return nil
}

// FormatDuration writes a duration as a specification would have it, such as 5m or 30d.
func FormatDuration(d time.Duration) string {
	if d <= 0 {
		return d.String()
	}
	return formatDuration(d)
}

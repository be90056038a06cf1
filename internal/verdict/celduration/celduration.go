// Package celduration extends CEL's function duration() to the notation that rules accept, such as "2d". The expressions that select
// instances and the expressions in mappings use it.
package celduration

import (
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/spexio/spex/internal/verdict/rules"
)

// Parse reads a duration as CEL does, or else as rules do. A day has 24 hours.
func Parse(text string) (d time.Duration, ok bool) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, true
	}
	return rules.ParseDuration(text)
}

// Option returns a CEL option that makes duration() convert texts with Parse.
func Option() cel.EnvOption {
	return cel.Function(overloads.TypeConvertDuration,
		cel.Overload(overloads.StringToDuration, []*cel.Type{cel.StringType}, cel.DurationType, cel.UnaryBinding(convert)))
}

func convert(v ref.Val) ref.Val {
	text, _ := v.(types.String)
	if d, ok := Parse(string(text)); ok {
		return types.Duration{Duration: d}
	}
	return v.ConvertToType(types.DurationType) // for its error
}

package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/spexio/spex/internal/spec"
)

// Format is the value of --output.
type Format string

// The values of --output.
const (
	OutputTable Format = "table"
	OutputJSON  Format = "json"
)

// String implements pflag.Value.
func (o *Format) String() string {
	if *o == "" {
		return string(OutputTable)
	}
	return string(*o)
}

// Set implements pflag.Value.
func (o *Format) Set(s string) error {
	switch v := Format(strings.ToLower(s)); v {
	case OutputTable, OutputJSON:
		*o = v
		return nil
	}
	return fmt.Errorf("must be table or json")
}

// Type implements pflag.Value.
func (o *Format) Type() string { return "format" }

// Duration is a flag for a duration above zero.
type Duration time.Duration

// String implements pflag.Value. It is empty for 0, so that pflag shows no default.
func (v *Duration) String() string {
	if *v == 0 {
		return ""
	}
	return time.Duration(*v).String()
}

// Set implements pflag.Value.
func (v *Duration) Set(s string) error {
	d, err := ParseDuration(s)
	*v = Duration(d)
	return err
}

// DurationVar adds a flag for a duration that may be 0. Like Duration, it also takes days.
func DurationVar(f *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	f.Var((*span)(p), name, usage)
}

// span is a flag for a duration that may be 0.
type span time.Duration

// String implements pflag.Value. pflag shows no default for "0".
func (v *span) String() string {
	if *v == 0 {
		return "0"
	}
	return time.Duration(*v).String()
}

// Set implements pflag.Value.
func (v *span) Set(s string) error {
	d, err := time.ParseDuration(s)
	if err != nil {
		d, err = ParseDuration(s)
	}
	*v = span(d)
	return err
}

// Type implements pflag.Value.
func (v *span) Type() string { return "duration" }

// ParseDuration reads a duration above zero in the syntax of specifications, which has days, for
// example 30d.
func ParseDuration(s string) (time.Duration, error) {
	d, err := spec.ParseDuration(s)
	if err != nil || d == 0 { // spec.ParseDuration returns 0 for infinity
		return 0, errors.New("must be a duration above zero, for example 500ms, 10s, 2m, 36h or 30d")
	}
	return d, nil
}

// Type implements pflag.Value.
func (v *Duration) Type() string { return "duration" }

package spec

import (
	"errors"
	"fmt"
	"time"

	"go.yaml.in/yaml/v3"
)

// anyTolerance is the value of clock_tolerance that stands for Specification.ArrivalOrder.
const anyTolerance = "any"

const clockToleranceHint = "give how far the clocks of your programs may differ, for example 50ms or 5s, or any to judge steps in the order of their arrival"

// clockTolerance reads the key clock_tolerance.
func (p *parser) clockTolerance(field string, n *yaml.Node) (d time.Duration, arrivalOrder bool, err error) {
	text, err := p.text(field, n)
	if err != nil {
		return 0, false, err
	}
	if text == anyTolerance {
		return 0, true, nil
	}
	d, err = ParseDuration(text)
	if err == nil && d == 0 {
		err = &FieldError{Problem: "is " + infinity, Kind: Malformed}
	}
	if f := (*FieldError)(nil); errors.As(err, &f) {
		f.Field, f.Hint = field, clockToleranceHint
		return 0, false, p.failField(n, f)
	}
	return d, false, nil
}

func (s *Specification) validateClockTolerance() error {
	const field = "clock_tolerance"
	switch d := s.ClockTolerance; {
	case d < 0:
		return &FieldError{Field: field, Problem: fmt.Sprintf("is %v", d), Hint: clockToleranceHint, Kind: Malformed}
	case d > MaxClockTolerance:
		problem := fmt.Sprintf("is %s, the limit is %s", formatDuration(d), formatDuration(MaxClockTolerance))
		return &FieldError{Field: field, Problem: problem, Hint: clockToleranceHint, Kind: Limit}
	case d > 0 && s.ArrivalOrder:
		return &FieldError{Field: field, Problem: "is set together with arrival_order", Hint: "leave one of them out", Kind: Malformed}
	}
	return nil
}

// ClockToleranceText returns the value of the key clock_tolerance as YAML has it: a duration, or "any". It is empty for the default.
func (s *Specification) ClockToleranceText() string {
	switch {
	case s.ArrivalOrder:
		return anyTolerance
	case s.ClockTolerance == 0 || s.ClockTolerance == DefaultClockTolerance:
		return ""
	}
	return formatDuration(s.ClockTolerance)
}

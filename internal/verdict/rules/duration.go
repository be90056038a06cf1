package rules

import "time"

// ParseDuration parses a duration in the syntax of rule expressions and step data, such as 1.5s or -2d12h.
func ParseDuration(text string) (d time.Duration, ok bool) {
	nanos, ok := parseDuration(text)
	if !ok {
		return 0, false
	}
	return time.Duration(nanos.clamped()), true
}

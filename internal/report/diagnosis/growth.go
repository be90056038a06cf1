package diagnosis

import (
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/impact"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// This file detects values that grow with time, which must not be named as the cause of a deviation. A serial number or a date is a clock
// by another name, and a running total tells the age of its instance. Such a value can be a better clock than the time of the offending
// step, so it would stand out even among steps of the same time.

// timedValue is a number or a date from a field, with the time of its step in Unix nanoseconds.
type timedValue struct {
	at    int64
	value float64
}

// grows reports whether values that are sorted by time rise steadily, or fall steadily. As in the trend test of Cox and Stuart, each value
// of the earlier half is compared with its counterpart in the later half.
func grows(readings []timedValue) bool {
	const minPairs, steady = 4, 0.9
	var rises fraction
	half := len(readings) / 2
	for i, early := range readings[:half] {
		late := readings[len(readings)-half+i]
		if late.at == early.at || late.value == early.value {
			continue
		}
		rises.of++
		if late.value > early.value {
			rises.have++
		}
	}
	return rises.of >= minPairs && max(rises.share(), 1-rises.share()) >= steady
}

// date returns the Unix time of the day or month with which a text begins.
func date(text string) (seconds float64, ok bool) {
	for _, layout := range []string{time.DateOnly, "2006-01"} {
		if t, err := time.Parse(layout, text[:min(len(text), len(layout))]); err == nil {
			return float64(t.Unix()), true
		}
	}
	return 0, false
}

// onScale parses a text as a number, or else as a date, which it returns in Unix seconds. The second result is false if it is neither.
func onScale(text string) (float64, bool) {
	if n, isNumber := number(text); isNumber {
		return n, true
	}
	return date(text)
}

// isScale reports whether the attribute with these traits is a quantity: it has many distinct numbers, or dates. A few distinct numbers are
// treated as names, like versions.
func isScale(traits []trait) bool {
	return slices.ContainsFunc(traits, func(t trait) bool {
		_, isDate := date(t.value)
		return t.isRange() || isDate
	})
}

// growsWithTime reports whether the value of an attribute rises or falls steadily from instance to instance, as a serial number does.
func (s Study) growsWithTime(a attribute) bool {
	var readings []timedValue
	for _, p := range inOrderOfTime(s.All) {
		value, known := a.of(p)
		if n, ok := onScale(value); known && ok {
			readings = append(readings, timedValue{p.Happened, n})
		}
	}
	return grows(readings)
}

// isPlaceholder reports whether a trait names a value such as 0 or 1970-01-01, which says that a number or a date was not set.
func (t trait) isPlaceholder() bool {
	n, _ := onScale(t.value)
	return !t.isRange() && n <= 0
}

// isRunningTotal reports whether an attribute has grown from step to step in most affected instances.
func (s Study) isRunningTotal(a attribute) bool {
	hasGrown := func(p *peerv1.Profile) bool { return slices.Contains(p.Grown, a.field) }
	return a.kind == kindData && having(s.Affected, hasGrown).most()
}

// grownFields returns the sorted names of the data fields whose numbers rise or fall steadily over one instance's steps with an action.
func grownFields(steps []impact.Step, action string) []string {
	readings := map[string][]timedValue{}
	for _, st := range steps {
		if st.Action != action {
			continue
		}
		for field, value := range st.Data.All() {
			if n, isNumber := number(value); isNumber {
				readings[field] = append(readings[field], timedValue{st.Happened, n})
			}
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(readings)), func(field string) bool { return !grows(readings[field]) })
}

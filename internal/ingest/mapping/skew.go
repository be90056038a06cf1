package mapping

import (
	"time"

	"go.yaml.in/yaml/v3"
)

// ClockSkew is by how much the event time of a step must be before that of an earlier one for it to be out of order. Allowed is for a step
// that the specification allows, and Any for the others. With the zero value, no step is.
type ClockSkew struct{ Any, Allowed time.Duration }

// defaultClockSkew trusts a step that fits its instance more than the clocks of its producers. One that does not fit is more likely
// out of order than a deviation, unless it is the race of two producers.
var defaultClockSkew = ClockSkew{Any: time.Second, Allowed: 5*time.Minute + time.Millisecond}

// Explains reports whether the mapping has the key clock_skew, and that lets times go back so far.
func (s ClockSkew) Explains(back time.Duration) bool {
	return s != defaultClockSkew && (s == ClockSkew{} || back < s.Any)
}

func (p parser) clockSkew(n *yaml.Node) (ClockSkew, error) {
	text, err := p.text("clock_skew", n)
	if err != nil || text == "any" {
		return ClockSkew{}, err
	}
	d, err := p.duration("clock_skew", n, "give a duration such as 30s or 2h, or any")
	if err != nil {
		return ClockSkew{}, err
	}
	d = min(d, 100*365*24*time.Hour) + time.Millisecond // the limit itself is in order
	return ClockSkew{d, d}, nil
}

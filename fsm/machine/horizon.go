package machine

import "math"

// A Horizon returns the time up to which all steps of a specification have arrived from its sources, in Unix nanoseconds. Only a deadline
// before that time can count as missed, since the step for a later one may still be on its way. A nil Horizon means that no specification
// has a source that could be behind.
type Horizon func(SpecKey) int64

// Of returns the time up to which all steps of a specification have arrived from its sources. If h is nil, no source can be behind, and it
// returns a time later than every deadline (NoDeadline).
func (h Horizon) Of(key SpecKey) int64 {
	if h == nil {
		return NoDeadline
	}
	return h(key)
}

// NoDeadline is a time later than every deadline. As a deadline it means that there is none, and as a watermark that no source is behind.
const NoDeadline = math.MaxInt64

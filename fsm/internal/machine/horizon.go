package machine

import "math"

// A Horizon returns the time up to which all steps of a specification have arrived from its sources, in Unix nanoseconds. Only deadlines
// before that time can pass. A nil Horizon means that no specification has a source that could be behind.
type Horizon func(SpecKey) int64

// Of returns the time up to which all steps of a specification have arrived, or NoDeadline if h is nil.
func (h Horizon) Of(key SpecKey) int64 {
	if h == nil {
		return NoDeadline
	}
	return h(key)
}

// NoDeadline is a time later than every deadline. It stands for the absence of one.
const NoDeadline = math.MaxInt64

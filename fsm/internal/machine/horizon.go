package machine

import "math"

// A Horizon returns until when all steps of a specification are stored, in Unix nanoseconds. Only deadlines before that can pass.
// With nil, no specification has a source that could be behind.
type Horizon func(SpecKey) int64

// Of calls h, which may be nil.
func (h Horizon) Of(key SpecKey) int64 {
	if h == nil {
		return NoDeadline
	}
	return h(key)
}

// NoDeadline is later than every deadline.
const NoDeadline = math.MaxInt64

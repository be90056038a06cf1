package source

import "time"

// A Timekeeper is a Sink that keeps a watermark. Its method may be called concurrently with all others.
type Timekeeper interface {
	// Reached says that every record which the source had at a time has been put. A source that cannot know whether more is
	// about to come, such as a pipe, is not sure. Then the times of the records decide while they keep coming.
	Reached(at time.Time, sure bool)
}

// Reached calls that method of a sink, if it has one. A source that never calls it counts as catching up until its input ends.
func Reached(sink Sink, at time.Time, sure bool) {
	if keeper, ok := sink.(Timekeeper); ok {
		keeper.Reached(at, sure)
	}
}

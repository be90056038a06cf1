package memwatch

import (
	"os"
	"runtime/debug"
)

const (
	// Between two collections the heap may grow by one part in garbageShare of the limit beyond smallLimit, but by at most maxGarbage.
	// Up to smallLimit there is no room: memory outside the heap grows too between two measurements.
	garbageShare, smallLimit, maxGarbage = 8, 256 << 20, 512 << 20
	// It may always double, as by Go's default. maxPercent bounds the heap if its live part grows between two measurements.
	minPercent, maxPercent = 100, 400
)

// pacer lets a small heap grow further between two garbage collections if the process has the memory: a collection costs the same
// however much it frees. The soft limit of the runtime still holds. The zero value leaves the runtime alone.
type pacer struct {
	// percent is the GOGC that the runtime has.
	percent int
}

// newPacer returns the zero value if the user has set GOGC.
func newPacer() pacer {
	if os.Getenv("GOGC") != "" {
		return pacer{}
	}
	return pacer{minPercent}
}

// follow tells the runtime only of a change that matters, since the runtime stops all goroutines for it.
func (p *pacer) follow(limit, live uint64) {
	percent := gcPercent(limit, live)
	if p.percent == 0 || percent == p.percent || percent > minPercent && max(percent-p.percent, p.percent-percent) < p.percent/8 {
		return
	}
	p.percent = percent
	debug.SetGCPercent(percent)
}

func gcPercent(limit, live uint64) int {
	garbage := min((limit-min(limit, smallLimit))/garbageShare, maxGarbage)
	return int(min(max(100*garbage/max(live, 1), minPercent), maxPercent))
}

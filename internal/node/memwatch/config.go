package memwatch

import (
	"fmt"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// Config configures how a node watches its memory. Without Measure, or without limits, it watches nothing.
type Config struct {
	Limits Limits
	// TotalBytes is the memory that the process may use.
	TotalBytes uint64
	// Measure returns the free memory; see Process.
	Measure func() (store.Usage, error)
	// Period is the time between two measurements; the default is a second.
	Period time.Duration
}

// Limits are the free shares of the memory, in percent, below which a node acts.
type Limits struct {
	// Low is the limit below which the node warns. 0 turns the watch off.
	Low float64
	// Stop is the limit below which the shards of the node refuse new instances. Stop is less than Low. Below half
	// of Stop, the shards also refuse steps and specifications.
	Stop float64
}

// DefaultLimits are the limits of a server.
func DefaultLimits() Limits { return Limits{Low: 30, Stop: 20} }

// These constants cap the limits where a node has much memory.
const maxLowBytes, maxStopBytes = 24 << 30, 16 << 30

// relief is the factor by which the free memory must exceed a limit before the node counts as above that
// limit again.
const relief = 1.2

func (c Config) on() bool { return c.Limits.Low > 0 && c.Measure != nil }

func (c Config) period() time.Duration {
	if c.Period == 0 {
		return time.Second
	}
	return c.Period
}

// Validate refuses limits that are out of range, or in the wrong order.
func (l Limits) Validate() error {
	switch {
	case l.Low < 0 || l.Low > 90:
		return fmt.Errorf("the limit for low memory is %g %% of the memory: use 0 (off) to 90", l.Low)
	case l.Stop < 0 || l.Low > 0 && l.Stop >= l.Low:
		return fmt.Errorf("the limit at which new instances are refused is %g %% of the memory: use 0 or more, but less than the limit for low memory, %g %%", l.Stop, l.Low)
	}
	return nil
}

const (
	levelOK   = typesv1.MemoryLevel_MEMORY_LEVEL_OK
	levelLow  = typesv1.MemoryLevel_MEMORY_LEVEL_LOW
	levelStop = typesv1.MemoryLevel_MEMORY_LEVEL_STOP
	levelFull = typesv1.MemoryLevel_MEMORY_LEVEL_FULL
)

// level returns the memory level of a node with the usage u. The parameter was is the node's previous level.
func (l Limits) level(u store.Usage, was typesv1.MemoryLevel) typesv1.MemoryLevel {
	short := func(percent float64, level typesv1.MemoryLevel, most float64) bool {
		limit := min(float64(u.TotalBytes)*percent/100, most)
		if was >= level {
			limit *= relief
		}
		return float64(u.FreeBytes) < limit
	}
	switch {
	case short(l.Stop/2, levelFull, maxStopBytes/2):
		return levelFull
	case short(l.Stop, levelStop, maxStopBytes):
		return levelStop
	case short(l.Low, levelLow, maxLowBytes):
		return levelLow
	}
	return levelOK
}

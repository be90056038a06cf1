package diskspace

import (
	"fmt"
	"math"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// Config configures how a node watches the space on its disk. Without limits it watches nothing.
type Config struct {
	// Dir is the data directory. The reserve of disk space is a file in it.
	Dir    string
	Limits Limits
	// Measure returns the free space; the default asks the file system of Dir. For tests.
	Measure func() (store.Usage, error)
	// Period is the time between two measurements; the default is a second.
	Period time.Duration
}

// Limits are the free shares of a disk, in percent, below which a node acts. They count for bytes
// and for inodes, whichever are scarcer.
type Limits struct {
	// Low is the limit below which the node transfers its leaderships. A group without a majority of
	// voters above Low refuses writes. 0 turns the watch off.
	Low float64
	// Stop is the limit below which the node stops its shards. Stop is less than Low. The node's
	// replica of the catalog continues to run: without it, the node would not learn which replicas it
	// may delete.
	Stop float64
}

// DefaultLimits are the limits of a server.
func DefaultLimits() Limits { return Limits{Low: 15, Stop: 5} }

// These constants cap the limits on a large disk, where a share of the bytes or inodes would be
// more than a node can need before an operator has reacted.
const (
	maxLowBytes, maxStopBytes   = 8 << 30, 2 << 30
	maxLowInodes, maxStopInodes = 100_000, 20_000
)

// spaceRelief is the factor by which the free space must exceed a limit before the node counts as
// above that limit again. Without this gap the node could change its level again and again.
const spaceRelief = 1.2

// The reserve takes reserveShare percent of the disk, but at most maxReserve bytes.
const (
	maxReserve   = store.OpenRoom
	reserveShare = 2
)

func (c Config) on() bool { return c.Limits.Low > 0 }

func (c Config) measure() (store.Usage, error) {
	if c.Measure != nil {
		return c.Measure()
	}
	return store.DiskUsage(c.Dir)
}

// Spare measures how many bytes may be written to the disk before the node stops its shards. It knows no limit if the
// disk is not watched, cannot be measured, or is that of a test.
func (c Config) Spare() uint64 {
	if c.on() && c.Measure == nil {
		if u, err := store.DiskUsage(c.Dir); err == nil {
			return c.Limits.Spare(u.FreeBytes, u.TotalBytes)
		}
	}
	return math.MaxUint64
}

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
		return fmt.Errorf("the limit for low disk space is %g %% of the disk: use 0 (off) to 90", l.Low)
	case l.Stop < 0:
		return fmt.Errorf("the limit at which shards stop is %g %% of the disk: use 0 (off) or more", l.Stop)
	case l.Low > 0 && l.Stop >= l.Low:
		return fmt.Errorf("the limit at which shards stop is %g %% of the disk: use 0 or more, but less than the limit for low disk space, %g %%", l.Stop, l.Low)
	}
	return nil
}

// level returns the space level of a node whose disk has the usage u. The parameter was is the
// node's previous level.
func (l Limits) level(u store.Usage, was typesv1.SpaceLevel) typesv1.SpaceLevel {
	short := func(limit float64, level typesv1.SpaceLevel, maxBytes, maxInodes uint64) bool {
		if was >= level {
			limit *= spaceRelief
			maxBytes, maxInodes = uint64(float64(maxBytes)*spaceRelief), uint64(float64(maxInodes)*spaceRelief)
		}
		return below(u.FreeBytes, u.TotalBytes, limit, maxBytes) || below(u.FreeInodes, u.TotalInodes, limit, maxInodes)
	}
	switch {
	case short(l.Stop, typesv1.SpaceLevel_SPACE_LEVEL_STOP, maxStopBytes, maxStopInodes):
		return typesv1.SpaceLevel_SPACE_LEVEL_STOP
	case short(l.Low, typesv1.SpaceLevel_SPACE_LEVEL_LOW, maxLowBytes, maxLowInodes):
		return typesv1.SpaceLevel_SPACE_LEVEL_LOW
	}
	return typesv1.SpaceLevel_SPACE_LEVEL_OK
}

// below reports whether free is less than both of two limits. One limit is a share of total, in percent.
// The other is a fixed amount, the parameter most. If total is 0, the size is unknown, and below returns
// false.
func below(free, total uint64, percent float64, most uint64) bool {
	return total > 0 && float64(free) < min(float64(total)*percent/100, float64(most))
}

// Spare returns how many bytes may be written to a disk before a node stops its shards.
func (l Limits) Spare(free, total uint64) uint64 {
	return free - min(free, uint64(float64(total)*l.Stop/100), maxStopBytes)
}

// reserve returns the size of the reserve on a disk, or 0 if the reserve would bring the disk below a
// limit.
func (l Limits) reserve(u store.Usage) uint64 {
	size := min(u.TotalBytes*reserveShare/100, maxReserve)
	left := u
	left.FreeBytes -= min(size, left.FreeBytes)
	if l.level(left, typesv1.SpaceLevel_SPACE_LEVEL_LOW) != typesv1.SpaceLevel_SPACE_LEVEL_OK {
		return 0
	}
	return size
}

// canOpen reports whether there is enough space to open the storage.
func (l Limits) canOpen(u store.Usage) bool {
	return l.level(u, typesv1.SpaceLevel_SPACE_LEVEL_OK) != typesv1.SpaceLevel_SPACE_LEVEL_STOP || u.FreeBytes >= store.OpenRoom
}

// voterRoom is what a leader knows about a voter's disk.
type voterRoom struct {
	id     string
	level  typesv1.SpaceLevel // the last known level
	fresh  bool               // the voter answered the last request
	paused bool               // a transfer to the voter has failed recently
}

func (v voterRoom) roomy() bool { return v.level <= typesv1.SpaceLevel_SPACE_LEVEL_OK }

// relieve decides what the leader of a group does about disk space. The first of the voters is the
// leader, and led counts the groups that each node leads. target is the voter to which the leader should
// transfer its leadership, "" for none. refuse reports whether the leader should refuse writes.
//
// A leader that is short of space transfers the leadership to a voter that has enough, the one that
// leads the fewest groups, and serves until that voter has taken over. The leader refuses writes only
// if a voter is known to be short and no majority is known to have enough: writes would fill disks
// that are short already. While no voter is known to be short, the leader accepts writes even if
// voters do not answer.
func relieve(voters []voterRoom, led map[string]int) (target string, refuse bool) {
	roomy, short := 0, 0
	for i, v := range voters {
		if !v.roomy() {
			short++
			continue
		}
		if i > 0 && !v.fresh {
			continue
		}
		roomy++
		if v.paused {
			continue
		}
		if target == "" || led[v.id] < led[target] {
			target = v.id
		}
	}
	if len(voters) == 0 || voters[0].roomy() {
		target = ""
	}
	return target, short > 0 && roomy <= len(voters)/2
}

func spaceMessage(u store.Usage) *typesv1.Space {
	return &typesv1.Space{FreeBytes: u.FreeBytes, TotalBytes: u.TotalBytes, FreeInodes: u.FreeInodes, TotalInodes: u.TotalInodes}
}

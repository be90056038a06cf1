package fsm

import (
	"math"
	"time"

	"github.com/spexio/spex/fsm/tally"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// liveLag is how long a step may have been on its way without being part of a backlog.
	liveLag = int64(2 * time.Second)
	// arrivalSeconds is for how long a shard remembers that old steps have arrived.
	arrivalSeconds = 16
)

// recentOldSteps knows how old the steps are that have just arrived. More steps of that age are probably on their way, and may withdraw
// findings. It is no part of the state.
type recentOldSteps struct {
	of map[tally.Spec]*[arrivalSeconds]oldStepSecond
	// led is when the newest leader began, and pausedAt the time of the entry before that. lastEntry is the time of the newest entry.
	led, pausedAt, lastEntry int64
}

// oldStepSecond has the last time within one second at which an old step arrived, and the earliest event time of these steps.
type oldStepSecond struct{ at, happened int64 }

// observeEntry looks at an entry that is about to be applied.
func (a *recentOldSteps) observeEntry(commands []*statev1.Command, now int64) {
	if len(commands) > 0 && commands[0].GetLead() != nil {
		if now-a.led > arrivalSeconds*int64(time.Second) {
			a.pausedAt = a.lastEntry
		}
		a.led = now
	}
	a.lastEntry = now
}

// observeRestore treats the end of a restore like a new leader: no step could arrive since the time of the backup.
func (a *recentOldSteps) observeRestore(backup, now int64) { a.led, a.pausedAt = now, backup }

// observeStep looks at a step that may take its place before others.
func (a *recentOldSteps) observeStep(key SpecKey, happened, now int64) {
	if happened == 0 || happened >= now-liveLag {
		return
	}
	seconds := a.of[talliedSpec(key)]
	if seconds == nil {
		if a.of == nil || len(a.of) > MaxSpecificationVersions {
			a.of = map[tally.Spec]*[arrivalSeconds]oldStepSecond{}
		}
		seconds = new([arrivalSeconds]oldStepSecond)
		a.of[talliedSpec(key)] = seconds
	}
	one := &seconds[uint64(now)/uint64(time.Second)%arrivalSeconds]
	if now-one.at < int64(time.Second) {
		happened = min(happened, one.happened)
	}
	*one = oldStepSecond{now, happened}
}

// MissingSince returns from which time on steps of a specification may still be on their way, in Unix nanoseconds, or math.MaxInt64.
// It goes by the last seconds, up to 15: the event times of old steps, and a new leader or a restore, before which no step could arrive.
func (s *Shard) MissingSince(key SpecKey, now time.Time, last time.Duration) int64 {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	a, recent := &s.judge.oldSteps, now.Add(-last).UnixNano()
	since := int64(math.MaxInt64)
	if a.led > recent {
		since = a.pausedAt - int64(last)
	}
	if seconds := a.of[talliedSpec(key)]; seconds != nil {
		for _, one := range seconds {
			if one.at > recent {
				since = min(since, one.happened)
			}
		}
	}
	return since
}

// LostReports returns the id of the newest report about a finding that the shard has dropped, or 0.
func (s *Shard) LostReports() uint64 {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	n := s.judge.reports.Numbers()
	return max(n.Lost, n.LostTimeouts)
}

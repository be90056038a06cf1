package judge

import (
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/settings"
	"github.com/spexio/spex/fsm/tally"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// BacklogPause is how long after the last old step a backlog counts as over.
	BacklogPause = int64(2 * time.Second)
	// maxBacklogWait bounds how long deadlines wait for a backlog: a clock that is slow would make one without an end.
	maxBacklogWait = int64(5 * time.Minute)
)

// backlogTracker knows for which versions old steps are arriving. The steps that close their deadlines are probably on the way, so
// the leader lets these wait. It is no part of the state.
type backlogTracker struct {
	of map[machine.SpecKey]backlogPeriod
	// Last is when the newest old step was stored.
	Last int64
}

// backlogPeriod has the times at which the first and the last of its steps were stored.
type backlogPeriod struct{ first, last int64 }

// Observe looks at a step that has just arrived. It is old if its time is, or if it has opened a deadline that had passed already.
func (b *backlogTracker) Observe(in *Instance, seq uint64, now int64) {
	at, idle := in.History.At(seq).EventTime, in.Rules.GetIdleDue()
	passed := func(d *statev1.RuleDeadline) bool { return d.Seq == seq && !d.Overdue && d.Due < now }
	if at == 0 || in.Rules == nil || in.Rules.EventClock || at >= now-rules.Skew && (idle == 0 || idle >= now) && !slices.ContainsFunc(in.Rules.Deadlines, passed) {
		return
	}
	if b.of == nil || len(b.of) > settings.MaxSpecificationVersions {
		b.of = map[machine.SpecKey]backlogPeriod{}
	}
	old := b.of[in.Spec]
	if now-old.last > BacklogPause || now-old.first > maxBacklogWait+BacklogPause {
		old.first = now
	}
	b.of[in.Spec], b.Last = backlogPeriod{old.first, now}, now
}

// Behind returns a Horizon that also waits for backlogs.
func (b *backlogTracker) Behind(h machine.Horizon, now int64) machine.Horizon {
	return func(key machine.SpecKey) int64 {
		if one, ok := b.of[key]; ok && now-one.last <= BacklogPause && now-one.first <= maxBacklogWait {
			return math.MinInt64
		}
		return h.Of(key)
	}
}

const (
	// liveLag is how long a step may have been on its way without being part of a backlog.
	liveLag = int64(2 * time.Second)
	// arrivalSeconds is for how long a shard remembers that old steps have arrived.
	arrivalSeconds = 16
)

// recentOldSteps knows how old the steps are that have just arrived. More steps of that age are probably on their way, and may withdraw
// findings. It is no part of the state.
type recentOldSteps struct {
	Of map[tally.Spec]*[arrivalSeconds]oldStepSecond
	// Led is when the newest leader began, and PausedAt the time of the entry before that. lastEntry is the time of the newest entry.
	Led, PausedAt, lastEntry int64
}

// oldStepSecond has the last time within one second at which an old step arrived, and the earliest event time of these steps.
type oldStepSecond struct{ At, Happened int64 }

// ObserveEntry looks at an entry that is about to be applied.
func (a *recentOldSteps) ObserveEntry(commands []*statev1.Command, now int64) {
	if len(commands) > 0 && commands[0].GetLead() != nil {
		if now-a.Led > arrivalSeconds*int64(time.Second) {
			a.PausedAt = a.lastEntry
		}
		a.Led = now
	}
	a.lastEntry = now
}

// ObserveRestore treats the end of a restore like a new leader: no step could arrive since the time of the backup.
func (a *recentOldSteps) ObserveRestore(backup, now int64) { a.Led, a.PausedAt = now, backup }

// ObserveStep looks at a step that may take its place before others.
func (a *recentOldSteps) ObserveStep(key machine.SpecKey, happened, now int64) {
	if happened == 0 || happened >= now-liveLag {
		return
	}
	seconds := a.Of[TalliedSpec(key)]
	if seconds == nil {
		if a.Of == nil || len(a.Of) > settings.MaxSpecificationVersions {
			a.Of = map[tally.Spec]*[arrivalSeconds]oldStepSecond{}
		}
		seconds = new([arrivalSeconds]oldStepSecond)
		a.Of[TalliedSpec(key)] = seconds
	}
	one := &seconds[uint64(now)/uint64(time.Second)%arrivalSeconds]
	if now-one.At < int64(time.Second) {
		happened = min(happened, one.Happened)
	}
	*one = oldStepSecond{now, happened}
}

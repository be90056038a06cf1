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
	// BacklogPause is how long no old step must have arrived for a backlog to count as over, in nanoseconds (see senderBacklogTracker).
	BacklogPause = int64(2 * time.Second)
	// maxBacklogWait bounds how long deadlines wait for a backlog. A sender whose clock is slow would look like an endless backlog.
	maxBacklogWait = int64(5 * time.Minute)
)

// senderBacklogTracker knows which versions have a backlog: old steps are arriving for them, as when a sender catches up after an outage. The
// steps that meet their deadlines are then probably on their way too, so the leader's timers let these deadlines wait. It is no part of the
// replicated state.
type senderBacklogTracker struct {
	periods map[machine.SpecKey]senderBacklogPeriod
	// LastStored is when the most recent old step of any version was stored.
	LastStored int64
}

// senderBacklogPeriod is the latest backlog of one version: the times at which its first and its last old step were stored.
type senderBacklogPeriod struct{ first, last int64 }

// Observe begins or prolongs the backlog of an instance's version if the step seq, which was just stored, is old. A step is old if its
// event time is more than rules.Skew ago, or if it has opened a deadline or a timeout that had passed already.
func (b *senderBacklogTracker) Observe(in *Instance, seq uint64, now int64) {
	at, timeoutDue := in.History.At(seq).EventTime, in.Rules.GetIdleDue()
	passed := func(d *statev1.RuleDeadline) bool { return d.Seq == seq && !d.Overdue && d.Due < now }
	if at == 0 || in.Rules == nil || in.Rules.EventClock || at >= now-rules.Skew && (timeoutDue == 0 || timeoutDue >= now) && !slices.ContainsFunc(in.Rules.Deadlines, passed) {
		return
	}
	if b.periods == nil || len(b.periods) > settings.MaxSpecificationVersions {
		b.periods = map[machine.SpecKey]senderBacklogPeriod{}
	}
	old := b.periods[in.Spec]
	if now-old.last > BacklogPause || now-old.first > maxBacklogWait+BacklogPause {
		old.first = now
	}
	b.periods[in.Spec], b.LastStored = senderBacklogPeriod{old.first, now}, now
}

// WrapHorizon returns a horizon, the time up to which the deadlines of each version may pass. It lets none pass for a version that has a
// backlog, and is h for the others.
func (b *senderBacklogTracker) WrapHorizon(h machine.Horizon, now int64) machine.Horizon {
	return func(key machine.SpecKey) int64 {
		if one, ok := b.periods[key]; ok && now-one.last <= BacklogPause && now-one.first <= maxBacklogWait {
			return math.MinInt64
		}
		return h.Of(key)
	}
}

const (
	// liveLag is how long a step may have been on its way before arrivalDelayTracker counts it as old.
	liveLag = int64(2 * time.Second)
	// rememberedSeconds is for how many seconds arrivalDelayTracker remembers that old steps have arrived.
	rememberedSeconds = 16
)

// arrivalDelayTracker knows how old the steps are that have arrived in the last seconds, and whether the shard has just been unable to take
// steps. More steps of that age are probably on their way, and may withdraw findings (fsm.Shard.MissingSince). It is no part of the
// replicated state.
type arrivalDelayTracker struct {
	// BySpec has, for each specification, a ring buffer with one element for each of the last seconds.
	BySpec map[tally.Spec]*[rememberedSeconds]delayedArrivalSample
	// LeaderBegan is when the newest leader began, or a restore ended. PausedAt is since when no step could arrive before that: the time of
	// the entry before the change of leader, or of the backup. lastEntry is the time of the newest entry.
	LeaderBegan, PausedAt, lastEntry int64
}

// delayedArrivalSample describes the old steps that arrived within one second. At is when the last of them arrived, and Happened is the earliest
// of their event times.
type delayedArrivalSample struct{ At, Happened int64 }

// ObserveEntry records the time of a log entry that is about to be applied, and whether a new leader begins with it. Changes of leader in
// quick succession count as one pause.
func (r *arrivalDelayTracker) ObserveEntry(commands []*statev1.Command, now int64) {
	if len(commands) > 0 && commands[0].GetLead() != nil {
		if now-r.LeaderBegan > rememberedSeconds*int64(time.Second) {
			r.PausedAt = r.lastEntry
		}
		r.LeaderBegan = now
	}
	r.lastEntry = now
}

// ObserveRestore treats the end of a restore like a change of leader: no step could arrive between the time of the backup and now.
func (r *arrivalDelayTracker) ObserveRestore(backup, now int64) {
	r.LeaderBegan, r.PausedAt = now, backup
}

// ObserveStep records the event time, happened, of a step that arrives now and is ordered by its time, if that time is more than liveLag
// ago.
func (r *arrivalDelayTracker) ObserveStep(key machine.SpecKey, happened, now int64) {
	if happened == 0 || happened >= now-liveLag {
		return
	}
	seconds := r.BySpec[TalliedSpec(key)]
	if seconds == nil {
		if r.BySpec == nil || len(r.BySpec) > settings.MaxSpecificationVersions {
			r.BySpec = map[tally.Spec]*[rememberedSeconds]delayedArrivalSample{}
		}
		seconds = new([rememberedSeconds]delayedArrivalSample)
		r.BySpec[TalliedSpec(key)] = seconds
	}
	one := &seconds[uint64(now)/uint64(time.Second)%rememberedSeconds]
	if now-one.At < int64(time.Second) {
		happened = min(happened, one.Happened)
	}
	*one = delayedArrivalSample{now, happened}
}

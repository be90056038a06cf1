package judge

import (
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/tally"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// BacklogPause is the time without a delayed step after which a sender counts as having caught up on its backlog, in nanoseconds. Until
	// then the timers let no deadline of that version pass, since the step that meets it may be in the backlog.
	BacklogPause = int64(2 * time.Second)
	// maxBacklogWait bounds how long the timers hold back deadlines while a sender delivers a backlog of delayed steps. Without a bound, a
	// sender whose clock is slow would hold them back for ever.
	maxBacklogWait = int64(5 * time.Minute)
)

// senderBacklogTracker knows which versions of specifications have a backlog: steps are arriving long after they happened, as when a sender
// catches up after an outage. The steps that meet open deadlines are then probably on their way too, so the leader's timers let the
// deadlines of these versions wait. It is no part of the replicated state.
type senderBacklogTracker struct {
	periods map[machine.SpecKey]senderBacklogPeriod
	// LastStored is when the shard last stored a step of a backlog, one that arrived long after it had happened, for any version.
	LastStored int64
}

// senderBacklogPeriod is the latest period in which the steps of one version kept arriving long after they had happened: the times at which
// the first and the last of these steps were stored.
type senderBacklogPeriod struct{ first, last int64 }

// Observe checks whether the step seq, which was just stored, was delayed, and if so begins or prolongs the backlog of its instance's
// version. A step was delayed if its event time is more than a minute (rules.Skew) ago, or if it has opened a deadline or a timeout that
// had passed already.
func (b *senderBacklogTracker) Observe(in *Instance, seq uint64, now int64) {
	at, timeoutDue := in.History.At(seq).EventTime, in.Rules.GetIdleDue()
	passed := func(d *statev1.RuleDeadline) bool { return d.Seq == seq && !d.Overdue && d.Due < now }
	if at == 0 || in.Rules == nil || in.Rules.EventClock ||
		at >= now-rules.Skew && (timeoutDue == 0 || timeoutDue >= now) && !slices.ContainsFunc(in.Rules.Deadlines, passed) {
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

// WrapHorizon returns a horizon: a function that gives, for each version, the time up to which its deadlines may pass. The result lets none
// pass for a version whose senders are delivering a backlog of delayed steps, and asks h about the other versions.
func (b *senderBacklogTracker) WrapHorizon(h machine.Horizon, now int64) machine.Horizon {
	return func(key machine.SpecKey) int64 {
		if one, ok := b.periods[key]; ok && now-one.last <= BacklogPause && now-one.first <= maxBacklogWait {
			return math.MinInt64
		}
		return h.Of(key)
	}
}

const (
	// liveLag is the longest normal time between the event time of a step and its arrival. A step that takes longer counts as delayed,
	// which suggests that more late steps will come and that recent findings have not settled.
	liveLag = int64(2 * time.Second)
	// rememberedSeconds is for how many seconds a shard remembers that delayed steps have arrived, to tell whether findings have settled.
	rememberedSeconds = 16
)

// arrivalDelayTracker knows by how much the steps of the last seconds were delayed, and whether the shard has just been unable to take
// steps. More steps with such a delay are probably on their way, and may withdraw findings, so readers use it to tell which findings have
// settled (fsm.Shard.MissingSince). It is no part of the replicated state.
type arrivalDelayTracker struct {
	// BySpec has, for each specification, a ring buffer with one element for each of the last seconds. The element says how long ago the
	// delayed steps that arrived in that second had happened.
	BySpec map[tally.Spec]*[rememberedSeconds]delayedArrivalSample
	// LeaderBegan and PausedAt are the end and the beginning of the last period in which the shard could take no step. For a change of
	// leader, it lasts from the log entry before the change until the new leader began. For a restore, it lasts from the backup until the
	// restore ended. lastEntry is the time of the newest log entry.
	LeaderBegan, PausedAt, lastEntry int64
}

// delayedArrivalSample describes the delayed steps (those that had happened seconds ago, or more) that arrived within one second. At is
// when the last of them arrived, and Happened is the earliest of their event times.
type delayedArrivalSample struct{ At, Happened int64 }

// ObserveEntry records the time of a log entry that is about to be applied. If a new leader begins with it, it records that the shard could
// take no step since the log entry before. Changes of leader in quick succession count as one such pause.
func (r *arrivalDelayTracker) ObserveEntry(commands []*statev1.Command, now int64) {
	if len(commands) > 0 && commands[0].GetLead() != nil {
		if now-r.LeaderBegan > rememberedSeconds*int64(time.Second) {
			r.PausedAt = r.lastEntry
		}
		r.LeaderBegan = now
	}
	r.lastEntry = now
}

// ObserveRestore records that a restore has ended now, and that the shard could take no step since the time of the backup. Steps from that
// period may still arrive.
func (r *arrivalDelayTracker) ObserveRestore(backup, now int64) {
	r.LeaderBegan, r.PausedAt = now, backup
}

// ObserveStep records the event time (the parameter happened) of a step that arrives now, if the step was delayed by more than two seconds
// (liveLag). It is called for the steps that are ranked by their event times.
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

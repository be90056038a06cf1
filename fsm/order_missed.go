package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file decides which deadlines an instance has missed in another order. Only the timers know how far time has come.

// expireAsBefore lets those open deadlines of a replay pass that have passed for the instance as it is.
func (o *orderSearch) expireAsBefore(r *replayResult) {
	if o.judge.entry.level >= feature.OneStep {
		o.excuseAsBefore(r)
	}
	if len(o.missed) == 0 {
		return
	}
	hasPassed := o.hasPassed
	if o.judge.entry.level < feature.Search {
		hasPassed = o.legacyHasPassed
	}
	o.judge.expireLike(r, o.version, hasPassed)
}

// missedDeadlines returns the deadlines that have passed in the replay of the instance as it is, or that are undecided.
func (o *orderSearch) missedDeadlines() (list []faultKey) {
	for _, f := range o.old.findings {
		if f.isOfDeadline() && o.old.net(f.faultKey, false) > 0 {
			list = append(list, f.faultKey)
		}
	}
	for _, e := range o.old.requests {
		for _, u := range o.rec.live.history.at(e.seq).extra.GetUndecided() {
			if f := undecidedFault(e.seq, u); f.isOfDeadline() {
				list = append(list, f)
			}
		}
	}
	return list
}

// hasPassed reports whether a deadline is a missed one, although another step may have opened it in this order. Otherwise each order
// would look better than the one whose deadline the timers have just reported. They alone may end a deadline that still runs.
func (o *orderSearch) hasPassed(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
	own := faultOf(f)
	if o.old.net(own, false) > 0 {
		return true
	}
	mayBeReopened := o.draft.seq != o.rec.live.seq && !slices.Contains(o.missed, own)
	return o.isOver(d) && !mayBeReopened && slices.ContainsFunc(o.missed, own.matches)
}

// isOver reports whether a deadline of a replay is due, and none like it runs for the instance as it is.
func (o *orderSearch) isOver(d *statev1.RuleDeadline) bool {
	runs := func(other *statev1.RuleDeadline) bool {
		return other.Rule == d.Rule && other.Key == d.Key && !other.Overdue
	}
	return d.Due < o.judge.entry.now && !slices.ContainsFunc(o.rec.live.rules.GetDeadlines(), runs)
}

// faultsOf returns the faults of an order. For an overdue instance without a new step, they include what the timers would report next.
// Otherwise each report would make the other order look better, without an end.
func (o *orderSearch) faultsOf(r *replayResult) []faultKey {
	list, s, in := r.faults(o.version, o.judge.entry.level), o.judge, r.rec.live
	if !o.rec.live.reportedOverdue() || o.draft.seq != o.rec.live.seq {
		return list
	}
	if len(in.rules.GetDeadlines()) > 0 {
		o.version.ruleSet.ExpireIf(in.rules, func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
			if d.Due < s.entry.now {
				list = append(list, faultOf(f))
			}
			return false
		})
	}
	s.beginTimeout(o.version, in)
	if _, over := s.pastDeadline(timeoutDeadline, in, s.entry.now); over {
		list = append(list, timeoutFault(in.latest()))
	}
	return list
}

// reportedOverdue reports whether an instance still waits for a step whose deadline or timeout was reported.
func (in *instance) reportedOverdue() bool {
	return in.timedOut != 0 && in.timedOut == in.latest() || anyOverdue(in.rules)
}

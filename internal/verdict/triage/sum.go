package triage

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Add adds a part of a deviation to another. It keeps up to so many occurrences.
func Add(into, d *spexv1.DeviationInfo, occurrences int) {
	addSettling(into, d)
	if into.LastHappenedTime != nil || d.GetLastHappenedTime() != nil {
		into.LastHappenedTime = Timestamp(max(lastHappened(into), lastHappened(d)))
	}
	into.Count, into.Withdrawn = into.Count+d.GetCount(), into.Withdrawn+d.GetWithdrawn()
	into.Consequences = deviationsum.Consequences(into.GetConsequences(), d.GetConsequences())
	into.WithdrawnConsequences += d.GetWithdrawnConsequences()
	if nanos(d.GetLastStoredTime()) > nanos(into.GetLastStoredTime()) {
		into.LastStoredTime = d.GetLastStoredTime()
	}
	addFirst(into, d)
	newer := lastAt(d) > lastAt(into)
	if newer {
		into.LastInstance, into.LastTime, into.LastEventTime, into.SpecVersion = d.GetLastInstance(), d.GetLastTime(), d.GetLastEventTime(), d.GetSpecVersion()
	}
	if len(into.RulesOfVersion) == 0 {
		into.RulesOfVersion = d.GetRulesOfVersion()
	}
	into.RunViolation = cmp.Or(into.GetRunViolation(), d.GetRunViolation())
	explainsLast := newer && (d.GetRule() != "" || d.GetKind() == Timeout)
	if c := Graver(d, into); c > 0 || c == 0 && explainsLast {
		into.Conformance, into.Allowed, into.Transition = d.GetConformance(), d.GetAllowed(), d.GetTransition()
		into.Verdict, into.Reason, into.Explanation, into.Grade = cmp.Or(d.GetVerdict(), into.Verdict), d.GetReason(), d.GetExplanation(), d.GetGrade()
	}
	if nanos(d.GetRejection().GetTime()) > nanos(into.GetRejection().GetTime()) {
		into.Rejection = d.GetRejection()
	}
	if into.Joint == nil || d.GetJoint().GetJoint() {
		into.Joint = d.GetJoint()
	}
	if len(into.AllowedActions) == 0 {
		into.AllowedActions = d.GetAllowedActions()
	}
	into.Occurrences = append(into.Occurrences, d.GetOccurrences()...)
	slices.SortStableFunc(into.Occurrences, func(a, b *spexv1.Occurrence) int { return cmp.Compare(nanos(b.GetTime()), nanos(a.GetTime())) })
	into.Occurrences = into.Occurrences[:min(len(into.Occurrences), occurrences)]
	if d.GetActivity().GetCount() > 0 {
		into.Activity = addActivity(into.GetActivity(), d.GetActivity())
	}
	if len(into.Course) == 0 {
		into.Course = d.GetCourse()
	} else if len(into.Course) == len(d.GetCourse()) {
		for i, n := range d.GetCourse() {
			into.Course[i] += n
		}
	}
}

// addFirst is the part of Add for the first finding.
func addFirst(into, d *spexv1.DeviationInfo) {
	beganFirst := precedes(beganAt(d), beganAt(into))
	if precedes(FirstAt(d), FirstAt(into)) {
		into.FirstInstance, into.FirstEventTime = d.GetFirstInstance(), d.GetFirstEventTime()
	}
	if beganFirst {
		into.FirstTime = d.GetFirstTime()
	}
}

// precedes reports whether the time a is before b. 0 stands for an unknown time, which comes last.
func precedes(a, b int64) bool { return a != 0 && (a < b || b == 0) }

// withdraw takes what was withdrawn out of the sum of all parts. After a split, one shard has a finding, and another its withdrawal.
func withdraw(d *spexv1.DeviationInfo) {
	d.Count -= min(d.Count, d.Withdrawn)
	d.Occurrences = Standing(d.Occurrences)
	if d.Kind == Step { // one that its run proves forbidden has two reports
		d.Occurrences = slices.CompactFunc(d.Occurrences, func(a, b *spexv1.Occurrence) bool { return a.Instance == b.Instance && a.Seq == b.Seq })
	} else {
		chooseLast(d)
	}
	var owed int64
	for i := range d.Course {
		owed, d.Course[i] = min(d.Course[i]+owed, 0), max(d.Course[i]+owed, 0)
	}
}

// chooseLast lets the finding that happened last stand for a sum whose occurrences have no withdrawals.
func chooseLast(d *spexv1.DeviationInfo) {
	if d.Withdrawn > 0 { // another shard may have withdrawn the last finding of a part
		d.LastInstance, d.Explanation = "", ""
		d.LastTime, d.LastEventTime = d.LastStoredTime, nil
	}
	if len(d.Occurrences) == 0 {
		return
	}
	d.LastStoredTime = d.Occurrences[0].Time
	o := slices.MaxFunc(d.Occurrences, byHappening)
	if d.LastInstance == "" || occurredAt(o) >= lastAt(d) {
		d.LastInstance, d.Explanation = o.Instance, o.Explanation
		d.LastTime, d.LastEventTime = o.Time, o.EventTime
	}
}

// chooseFirst corrects a sum that has an occurrence from before its first finding: a ledger keeps the finding that it stored first.
// Occurrences come and go, so no state may depend on the result, and FirstTime stays.
func chooseFirst(d *spexv1.DeviationInfo) {
	orderedByShards := d.Kind == Step && FirstAt(d) <= lastAt(d)
	if orderedByShards || len(d.Occurrences) == 0 {
		return
	}
	o := slices.MinFunc(d.Occurrences, byHappening)
	if occurredAt(o) < FirstAt(d) {
		d.FirstInstance, d.FirstEventTime = o.Instance, Timestamp(occurredAt(o))
	}
}

func occurredAt(o *spexv1.Occurrence) int64 { return nanos(cmp.Or(o.GetEventTime(), o.GetTime())) }

func byHappening(a, b *spexv1.Occurrence) int { return cmp.Compare(occurredAt(a), occurredAt(b)) }

// Standing removes the withdrawals from occurrences that begin with the newest, each with the finding before it. A step may be
// accused again after a withdrawal.
func Standing(list []*spexv1.Occurrence) []*spexv1.Occurrence {
	type step struct {
		instance string
		seq      uint64
	}
	cleared := map[step]bool{}
	return slices.DeleteFunc(list, func(o *spexv1.Occurrence) bool {
		s := step{o.GetInstance(), o.GetSeq()}
		if o.GetWithdrawn() {
			cleared[s] = true
		}
		return cleared[s]
	})
}

// lastHappened returns a time after which no finding of a part or a sum happened, in Unix nanoseconds.
func lastHappened(d *spexv1.DeviationInfo) int64 {
	return nanos(cmp.Or(d.GetLastHappenedTime(), d.GetLastStoredTime()))
}

// FirstAt returns when the first step of a deviation happened, in Unix nanoseconds, or 0 if that is not known.
func FirstAt(d *spexv1.DeviationInfo) int64 {
	return nanos(cmp.Or(d.GetFirstEventTime(), d.GetFirstTime()))
}

// MissesDeadline reports whether a deviation is a timeout or an overdue rule. Its event times are deadlines.
func MissesDeadline(d *spexv1.DeviationInfo) bool {
	return d.GetKind() == Timeout || d.GetKind() == RuleOverdue
}

// beganAt is FirstAt for states and time ranges, for which a missed deadline begins when the cluster finds it.
func beganAt(d *spexv1.DeviationInfo) int64 {
	if MissesDeadline(d) {
		return nanos(d.GetFirstTime())
	}
	return FirstAt(d)
}

func lastAt(d *spexv1.DeviationInfo) int64 {
	return nanos(cmp.Or(d.GetLastEventTime(), d.GetLastTime()))
}

// Graver is positive if a is worse than b. The verdicts too are ordered by severity.
func Graver(a, b *spexv1.DeviationInfo) int {
	return cmp.Or(cmp.Compare(conformance.Severity(a.GetConformance()), conformance.Severity(b.GetConformance())), cmp.Compare(a.GetVerdict(), b.GetVerdict()))
}

func addActivity(a, b *spexv1.Activity) *spexv1.Activity {
	if a.GetCount() == 0 {
		return b
	}
	a.Count += b.GetCount()
	if b.GetFirstTime().AsTime().Before(a.GetFirstTime().AsTime()) {
		a.FirstTime = b.GetFirstTime()
	}
	if b.GetLastTime().AsTime().After(a.GetLastTime().AsTime()) {
		a.LastTime = b.GetLastTime()
	}
	a.Minutes, a.Hours = addFrequencies(a.GetMinutes(), b.GetMinutes()), addFrequencies(a.GetHours(), b.GetHours())
	return a
}

// addFrequencies adds up two series that run forwards.
func addFrequencies(a, b []*spexv1.Frequency) []*spexv1.Frequency {
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(a, b *spexv1.Frequency) int { return a.GetTime().AsTime().Compare(b.GetTime().AsTime()) })
	out := all[:0]
	for _, f := range all {
		if n := len(out); n > 0 && out[n-1].GetTime().AsTime().Equal(f.GetTime().AsTime()) {
			out[n-1].Count += f.GetCount()
		} else {
			out = append(out, f)
		}
	}
	return out
}

package triage

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Add merges the part d into into, a part or sum of the same deviation. It keeps at most the given number of occurrences, the newest first.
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
	into.Course = addCourses(into.Course, d.GetCourse())
}

// addCourses adds the histogram of a part to sum, which it changes and returns. Either is empty if all its counts are 0.
func addCourses(sum, part []int64) []int64 {
	if len(sum) == 0 {
		return slices.Clone(part)
	}
	if len(sum) == len(part) {
		for i, n := range part {
			sum[i] += n
		}
	}
	return sum
}

// addFirst gives into the instance and the times of the first finding of the part d, if that finding is the earlier one.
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

// withdraw removes the withdrawn findings from the count, the occurrences and the histogram over time of a deviation. d must be the sum of
// all parts: after a split, one shard may have a finding, and another its withdrawal.
func withdraw(d *spexv1.DeviationInfo) {
	d.Count -= min(d.Count, d.Withdrawn)
	d.Occurrences = Standing(d.Occurrences)
	if d.Kind == Step { // a step has two reports if only the run of its instance has proved it forbidden
		d.Occurrences = slices.CompactFunc(d.Occurrences, func(a, b *spexv1.Occurrence) bool { return a.Instance == b.Instance && a.Seq == b.Seq })
	} else {
		chooseLast(d)
	}
	cancelWithdrawn(d.Course)
}

// cancelWithdrawn lets each negative count of a histogram cancel the next occurrences. The histogram must be the sum of all parts.
func cancelWithdrawn(course []int64) {
	var owed int64
	for i := range course {
		owed, course[i] = min(course[i]+owed, 0), max(course[i]+owed, 0)
	}
}

// chooseLast sets the last instance, the last times and the explanation of a deviation from the finding that happened last. The withdrawals
// must already be removed from d.Occurrences.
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

// chooseFirst corrects FirstInstance and FirstEventTime of a deviation if one of its occurrences happened earlier. That can be so because a
// ledger keeps the finding that it stored first, not the one that happened first. Occurrences come and go, so no triage state may depend on
// the result, and FirstTime stays unchanged.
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

// Standing returns the occurrences that are not withdrawn. list has the newest first, and is changed in place. Each withdrawal is removed
// together with the older findings of its step. A newer finding stays, since a step may be accused again after a withdrawal.
func Standing(list []*spexv1.Occurrence) []*spexv1.Occurrence {
	// step identifies a step by its instance and its sequence number.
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

// lastHappened returns an upper bound for the time at which the last finding of d happened, in Unix nanoseconds. d is a part or a sum.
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

// beganAt returns when a deviation began for the purposes of triage states and time ranges, in Unix nanoseconds. That is when its first
// step happened; a missed deadline begins when the cluster finds it.
func beganAt(d *spexv1.DeviationInfo) int64 {
	if MissesDeadline(d) {
		return nanos(d.GetFirstTime())
	}
	return FirstAt(d)
}

func lastAt(d *spexv1.DeviationInfo) int64 {
	return nanos(cmp.Or(d.GetLastEventTime(), d.GetLastTime()))
}

// Graver compares the severity of two deviations, by conformance and then by verdict, whose values ascend with severity. The result is
// positive if a is worse than b.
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

// addFrequencies merges two series of counts that are sorted by time, and adds up the counts with the same time. It may change their
// elements.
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

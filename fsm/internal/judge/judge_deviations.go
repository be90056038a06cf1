package judge

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/debt"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// DeviatingStep is a step that deviates, or that a learning model took although it is forbidden.
type DeviatingStep struct {
	Ref machine.StepRef
	// T is the transition that was judged.
	T model.Transition
	// At is the time of the step, or the current time if the history no longer has the step. event is its event time.
	At, event int64
	data      rules.Data
	Judgement *typesv1.Judgement
	origin    *typesv1.Origin
	// Proof is set if only the run of the instance shows that the step is forbidden.
	Proof *statev1.RunViolationRecord
	// revisable is set if a late step may withdraw the verdict.
	revisable bool
}

// OccurrenceAt describes a step of the history of an instance.
func (j *Judge) OccurrenceAt(version *SpecVersionState, key machine.Key, in *Instance, seq uint64) DeviatingStep {
	st := in.History.At(seq)
	o := DeviatingStep{Ref: machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: seq}, T: *st.T, At: st.Time, data: st.Data, Judgement: st.Judgement, origin: st.Origin}
	o.revisable = (st.HasFlag(Movable) || j.mayBeExcused(version, in, st)) && seq > 1
	if j.Entry.Level >= feature.EventTimes {
		o.event = st.EventTime
	}
	if _, v := version.ConformanceAt(&in.History, in.Run, seq); v != nil && j.Entry.Level >= feature.Lookup {
		o.Proof = v.Record
	}
	return o
}

// happened returns the event time of a step, unless it has none or that lies after its arrival.
func (o DeviatingStep) happened() int64 { return min(cmp.Or(o.event, o.At), o.At) }

// CountAndReportDeviation counts a deviation and reports it. in is nil if the instance is gone.
func (j *Judge) CountAndReportDeviation(version *SpecVersionState, in *Instance, o DeviatingStep) {
	f := version.Facts(o.T, o.Judgement.GetVerdict(), o.Judgement)
	f.Proven = o.Proof != nil
	j.CountConformance(version, in, o.Ref.Seq, conformance.Of(f))
	switch {
	case j.replaying != nil:
		return
	case o.origin.GetDeviates():
		j.countConsequence(version, in, o)
	case !version.Model.Has(o.T) || o.Judgement.GetReason() == model.ReasonRunViolation:
		j.countDeviation(version, o)
		j.Impact.countStep(version.Key, in, o)
	default:
		// The transition was accepted since the step was stored. The step is still a deviation, but there is nothing
		// left to review.
	}
	if j.Entry.Level < feature.Lookup {
		o.event = 0
	}
	j.Reports.AddSource(typesv1.ReportKind_REPORT_KIND_DEVIATION, &deviationReport{version.Key, o}, j.Entry.Now)
}

// deviationReport is the report of a deviation. A bad deploy makes one for each step on every replica, and most are never
// read, so it is not encoded.
type deviationReport struct {
	spec machine.SpecKey
	DeviatingStep
}

// Record implements reports.Source.
func (r *deviationReport) Record() *statev1.ReportRecord {
	return &statev1.ReportRecord{
		Spec: r.spec.Proto(), Step: r.Ref.Proto(), State: r.T.To, Transition: machine.TransitionProto(r.T),
		Judgement: r.Judgement, Origin: r.origin, RunViolation: r.Proof, EventTime: r.event, Data: string(r.data), Revisable: r.revisable,
	}
}

// CountConformance records the final conformance of a step: for the metrics, and at its instance if there is one.
func (j *Judge) CountConformance(version *SpecVersionState, in *Instance, seq uint64, c string) {
	if in != nil && in.Rules.GetBroken() != 0 && in.History.Has(seq) && in.History.At(seq).Broken() {
		c = conformance.Forbidden
	}
	j.ActivityOf(version.Key).step(c)
	if in != nil && c != conformance.OK && j.Entry.Level >= feature.Lookup {
		in.Worst = conformance.Worse(in.Worst, c)
	}
}

// countDeviation counts a judged step, and hands its transition to the catalog if it is new to this shard.
func (j *Judge) countDeviation(version *SpecVersionState, o DeviatingStep) {
	d, judgement := j.deviationFor(version, o), o.Judgement
	if d == nil {
		return
	}
	if d.Verdict == typesv1.Verdict_VERDICT_OK && (d.Count == 0 || version.Deviations.Len() < machine.MaxDeviations) { // no step with it was judged before
		j.sendDeviation(version, o, judgement)
	}
	graver := d.Verdict == typesv1.Verdict_VERDICT_OK || worseVerdict(d.Verdict, judgement.GetVerdict()) != d.Verdict
	if j.Entry.Level >= feature.Lookup && (d.Reason != judgement.GetReason() || d.Explanation != judgement.GetExplanation()) {
		by := conformance.Severity(conformance.Of(version.Facts(o.T, judgement.GetVerdict(), judgement))) - conformance.Severity(conformance.Of(version.factsOf(d)))
		graver = by > 0 || by == 0 && (graver || j.LooksUp(version) && d.Explanation != "") // a look-up says more than an old comparison
	}
	if graver {
		d.Verdict, d.Reason, d.Explanation, d.Grade = judgement.GetVerdict(), judgement.GetReason(), judgement.GetExplanation(), judgement.GetGrade()
	}
	j.addOccurrence(d, o)
}

// worseVerdict returns the graver of two verdicts about deviations.
func worseVerdict(a, b typesv1.Verdict) typesv1.Verdict {
	if a == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT || b == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT {
		return typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	}
	return typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
}

// countLearned counts a forbidden step that a learning model took. The verdict of the step stays OK.
func (j *Judge) countLearned(version *SpecVersionState, o DeviatingStep) {
	d := j.deviationFor(version, o)
	switch {
	case d == nil:
		return
	case j.Entry.Level >= feature.Lookup:
		if d.Count == 0 {
			j.sendDeviation(version, o, &typesv1.Judgement{Verdict: typesv1.Verdict_VERDICT_OK})
		}
		j.addOccurrence(d, o)
	default:
		if d.Count++; d.Count == 1 {
			d.Run = o.Proof
		}
		d.Last, d.LastAt, d.LastEvent = o.Ref, o.At, o.event
	}
}

// countConsequence counts a forbidden step under its origin. The origin may still await its verdict, or be counted on
// another shard since a restore: then its deviation begins here without steps of its own.
func (j *Judge) countConsequence(version *SpecVersionState, in *Instance, o DeviatingStep) {
	first := DeviatingStep{Ref: o.Ref, T: machine.TransitionOf(o.origin.GetTransition()), At: o.At, event: o.event}
	if seq := o.origin.GetSeq(); version.Unshared[first.T] == nil && in.History.Has(seq) {
		first = j.OccurrenceAt(version, o.Ref.Key, in, seq)
	}
	d := j.deviationFor(version, first)
	switch {
	case conformance.Of(version.factsOf(d)) == conformance.Forbidden:
	case o.Proof != nil:
		d.Run = cmp.Or(d.Run, o.Proof)
	case j.LooksUp(version):
		_, reason := version.Table().Find(d.T)
		judgement := version.lookedUp(d.T, reason)
		d.Verdict, d.Reason, d.Explanation, d.Grade = judgement.GetVerdict(), reason, "", judgement.GetGrade()
	}
	if j.Entry.Level >= feature.LastHappened {
		d.ConsequenceHappened = max(d.LastConsequence(), o.happened())
	}
	d.Consequences++
	d.Examples = deviationsum.WithExample(d.Examples, o.T)
	d.StoredAt = o.At
}

// deviationFor returns the deviation with the transition of an occurrence, for the caller to change. If there is none,
// it adds one without steps, or returns nil if there is no room.
func (j *Judge) deviationFor(version *SpecVersionState, o DeviatingStep) *machine.DeviationCount {
	if d := version.Unshared[o.T]; d != nil {
		return d
	}
	d := &machine.DeviationCount{T: o.T, Verdict: typesv1.Verdict_VERDICT_OK, First: o.Ref, FirstAt: o.At, FirstEvent: o.event, Last: o.Ref, LastAt: o.At, LastEvent: o.event}
	if old, ok := version.Deviations.Get(d); ok {
		*d = *old
		d.Earlier = slices.Clone(old.Earlier)
	} else if version.Deviations.Len() >= machine.MaxDeviations {
		if j.Entry.Level < feature.Lookup {
			return nil
		}
		version.evictDeviations()
	}
	version.Deviations.Set(d)
	version.Unshared[d.T] = d
	return d
}

// addOccurrence counts a step of a deviation. Neither steps nor verdicts arrive in the order in which the steps
// happened, so it compares their times to find the first and the last.
func (j *Judge) addOccurrence(d *machine.DeviationCount, o DeviatingStep) {
	now, first, last := o.At, d.FirstAt, d.LastAt
	if j.Entry.Level >= feature.Lookup {
		now, first, last = cmp.Or(o.event, now), cmp.Or(d.FirstEvent, first), cmp.Or(d.LastEvent, last)
		d.StoredAt, d.Run = max(d.LastStored(), o.At), cmp.Or(d.Run, o.Proof)
	}
	unnamed := j.Entry.Level >= feature.Order && d.Count == 0 && d.First.Seq == 0 // all its steps were withdrawn
	if j.Entry.Level >= feature.Order && d.Count > 0 && d.Last.Seq != 0 {
		if now < last && (o.revisable || len(d.Earlier) > 0) {
			d.Remember(machine.DeviationExample{Ref: o.Ref, At: o.At, Event: o.event}, j.Entry.Now)
		} else if o.revisable {
			d.Remember(machine.DeviationExample{Ref: d.Last, At: d.LastAt, Event: d.LastEvent}, j.Entry.Now)
		}
	}
	d.Count++
	if j.Entry.Level >= feature.Ledger {
		d.Histogram.Add(j.Entry.Now)
	}
	if now < first || unnamed {
		d.First, d.FirstAt, d.FirstEvent = o.Ref, o.At, o.event
	}
	if now >= last || unnamed || j.Entry.Level >= feature.Order && d.Last.Seq == 0 {
		d.Last, d.LastAt, d.LastEvent = o.Ref, o.At, o.event
	}
}

// FloodFrom is how many deviations make a flood.
const FloodFrom = 256

// sendDeviation sends a new deviation to the catalog. It keeps a flood of ever new names from it. The catalog judges the
// deviations of a learned model together, and so gets those for longer.
func (j *Judge) sendDeviation(version *SpecVersionState, o DeviatingStep, judgement *typesv1.Judgement) {
	flood := version.Overflow != nil || j.LooksUp(version) && version.Deviations.Len() > FloodFrom
	if flood && !version.namesKnown(o.T) {
		return
	}
	j.QueueForCatalog(&statev1.OutboxItem{Spec: version.Key.Proto(), Transition: machine.TransitionProto(o.T), Deviation: &statev1.Deviation{
		Verdict: judgement.GetVerdict(), Reason: judgement.GetReason(), Explanation: judgement.GetExplanation(), Grade: judgement.GetGrade(), First: o.Ref.Proto(), TimeUnixNano: o.At,
	}})
}

// withdrawDeviation takes back a step that deviate has counted for a version.
func (j *Judge) withdrawDeviation(version machine.SpecKey, o DeviatingStep) {
	consequence := o.origin.GetDeviates()
	if consequence {
		o.T = machine.TransitionOf(o.origin.GetTransition())
	}
	sv := j.Spec(version)
	if sv == nil || sv.Definition == nil { // it is retired, and the ledger has no consequences
		if !consequence {
			j.Ledger.Add(ledger.Entry{Key: retiredStepKey(version, o.T), Withdrawn: 1})
		}
		return
	}
	_, listed := sv.Deviations.Get(&machine.DeviationCount{T: o.T})
	switch {
	case !listed && sv.Model.Has(o.T): // it was accepted
		return
	case !listed && sv.Overflow.GetSteps() > 0:
		left := &statev1.OverflowRecord{Steps: sv.Overflow.Steps - 1, ForbiddenSteps: sv.Overflow.ForbiddenSteps, UnclearSteps: sv.Overflow.UnclearSteps, LastStoredTime: sv.Overflow.LastStoredTime}
		if conformance.Of(sv.Facts(o.T, o.Judgement.GetVerdict(), o.Judgement)) == conformance.Forbidden {
			left.ForbiddenSteps, _ = debt.Net(left.ForbiddenSteps, 1)
		}
		sv.Overflow = left
		return
	}
	d := j.deviationFor(sv, DeviatingStep{T: o.T})
	if consequence {
		d.Consequences, d.WithdrawnConsequences = debt.Net(d.Consequences, d.WithdrawnConsequences+1)
		if d.ConsequenceHappened == o.happened() { // the consequence before it is not known
			d.ConsequenceHappened = min(cmp.Or(d.FirstEvent, d.FirstAt), o.happened())
		}
	} else {
		d.Count, d.Withdrawn = debt.Net(d.Count, d.Withdrawn+1)
		d.Histogram = d.Histogram.Plus(ledger.CourseOf([]int64{o.At / int64(time.Minute), -1}))
		d.Forget(o.Ref)
	}
	if d.Consequences == 0 {
		d.Examples, d.StoredAt = nil, d.LastAt
		for _, e := range d.Earlier {
			d.StoredAt = max(d.StoredAt, e.At)
		}
	}
}

// countPossible counts and reports the possible deviations that an instance has gained, and takes back those that it has lost.
// A further step with a possible deviation dates its line, which may be marked fixed.
func (j *Judge) countPossible(key machine.Key, in *Instance, was, now possible.List) {
	for _, d := range was.Except(now) {
		k := possible.KeyOf(key.Namespace, in.Spec.Name, d)
		if possible.IsUnnamed(d) {
			j.Ledger.Withdraw(k, 1)
		} else {
			j.Ledger.WithdrawPossible(k, key.ID)
		}
	}
	for _, d := range now {
		k, old := possible.KeyOf(key.Namespace, in.Spec.Name, d), was.Find(d)
		switch {
		case old == nil && possible.IsUnnamed(d):
			j.Ledger.CountOne(k, j.Entry.Now, &statev1.ReportRecord{Time: j.Entry.Now, Step: machine.StepRef{Key: key, Incarnation: in.Incarnation}.Proto()})
		case old == nil:
			r := j.reportOfPossible(key, in, d, d.Seqs[0])
			j.Report(r)
			j.Ledger.CountPossible(k, r)
		case possible.Newest(d) > possible.Newest(old):
			j.Ledger.RepeatPossible(k, j.reportOfPossible(key, in, d, possible.Newest(d)))
		case possible.Newest(d) < possible.Newest(old):
			j.Ledger.UndoRepeat(k, key.ID)
		}
	}
}

// reportOfPossible returns the report about a possible deviation at a step.
func (j *Judge) reportOfPossible(key machine.Key, in *Instance, d *possible.Deviation, seq uint64) *statev1.ReportRecord {
	r := &statev1.ReportRecord{
		Kind: ledger.Possible, Time: j.Entry.Now, Spec: in.Spec.Proto(), Step: machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: seq}.Proto(), State: in.State, Possible: d,
	}
	if in.History.Has(seq) {
		r.EventTime = in.History.At(seq).EventTime
	}
	return r
}

// CountInstanceEnd counts the end of the instance of a record, for its deviations and its possible deviations.
func (j *Judge) CountInstanceEnd(rec *InstanceRecord, how impact.Ending) {
	j.Impact.countInstanceEnd(rec.Live, how)
	for _, d := range rec.Live.PossibleDeviations().Named() {
		j.Ledger.CountGone(possible.KeyOf(rec.Key.Namespace, rec.Spec.Name, d))
	}
}

// A purge deletes the child rows of a finished instance, and its own row in a later transaction. Only that last deletion tells the purge
// from a fault. So the steps are judged as usual, and their findings are withdrawn at the end. The history has all that this needs.

// longestPurge is how long before the row of its instance a purge may delete a child row. An earlier deletion stays a fault.
const longestPurge = int64(6 * time.Hour)

// WithdrawPurge withdraws what was found at the last steps of an instance that a request forgets, as far as these steps are its purge.
func (j *Judge) WithdrawPurge(rec *InstanceRecord, r *typesv1.Reading, req *StepRequest) {
	in, version := rec.Live, j.Spec(rec.Spec)
	if j.Entry.Level < feature.Purges || !r.GetDeletion() || !j.mayBePurgedIn(version, in.State, r.GetFinishedIn()) {
		return
	}
	w := newWithdrawal(j, rec, version, "")
	w.purged = true
	h, since := &in.History, cmp.Or(req.EventTime, req.Arrived)-longestPurge
	for seq := in.Latest(); h.Has(seq) && h.At(seq).onlyDeletes(since); seq = h.Before(seq) {
		st := h.At(seq)
		if st.Verdict != typesv1.Verdict_VERDICT_OK && st.Verdict != typesv1.Verdict_VERDICT_PENDING {
			w.takeBackStep(seq)
		}
		for _, f := range st.Findings.List() {
			if f.Kind == rules.Broken && !f.ExistingRows && !f.Withdrawn {
				w.takeBackFinding(f, false)
			}
		}
	}
}

// mayBePurgedIn reports whether an instance has finished, by the states that its source lists, or else by its specification.
func (j *Judge) mayBePurgedIn(version *SpecVersionState, state string, listed []string) bool {
	if len(listed) > 0 {
		return slices.Contains(listed, state)
	}
	return j.TerminalStatusOf(version, state) == IsTerminal
}

package judge

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// DeviatingStep has what is needed to count, report or withdraw one step of a deviation, even after its instance is gone. Either the
// verdict on the step is a deviation, or a learning model has learned the step although the specification forbids it.
type DeviatingStep struct {
	Ref machine.StepRef
	// T is the transition that was judged.
	T model.Transition
	// StoredAt is when the step was stored, or the current time if the history no longer has the step. eventTime is 0 if it is unknown.
	StoredAt, eventTime int64
	data                rules.Data
	Judgement           *typesv1.Judgement
	// origin is nil, or the earlier step that has led the instance to a wrong state, and so explains why this step is forbidden.
	origin *typesv1.Origin
	// Proof is set if the step is not forbidden by itself, but only as part of the instance's run. It describes how that run violates the
	// specification.
	Proof *statev1.RunViolationRecord
	// revisable is set if a late step may withdraw the verdict.
	revisable bool
}

// DeviatingStepAt returns the step seq of an instance's history in the form in which deviations are counted and reported.
func (j *Judge) DeviatingStepAt(version *SpecVersionState, key machine.Key, in *Instance, seq uint64) DeviatingStep {
	st := in.History.At(seq)
	o := DeviatingStep{
		Ref:       machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: seq},
		T:         *st.T,
		StoredAt:  st.Time,
		data:      st.Data,
		Judgement: st.Judgement,
		origin:    st.Origin,
	}
	o.revisable = (st.HasFlag(Movable) || j.mayBeExcused(version, in, st)) && seq > 1
	if j.Entry.Level >= feature.EventTimes {
		o.eventTime = st.EventTime
	}
	if _, v := version.ConformanceAt(&in.History, in.Run, seq); v != nil && j.Entry.Level >= feature.Lookup {
		o.Proof = v.Record
	}
	return o
}

// judgedStepAt returns the deviating step seq in the form in which it is counted or withdrawn. A step that names an earlier step as its
// cause must also be allowed in the state right after that cause. If it has failed that check, the result has the transition from that
// state, in place of the transition that the step took.
func (j *Judge) judgedStepAt(version *SpecVersionState, key machine.Key, in *Instance, seq uint64) DeviatingStep {
	o := j.DeviatingStepAt(version, key, in, seq)
	if o.Judgement.GetCauseSeq() != 0 {
		o.T = version.transitionFrom(o.Judgement.GetCauseState(), o.T)
	}
	return o
}

// mayBeExcused reports whether a late step may still withdraw the findings of the step st, in a version with a learned model. Such a
// version keeps steps in the order of arrival, but treats a late step as having been missing at its event time, and a missing step can
// excuse the faults after it.
func (j *Judge) mayBeExcused(version *SpecVersionState, in *Instance, st *Step) bool {
	live := (st.EventTime != 0 || st.IsDatedByArrival()) && !in.Rules.GetEventClock()
	return live && j.Entry.Level >= feature.MissingSteps && j.UsesOrderEvidence(version) && !j.LooksUp(version)
}

// happened returns the event time of the step. If it has none, or one after the step was stored, it returns the time of storing.
func (o DeviatingStep) happened() int64 { return min(cmp.Or(o.eventTime, o.StoredAt), o.StoredAt) }

// CountAndReportDeviation counts the deviating step o, and adds a report to the feed. The step counts under its own transition, unless an
// earlier deviating step has led the instance to a wrong state: then it counts as a consequence of that step. A replay only records the
// step's conformance. The parameter in is nil if the instance is gone.
func (j *Judge) CountAndReportDeviation(version *SpecVersionState, in *Instance, o DeviatingStep) {
	f := version.ConformanceFacts(o.T, o.Judgement.GetVerdict(), o.Judgement)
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
		// A person has accepted the transition into the model since the step was stored. The step is still reported as a deviation, but its
		// transition is not listed for review again.
	}
	if j.Entry.Level < feature.Lookup {
		o.eventTime = 0
	}
	j.Reports.AddSource(typesv1.ReportKind_REPORT_KIND_DEVIATION, &deviationReport{version.Key, o}, j.Entry.Now)
}

// deviationReport is the report of a deviating step, before it is encoded. A bad deploy makes one for each step on every replica, and most
// are never read, so only a reader encodes it.
type deviationReport struct {
	spec machine.SpecKey
	DeviatingStep
}

// Record builds the protobuf message that reports a deviating step, when a reader of the feed needs it. It implements reports.Source.
func (r *deviationReport) Record() *statev1.ReportRecord {
	return &statev1.ReportRecord{
		Spec: r.spec.Proto(), Step: r.Ref.Proto(), State: r.T.To, Transition: machine.TransitionProto(r.T),
		Judgement: r.Judgement, Origin: r.origin, RunViolation: r.Proof, EventTime: r.eventTime, Data: string(r.data), Revisable: r.revisable,
	}
}

// CountConformance counts the final conformance c of the step seq for the metrics, and updates the worst conformance that its instance has
// had. A step that has broken a rule counts as forbidden, whatever c is. The parameter in is nil if the instance is gone.
func (j *Judge) CountConformance(version *SpecVersionState, in *Instance, seq uint64, c string) {
	if in != nil && in.Rules.GetBroken() != 0 && in.History.Has(seq) && in.History.At(seq).Broken() {
		c = conformance.Forbidden
	}
	j.ActivityOf(version.Key).countStep(c)
	if in != nil && c != conformance.OK && j.Entry.Level >= feature.Lookup {
		in.Worst = conformance.Worse(in.Worst, c)
	}
}

// countDeviation adds the deviating step o to the counters of the deviation with its transition. A deviation keeps the gravest judgement
// that any of its steps has got. If the deviation is new to this shard, countDeviation queues it for the catalog.
func (j *Judge) countDeviation(version *SpecVersionState, o DeviatingStep) {
	d, judgement := j.deviationFor(version, o), o.Judgement
	if d == nil {
		return
	}
	// The verdict of a deviation is OK until one of its steps is judged.
	if d.Verdict == typesv1.Verdict_VERDICT_OK && (d.Count == 0 || version.Deviations.Len() < machine.MaxDeviations) {
		j.sendDeviation(version, o, judgement)
	}
	graver := d.Verdict == typesv1.Verdict_VERDICT_OK || worseVerdict(d.Verdict, judgement.GetVerdict()) != d.Verdict
	if j.Entry.Level >= feature.Lookup && (d.Reason != judgement.GetReason() || d.Explanation != judgement.GetExplanation()) {
		by := conformance.Severity(conformance.Of(version.ConformanceFacts(o.T, judgement.GetVerdict(), judgement))) -
			conformance.Severity(conformance.Of(version.factsOf(d)))
		// Of two equally severe judgements, prefer one from a look-up in the specification to an earlier one from comparing a learned model
		// with the specification. Only the latter has a stored explanation.
		graver = by > 0 || by == 0 && (graver || j.LooksUp(version) && d.Explanation != "")
	}
	if graver {
		d.Verdict, d.Reason, d.Explanation, d.Grade = judgement.GetVerdict(), judgement.GetReason(), judgement.GetExplanation(), judgement.GetGrade()
	}
	j.addDeviatingStep(d, o)
}

// worseVerdict returns the graver of two verdicts on deviating steps. NOT_EQUIVALENT, which violates the specification, is graver than
// STILL_EQUIVALENT, which only leaves the model.
func worseVerdict(a, b typesv1.Verdict) typesv1.Verdict {
	if a == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT || b == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT {
		return typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	}
	return typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
}

// countLearned counts a step that a learning model has learned although the specification forbids it. The step counts under the deviation
// with its transition, but its own verdict stays OK.
func (j *Judge) countLearned(version *SpecVersionState, o DeviatingStep) {
	d := j.deviationFor(version, o)
	switch {
	case d == nil:
		return
	case j.Entry.Level >= feature.Lookup:
		if d.Count == 0 {
			j.sendDeviation(version, o, &typesv1.Judgement{Verdict: typesv1.Verdict_VERDICT_OK})
		}
		j.addDeviatingStep(d, o)
	default:
		if d.Count++; d.Count == 1 {
			d.RunViolation = o.Proof
		}
		d.Last, d.LastAt, d.LastEvent = o.Ref, o.StoredAt, o.eventTime
	}
}

// countConsequence counts the forbidden step o under the deviation of its origin, the earlier step that led the instance to a wrong state.
// This shard may not have that deviation, because the origin still awaits its verdict, or another shard counted it before a restore. The
// deviation is then created with this consequence, and no steps of its own.
func (j *Judge) countConsequence(version *SpecVersionState, in *Instance, o DeviatingStep) {
	first := DeviatingStep{Ref: o.Ref, T: machine.TransitionOf(o.origin.GetTransition()), StoredAt: o.StoredAt, eventTime: o.eventTime}
	if seq := o.origin.GetSeq(); version.Unshared[first.T] == nil && in.History.Has(seq) {
		first = j.DeviatingStepAt(version, o.Ref.Key, in, seq)
	}
	d := j.deviationFor(version, first)
	switch {
	case conformance.Of(version.factsOf(d)) == conformance.Forbidden:
	case o.Proof != nil:
		d.RunViolation = cmp.Or(d.RunViolation, o.Proof)
	case j.LooksUp(version):
		_, reason := version.Table().Find(d.T)
		judgement := version.lookupJudgement(d.T, reason)
		d.Verdict, d.Reason, d.Explanation, d.Grade = judgement.GetVerdict(), reason, "", judgement.GetGrade()
	}
	if j.Entry.Level >= feature.LastHappened {
		d.ConsequenceHappened = max(d.LastConsequence(), o.happened())
	}
	d.Consequences++
	d.ConsequenceExamples = deviationsum.WithExample(d.ConsequenceExamples, o.T)
	d.StoredAt = o.StoredAt
}

// deviationFor returns the counters of the deviation with the transition of o. The caller may change them, since no snapshot of the shard
// shares them. If there is no such deviation, deviationFor adds one without steps. If the version already has machine.MaxDeviations, it
// first evicts other deviations, or below feature.Lookup returns nil.
func (j *Judge) deviationFor(version *SpecVersionState, o DeviatingStep) *machine.DeviationStats {
	if d := version.Unshared[o.T]; d != nil {
		return d
	}
	d := &machine.DeviationStats{
		T:          o.T,
		Verdict:    typesv1.Verdict_VERDICT_OK,
		First:      o.Ref,
		FirstAt:    o.StoredAt,
		FirstEvent: o.eventTime,
		Last:       o.Ref,
		LastAt:     o.StoredAt,
		LastEvent:  o.eventTime,
	}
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

// addDeviatingStep counts the step o in the deviation d, and updates which steps d shows as its first and its last. It compares times for
// that, since neither steps nor verdicts arrive in the order in which the steps happened. If the last step may yet be withdrawn, d also
// remembers earlier steps that could replace it.
func (j *Judge) addDeviatingStep(d *machine.DeviationStats, o DeviatingStep) {
	now, first, last := o.StoredAt, d.FirstAt, d.LastAt
	if j.Entry.Level >= feature.Lookup {
		now, first, last = cmp.Or(o.eventTime, now), cmp.Or(d.FirstEvent, first), cmp.Or(d.LastEvent, last)
		d.StoredAt, d.RunViolation = max(d.LastStored(), o.StoredAt), cmp.Or(d.RunViolation, o.Proof)
	}
	unnamed := j.Entry.Level >= feature.Order && d.Count == 0 && d.First.Seq == 0 // d names no first step, since all were withdrawn
	if j.Entry.Level >= feature.Order && d.Count > 0 && d.Last.Seq != 0 {
		if now < last && (o.revisable || len(d.Earlier) > 0) {
			d.AddEarlier(machine.DeviationExample{Ref: o.Ref, At: o.StoredAt, EventTime: o.eventTime}, j.Entry.Now)
		} else if o.revisable {
			d.AddEarlier(machine.DeviationExample{Ref: d.Last, At: d.LastAt, EventTime: d.LastEvent}, j.Entry.Now)
		}
	}
	d.Count++
	if j.Entry.Level >= feature.Ledger {
		d.Histogram.Add(j.Entry.Now)
	}
	if now < first || unnamed {
		d.First, d.FirstAt, d.FirstEvent = o.Ref, o.StoredAt, o.eventTime
	}
	if now >= last || unnamed || j.Entry.Level >= feature.Order && d.Last.Seq == 0 {
		d.Last, d.LastAt, d.LastEvent = o.Ref, o.StoredAt, o.eventTime
	}
}

// FloodThreshold is the number of distinct deviations of one version on a shard above which they count as a flood, as when a sender puts
// ids into the names of states. In a flood, the shard does not tell the catalog of deviations with a state or an action that the version
// does not know. The threshold does not apply to learned models.
const FloodThreshold = 256

// sendDeviation queues a new deviation for the catalog. If the version has very many distinct deviations (FloodThreshold), it leaves out
// those with a state or an action that the version does not know. For a learned model, whose deviations the catalog must judge together, it
// leaves out none until the shard has had to evict deviations.
func (j *Judge) sendDeviation(version *SpecVersionState, o DeviatingStep, judgement *typesv1.Judgement) {
	flood := version.Overflow != nil || j.LooksUp(version) && version.Deviations.Len() > FloodThreshold
	if flood && !version.namesKnown(o.T) {
		return
	}
	j.QueueForCatalog(&statev1.OutboxItem{Spec: version.Key.Proto(), Transition: machine.TransitionProto(o.T), Deviation: &statev1.Deviation{
		Verdict: judgement.GetVerdict(), Reason: judgement.GetReason(), Explanation: judgement.GetExplanation(),
		Grade: judgement.GetGrade(), First: o.Ref.Proto(), TimeUnixNano: o.StoredAt,
	}})
}

// withdrawDeviation subtracts the deviating step o from the counters of a version, when the step has turned out not to deviate. If another
// shard has counted the step, as before a split, this shard keeps a debt, which readers subtract from the sum of all shards.
func (j *Judge) withdrawDeviation(version machine.SpecKey, o DeviatingStep) {
	consequence := o.origin.GetDeviates()
	if consequence {
		o.T = machine.TransitionOf(o.origin.GetTransition())
	}
	sv := j.Spec(version)
	if sv == nil || sv.Definition == nil { // a retired version: the ledger counts its deviating steps, but not their consequences
		if !consequence {
			j.Ledger.Add(ledger.Entry{Key: retiredStepKey(version, o.T), Withdrawn: 1})
		}
		return
	}
	_, listed := sv.Deviations.Get(&machine.DeviationStats{T: o.T})
	switch {
	case !listed && sv.Model.Has(o.T), sv.wasCleared(o): // a person has accepted the transition, which removed its deviation
		return
	case !listed && sv.Overflow.GetSteps() > 0:
		left := &statev1.OverflowRecord{
			Steps:          sv.Overflow.Steps - 1,
			ForbiddenSteps: sv.Overflow.ForbiddenSteps,
			UnclearSteps:   sv.Overflow.UnclearSteps,
			LastStoredTime: sv.Overflow.LastStoredTime,
		}
		if conformance.Of(sv.ConformanceFacts(o.T, o.Judgement.GetVerdict(), o.Judgement)) == conformance.Forbidden {
			left.ForbiddenSteps, _ = deviationsum.Net(left.ForbiddenSteps, 1)
		}
		sv.Overflow = left
		return
	}
	d := j.deviationFor(sv, DeviatingStep{T: o.T})
	if consequence {
		d.Consequences, d.WithdrawnConsequences = deviationsum.Net(d.Consequences, d.WithdrawnConsequences+1)
		if d.ConsequenceHappened == o.happened() { // the newest consequence is withdrawn, and the time of the one before is unknown
			d.ConsequenceHappened = min(cmp.Or(d.FirstEvent, d.FirstAt), o.happened())
		}
	} else {
		d.Count, d.Withdrawn = deviationsum.Net(d.Count, d.Withdrawn+1)
		d.Histogram = d.Histogram.Plus(ledger.CourseOf([]int64{o.StoredAt / int64(time.Minute), -1}))
		d.RemoveExample(o.Ref)
	}
	if d.Consequences == 0 {
		d.ConsequenceExamples, d.StoredAt = nil, d.LastAt
		for _, e := range d.Earlier {
			d.StoredAt = max(d.StoredAt, e.At)
		}
	}
}

// countPossible updates the shard's counters after the possible deviations of an instance have changed from the list was to the list now.
// It counts and reports the new ones, and takes back those that are gone. If a further step has a possible deviation that the instance
// already had, it updates when that last occurred, since somebody may have marked it as fixed.
func (j *Judge) countPossible(key machine.Key, in *Instance, was, now possible.List) {
	for _, d := range was.Except(now) {
		k := possible.KeyOf(key.Namespace, in.Spec.Name, d)
		if possible.IsUnnamed(d) {
			j.Ledger.Withdraw(k, 1)
		} else {
			j.chartPossible(k, key, earliestCountOf(in, d), -1)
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
			j.chartPossible(k, key, j.Entry.Now, 1)
			j.Ledger.CountPossible(k, r)
		case possible.Newest(d) > possible.Newest(old):
			j.Ledger.RepeatPossible(k, j.reportOfPossible(key, in, d, possible.Newest(d)))
		case possible.Newest(d) < possible.Newest(old):
			j.Ledger.UndoRepeat(k, key.ID)
		}
		if old != nil && j.Entry.Level >= feature.PossibleValues && !proto.Equal(old, d) {
			j.amendPossibleExamples(k, key, in, d)
		}
	}
}

// possibleToStore returns a new possible deviation that a version has found, in the form in which an instance keeps it.
func (j *Judge) possibleToStore(version *SpecVersionState, d *possible.Deviation) *possible.Deviation {
	if j.Entry.Level < feature.PossibleValues || j.onlyFaultsMatter() {
		return possible.WithoutFindings(d)
	}
	return possible.FoundBy(d, version.Key.Version)
}

// chartPossible adds n, which is 1 or -1, to the histogram of the possible deviation k, for an instance that is about to be counted or
// withdrawn. The instance is counted at the time at, or was counted no earlier.
func (j *Judge) chartPossible(k ledger.Key, key machine.Key, at, n int64) {
	if j.Entry.Level >= feature.PossibleValues {
		j.Ledger.ChartPossible(k, key.ID, at, n)
	}
}

// earliestCountOf returns a time before which an instance was not counted under its possible deviation d.
func earliestCountOf(in *Instance, d *possible.Deviation) int64 {
	if !in.History.Has(d.Seqs[0]) {
		return in.CreatedAt
	}
	return in.History.At(d.Seqs[0]).Time
}

// amendPossibleExamples brings the ledger's examples of an instance up to date with its possible deviation d, whose key is k. A late step
// may have changed the values, or have cleared the step of an example.
func (j *Judge) amendPossibleExamples(k ledger.Key, key machine.Key, in *Instance, d *possible.Deviation) {
	j.Ledger.AmendPossible(k, key.ID, in.Incarnation, func(seq uint64) *statev1.ReportRecord {
		if !slices.Contains(d.Seqs, seq) {
			seq = d.Seqs[0]
		}
		return j.reportOfPossible(key, in, d, seq)
	})
}

// reportOfPossible returns the report which says that an instance has the possible deviation d at the step seq.
func (j *Judge) reportOfPossible(key machine.Key, in *Instance, d *possible.Deviation, seq uint64) *statev1.ReportRecord {
	r := &statev1.ReportRecord{
		Kind: ledger.Possible, Time: j.Entry.Now, Spec: in.Spec.Proto(),
		Step: machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: seq}.Proto(), State: in.State,
		Possible: possible.WithFindingOf(d, seq),
	}
	if in.History.Has(seq) {
		r.EventTime = in.History.At(seq).EventTime
	}
	return r
}

// CountInstanceEnd records that the live instance of rec is being removed from the shard. The parameter how says in what way. Each
// deviation and possible deviation of the instance then counts one more affected instance that is gone, and so does a restore that may
// have lost steps of it.
func (j *Judge) CountInstanceEnd(rec *InstanceRecord, how impact.Ending) {
	j.Impact.countInstanceEnd(rec.Live, how)
	for _, d := range rec.Live.PossibleDeviations().Named() {
		j.Ledger.CountGone(possible.KeyOf(rec.Key.Namespace, rec.Spec.Name, d))
	}
	if j.Entry.Level >= feature.RestoredGone && rec.Live.Missing.Has(missingstep.Restore) {
		j.Ledger.CountOne(ledger.OutcomeKey(rec.Key.Namespace, rec.Spec.Name, "", ledger.RestoredGone), j.LastRestore.Ended, nil)
	}
}

// longestPurge is the longest time, in nanoseconds, that a clean-up of the user's database may take from deleting a child row of a finished
// instance to deleting the instance's own row. Faults from deletions within that time are withdrawn (see WithdrawPurge). An earlier
// deletion stays a fault.
const longestPurge = int64(6 * time.Hour)

// WithdrawPurge withdraws the faults that a purge of the user's database has caused in an instance. The shard calls it when the request req
// says that the instance's own row was deleted. r is what spex ingest tells about the source's record behind that request.
//
// A purge is a clean-up in the user's database. It deletes the child rows of a finished instance, and the instance's own row in a later
// transaction. Only that last deletion tells the purge from a fault. So the earlier deletions are judged as usual, and withdrawn here: they
// are the steps at the end of the history that only delete rows.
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

// mayBePurgedIn reports whether an instance in a state has finished, so that a clean-up of the user's database may delete its rows. listed
// has the states that the instance's source calls finished. If it is empty, the terminal states count as finished.
func (j *Judge) mayBePurgedIn(version *SpecVersionState, state string, listed []string) bool {
	if len(listed) > 0 {
		return slices.Contains(listed, state)
	}
	return j.TerminalStatusOf(version, state) == IsTerminal
}

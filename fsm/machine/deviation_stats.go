package machine

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// DeviationStats is what a shard or the catalog knows about one deviating transition in one version of a specification: its verdict, how
// often it was taken, and by which steps first and last. For example, if three orders of a shard take unpaid --[ship]-> shipped, the shard
// has one DeviationStats with the Count 3, whose First and Last name steps of two of them.
//
// A value that a machine has stored is replaced, never changed, since the machine's snapshots and readers share it. Only a copy that nobody
// shares yet, such as the judge makes to count a step (Judge.deviationFor), may be changed in place.
//
// A late step can show that a counted step was allowed after all, which is then withdrawn from the deviation. If that was the last step,
// the deviation names an earlier one instead. If no step is left, readers no longer see the deviation, but the shard keeps it, so that it
// does not tell the catalog of the same transition again.
type DeviationStats struct {
	// T is the deviating transition. It is the key by which the deviations of a version of a specification are sorted.
	T model.Transition
	// Verdict, Reason, Explanation and Grade come from the gravest judgement of a step with this transition; the catalog has the first that
	// a shard reported. Reason is a code, and Explanation a sentence for people. Grade says how the model with this transition differs from
	// the specification, such as EXTRA_BEHAVIOUR. Verdict is OK if no step was judged.
	Verdict             typesv1.Verdict
	Reason, Explanation string
	Grade               string
	// Count is how many steps took the deviating transition. First and Last name the first and the last of them, or are zero if that is not
	// known. Only shards count: the catalog has just the first step that was reported to it.
	Count       uint64
	First, Last StepRef
	// FirstAt and LastAt are the times at which the first and the last step of the deviation were stored, in Unix nanoseconds.
	FirstAt, LastAt int64
	// FirstEvent and LastEvent are the event times of the first and the last step of the deviation, or 0 if their senders gave none.
	FirstEvent, LastEvent int64
	// Order and Joint are set only in the catalog. Order numbers the deviations of a model as they arrive there. Joint is the judgement of
	// this deviation together with the harmless ones before it, or nil until the catalog's leader has made it.
	Order uint64
	Joint *typesv1.JointJudgement
	// RunViolation has the proof that the specification forbids a step of the deviation, if the transition alone did not show that, but
	// only the instance's whole path through the specification (its run). It is nil otherwise, and in the catalog.
	RunViolation *statev1.RunViolationRecord
	// Consequences counts the later steps that were forbidden only because a step with this transition had led their instance to a wrong
	// state. ConsequenceExamples has a few of their transitions. Only a shard has these.
	Consequences        uint64
	ConsequenceExamples []*typesv1.Transition
	// StoredAt is when the shard stored the newest step of the deviation, or the newest consequence (a step that is forbidden only as its
	// result). It may be 0, and then the last step's time counts, so read it with the method LastStored.
	StoredAt int64
	// ConsequenceHappened is when the last consequence of the deviation happened, or 0 if that is not known. A consequence is a later step
	// that is forbidden only because the deviation had led its instance to a wrong state.
	ConsequenceHappened int64
	// Histogram counts the steps of the deviation over time. It is empty below the feature level feature.Ledger.
	Histogram ledger.Course
	// Withdrawn counts the steps that this shard has found not to deviate after all, but that another shard had counted, as the parent did
	// before a split. WithdrawnConsequences is the same for steps that were forbidden only as a result of the deviation. This shard cannot
	// lower the other's counts, so readers subtract both from the sum of all shards (deviationsum.Net).
	Withdrawn, WithdrawnConsequences uint64
	// Earlier names a few steps of the deviation from before its last one. If a late step shows that the last one was allowed after all,
	// one of these replaces it.
	Earlier []DeviationExample
}

const (
	// MaxDeviations bounds the distinct deviating transitions that a shard or the catalog keeps for one version of a specification. From
	// the feature level feature.Lookup on, a shard that reaches it evicts the least important ones.
	MaxDeviations = 10_000
	// MaxPending bounds the pending deviations of a learned model: those that were found harmless so far. Each new deviation is judged both
	// alone and together with them, so the limit bounds that work. Further harmless deviations do not become pending.
	MaxPending = 1_000
)

// Empty reports whether a deviation has nothing to show, so that readers leave it out: it counts no step, no later step that was forbidden
// as its consequence, and none that must be subtracted from another shard's counts.
func (d *DeviationStats) Empty() bool {
	return d.Count+d.Consequences+d.Withdrawn+d.WithdrawnConsequences == 0
}

// ConsequencesMessage returns the API's message about the later steps that were forbidden only as a consequence of the deviation: their
// number and a few examples. It returns nil if there are none.
func (d *DeviationStats) ConsequencesMessage() *typesv1.Consequences {
	if d.Consequences == 0 {
		return nil
	}
	return &typesv1.Consequences{Count: d.Consequences, Examples: d.ConsequenceExamples}
}

// LastStored returns when the newest step that counts under the deviation was stored: one with its transition, or one that was forbidden
// only as a consequence of it.
func (d *DeviationStats) LastStored() int64 { return max(d.StoredAt, d.LastAt) }

// LastConsequence returns when the last step happened that was forbidden only as a consequence of the deviation, or an upper bound if that
// time is not known. It returns 0 if there is no such step.
func (d *DeviationStats) LastConsequence() int64 {
	if d.Consequences == 0 {
		return 0
	}
	return cmp.Or(d.ConsequenceHappened, d.LastStored())
}

// LastHappened returns when the deviation last happened, or an upper bound of that time. Steps that were forbidden only as a consequence of
// it count too.
func (d *DeviationStats) LastHappened() int64 {
	return min(max(cmp.Or(d.LastEvent, d.LastAt), d.LastConsequence()), d.LastStored())
}

const (
	// maxEarlier bounds the steps that a deviation remembers besides its first and its last. They are spares, to be named as the last step
	// if that one turns out to be allowed.
	maxEarlier = 6
	// settledAfter is the age from which a deviating step is unlikely to be withdrawn by a late step. Among the spare steps that a
	// deviation remembers (DeviationStats.Earlier), younger steps never push out the last one of that age, so one reliable example stays.
	settledAfter = int64(time.Minute)
)

// DeviationExample names one step of a deviation. The field At is when the step was stored, and EventTime when it happened, or 0 if its
// sender did not say.
type DeviationExample struct {
	Ref           StepRef
	At, EventTime int64
}

func (s DeviationExample) happened() int64 { return cmp.Or(s.EventTime, s.At) }

// AddEarlier remembers s as a spare step of the deviation, to be named as its last step if that one is withdrawn. If the list of spares
// (Earlier) is full, an old one is removed. The parameter now is the time of the current log entry. The list is changed in place, so no
// snapshot or reader may share it.
func (d *DeviationStats) AddEarlier(s DeviationExample, now int64) {
	if len(d.Earlier) == maxEarlier {
		oldest := 0
		if now-d.Earlier[1].At < settledAfter {
			oldest = 1
		}
		d.Earlier = slices.Delete(d.Earlier, oldest, oldest+1)
	}
	d.Earlier = append(d.Earlier, s)
}

// RemoveExample stops the deviation from naming the step ref, which has turned out not to deviate. If that was its first or last step,
// another step that it remembers replaces it; if it remembers none, only the time stays. The caller has already lowered the count of steps.
// If that is 0, all steps and times are cleared.
func (d *DeviationStats) RemoveExample(ref StepRef) {
	d.Earlier = slices.DeleteFunc(d.Earlier, func(s DeviationExample) bool { return s.Ref == ref })
	if d.Count == 0 {
		d.First, d.Last, d.Earlier = StepRef{}, StepRef{}, nil
		d.FirstAt, d.FirstEvent, d.LastAt, d.LastEvent = 0, 0, 0, 0
		return
	}
	others := slices.Clone(d.Earlier)
	for _, s := range []DeviationExample{{d.First, d.FirstAt, d.FirstEvent}, {d.Last, d.LastAt, d.LastEvent}} {
		if s.Ref != ref && s.Ref.Seq != 0 {
			others = append(others, s)
		}
	}
	byTime := func(a, b DeviationExample) int { return cmp.Compare(a.happened(), b.happened()) }
	if d.First == ref {
		d.First = StepRef{}
		if len(others) > 0 {
			s := slices.MinFunc(others, byTime)
			d.First, d.FirstAt, d.FirstEvent = s.Ref, s.At, s.EventTime
		}
	}
	if d.Last == ref {
		d.Last = StepRef{}
		if len(others) > 0 {
			s := slices.MaxFunc(others, byTime)
			d.Last, d.LastAt, d.LastEvent = s.Ref, s.At, s.EventTime
			d.Earlier = slices.DeleteFunc(d.Earlier, func(o DeviationExample) bool { return o.Ref == s.Ref })
		}
	}
}

// Record encodes the deviation as one record of a machine's snapshot.
func (d *DeviationStats) Record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Deviation{Deviation: &statev1.DeviationRecord{
		Transition: TransitionProto(d.T), Verdict: d.Verdict, Reason: d.Reason, Explanation: d.Explanation, Grade: d.Grade, Count: d.Count,
		First: d.First.Proto(), FirstTime: d.FirstAt, Last: d.Last.Proto(), LastTime: d.LastAt, Order: d.Order, Joint: d.Joint, RunViolation: d.RunViolation,
		FirstEventTime: d.FirstEvent, LastEventTime: d.LastEvent, Consequences: d.ConsequencesMessage(),
		LastStoredTime: d.StoredAt, ConsequenceHappened: d.ConsequenceHappened, Course: d.Histogram.Flat(),
		Withdrawn: d.Withdrawn, WithdrawnConsequences: d.WithdrawnConsequences, Earlier: exampleRecords(d.Earlier),
	}}}
}

// RestoreDeviation decodes a deviation from its record in a machine's snapshot.
func RestoreDeviation(d *statev1.DeviationRecord) *DeviationStats {
	return &DeviationStats{
		T: TransitionOf(d.GetTransition()), Verdict: d.GetVerdict(), Reason: d.GetReason(),
		Explanation: d.GetExplanation(), Grade: d.GetGrade(), Count: d.GetCount(),
		First: StepRefOf(d.GetFirst()), FirstAt: d.GetFirstTime(), Last: StepRefOf(d.GetLast()), LastAt: d.GetLastTime(),
		Order: d.GetOrder(), Joint: d.GetJoint(), RunViolation: d.GetRunViolation(), FirstEvent: d.GetFirstEventTime(), LastEvent: d.GetLastEventTime(),
		Consequences: d.GetConsequences().GetCount(), ConsequenceExamples: d.GetConsequences().GetExamples(), StoredAt: d.GetLastStoredTime(),
		ConsequenceHappened:   d.GetConsequenceHappened(),
		Histogram:             ledger.CourseOf(d.GetCourse()),
		Withdrawn:             d.GetWithdrawn(),
		WithdrawnConsequences: d.GetWithdrawnConsequences(),
		Earlier:               restoreExamples(d.GetEarlier()),
	}
}

func exampleRecords(list []DeviationExample) (records []*statev1.Sighting) {
	for _, s := range list {
		records = append(records, &statev1.Sighting{Step: s.Ref.Proto(), Time: s.At, EventTime: s.EventTime})
	}
	return records
}

func restoreExamples(records []*statev1.Sighting) (list []DeviationExample) {
	for _, r := range records[max(len(records)-maxEarlier, 0):] {
		list = append(list, DeviationExample{StepRefOf(r.GetStep()), r.GetTime(), r.GetEventTime()})
	}
	return list
}

package machine

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// DeviationStats is what a machine knows about one deviating transition in one version of a specification: its verdict, how often it was
// taken, and by which steps first and last. For example, if three orders take unpaid --[ship]-> shipped, there is one DeviationStats with
// the Count 3, whose First and Last name steps of two of them.
//
// A value in a machine's tree of deviations is replaced, never changed, since snapshots and readers share it. Only a copy that nobody
// shares yet, as from the judge's deviationFor, may be changed in place.
//
// A late step can withdraw a step of a deviation. The deviation then names an earlier one as its last. If none is left, it stays in its
// version, so that the next such step is not sent to the catalog again, but no reader sees it.
type DeviationStats struct {
	// T is the deviating transition, by which the tree is sorted.
	T model.Transition
	// Verdict, Reason, Explanation and Grade are from the gravest judgement of a step with T. Verdict is OK if none was judged.
	Verdict             typesv1.Verdict
	Reason, Explanation string
	Grade               string
	// Count is the number of steps with T. First and Last name the first and the last of them, or are zero if that is not known.
	Count       uint64
	First, Last StepRef
	// FirstAt and LastAt are the times at which First and Last were stored.
	FirstAt, LastAt int64
	// FirstEvent and LastEvent are the event times of First and Last, or 0 if their senders gave none.
	FirstEvent, LastEvent int64
	// Order and Joint are set only in the catalog. Order numbers the deviations of a model as they arrive there. Joint is the judgement of
	// this deviation together with the harmless ones before it, or nil until the catalog's leader has made it.
	Order uint64
	Joint *typesv1.JointJudgement
	// RunViolation is set only in a shard, and only if it took the run of an instance to prove that the specification forbids the step.
	RunViolation *statev1.RunViolationRecord
	// Consequences counts the later steps that were forbidden only as a result of a step with T. ConsequenceExamples has a few of their
	// transitions. Only a shard has these.
	Consequences        uint64
	ConsequenceExamples []*typesv1.Transition
	// StoredAt is when a shard stored the newest step or consequence. 0 means LastAt, so use LastStored to read it.
	StoredAt int64
	// ConsequenceHappened is when the last consequence happened; 0 if that is not known.
	ConsequenceHappened int64
	// Histogram counts the steps over time. It is empty before feature.Ledger.
	Histogram ledger.Course
	// Withdrawn and WithdrawnConsequences count what this shard has withdrawn although another shard had counted it, as before a split.
	// Readers subtract them from the sum of all shards (package debt).
	Withdrawn, WithdrawnConsequences uint64
	// Earlier has a few more steps with T, one of which becomes Last if that is withdrawn.
	Earlier []DeviationExample
}

const (
	// MaxDeviations bounds the distinct deviations that a shard or the catalog keeps for one version of a specification. From
	// feature.Lookup on, a shard that reaches it evicts the least important ones.
	MaxDeviations = 10_000
	// MaxPending bounds the pending deviations of a learned model: those that were found harmless so far. Every step that the model lacks
	// is judged alone, and together with them.
	MaxPending = 1_000
)

// Empty reports whether a deviation has neither steps nor consequences, counted or withdrawn, so that readers leave it out.
func (d *DeviationStats) Empty() bool {
	return d.Count+d.Consequences+d.Withdrawn+d.WithdrawnConsequences == 0
}

// ConsequencesMessage returns the number and the examples of a deviation's consequences in the form of the API, or nil if it has none.
func (d *DeviationStats) ConsequencesMessage() *typesv1.Consequences {
	if d.Consequences == 0 {
		return nil
	}
	return &typesv1.Consequences{Count: d.Consequences, Examples: d.ConsequenceExamples}
}

// LastStored returns when the newest step or consequence of a deviation was stored.
func (d *DeviationStats) LastStored() int64 { return max(d.StoredAt, d.LastAt) }

// LastConsequence returns a time after which no consequence of a deviation happened, or 0 if it has none.
func (d *DeviationStats) LastConsequence() int64 {
	if d.Consequences == 0 {
		return 0
	}
	return cmp.Or(d.ConsequenceHappened, d.LastStored())
}

// LastHappened returns a time after which neither a step of a deviation nor a consequence happened.
func (d *DeviationStats) LastHappened() int64 {
	return min(max(cmp.Or(d.LastEvent, d.LastAt), d.LastConsequence()), d.LastStored())
}

const (
	// maxEarlier bounds the steps that a deviation remembers besides its first and its last.
	maxEarlier = 6
	// settledAfter is the age from which a step will hardly be withdrawn. In DeviationStats.Earlier, younger steps do not push out the last
	// step of that age.
	settledAfter = int64(time.Minute)
)

// DeviationExample names one step of a deviation. At is when it was stored, and EventTime when it happened, or 0 if its sender did not say.
type DeviationExample struct {
	Ref           StepRef
	At, EventTime int64
}

func (s DeviationExample) happened() int64 { return cmp.Or(s.EventTime, s.At) }

// AddEarlier adds a step to Earlier, the steps that can replace a withdrawn Last. If the list is full, it drops an old one. now is the time
// of the log entry. Nobody may share Earlier.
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

// RemoveExample takes a withdrawn step out of First, Last and Earlier, and fills First and Last from the other steps that it knows. If it
// knows none, only their times stay. The caller has lowered Count; at 0, the times are cleared too.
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

// Record returns the deviation as a record of a snapshot.
func (d *DeviationStats) Record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Deviation{Deviation: &statev1.DeviationRecord{
		Transition: TransitionProto(d.T), Verdict: d.Verdict, Reason: d.Reason, Explanation: d.Explanation, Grade: d.Grade, Count: d.Count,
		First: d.First.Proto(), FirstTime: d.FirstAt, Last: d.Last.Proto(), LastTime: d.LastAt, Order: d.Order, Joint: d.Joint, RunViolation: d.RunViolation,
		FirstEventTime: d.FirstEvent, LastEventTime: d.LastEvent, Consequences: d.ConsequencesMessage(), LastStoredTime: d.StoredAt, ConsequenceHappened: d.ConsequenceHappened, Course: d.Histogram.Flat(),
		Withdrawn: d.Withdrawn, WithdrawnConsequences: d.WithdrawnConsequences, Earlier: exampleRecords(d.Earlier),
	}}}
}

// RestoreDeviation returns the deviation that a record of a snapshot describes.
func RestoreDeviation(d *statev1.DeviationRecord) *DeviationStats {
	return &DeviationStats{
		T: TransitionOf(d.GetTransition()), Verdict: d.GetVerdict(), Reason: d.GetReason(), Explanation: d.GetExplanation(), Grade: d.GetGrade(), Count: d.GetCount(),
		First: StepRefOf(d.GetFirst()), FirstAt: d.GetFirstTime(), Last: StepRefOf(d.GetLast()), LastAt: d.GetLastTime(),
		Order: d.GetOrder(), Joint: d.GetJoint(), RunViolation: d.GetRunViolation(), FirstEvent: d.GetFirstEventTime(), LastEvent: d.GetLastEventTime(),
		Consequences: d.GetConsequences().GetCount(), ConsequenceExamples: d.GetConsequences().GetExamples(), StoredAt: d.GetLastStoredTime(),
		ConsequenceHappened: d.GetConsequenceHappened(),
		Histogram:           ledger.CourseOf(d.GetCourse()), Withdrawn: d.GetWithdrawn(), WithdrawnConsequences: d.GetWithdrawnConsequences(), Earlier: restoreExamples(d.GetEarlier()),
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

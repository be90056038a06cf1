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

// DeviationCount counts a distinct deviating transition. Values are immutable, except as deviationFor allows.
type DeviationCount struct {
	T                   model.Transition
	Verdict             typesv1.Verdict
	Reason, Explanation string
	Grade               string
	Count               uint64
	First, Last         StepRef
	FirstAt, LastAt     int64
	// FirstEvent and LastEvent are the event times of first and last, 0 if the programs gave none.
	FirstEvent, LastEvent int64
	// Order and joint belong to the catalog: the place of the deviation in the order of arrival, and its joint
	// judgement (see applyJudge).
	Order uint64
	Joint *typesv1.JointJudgement
	// Run belongs to the shard. It is set if only the run of an instance proved that the specification forbids
	// the step.
	Run *statev1.RunViolationRecord
	// Consequences, their examples and StoredAt belong to the shard too; see countConsequence and LastStored.
	Consequences uint64
	Examples     []*typesv1.Transition
	StoredAt     int64
	// ConsequenceHappened is when the last consequence happened; 0 if that is not known.
	ConsequenceHappened int64
	// Histogram is empty before feature.Ledger.
	Histogram ledger.Course
	// Withdrawn and WithdrawnConsequences are the debts of the shard; see package debt.
	Withdrawn, WithdrawnConsequences uint64
	// Earlier has steps that can become the last one, if that is withdrawn.
	Earlier []DeviationExample
}

const (
	// MaxDeviations bounds the distinct deviations that a shard counts for one
	// version of a specification; see makeRoom.
	MaxDeviations = 10_000
	// MaxPending bounds the pending set. Every novel step is judged alone and together with this set.
	MaxPending = 1_000
)

// Empty reports whether a deviation has nothing to tell its readers.
func (d *DeviationCount) Empty() bool {
	return d.Count+d.Consequences+d.Withdrawn+d.WithdrawnConsequences == 0
}

// ConsequencesMessage returns nil for a deviation without consequences.
func (d *DeviationCount) ConsequencesMessage() *typesv1.Consequences {
	if d.Consequences == 0 {
		return nil
	}
	return &typesv1.Consequences{Count: d.Consequences, Examples: d.Examples}
}

// LastStored returns when the newest step or consequence of a deviation was stored.
func (d *DeviationCount) LastStored() int64 { return max(d.StoredAt, d.LastAt) }

// LastConsequence returns a time after which no consequence of a deviation happened, or 0 if it has none.
func (d *DeviationCount) LastConsequence() int64 {
	if d.Consequences == 0 {
		return 0
	}
	return cmp.Or(d.ConsequenceHappened, d.LastStored())
}

// LastHappened returns a time after which neither a step of a deviation nor a consequence happened.
func (d *DeviationCount) LastHappened() int64 {
	return min(max(cmp.Or(d.LastEvent, d.LastAt), d.LastConsequence()), d.LastStored())
}

// A late step can withdraw a step of a deviation. The deviation then names an earlier one as its last. Without any, it stays in its
// version, so that the next step is not handed to the catalog again, but no reader sees it.

const (
	// maxEarlier bounds the steps that a deviation remembers besides its first and its last.
	maxEarlier = 6
	// settledAfter is the age from which a step will hardly be withdrawn. Younger ones do not push out the last such step.
	settledAfter = int64(time.Minute)
)

// DeviationExample is a step of a deviation.
type DeviationExample struct {
	Ref       StepRef
	At, Event int64
}

func (s DeviationExample) happened() int64 { return cmp.Or(s.Event, s.At) }

// Remember adds a step to those that can become the last one. The caller owns d.earlier.
func (d *DeviationCount) Remember(s DeviationExample, now int64) {
	if len(d.Earlier) == maxEarlier {
		oldest := 0
		if now-d.Earlier[1].At < settledAfter {
			oldest = 1
		}
		d.Earlier = slices.Delete(d.Earlier, oldest, oldest+1)
	}
	d.Earlier = append(d.Earlier, s)
}

// Forget takes a withdrawn step out of the examples of a deviation. If it knows no other step, only the times stay.
func (d *DeviationCount) Forget(ref StepRef) {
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
			d.First, d.FirstAt, d.FirstEvent = s.Ref, s.At, s.Event
		}
	}
	if d.Last == ref {
		d.Last = StepRef{}
		if len(others) > 0 {
			s := slices.MaxFunc(others, byTime)
			d.Last, d.LastAt, d.LastEvent = s.Ref, s.At, s.Event
			d.Earlier = slices.DeleteFunc(d.Earlier, func(o DeviationExample) bool { return o.Ref == s.Ref })
		}
	}
}

func (d *DeviationCount) Record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Deviation{Deviation: &statev1.DeviationRecord{
		Transition: TransitionProto(d.T), Verdict: d.Verdict, Reason: d.Reason, Explanation: d.Explanation, Grade: d.Grade, Count: d.Count,
		First: d.First.Proto(), FirstTime: d.FirstAt, Last: d.Last.Proto(), LastTime: d.LastAt, Order: d.Order, Joint: d.Joint, RunViolation: d.Run,
		FirstEventTime: d.FirstEvent, LastEventTime: d.LastEvent, Consequences: d.ConsequencesMessage(), LastStoredTime: d.StoredAt, ConsequenceHappened: d.ConsequenceHappened, Course: d.Histogram.Flat(),
		Withdrawn: d.Withdrawn, WithdrawnConsequences: d.WithdrawnConsequences, Earlier: exampleRecords(d.Earlier),
	}}}
}

func RestoreDeviation(d *statev1.DeviationRecord) *DeviationCount {
	return &DeviationCount{
		T: TransitionOf(d.GetTransition()), Verdict: d.GetVerdict(), Reason: d.GetReason(), Explanation: d.GetExplanation(), Grade: d.GetGrade(), Count: d.GetCount(),
		First: StepRefOf(d.GetFirst()), FirstAt: d.GetFirstTime(), Last: StepRefOf(d.GetLast()), LastAt: d.GetLastTime(),
		Order: d.GetOrder(), Joint: d.GetJoint(), Run: d.GetRunViolation(), FirstEvent: d.GetFirstEventTime(), LastEvent: d.GetLastEventTime(),
		Consequences: d.GetConsequences().GetCount(), Examples: d.GetConsequences().GetExamples(), StoredAt: d.GetLastStoredTime(),
		ConsequenceHappened: d.GetConsequenceHappened(),
		Histogram:           ledger.CourseOf(d.GetCourse()), Withdrawn: d.GetWithdrawn(), WithdrawnConsequences: d.GetWithdrawnConsequences(), Earlier: restoreExamples(d.GetEarlier()),
	}
}

func exampleRecords(list []DeviationExample) (records []*statev1.Sighting) {
	for _, s := range list {
		records = append(records, &statev1.Sighting{Step: s.Ref.Proto(), Time: s.At, EventTime: s.Event})
	}
	return records
}

func restoreExamples(records []*statev1.Sighting) (list []DeviationExample) {
	for _, r := range records[max(len(records)-maxEarlier, 0):] {
		list = append(list, DeviationExample{StepRefOf(r.GetStep()), r.GetTime(), r.GetEventTime()})
	}
	return list
}

package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// consequencesMessage returns nil for a deviation without consequences.
func (d *deviationCount) consequencesMessage() *typesv1.Consequences {
	if d.consequences == 0 {
		return nil
	}
	return &typesv1.Consequences{Count: d.consequences, Examples: d.examples}
}

// lastStored returns when the newest step or consequence of a deviation was stored.
func (d *deviationCount) lastStored() int64 { return max(d.storedAt, d.lastAt) }

// lastConsequence returns a time after which no consequence of a deviation happened, or 0 if it has none.
func (d *deviationCount) lastConsequence() int64 {
	if d.consequences == 0 {
		return 0
	}
	return cmp.Or(d.consequenceHappened, d.lastStored())
}

// lastHappened returns a time after which neither a step of a deviation nor a consequence happened.
func (d *deviationCount) lastHappened() int64 {
	return min(max(cmp.Or(d.lastEvent, d.lastAt), d.lastConsequence()), d.lastStored())
}

// A late step can withdraw a step of a deviation. The deviation then names an earlier one as its last. Without any, it stays in its
// version, so that the next step is not handed to the catalog again, but no reader sees it.

const (
	// maxEarlier bounds the steps that a deviation remembers besides its first and its last.
	maxEarlier = 6
	// settledAfter is the age from which a step will hardly be withdrawn. Younger ones do not push out the last such step.
	settledAfter = int64(time.Minute)
)

// deviationExample is a step of a deviation.
type deviationExample struct {
	ref       StepRef
	at, event int64
}

func (s deviationExample) happened() int64 { return cmp.Or(s.event, s.at) }

// empty reports whether a deviation has nothing to tell its readers.
func (d *deviationCount) empty() bool {
	return d.count+d.consequences+d.withdrawn+d.withdrawnConsequences == 0
}

// remember adds a step to those that can become the last one. The caller owns d.earlier.
func (d *deviationCount) remember(s deviationExample, now int64) {
	if len(d.earlier) == maxEarlier {
		oldest := 0
		if now-d.earlier[1].at < settledAfter {
			oldest = 1
		}
		d.earlier = slices.Delete(d.earlier, oldest, oldest+1)
	}
	d.earlier = append(d.earlier, s)
}

// forget takes a withdrawn step out of the examples of a deviation. If it knows no other step, only the times stay.
func (d *deviationCount) forget(ref StepRef) {
	d.earlier = slices.DeleteFunc(d.earlier, func(s deviationExample) bool { return s.ref == ref })
	if d.count == 0 {
		d.first, d.last, d.earlier = StepRef{}, StepRef{}, nil
		d.firstAt, d.firstEvent, d.lastAt, d.lastEvent = 0, 0, 0, 0
		return
	}
	others := slices.Clone(d.earlier)
	for _, s := range []deviationExample{{d.first, d.firstAt, d.firstEvent}, {d.last, d.lastAt, d.lastEvent}} {
		if s.ref != ref && s.ref.Seq != 0 {
			others = append(others, s)
		}
	}
	byTime := func(a, b deviationExample) int { return cmp.Compare(a.happened(), b.happened()) }
	if d.first == ref {
		d.first = StepRef{}
		if len(others) > 0 {
			s := slices.MinFunc(others, byTime)
			d.first, d.firstAt, d.firstEvent = s.ref, s.at, s.event
		}
	}
	if d.last == ref {
		d.last = StepRef{}
		if len(others) > 0 {
			s := slices.MaxFunc(others, byTime)
			d.last, d.lastAt, d.lastEvent = s.ref, s.at, s.event
			d.earlier = slices.DeleteFunc(d.earlier, func(o deviationExample) bool { return o.ref == s.ref })
		}
	}
}

func exampleRecords(list []deviationExample) (records []*statev1.Sighting) {
	for _, s := range list {
		records = append(records, &statev1.Sighting{Step: s.ref.Proto(), Time: s.at, EventTime: s.event})
	}
	return records
}

func restoreExamples(records []*statev1.Sighting) (list []deviationExample) {
	for _, r := range records[max(len(records)-maxEarlier, 0):] {
		list = append(list, deviationExample{StepRefOf(r.GetStep()), r.GetTime(), r.GetEventTime()})
	}
	return list
}

// deviationCount counts a distinct deviating transition. Values are immutable, except as deviationFor allows.
type deviationCount struct {
	t                   model.Transition
	verdict             typesv1.Verdict
	reason, explanation string
	grade               string
	count               uint64
	first, last         StepRef
	firstAt, lastAt     int64
	// firstEvent and lastEvent are the event times of first and last, 0 if the programs gave none.
	firstEvent, lastEvent int64
	// order and joint belong to the catalog: the place of the deviation in the order of arrival, and its joint
	// judgement (see applyJudge).
	order uint64
	joint *typesv1.JointJudgement
	// run belongs to the shard. It is set if only the run of an instance proved that the specification forbids
	// the step.
	run *statev1.RunViolationRecord
	// consequences, their examples and storedAt belong to the shard too; see countConsequence and lastStored.
	consequences uint64
	examples     []*typesv1.Transition
	storedAt     int64
	// consequenceHappened is when the last consequence happened; 0 if that is not known.
	consequenceHappened int64
	// histogram is empty before feature.Ledger.
	histogram ledger.Course
	// withdrawn and withdrawnConsequences are the debts of the shard; see package debt.
	withdrawn, withdrawnConsequences uint64
	// earlier has steps that can become the last one, if that is withdrawn.
	earlier []deviationExample
}

func (d *deviationCount) record() *statev1.Record {
	return &statev1.Record{Kind: &statev1.Record_Deviation{Deviation: &statev1.DeviationRecord{
		Transition: transitionProto(d.t), Verdict: d.verdict, Reason: d.reason, Explanation: d.explanation, Grade: d.grade, Count: d.count,
		First: d.first.Proto(), FirstTime: d.firstAt, Last: d.last.Proto(), LastTime: d.lastAt, Order: d.order, Joint: d.joint, RunViolation: d.run,
		FirstEventTime: d.firstEvent, LastEventTime: d.lastEvent, Consequences: d.consequencesMessage(), LastStoredTime: d.storedAt, ConsequenceHappened: d.consequenceHappened, Course: d.histogram.Flat(),
		Withdrawn: d.withdrawn, WithdrawnConsequences: d.withdrawnConsequences, Earlier: exampleRecords(d.earlier),
	}}}
}

const (
	// MaxDeviations bounds the distinct deviations that a shard counts for one
	// version of a specification; see makeRoom.
	MaxDeviations = 10_000
	// MaxPending bounds the pending set. Every novel step is judged alone and together with this set.
	MaxPending = 1_000
)

func restoreDeviation(d *statev1.DeviationRecord) *deviationCount {
	return &deviationCount{
		t: transitionOf(d.GetTransition()), verdict: d.GetVerdict(), reason: d.GetReason(), explanation: d.GetExplanation(), grade: d.GetGrade(), count: d.GetCount(),
		first: StepRefOf(d.GetFirst()), firstAt: d.GetFirstTime(), last: StepRefOf(d.GetLast()), lastAt: d.GetLastTime(),
		order: d.GetOrder(), joint: d.GetJoint(), run: d.GetRunViolation(), firstEvent: d.GetFirstEventTime(), lastEvent: d.GetLastEventTime(),
		consequences: d.GetConsequences().GetCount(), examples: d.GetConsequences().GetExamples(), storedAt: d.GetLastStoredTime(),
		consequenceHappened: d.GetConsequenceHappened(),
		histogram:           ledger.CourseOf(d.GetCourse()), withdrawn: d.GetWithdrawn(), withdrawnConsequences: d.GetWithdrawnConsequences(), earlier: restoreExamples(d.GetEarlier()),
	}
}

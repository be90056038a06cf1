package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/debt"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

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

// withdrawDeviation takes back a step that deviate has counted for a version.
func (j *judge) withdrawDeviation(version SpecKey, o deviatingStep) {
	consequence := o.origin.GetDeviates()
	if consequence {
		o.t = transitionOf(o.origin.GetTransition())
	}
	sv := j.spec(version)
	if sv == nil || sv.definition == nil { // it is retired, and the ledger has no consequences
		if !consequence {
			j.ledger.Add(ledger.Entry{Key: retiredStepKey(version, o.t), Withdrawn: 1})
		}
		return
	}
	_, listed := sv.deviations.Get(&deviationCount{t: o.t})
	switch {
	case !listed && sv.model.Has(o.t): // it was accepted
		return
	case !listed && sv.overflow.GetSteps() > 0:
		left := &statev1.OverflowRecord{Steps: sv.overflow.Steps - 1, ForbiddenSteps: sv.overflow.ForbiddenSteps, UnclearSteps: sv.overflow.UnclearSteps, LastStoredTime: sv.overflow.LastStoredTime}
		if conformance.Of(sv.facts(o.t, o.judgement.GetVerdict(), o.judgement)) == conformance.Forbidden {
			left.ForbiddenSteps, _ = debt.Net(left.ForbiddenSteps, 1)
		}
		sv.overflow = left
		return
	}
	d := j.deviationFor(sv, deviatingStep{t: o.t})
	if consequence {
		d.consequences, d.withdrawnConsequences = debt.Net(d.consequences, d.withdrawnConsequences+1)
		if d.consequenceHappened == o.happened() { // the consequence before it is not known
			d.consequenceHappened = min(cmp.Or(d.firstEvent, d.firstAt), o.happened())
		}
	} else {
		d.count, d.withdrawn = debt.Net(d.count, d.withdrawn+1)
		d.histogram = d.histogram.Plus(ledger.CourseOf([]int64{o.at / int64(time.Minute), -1}))
		d.forget(o.ref)
	}
	if d.consequences == 0 {
		d.examples, d.storedAt = nil, d.lastAt
		for _, e := range d.earlier {
			d.storedAt = max(d.storedAt, e.at)
		}
	}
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

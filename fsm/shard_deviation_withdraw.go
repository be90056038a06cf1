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
	// standsAfter is the age from which a step will hardly be withdrawn. Younger ones do not push out the last such step.
	standsAfter = int64(time.Minute)
)

// witness is a step of a deviation.
type witness struct {
	ref       StepRef
	at, event int64
}

func (s witness) happened() int64 { return cmp.Or(s.event, s.at) }

// empty reports whether a deviation has nothing to tell its readers.
func (d *deviation) empty() bool {
	return d.count+d.consequences+d.withdrawn+d.withdrawnConsequences == 0
}

// remember adds a step to those that can become the last one. The caller owns d.earlier.
func (d *deviation) remember(s witness, now int64) {
	if len(d.earlier) == maxEarlier {
		oldest := 0
		if now-d.earlier[1].at < standsAfter {
			oldest = 1
		}
		d.earlier = slices.Delete(d.earlier, oldest, oldest+1)
	}
	d.earlier = append(d.earlier, s)
}

// withdrawDeviation takes back a step that deviate has counted for a version.
func (s *judge) withdrawDeviation(version SpecKey, o occurrence) {
	consequence := o.origin.GetDeviates()
	if consequence {
		o.t = transitionOf(o.origin.GetTransition())
	}
	p := s.spec(version)
	if p == nil || p.definition == nil { // it is retired, and the ledger has no consequences
		if !consequence {
			s.ledger.Add(ledger.Entry{Key: retiredStepKey(version, o.t), Withdrawn: 1})
		}
		return
	}
	_, listed := p.deviations.Get(&deviation{t: o.t})
	switch {
	case !listed && p.model.Has(o.t): // it was accepted
		return
	case !listed && p.overflow.GetSteps() > 0:
		left := &statev1.OverflowRecord{Steps: p.overflow.Steps - 1, ForbiddenSteps: p.overflow.ForbiddenSteps, UnclearSteps: p.overflow.UnclearSteps, LastStoredTime: p.overflow.LastStoredTime}
		if conformance.Of(p.facts(o.t, o.judgement.GetVerdict(), o.judgement)) == conformance.Forbidden {
			left.ForbiddenSteps, _ = debt.Net(left.ForbiddenSteps, 1)
		}
		p.overflow = left
		return
	}
	d := s.deviationFor(p, occurrence{t: o.t})
	if consequence {
		d.consequences, d.withdrawnConsequences = debt.Net(d.consequences, d.withdrawnConsequences+1)
		if d.consequenceHappened == o.happened() { // the consequence before it is not known
			d.consequenceHappened = min(cmp.Or(d.firstEvent, d.firstAt), o.happened())
		}
	} else {
		d.count, d.withdrawn = debt.Net(d.count, d.withdrawn+1)
		d.course = d.course.Plus(ledger.CourseOf([]int64{o.at / int64(time.Minute), -1}))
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
func (d *deviation) forget(ref StepRef) {
	d.earlier = slices.DeleteFunc(d.earlier, func(s witness) bool { return s.ref == ref })
	if d.count == 0 {
		d.first, d.last, d.earlier = StepRef{}, StepRef{}, nil
		d.firstAt, d.firstEvent, d.lastAt, d.lastEvent = 0, 0, 0, 0
		return
	}
	others := slices.Clone(d.earlier)
	for _, s := range []witness{{d.first, d.firstAt, d.firstEvent}, {d.last, d.lastAt, d.lastEvent}} {
		if s.ref != ref && s.ref.Seq != 0 {
			others = append(others, s)
		}
	}
	byTime := func(a, b witness) int { return cmp.Compare(a.happened(), b.happened()) }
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
			d.earlier = slices.DeleteFunc(d.earlier, func(o witness) bool { return o.ref == s.ref })
		}
	}
}

func witnessRecords(list []witness) (records []*statev1.Sighting) {
	for _, s := range list {
		records = append(records, &statev1.Sighting{Step: s.ref.Proto(), Time: s.at, EventTime: s.event})
	}
	return records
}

func restoreWitnesses(records []*statev1.Sighting) (list []witness) {
	for _, r := range records[max(len(records)-maxEarlier, 0):] {
		list = append(list, witness{StepRefOf(r.GetStep()), r.GetTime(), r.GetEventTime()})
	}
	return list
}

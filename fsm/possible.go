package fsm

import (
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file counts the possible deviations of instances. See "Possible deviations" in doc.go.

// possibleDeviationKinds are the two ways in which a fault can be in doubt.
var possibleDeviationKinds = [...]ledger.Outcome{ledger.OrderUnknown, ledger.LacksStep}

// isExcusedBy reports whether an instance is excused by one kind of doubt.
func (in *instance) isExcusedBy(doubt ledger.Outcome) bool {
	if doubt == ledger.OrderUnknown {
		return in.orderUnknown
	}
	return in.possible.GetExcused()
}

// possibleDeviations returns the possible deviations of an instance. A doubt without any has one without a name.
func (in *instance) possibleDeviations() possible.List {
	list := possible.List(in.possible.GetDeviations())
	for _, doubt := range possibleDeviationKinds {
		if in.isExcusedBy(doubt) && len(list.Of(doubt)) == 0 {
			list = list.With(possible.Unnamed(doubt))
		}
	}
	return list
}

// addPossibleDeviation gives an instance a possible deviation that a missing step could explain. If excuses is set, the instance counts as
// excused from now on. An unchecked rule does not make it so.
func (x faultExcuser) addPossibleDeviation(d *possible.Deviation, reason string, excuses bool) {
	in, before := x.in, x.in.possibleDeviations()
	if x.judge.entry.level >= feature.Possible {
		d.Reason = reason
		in.editPossible().Deviations = before.With(d)
	}
	if excuses {
		in.editPossible().Excused = true
	}
	if x.judge.replaying == nil {
		x.judge.countPossible(x.key, in, before, in.possibleDeviations())
	}
}

// countPossible counts and reports the possible deviations that an instance has gained, and takes back those that it has lost.
// A further step with a possible deviation dates its line, which may be marked fixed.
func (j *judge) countPossible(key Key, in *instance, was, now possible.List) {
	for _, d := range was.Except(now) {
		k := possible.KeyOf(key.Namespace, in.spec.Name, d)
		if possible.IsUnnamed(d) {
			j.ledger.Withdraw(k, 1)
		} else {
			j.ledger.WithdrawPossible(k, key.ID)
		}
	}
	for _, d := range now {
		k, old := possible.KeyOf(key.Namespace, in.spec.Name, d), was.Find(d)
		switch {
		case old == nil && possible.IsUnnamed(d):
			j.ledger.CountOne(k, j.entry.now, &statev1.ReportRecord{Time: j.entry.now, Step: StepRef{Key: key, Incarnation: in.incarnation}.Proto()})
		case old == nil:
			r := j.reportOfPossible(key, in, d, d.Seqs[0])
			j.report(r)
			j.ledger.CountPossible(k, r)
		case possible.Newest(d) > possible.Newest(old):
			j.ledger.RepeatPossible(k, j.reportOfPossible(key, in, d, possible.Newest(d)))
		case possible.Newest(d) < possible.Newest(old):
			j.ledger.UndoRepeat(k, key.ID)
		}
	}
}

// reportOfPossible returns the report about a possible deviation at a step.
func (j *judge) reportOfPossible(key Key, in *instance, d *possible.Deviation, seq uint64) *statev1.ReportRecord {
	r := &statev1.ReportRecord{
		Kind: ledger.Possible, Time: j.entry.now, Spec: in.spec.Proto(), Step: StepRef{key, in.incarnation, seq}.Proto(), State: in.state, Possible: d,
	}
	if in.history.has(seq) {
		r.EventTime = in.history.at(seq).eventTime
	}
	return r
}

// countInstanceEnd counts the end of the instance of a record, for its deviations and its possible deviations.
func (j *judge) countInstanceEnd(rec *instanceRecord, how impact.Ending) {
	j.impact.countInstanceEnd(rec.live, how)
	for _, d := range rec.live.possibleDeviations().Named() {
		j.ledger.CountGone(possible.KeyOf(rec.key.Namespace, rec.spec.Name, d))
	}
}

// PossibleDeviations lists the faults of the instance that are not proved, in words.
func (v *InstanceView) PossibleDeviations() []*typesv1.PossibleDeviation {
	return v.unproved.InWords(v.Spec.Name)
}

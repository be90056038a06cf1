package judge

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// DeviationView has, for readers, one shard's counts of one deviating transition in one version of a specification.
type DeviationView struct {
	Spec       machine.SpecKey
	Transition model.Transition
	// Verdict, Reason, Explanation and Grade come from the gravest judgement of a step with the transition. Reason is a code for why it
	// deviated, and Explanation a sentence. Grade says how the model with the transition differs from the specification.
	Verdict             typesv1.Verdict
	Reason, Explanation string
	Grade               string
	// Count is the number of steps with the transition that are not withdrawn.
	Count uint64
	// First and Last are the first and the last step that took the transition, and FirstAt and LastAt say when they were stored.
	First, Last     machine.StepRef
	FirstAt, LastAt time.Time
	// FirstEvent and LastEvent are the event times of the first and the last step that took the transition, zero if unknown.
	FirstEvent, LastEvent time.Time
	// Allowed is set if the specification allows the transition, and only the model lacks it.
	Allowed bool
	// RunViolation is set if the transition alone proves nothing, but the whole run of an instance has shown that the specification forbids
	// it. It says where that was found.
	RunViolation *typesv1.RunViolation
	// Conformance is the worst conformance of the steps with the transition, and of the later steps that deviated as their consequences.
	Conformance string
	// Consequences counts the later steps that were forbidden only because this transition had led to a wrong state. It is nil if there are
	// none.
	Consequences *typesv1.Consequences
	// LastStored is when the shard has last stored a step with the transition, or a step that deviated as a consequence of it.
	LastStored time.Time
	// Course is a histogram over time of when the shard has counted the steps with the transition.
	Course *ledger.Course
	// Withdrawn counts the steps with the transition that this shard has withdrawn although another shard had counted them, as before a
	// split. WithdrawnConsequences counts such withdrawals of later steps that deviated as consequences. Readers subtract both from the sum
	// of all shards.
	Withdrawn, WithdrawnConsequences uint64
	// LastHappened is an upper bound of the event times of the steps with the transition, and of those that deviated as their consequences.
	LastHappened time.Time
}

// DeviationView returns what readers see of d, the counts of one deviating transition of the version, with the sentences that explain it.
func (sv *SpecVersionState) DeviationView(d *machine.DeviationStats) DeviationView {
	v := sv.UnexplainedView(d)
	if d.Explanation == "" && d.Reason != "" {
		v.Explanation = sv.explainReason(d.T, d.Reason)
	}
	if d.RunViolation != nil {
		v.RunViolation = sv.ExplainViolation(d.RunViolation)
		if conformance.Of(sv.factsOf(d)) != conformance.Forbidden || d.Reason == model.ReasonRunViolation {
			v.Explanation = v.RunViolation.GetExplanation()
		}
	}
	return v
}

// UnexplainedView returns what readers see of d, the counts of one deviating transition of the version. It saves the work of wording an
// explanation, so the result has one only if d stores it.
func (sv *SpecVersionState) UnexplainedView(d *machine.DeviationStats) DeviationView {
	v := DeviationView{
		Spec: sv.Key, Transition: d.T, Verdict: d.Verdict, Reason: d.Reason, Explanation: d.Explanation, Grade: d.Grade, Count: d.Count,
		First: d.First, Last: d.Last, FirstAt: time.Unix(0, d.FirstAt), LastAt: time.Unix(0, d.LastAt),
		FirstEvent: EventTime(d.FirstEvent), LastEvent: EventTime(d.LastEvent),
		Conformance: sv.ConformanceOfDeviation(d), Consequences: d.ConsequencesMessage(), LastStored: time.Unix(0, d.LastStored()), Course: new(d.Histogram),
		Withdrawn: d.Withdrawn, WithdrawnConsequences: d.WithdrawnConsequences, LastHappened: EventTime(d.LastHappened()),
	}
	v.Allowed = v.Conformance == conformance.New
	if d.RunViolation != nil {
		v.RunViolation = unexplainedViolation(d.RunViolation)
	}
	return v
}

// EventTime converts an event time in Unix nanoseconds. For 0, which means that there is none, it returns the zero time.
func EventTime(nanos int64) time.Time {
	if nanos == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanos)
}

// ConformanceOfDeviation returns the conformance with which a deviation is listed. It takes into account that the run of an instance, or a
// forbidden step that followed from the deviation, may have proved a violation.
func (sv *SpecVersionState) ConformanceOfDeviation(d *machine.DeviationStats) string {
	f := sv.factsOf(d)
	f.Proven = d.RunViolation != nil || d.Consequences > 0
	return conformance.Of(f)
}

// factsOf returns the facts that decide the conformance of a deviating transition by itself, such as its verdict and whether the
// specification has it. It disregards what the runs of instances and later steps have proved.
func (sv *SpecVersionState) factsOf(d *machine.DeviationStats) conformance.Facts {
	return conformance.Facts{Verdict: d.Verdict, Reason: d.Reason, Grade: d.Grade, Specified: sv.Specifies(d.T)}
}

// RemoveDeviation forgets this shard's counts of the deviating transition t.
func (sv *SpecVersionState) RemoveDeviation(t model.Transition) {
	sv.Deviations.Delete(&machine.DeviationStats{T: t})
	delete(sv.Unshared, t)
}

// evictDeviations makes room in a version that has reached its limit of different deviations. It removes a tenth of them, and keeps only a
// total of their steps (Overflow). It takes the harmless before the forbidden, those with unknown states or actions before others, the rare
// before the frequent, the old before the recent.
func (sv *SpecVersionState) evictDeviations() {
	type ranked struct {
		*machine.DeviationStats
		rank int
	}
	all := make([]ranked, 0, sv.Deviations.Len())
	sv.Deviations.Scan(func(d *machine.DeviationStats) bool {
		rank := 2 * conformance.Severity(sv.ConformanceOfDeviation(d))
		if sv.namesKnown(d.T) {
			rank++
		}
		all = append(all, ranked{d, rank})
		return true
	})
	slices.SortFunc(all, func(a, b ranked) int {
		if c := cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.Count, b.Count), cmp.Compare(a.LastStored(), b.LastStored())); c != 0 {
			return c
		}
		return model.Compare(a.T, b.T)
	})
	for _, d := range all[:len(all)-machine.MaxDeviations*9/10] {
		gone := &statev1.OverflowRecord{Steps: d.Count + d.Consequences, LastStoredTime: d.LastStored()}
		switch sv.ConformanceOfDeviation(d.DeviationStats) {
		case conformance.Forbidden:
			gone.ForbiddenSteps = gone.Steps
		case conformance.Unclear:
			gone.UnclearSteps = gone.Steps
		}
		sv.Overflow = deviationsum.Overflow(sv.Overflow, gone)
		sv.RemoveDeviation(d.T)
	}
}

// namesKnown reports whether the specification has the action of a transition, and it or the model has both states.
func (sv *SpecVersionState) namesKnown(t model.Transition) bool {
	known := func(state string) bool { return state == "" || sv.Table().HasState(state) || sv.Model.Reaches(state) }
	return known(t.From) && known(t.To) && sv.Table().HasAction(t.Action)
}

// RetireInto adds the deviations of a version that the shard is about to drop to l, the shard's ledger of counters, where they stay listed.
// They are no less wrong because their instances are gone. level is the feature level.
func (sv *SpecVersionState) RetireInto(l ledger.Ledger, level uint32) {
	var names []string
	if level >= feature.Accounts {
		for _, r := range sv.Definition.GetRules() {
			names = append(names, r.GetName())
		}
	}
	l.Retire(sv.Key.Namespace, sv.Key.Name, sv.Key.Version, level >= feature.RetiredUnchecked, names...)
	key := func(t model.Transition) ledger.Key { return retiredStepKey(sv.Key, t) }
	sv.Deviations.Scan(func(d *machine.DeviationStats) bool {
		if d.Withdrawn > 0 {
			l.Add(ledger.Entry{Key: key(d.T), Withdrawn: d.Withdrawn})
		}
		if c := sv.ConformanceOfDeviation(d); c != conformance.New && d.Count+d.Consequences > 0 {
			first := &statev1.ReportRecord{Spec: sv.Key.Proto(), Step: d.First.Proto(), Time: d.FirstAt, EventTime: d.FirstEvent}
			last := &statev1.ReportRecord{
				Spec: first.Spec, Step: d.Last.Proto(), Time: d.LastAt, EventTime: d.LastEvent, Judgement: &typesv1.Judgement{Explanation: d.Explanation},
			}
			l.Add(ledger.Entry{
				Key:         key(d.T),
				Count:       d.Count,
				Last:        d.LastStored(),
				Conformance: c,
				First:       first,
				Recent:      []*statev1.ReportRecord{last},
				Course:      d.Histogram,
			})
		}
		return true
	})
	if n := sv.Overflow.GetForbiddenSteps() + sv.Overflow.GetUnclearSteps(); n > 0 {
		l.Add(ledger.Entry{Key: key(model.Transition{}), Count: n, Last: sv.Overflow.GetLastStoredTime(), Conformance: conformance.Forbidden})
	}
}

// retiredStepKey returns the key under which the shard's ledger counts the deviating transition t once its version is dropped. All dropped
// versions of a specification share the key.
func retiredStepKey(version machine.SpecKey, t model.Transition) ledger.Key {
	return ledger.Key{Namespace: version.Namespace, Spec: version.Name, Kind: ledger.Step, Transition: t}
}

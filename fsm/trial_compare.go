package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Tried is the result of a dry run for one stored instance: how its verdicts would change under the specification that was tried.
type Tried struct {
	ID string
	// Steps is the length of the history. Undecided counts the steps of which the dry run cannot tell whether their verdicts would change.
	Steps, Undecided int
	// Cut is set if the history has dropped its first steps, and Stranded if the tried specification lacks the state of the instance.
	Cut, Stranded bool
	// Expired is set if the instance would be pruned at once after a migration. ExpiryKnown is unset if the Trial cannot tell.
	Expired, ExpiryKnown bool
	// Differences has the verdicts that would change. Those of the same kind are in the order of their steps.
	Differences []Difference
}

// Difference is one way in which a dry run judges a stored step differently, such as a rule that the step would break.
type Difference struct {
	// Kind is what the step would be: "forbidden", "allowed", "refused", "unchecked", "overdue" or "not_overdue".
	Kind string
	Seq  uint64
	// One of Transition, Rule and State names what is judged differently. State stands for the timeout in that state.
	Transition  model.Transition
	Rule, State string
	// Why explains what the tried specification finds or, for "allowed" and "not_overdue", what it does not find any more.
	Why string
}

// The values of Difference.Kind, which say what a step would be under the tried specification. Clients get them in spexv1.StepChange.
const (
	wouldForbid   = "forbidden"
	wouldAllow    = "allowed"
	wouldRefuse   = "refused" // the step names no state, and would have to
	wouldNotCheck = "unchecked"
	wouldBeLate   = "overdue"
	wouldBeInTime = "not_overdue"
)

// compare adds to res the differences between the verdicts of a stored instance, old, and those of the same steps in the dry run, tried.
func (t *Trial) compare(res *Tried, old, replay *InstanceView) {
	again := t.spec.RuleSet.Len() > 0 && reinferred(old, replay)
	elsewhere := t.spec.RuleSet.Len() > 0 && diverted(old, replay)
	for seq := old.FirstKept; seq <= old.Seq; seq++ {
		c := stepComparison{was: judgedAt(old, seq), now: judgedAt(replay, seq), reinferred: again, diverted: elsewhere}
		c.Change = t.changes.of(c.was.spec, t.spec)
		// A learned model relies on the run, which proves little without its beginning, and nothing after its first violation.
		c.conformance(!t.shard.judge.LooksUp(t.spec) && (res.Cut || replay.run.FoundBy(seq-1) != nil))
		c.deadlines(replay.rules)
		if res.Differences = append(res.Differences, c.found...); c.undecided {
			res.Undecided++
		}
	}
}

// infersOtherActions reports whether a step that names only its state could stand for other actions in the dry run than in the stored
// instance old.
func reinferred(old, replay *InstanceView) bool {
	for seq := old.FirstKept; seq <= old.Seq; seq++ {
		if st := old.history.At(seq); st.Kind == judge.StepInferred {
			was, _ := old.versionSpans.At(seq, old.spec, nil)
			if !slices.Equal(was.Table().ActionsBetween(st.T.From, st.T.To), replay.spec.ActionsBetween(st.T.From, st.T.To)) {
				return true
			}
		}
	}
	return false
}

// reachesOtherStates reports whether any step leads to another state in the dry run than in the stored instance old.
func diverted(old, replay *InstanceView) bool {
	for seq := old.FirstKept; seq <= old.Seq; seq++ {
		if replay.history.Has(seq) && replay.history.At(seq).T.To != old.history.At(seq).T.To {
			return true
		}
	}
	return false
}

// stepComparison compares the stored verdict of one step with its verdict in a dry run, and collects the differences. Where a rule or a
// timeout is unchanged, the stored result counts, since it was made with more knowledge than the history keeps.
type stepComparison struct {
	// Change says how the rules of the tried version differ from those of the version that has judged the step.
	*rules.Change
	// was is the stored verdict, and now the verdict in the dry run.
	was, now trialVerdict
	found    []Difference
	// undecided is set if the dry run cannot tell whether the verdict would change.
	undecided bool
	// infersOtherActions is set if a step of the instance that names only its state would get other actions.
	reinferred bool
	// reachesOtherStates is set if a step of the instance would lead to another state.
	diverted bool
}

// SameRule reports whether a rule is unchanged, and would see the same actions and states.
func (c *stepComparison) SameRule(name string) bool {
	return !c.reinferred && c.Change.SameRule(name) && !(c.diverted && c.now.spec.RuleSet.ReadsState(name))
}

// compareConformance finds whether the step would become forbidden, allowed or unchecked, by its transition or by a rule. lenient is set if
// the dry run may miss a forbidden transition. A step that it no longer forbids is then undecided.
func (c *stepComparison) conformance(lenient bool) {
	was, now := &c.was, &c.now
	c.found = now.findings(rules.Unchecked, wouldNotCheck, func(rule string) bool { return c.SameRule(rule) || was.has(rules.Unchecked, rule) })
	forbidden, broken := now.forbidden(wouldForbid, c.SameRule), was.Findings.Rules(rules.Broken)
	// The rows of a backfill are not stored, so a changed rule cannot be tried on them.
	c.undecided = slices.ContainsFunc(was.Findings.List(), func(f *typesv1.Finding) bool { return f.ExistingRows && !c.SameRule(f.Rule) })
	switch {
	case was.transition == conformance.Pending:
		c.undecided = true
	case was.Conformance != conformance.Forbidden && len(forbidden) > 0:
		c.found = append(c.found, forbidden...)
	case len(forbidden) > 0, slices.ContainsFunc(broken, func(rule string) bool { return c.SameRule(rule) || now.has(rules.Unchecked, rule) }):
	case now.transition == conformance.Unclear, lenient && was.transition == conformance.Forbidden:
		c.undecided = true
	default:
		moved := *was // a step without a state may lead elsewhere now
		moved.From, moved.State = now.From, now.State
		c.found = append(c.found, moved.forbidden(wouldAllow, c.SameRule)...)
	}
}

// compareDeadlines finds whether the deadlines that the step opened, and the timeout after it, would become overdue or cease to be. end is
// the rule state of the instance at the end of the dry run.
func (c *stepComparison) deadlines(end *statev1.RuleState) {
	was, now := &c.was, &c.now
	// The end of a replayed log is not stored, so a deadline that is still open may have passed by then.
	open := func(rule string) bool {
		return end.EventClock && slices.ContainsFunc(end.Deadlines, func(d *statev1.RuleDeadline) bool {
			return d.Seq == now.Seq && !d.Overdue && int(d.Rule) == now.spec.RuleSet.Index(rule) && (rule == "" || d.Rule != rules.StateTimeout)
		})
	}
	c.found = slices.Concat(c.found,
		now.findings(rules.Overdue, wouldBeLate, func(rule string) bool { return c.SameRule(rule) || was.has(rules.Overdue, rule) }),
		was.findings(rules.Overdue, wouldBeInTime, func(rule string) bool {
			return c.SameRule(rule) || now.has(rules.Overdue, rule) || now.has(rules.Unchecked, rule) || open(rule)
		}))
	for _, r := range now.spec.Definition.GetRules() {
		c.undecided = c.undecided || open(r.Name) && !c.SameRule(r.Name)
	}
	a, b := was.spec, now.spec
	sameIdle := a.AgeLimits.Timeout == b.AgeLimits.Timeout && a.AgeLimits.InTerminal == b.AgeLimits.InTerminal && a.Table().Final(was.State) == b.Table().Final(now.State)
	switch {
	case was.State == now.State && c.SameTimeout(now.State, sameIdle) && !a.Retired:
	case open(""):
		c.undecided = true
	case now.TimedOut && !was.TimedOut:
		c.found = append(c.found, now.timeout(wouldBeLate))
	case was.TimedOut && !now.TimedOut:
		c.found = append(c.found, was.timeout(wouldBeInTime))
	}
}

// trialVerdict is the verdict of one step by one version: the version that judged the stored step, or the one that a dry run tries.
type trialVerdict struct {
	StepView
	// id is the id of the step's instance.
	id   string
	spec *judge.SpecVersionState
	// transitionConformance is the conformance of the step's transition alone, whatever the rules say.
	transition string
}

// trialVerdictAt returns the verdict of the step seq in the view of an instance, with the version that has judged it.
func judgedAt(v *InstanceView, seq uint64) trialVerdict {
	version, run := v.versionSpans.At(seq, v.spec, v.run)
	j := trialVerdict{id: v.Key.ID, spec: version}
	j.StepView, _ = v.Step(seq)
	j.transition, _ = version.ConformanceAt(&v.history, run, seq)
	return j
}

// hasFinding reports whether the step has a finding of a kind by a rule that is not withdrawn.
func (j *trialVerdict) has(kind typesv1.ReportKind, rule string) bool {
	return slices.ContainsFunc(j.Findings.List(), func(f *typesv1.Finding) bool { return f.Kind == kind && f.Rule == rule && !f.Withdrawn })
}

// findingDifferences returns a Difference of the kind as for each of the step's findings of a kind. It leaves out withdrawn findings, those
// about a backfill, and those of the rules for which skip returns true.
func (j *trialVerdict) findings(kind typesv1.ReportKind, as string, skip func(rule string) bool) (list []Difference) {
	for _, f := range j.Findings.List() {
		if f.Kind == kind && !f.Withdrawn && !f.ExistingRows && !skip(f.Rule) {
			list = append(list, Difference{Kind: as, Seq: j.Seq, Rule: f.Rule, Why: f.Explanation})
		}
	}
	return list
}

// forbiddenDifferences returns a Difference of the kind as for each reason why the step is forbidden: its transition, and each broken rule
// for which skip returns false.
func (j *trialVerdict) forbidden(as string, skip func(rule string) bool) []Difference {
	list := j.findings(rules.Broken, as, skip)
	if j.transition != conformance.Forbidden {
		return list
	}
	return append(list, Difference{Kind: as, Seq: j.Seq, Transition: model.Transition{From: j.From, Action: j.Action, To: j.State}, Why: j.whyForbidden()})
}

// whyForbidden returns the sentence that explains why the step's transition is forbidden.
func (j *trialVerdict) whyForbidden() string {
	if j.Proof != nil {
		return j.Proof.GetExplanation()
	}
	return j.Judgement.GetExplanation()
}

// timeoutDifference returns a Difference of the kind as for the timeout after the step.
func (j *trialVerdict) timeout(as string) Difference {
	d := Difference{Kind: as, Seq: j.Seq, State: j.State, Why: fmt.Sprintf("%q took no step in time after step %d.", j.id, j.Seq)}
	if limit := j.spec.AgeLimits.Timeout; as == wouldBeLate {
		d.Why = fmt.Sprintf("%q took no step within %s of step %d.", j.id, spec.FormatDuration(time.Duration(limit)), j.Seq)
	}
	for _, f := range j.Findings.List() {
		if f.Kind == rules.Timeout {
			d.Why = f.Explanation
		}
	}
	return d
}

package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Tried is the result of a dry run for one stored instance: how its verdicts would change under the specification that was tried.
type Tried struct {
	ID string
	// Steps is the length of the history. Undecided counts the steps of which the dry run cannot tell whether their verdicts would change.
	Steps, Undecided int
	// Cut is set if the history has dropped its first steps, so that the dry run began in the middle. Stranded is set if the tried
	// specification lacks the state of the instance.
	Cut, Stranded bool
	// Expired is set if the instance would be pruned at once after a migration to the tried specification. ExpiryKnown is false if the dry
	// run cannot tell.
	Expired, ExpiryKnown bool
	// Differences has the verdicts that would change under the tried specification. Those of the same kind are in the order of their steps.
	Differences []Difference
}

// Difference is one way in which a dry run judges a stored step differently, such as a rule that the step would break.
type Difference struct {
	// Kind is what the step would be under the tried specification: "forbidden", "allowed", "refused", "unchecked", "overdue" or
	// "not_overdue".
	Kind string
	Seq  uint64
	// One of Transition, Rule and State names what is judged differently. State stands for the timeout in that state.
	Transition  model.Transition
	Rule, State string
	// Why explains the fault that the dry run finds or, for the kinds "allowed" and "not_overdue", the stored fault that it does not find.
	Why string
}

// The values of Difference.Kind, which say what a step would be under the tried specification. Clients get them in spexv1.StepChange.
const (
	wouldForbid   = "forbidden"
	wouldAllow    = "allowed"
	wouldRefuse   = "refused" // the step names no target state, but the tried specification needs one
	wouldNotCheck = "unchecked"
	wouldBeLate   = "overdue"
	wouldBeInTime = "not_overdue"
)

// compare adds to res how a dry run changes the verdicts of an instance's steps. old is the stored instance, and tried the same instance in
// the dry run.
func (t *Trial) compare(res *Tried, old, tried *InstanceView) {
	otherActions := t.version.RuleSet.Len() > 0 && infersOtherActions(old, tried)
	otherStates := t.version.RuleSet.Len() > 0 && reachesOtherStates(old, tried)
	for seq := old.FirstKept; seq <= old.Seq; seq++ {
		c := dryRunComparison{was: trialVerdictAt(old, seq), now: trialVerdictAt(tried, seq), infersOtherActions: otherActions, reachesOtherStates: otherStates}
		c.Change = t.changes.between(c.was.version, t.version)
		// With a learned model, only the instance's path through the specification shows that a step is forbidden. That path proves little
		// if the history lacks its beginning, and nothing after its first violation.
		c.compareConformance(!t.shard.judge.LooksUp(t.version) && (res.Cut || tried.run.ViolationFoundBy(seq-1) != nil))
		c.compareDeadlines(tried.rules)
		if res.Differences = append(res.Differences, c.found...); c.undecided {
			res.Undecided++
		}
	}
}

// infersOtherActions reports whether a step that names only its state, so that its action is inferred, could stand for other actions in a
// dry run than it did when it was stored. old is the stored instance, and tried the same instance in the dry run.
func infersOtherActions(old, tried *InstanceView) bool {
	for seq := old.FirstKept; seq <= old.Seq; seq++ {
		if st := old.history.At(seq); st.Kind == judge.StepInferred {
			was, _ := old.versionSpans.At(seq, old.version, nil)
			if !slices.Equal(was.Table().ActionsBetween(st.T.From, st.T.To), tried.version.ActionsBetween(st.T.From, st.T.To)) {
				return true
			}
		}
	}
	return false
}

// reachesOtherStates reports whether any step leads to another state in a dry run than it did when it was stored. old is the stored
// instance, and tried the same instance in the dry run.
func reachesOtherStates(old, tried *InstanceView) bool {
	for seq := old.FirstKept; seq <= old.Seq; seq++ {
		if tried.history.Has(seq) && tried.history.At(seq).T.To != old.history.At(seq).T.To {
			return true
		}
	}
	return false
}

// dryRunComparison compares the stored verdict of one step with its verdict in a dry run, and collects the differences. Where a rule or a
// timeout is unchanged, the stored result counts, since it was made with more knowledge than the history keeps.
type dryRunComparison struct {
	// Change says how the rules of the tried version differ from those of the version that has judged the step.
	*rules.Change
	// was is the stored verdict, and now the verdict in the dry run.
	was, now dryRunVerdict
	found    []Difference
	// undecided is set if the dry run cannot tell whether the step's verdict would change under the tried specification.
	undecided bool
	// infersOtherActions is set if some step of the instance names only its state, and the dry run may infer another action for it than was
	// inferred when it was stored.
	infersOtherActions bool
	// reachesOtherStates is set if some step of the instance leads to another state in the dry run than in the stored history.
	reachesOtherStates bool
}

// SameRule reports whether the stored result of a rule also holds in the dry run: the rule is the same in both versions of the
// specification, and sees the same actions and states.
func (c *dryRunComparison) SameRule(name string) bool {
	return !c.infersOtherActions && c.Change.SameRule(name) && !(c.reachesOtherStates && c.now.version.RuleSet.ReadsState(name))
}

// compareConformance records whether a stored step becomes forbidden, allowed or unchecked in the dry run, by its transition or by a rule.
// lenient is set if the dry run may miss a forbidden transition. If it then allows a step that was forbidden, the step counts as undecided.
func (c *dryRunComparison) compareConformance(lenient bool) {
	was, now := &c.was, &c.now
	c.found = now.findingDifferences(rules.Unchecked, wouldNotCheck, func(rule string) bool {
		return c.SameRule(rule) || was.hasFinding(rules.Unchecked, rule)
	})
	forbidden, broken := now.forbiddenDifferences(wouldForbid, c.SameRule), was.Findings.Rules(rules.Broken)
	// The rows of a backfill are not stored, so a changed rule cannot be tried on them.
	c.undecided = slices.ContainsFunc(was.Findings.List(), func(f *typesv1.Finding) bool { return f.ExistingRows && !c.SameRule(f.Rule) })
	switch {
	case was.transitionConformance == conformance.Pending:
		c.undecided = true
	case was.Conformance != conformance.Forbidden && len(forbidden) > 0:
		c.found = append(c.found, forbidden...)
	case len(forbidden) > 0, slices.ContainsFunc(broken, func(rule string) bool { return c.SameRule(rule) || now.hasFinding(rules.Unchecked, rule) }):
	case now.transitionConformance == conformance.Unclear, lenient && was.transitionConformance == conformance.Forbidden:
		c.undecided = true
	default:
		moved := *was // use the dry run's states: a step that names none may lead elsewhere there
		moved.From, moved.State = now.From, now.State
		c.found = append(c.found, moved.forbiddenDifferences(wouldAllow, c.SameRule)...)
	}
}

// compareDeadlines records whether the deadlines that a stored step has opened, and the timeout after it, become overdue in the dry run, or
// cease to be. The parameter end is the rule state of the instance at the end of the dry run.
func (c *dryRunComparison) compareDeadlines(end *statev1.RuleState) {
	was, now := &c.was, &c.now
	// An instance from an event log does not store when that log ended. So a deadline that the dry run leaves open may have passed by then.
	open := func(rule string) bool {
		return end.EventClock && slices.ContainsFunc(end.Deadlines, func(d *statev1.RuleDeadline) bool {
			return d.Seq == now.Seq && !d.Overdue && int(d.Rule) == now.version.RuleSet.Index(rule) && (rule == "" || d.Rule != rules.StateTimeout)
		})
	}
	c.found = slices.Concat(c.found,
		now.findingDifferences(rules.Overdue, wouldBeLate, func(rule string) bool { return c.SameRule(rule) || was.hasFinding(rules.Overdue, rule) }),
		was.findingDifferences(rules.Overdue, wouldBeInTime, func(rule string) bool {
			return c.SameRule(rule) || now.hasFinding(rules.Overdue, rule) || now.hasFinding(rules.Unchecked, rule) || open(rule)
		}))
	for _, r := range now.version.Definition.GetRules() {
		c.undecided = c.undecided || open(r.Name) && !c.SameRule(r.Name)
	}
	a, b := was.version, now.version
	sameTransitionTimeout := a.TimeSettings.Timeout == b.TimeSettings.Timeout &&
		a.TimeSettings.InTerminal == b.TimeSettings.InTerminal &&
		a.Table().Final(was.State) == b.Table().Final(now.State)
	switch {
	case was.State == now.State && c.SameTimeout(now.State, sameTransitionTimeout) && !a.Retired:
	case open(""):
		c.undecided = true
	case now.TimedOut && !was.TimedOut:
		c.found = append(c.found, now.timeoutDifference(wouldBeLate))
	case was.TimedOut && !now.TimedOut:
		c.found = append(c.found, was.timeoutDifference(wouldBeInTime))
	}
}

// dryRunVerdict is the verdict of one step by one version: the version that judged the stored step, or the one that a dry run tries.
type dryRunVerdict struct {
	StepView
	// id is the id of the step's instance.
	id      string
	version *judge.SpecVersionState
	// transitionConformance is the conformance of the step's transition alone, whatever the rules say.
	transitionConformance string
}

// trialVerdictAt returns the verdict of the step seq in the view of an instance, with the version of the specification that has judged it.
func trialVerdictAt(v *InstanceView, seq uint64) dryRunVerdict {
	version, run := v.versionSpans.At(seq, v.version, v.run)
	verdict := dryRunVerdict{id: v.Key.ID, version: version}
	verdict.StepView, _ = v.Step(seq)
	verdict.transitionConformance, _ = version.ConformanceAt(&v.history, run, seq)
	return verdict
}

// hasFinding reports whether the named rule has a finding of the given kind at the step. Withdrawn findings do not count.
func (v *dryRunVerdict) hasFinding(kind typesv1.ReportKind, rule string) bool {
	return slices.ContainsFunc(v.Findings.List(), func(f *typesv1.Finding) bool { return f.Kind == kind && f.Rule == rule && !f.Withdrawn })
}

// findingDifferences turns the step's findings of the given kind into differences that a dry run reports. The parameter as is their Kind,
// such as "overdue". It leaves out withdrawn findings, those about a backfill, and those of the rules for which skip returns true.
func (v *dryRunVerdict) findingDifferences(kind typesv1.ReportKind, as string, skip func(rule string) bool) (list []Difference) {
	for _, f := range v.Findings.List() {
		if f.Kind == kind && !f.Withdrawn && !f.ExistingRows && !skip(f.Rule) {
			list = append(list, Difference{Kind: as, Seq: v.Seq, Rule: f.Rule, Why: f.Explanation})
		}
	}
	return list
}

// forbiddenDifferences returns a difference for a dry run to report for each reason why the step is forbidden: its transition, and each
// broken rule for which skip returns false. The parameter as is their Kind: "forbidden" for a new verdict, "allowed" for a stored one.
func (v *dryRunVerdict) forbiddenDifferences(as string, skip func(rule string) bool) []Difference {
	list := v.findingDifferences(rules.Broken, as, skip)
	if v.transitionConformance != conformance.Forbidden {
		return list
	}
	return append(list, Difference{Kind: as, Seq: v.Seq, Transition: model.Transition{From: v.From, Action: v.Action, To: v.State}, Why: v.whyForbidden()})
}

// whyForbidden returns the sentence that explains why the step's transition is forbidden.
func (v *dryRunVerdict) whyForbidden() string {
	if v.Proof != nil {
		return v.Proof.GetExplanation()
	}
	return v.Judgement.GetExplanation()
}

// timeoutDifference returns the difference that a dry run reports if the timeout after the step appears or disappears. The parameter as is
// its Kind, "overdue" or "not_overdue".
func (v *dryRunVerdict) timeoutDifference(as string) Difference {
	d := Difference{Kind: as, Seq: v.Seq, State: v.State, Why: fmt.Sprintf("%q took no step in time after step %d.", v.id, v.Seq)}
	if limit := v.version.TimeSettings.Timeout; as == wouldBeLate {
		d.Why = fmt.Sprintf("%q took no step within %s of step %d.", v.id, spec.FormatDuration(time.Duration(limit)), v.Seq)
	}
	for _, f := range v.Findings.List() {
		if f.Kind == rules.Timeout {
			d.Why = f.Explanation
		}
	}
	return d
}

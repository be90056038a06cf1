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

// Tried is what a Trial found in the history of one instance.
type Tried struct {
	ID string
	// Undecided counts those of the steps of which the Trial cannot tell whether they would change.
	Steps, Undecided int
	// Cut is set if the first steps are not stored, Stranded if the specification lacks the state of the instance.
	Cut, Stranded bool
	// Expired is set if the instance would be pruned at once after a migration. ExpiryKnown is unset if the Trial cannot tell.
	Expired, ExpiryKnown bool
	// Differences of the same kind are in the order of their steps.
	Differences []Difference
}

// Difference is one way in which a Trial judges a step differently.
type Difference struct {
	Kind string
	Seq  uint64
	// One of these is set; State is that of a timeout.
	Transition  model.Transition
	Rule, State string
	Why         string
}

// The kinds of differences; see spexv1.StepChange.
const (
	wouldForbid   = "forbidden"
	wouldAllow    = "allowed"
	wouldRefuse   = "refused"
	wouldNotCheck = "unchecked"
	wouldBeLate   = "overdue"
	wouldBeInTime = "not_overdue"
)

// compare adds the differences between a stored history and its replay.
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

// reinferred reports whether a step that names only its state may have had other actions in the replay.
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

// diverted reports whether a step leads to another state in the replay.
func diverted(old, replay *InstanceView) bool {
	for seq := old.FirstKept; seq <= old.Seq; seq++ {
		if replay.history.Has(seq) && replay.history.At(seq).T.To != old.history.At(seq).T.To {
			return true
		}
	}
	return false
}

// stepComparison is the work on one step. Where a rule or timeout is unchanged, the stored result counts: it knew more than the
// history does.
type stepComparison struct {
	*rules.Change
	was, now  trialVerdict
	found     []Difference
	undecided bool
	// reinferred is set if a step of the instance that names only its state would get other actions.
	reinferred bool
	// diverted is set if a step of the instance would lead to another state.
	diverted bool
}

// SameRule reports whether a rule is unchanged, and would see the same actions and states.
func (c *stepComparison) SameRule(name string) bool {
	return !c.reinferred && c.Change.SameRule(name) && !(c.diverted && c.now.spec.RuleSet.ReadsState(name))
}

func (c *stepComparison) conformance(lenient bool) {
	was, now := &c.was, &c.now
	c.found = now.findings(rules.Unchecked, wouldNotCheck, func(rule string) bool { return c.SameRule(rule) || was.has(rules.Unchecked, rule) })
	forbidden, broken := now.forbidden(wouldForbid, c.SameRule), was.Findings.Rules(rules.Broken)
	// The rows of a past are not stored, so a changed rule cannot be tried on them.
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

// deadlines compares the deadlines that the step opened. end is the state at the end of the replay.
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

// trialVerdict is what one version says about a step.
type trialVerdict struct {
	StepView
	id   string
	spec *judge.SpecVersionState
	// transition is the conformance without rules.
	transition string
}

func judgedAt(v *InstanceView, seq uint64) trialVerdict {
	version, run := v.versionSpans.At(seq, v.spec, v.run)
	j := trialVerdict{id: v.Key.ID, spec: version}
	j.StepView, _ = v.Step(seq)
	j.transition, _ = version.ConformanceAt(&v.history, run, seq)
	return j
}

func (j *trialVerdict) has(kind typesv1.ReportKind, rule string) bool {
	return slices.ContainsFunc(j.Findings.List(), func(f *typesv1.Finding) bool { return f.Kind == kind && f.Rule == rule && !f.Withdrawn })
}

// findings returns the findings of a kind as differences, except for the rules that skip accepts.
func (j *trialVerdict) findings(kind typesv1.ReportKind, as string, skip func(rule string) bool) (list []Difference) {
	for _, f := range j.Findings.List() {
		if f.Kind == kind && !f.Withdrawn && !f.ExistingRows && !skip(f.Rule) {
			list = append(list, Difference{Kind: as, Seq: j.Seq, Rule: f.Rule, Why: f.Explanation})
		}
	}
	return list
}

// forbidden returns the reasons why the step is forbidden.
func (j *trialVerdict) forbidden(as string, skip func(rule string) bool) []Difference {
	list := j.findings(rules.Broken, as, skip)
	if j.transition != conformance.Forbidden {
		return list
	}
	return append(list, Difference{Kind: as, Seq: j.Seq, Transition: model.Transition{From: j.From, Action: j.Action, To: j.State}, Why: j.whyForbidden()})
}

// whyForbidden explains a forbidden transition.
func (j *trialVerdict) whyForbidden() string {
	if j.Proof != nil {
		return j.Proof.GetExplanation()
	}
	return j.Judgement.GetExplanation()
}

// timeout describes the timeout after the step.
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

package fsm

import (
	"math"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// faultExcuser decides what the missing steps of one instance could explain. That is unchecked, and no finding.
type faultExcuser struct {
	judge   *judge
	version *specVersionState
	key     Key
	in      *instance
}

// excused reports whether the transition of a step is unchecked.
func (st *step) excused() bool { return st.hasExcuse(false) }

// excuses reports whether the transition of a step is unchecked. r may be nil.
func (r *instanceRecord) excuses(ref StepRef) bool {
	in := r.instance()
	if in == nil || in.incarnation != ref.Incarnation {
		return false
	}
	return in.history.has(ref.Seq) && in.history.at(ref.Seq).excused()
}

// hasExcuse reports whether the timeout after a step is unchecked, or else its transition.
func (st *step) hasExcuse(ofTimeout bool) bool {
	for _, f := range st.findings.List() {
		if isExcuse(f) && len(f.Key) > 0 == ofTimeout {
			return true
		}
	}
	return false
}

// isExcuse reports whether a finding stands for an unchecked transition or timeout.
func isExcuse(f *typesv1.Finding) bool { return f.Kind == rules.Unchecked && f.Rule == "" }

// isForMissingStep reports whether a missing step has left a finding unchecked.
func isForMissingStep(f *typesv1.Finding) bool {
	return f.Kind == rules.Unchecked && f.Reason == rules.MissingStep
}

// standsForFinding reports whether faultExcuser.excuse has made a finding. Only its instance is counted.
func standsForFinding(f *typesv1.Finding) bool { return f.Reason == rules.MissingStep && f.Field == "" }

// mayBeExcused reports whether a late step may still withdraw the findings of a step, although a learned model cannot move it.
func (j *judge) mayBeExcused(version *specVersionState, in *instance, st *step) bool {
	live := st.eventTime != 0 && !in.rules.GetEventClock()
	return live && j.entry.level >= feature.MissingSteps && j.heedsOrder(version) && !j.looksUp(version)
}

// missingStepsBefore returns the steps that may be missing before a step.
func (x faultExcuser) missingStepsBefore(seq uint64, st *step) missingstep.Steps {
	h, at := &x.in.history, st.timelineStep(seq, 0).Time
	passed := func(m *statev1.MissingStep) bool { // a step without a time follows all that had arrived before it
		return m.EventTime == 0 && h.has(m.Seq) && at < h.at(m.Seq).happened()
	}
	missing := x.in.missing.Before(st.timelineStep(seq, x.version.ageLimits.tolerance))
	if !st.hasFlag(arrivedLate) {
		return missing
	}
	return missing.Where(func(m *statev1.MissingStep) bool { return !passed(m) })
}

// since returns the time from which a missing step may follow a step. Any step may follow the beginning.
func (x faultExcuser) since(seq uint64) int64 {
	if !x.in.history.has(seq) || seq == 1 && !x.in.adopted {
		return math.MinInt64
	}
	return x.in.history.at(seq).timelineStep(seq, 0).NotAfter
}

// firstAfter returns the lowest sequence number among the steps that may follow a missing one, or else the next number.
func (x faultExcuser) firstAfter(m *statev1.MissingStep) uint64 {
	h := &x.in.history
	first := max(h.first, 2)
	if m.EventTime == 0 && m.Version == nil { // only the order of arrival tells
		first = max(first, m.Seq+1)
	}
	for seq := first; h.has(seq); seq++ {
		if len(missingstep.Steps{m}.Before(h.at(seq).timelineStep(seq, x.version.ageLimits.tolerance))) > 0 {
			return seq
		}
	}
	return x.in.seq + 1
}

// cross follows the instance through the steps that may be missing since a time, and through the step seq.
func (x faultExcuser) cross(seq uint64, st *step, since int64) missingstep.Crossing {
	x.version = x.version.versionForStep(x.in, st)
	t, table := *st.t, x.version.table()
	from := x.namesOf(t.From)
	earlier := x.missingStepsBefore(seq, st)
	missing := earlier.After(since)
	next := missingstep.Step{From: from, Leads: x.leads(st), Moves: t.From != t.To, Undoing: earlier.Undoing(), Action: x.version.repeatedBy(st)}
	c := missing.Cross(x.version.versionForMissingSteps(x.in, missing).graph(), x.in.possible, next)
	learning := x.version.mode != typesv1.ModelMode_MODEL_MODE_SEALED && !x.judge.looksUp(x.version)
	rankUnknown := learning && len(from) == 1 && !table.HasState(t.From)
	switch {
	case st.kind.afterGap(), !learning && x.version.findTransition(t) != nil:
		c.To = nil
	case rankUnknown && len(missing) > 0 && table.HasAction(t.Action):
		c.From, c.To = t.From, []string{t.To}
	}
	return c
}

// namesOf returns a state. If only a learned model has that name, the states of the specification that it stands for follow.
func (x faultExcuser) namesOf(state string) []string {
	if x.version.table().HasState(state) || x.judge.looksUp(x.version) {
		return []string{state}
	}
	return append([]string{state}, x.version.standsFor(state)...)
}

// leads returns missingstep.Step.Leads.
func (x faultExcuser) leads(st *step) func(state string) []string {
	t, table := *st.t, x.version.table()
	named := st.kind != stepReported || st.hasFlag(namedState)
	if !named && st.eventTime == 0 { // a history does not tell whether such a request had a state
		derived, _ := x.judge.targetFrom(x.version, x.key, t.From, t.Action)
		named = derived != t.To
	}
	ownName := !x.judge.looksUp(x.version) && !table.HasState(t.To)
	return func(state string) []string {
		way := x.version.versionForState(state)
		var allowed bool
		switch {
		case st.kind == stepInferred:
			allowed = state == t.To || way.actionBetween(state, t.To) != spec.Unknown
		case st.kind != stepReported:
			allowed = state == t.To
		case !named || ownName:
			targets := slices.Concat(way.table().Targets(state, t.Action), x.version.accepted.Targets(state, t.Action))
			if len(targets) == 0 && t.Action == spec.Internal && x.judge.entry.level >= feature.OneStep { // it may always stay
				return []string{state}
			}
			return targets
		default:
			moved := model.Transition{From: state, Action: t.Action, To: t.To}
			_, forbidden := way.table().Find(moved)
			allowed = forbidden == "" || x.version.accepted.Has(moved)
		}
		if !allowed {
			return nil
		}
		return []string{t.To}
	}
}

// crossNext is cross for the step that is about to be judged. If missing steps explain the step, it also returns its ruling.
func (x faultExcuser) crossNext(t model.Transition, req *stepRequest) (c missingstep.Crossing, r transitionVerdict) {
	seq := req.replayedSeq
	if seq == 0 {
		seq = x.in.seq + 1
	}
	next := step{t: &t, time: x.judge.entry.now, stepInput: req.stepInput, orderEvidence: req.orderEvidence, kind: req.stepKind}
	c = x.cross(seq, &next, x.since(x.in.latest()))
	if !c.Explains() {
		return c, r
	}
	if x.version.table().HasState(t.To) && !slices.Contains(c.To, t.To) {
		t.To = c.To[0]
	}
	if slices.Contains(c.To, t.From) && x.othersWentOn(&next) {
		t.To = t.From
	}
	if t.Action == spec.Unknown {
		t.Action = x.version.actionBetween(c.From, t.To)
	}
	return c, transitionVerdict{step: step{t: &t, verdict: typesv1.Verdict_VERDICT_OK}, judged: &t}
}

// applyCrossing notes the result of cross for a step that is in the history. plain is its transition without the missing steps.
func (x faultExcuser) applyCrossing(seq uint64, plain model.Transition, c missingstep.Crossing) {
	t := x.in.history.at(seq).t
	names := []string{t.To}
	if x.judge.entry.level >= feature.OwnNames {
		names = x.namesOf(t.To)
	}
	x.in.possible = c.After(x.in.possible, names...)
	x.keepOtherStates(seq)
	if c.Explains() {
		x.excuse(&typesv1.Finding{Seq: seq, Action: t.Action}, possible.OfStep(plain, seq))
	}
}

// excuse notes that a finding is unchecked: in the history, and as a possible deviation of the instance.
func (x faultExcuser) excuse(f *typesv1.Finding, d *possible.Deviation) {
	x.keepUnchecked(f)
	x.addPossibleDeviation(d, x.in.missing.Reason(), true)
}

// keepUnchecked notes in the history that a finding is unchecked.
func (x faultExcuser) keepUnchecked(f *typesv1.Finding) {
	in := x.in
	in.keepFinding(&typesv1.Finding{Kind: rules.Unchecked, Reason: rules.MissingStep, Text: in.missing.Reason(), Seq: f.Seq, Action: f.Action, Rule: f.Rule, Key: f.Key})
}

// nameRule names the rule of an unchecked finding as possibly broken, if it is under suspicion.
func (x faultExcuser) nameRule(f *typesv1.Finding, suspicions []rules.Suspicion) {
	if i := slices.IndexFunc(suspicions, func(s rules.Suspicion) bool { return s.Rule == f.Rule }); i >= 0 {
		x.addPossibleDeviation(&possible.Deviation{Kind: rules.Broken, Rule: f.Rule, Seqs: []uint64{f.Seq}}, suspicions[i].Reason, false)
	}
}

// editPossible replaces the possibilities of an instance by a copy, and returns that for the caller to change.
func (in *instance) editPossible() *statev1.Possibilities {
	in.possible = copyOfPossibilities(in.possible)
	return in.possible
}

// copyOfPossibilities returns a copy that shares its lists, since those are replaced and never changed. It takes nil.
func copyOfPossibilities(p *statev1.Possibilities) *statev1.Possibilities {
	return &statev1.Possibilities{
		States: p.GetStates(), Actions: p.GetActions(), Excused: p.GetExcused(), Unplaced: p.GetUnplaced(), Deviations: p.GetDeviations(), Resynced: p.GetResynced(),
		Ways: p.GetWays(),
	}
}

// mayHaveMet reports whether a finding is about a deadline or a timeout that a missing step may have met.
func (x faultExcuser) mayHaveMet(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn {
		return false
	}
	due := f.Deadline.AsTime().UnixNano()
	if f.Kind == rules.Timeout {
		return x.mayHaveLeft(f.Seq, f.Key[0], due)
	}
	if x.in.history.has(f.Seq) && x.explains(x.version, f, f.Seq, nil) { // it may not have been opened
		return true
	}
	if x.restsOnUndone(f.Seq) || x.wasMetBeforeRetake(f) {
		return true
	}
	missing := x.in.missing.By(due).After(min(due-int64(f.Within.AsDuration()), x.opened(f.Seq)))
	stillOpen := missing.After(x.since(x.in.latest())).Unnamed()
	return slices.ContainsFunc(x.version.ruleSet.Expects(f.Rule), func(action string) bool {
		return stillOpen || missing.HasAction(action) || missing.Unnamed() && slices.Contains(x.in.possible.GetActions(), action)
	})
}

// opened is since for a step that may have left the history, and then tells nothing.
func (x faultExcuser) opened(seq uint64) int64 {
	if !x.in.history.has(seq) {
		return math.MaxInt64
	}
	return x.since(seq)
}

// mayHaveLeft reports whether the instance may have made progress from the state after a step by a time, or was never in that state.
func (x faultExcuser) mayHaveLeft(seq uint64, state string, due int64) bool {
	if x.restsOnUndone(seq) {
		return true
	}
	earlier := x.in.missing.By(due)
	table := x.version.versionForMissingSteps(x.in, earlier).table()
	presentStay := state == x.in.state && (x.judge.entry.level < feature.OwnDeadlines || x.in.staysSince(seq))
	if len(earlier) > 0 && len(x.in.possible.GetStates()) > 0 && presentStay {
		return true
	}
	progresses := func(action string) bool {
		allowed := table.Enables(state, action) || !table.HasState(state) && table.HasAction(action)
		return allowed && !table.OnlyStays(action)
	}
	return slices.ContainsFunc(earlier.After(x.since(seq)), func(m *statev1.MissingStep) bool {
		return len(m.Actions) == 0 || slices.ContainsFunc(m.Actions, progresses)
	})
}

// staysSince reports whether no kept step has changed the state of an instance after a step.
func (in *instance) staysSince(seq uint64) bool {
	h := &in.history
	for n := in.latest(); n != seq && h.has(n); n = h.before(n) {
		if t := h.at(n).t; t.From != t.To {
			return false
		}
	}
	return true
}

// excusesDeadline makes a finding unchecked if a missing step may have met its deadline, and reports whether it did.
func (x faultExcuser) excusesDeadline(f *typesv1.Finding) bool {
	if len(x.in.missing) == 0 || !x.mayHaveMet(f) {
		return false
	}
	x.dropDeadline(f)
	x.excuse(f, possible.OfFinding(f))
	return true
}

// dropDeadline lets the rules forget the deadline of a finding that is excused.
func (x faultExcuser) dropDeadline(f *typesv1.Finding) {
	x.version.ruleSet.Drop(x.in.rules, f)
	if x.in.rules != nil && !x.hasActiveFinding(rules.Overdue, f.Rule) {
		x.in.rules.Late &^= 1 << uint(x.version.ruleSet.Index(f.Rule))
	}
}

// excuseReopenedDeadlines excuses the deadlines that a step would open again, if a missing step before it may have met them. The step
// then gets its own deadline, whether or not the timers have ended the old one, and a replay comes to the same result.
// A deadline that has not passed yet is no fault, and so no possible deviation.
func (x faultExcuser) excuseReopenedDeadlines(seq uint64, req *stepRequest) {
	if len(x.in.rules.GetDeadlines()) == 0 {
		return
	}
	st, earlier := x.in.history.at(seq), x
	earlier.in = new(*x.in)
	earlier.in.missing = x.missingStepsBefore(seq, st)
	var running []*typesv1.Finding
	inTheWay := func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
		if !x.version.ruleSet.OnlyOpens(f.Rule, st.t.Action) || !earlier.mayHaveMet(f) {
			return false
		}
		if x.judge.entry.level < feature.OwnDeadlines {
			return true
		}
		next := x.judge.ruleStep(x.version, x.in, seq, req)
		again, passed := x.version.ruleSet.OpensAgain(&next, f), d.Due < st.timelineStep(seq, 0).Time
		if again && !passed {
			running = append(running, f)
		}
		return again && passed
	}
	x.judge.applyRuleResult(x.version, x.key, x.in, x.version.ruleSet.ExpireIf(x.in.rules, inTheWay))
	for _, f := range running {
		x.version.ruleSet.Drop(x.in.rules, f)
		x.keepUnchecked(f)
	}
}

// excusesTimeout is excusesDeadline for the transition timeout after a step.
func (x faultExcuser) excusesTimeout(seq uint64, due int64) bool {
	if len(x.in.missing) == 0 {
		return false
	}
	t := x.in.history.at(seq).t
	if !x.mayHaveLeft(seq, t.To, due) {
		return false
	}
	if x.in.rules != nil && seq == x.in.latest() {
		x.in.rules.IdleDue = 0
	}
	x.excuse(&typesv1.Finding{Seq: seq, Action: t.Action, Key: []string{t.To}}, possible.OfTimeout(t.To, seq))
	return true
}

// hasActiveFinding reports whether the history has a finding of a rule that is not withdrawn.
func (x faultExcuser) hasActiveFinding(kind typesv1.ReportKind, rule string) bool {
	h := &x.in.history
	standing := func(f *typesv1.Finding) bool { return f.Kind == kind && f.Rule == rule && !f.Withdrawn }
	for seq := h.first; h.has(seq); seq++ {
		if st := h.at(seq); st.rankOffset != unranked && slices.ContainsFunc(st.findings.List(), standing) {
			return true
		}
	}
	return false
}

package fsm

import (
	"iter"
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

// missingBeforeStep is the rules.MissingStepInfo of one step. That is a step of the history, or else the next one.
type missingBeforeStep struct {
	excuser faultExcuser
	seq     uint64
	missing missingstep.Steps
}

func (x faultExcuser) missingBefore(seq uint64) *missingBeforeStep {
	h := &missingBeforeStep{excuser: x, seq: seq}
	if len(x.in.missing) > 0 && x.in.history.has(seq) {
		h.missing = x.missingStepsBefore(seq, x.in.history.at(seq))
	}
	return h
}

// Missing implements rules.MissingStepInfo.
func (h *missingBeforeStep) Missing() missingstep.Steps { return h.missing }

// MayHave implements rules.MissingStepInfo.
func (h *missingBeforeStep) MayHave(action string) bool {
	return slices.Contains(h.excuser.in.possible.GetActions(), action)
}

// OtherStates implements rules.MissingStepInfo.
func (h *missingBeforeStep) OtherStates() []string {
	if !h.excuser.in.history.has(h.seq) {
		return nil
	}
	return h.excuser.in.history.at(h.seq).extra.GetOtherStates()
}

// keepOtherStates lets a step keep the other states that the instance may be in now, if they matter to a rule or its deadline.
func (x faultExcuser) keepOtherStates(seq uint64) {
	st, states := *x.in.history.at(seq), x.in.possible.GetStates()
	if x.judge.entry.level < feature.Bounds || slices.Equal(states, st.extra.GetOtherStates()) || !x.version.ruleSet.ChecksState(st.t.Action) {
		return
	}
	st.editExtra().OtherStates = states
	x.in.history.set(seq, st)
}

// Since implements rules.MissingStepInfo.
func (h *missingBeforeStep) Since(seq uint64) int64 { return h.excuser.since(seq) }

// Earlier implements rules.MissingStepInfo. A step from before a migration counts as unplaced, since its version may not have heard of all actions.
func (h *missingBeforeStep) Earlier(limit int) iter.Seq[*rules.Step] {
	return func(yield func(*rules.Step) bool) {
		in := h.excuser.in
		seq := in.latest()
		if in.history.has(h.seq) {
			seq = in.history.before(h.seq)
		}
		for n := 0; n < limit && in.history.has(seq); seq, n = in.history.before(seq), n+1 {
			kept := in.history.at(seq)
			st := h.excuser.judge.seenStep(h.excuser.version, in, seq, &stepRequest{stepInput: kept.stepInput, arrived: kept.arrived()})
			st.Unranked = st.Unranked || seq <= in.migrated
			if !yield(&st) {
				return
			}
		}
	}
}

// describeMissingSteps gives a step what its rules need to know about the steps that they have not seen.
func (x faultExcuser) describeMissingSteps(st *rules.Step) {
	in := x.in
	if x.judge.entry.level < feature.Bounds {
		if len(in.missing) > 0 && in.history.has(st.Seq) {
			st.LegacyMissing = x.legacyMissingBefore(st.Seq)
		}
		return
	}
	st.Bounds, st.UnseenReason = true, in.whyUnseen()
	if in.mayLackSteps() {
		st.MissingBefore = x.missingBefore(st.Seq)
	}
}

// explains reports whether the missing steps could explain the finding of a rule of a version, at a step of the history. Unless by is
// nil, that mark must have a part in it.
func (x faultExcuser) explains(version *specVersionState, f *typesv1.Finding, seq uint64, by *statev1.MissingStep) bool {
	if x.judge.entry.level < feature.Bounds {
		return version.ruleSet.ExplainedLegacy(f, x.legacyMissingBefore(seq))
	}
	h, state := x.missingBefore(seq), x.in.rules
	if version != x.version && rules.HasUnseen(state) { // its rules have other positions
		state = version.ruleSet.Unknown()
	}
	return version.ruleSet.Explained(f, state, h, h.missing.Where(func(m *statev1.MissingStep) bool { return by == nil || m == by }))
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

// stateUnknown reports whether missing steps may have led an instance to another state than it seems to be in. Readers may call it.
func (x faultExcuser) stateUnknown() bool {
	in := x.in
	if len(in.missing) == 0 {
		return false
	}
	if len(in.possible.GetStates()) > 0 {
		return true
	}
	pending := in.missing.After(x.since(in.latest()))
	table := x.version.versionForMissingSteps(in, pending).table()
	if !table.HasState(in.state) {
		return len(pending) > 0
	}
	isOther := func(state string) bool { return state != in.state }
	return slices.ContainsFunc(table.Actions(in.state), func(action string) bool {
		mayBeMissing := pending.Unnamed() || pending.HasAction(action)
		return mayBeMissing && slices.ContainsFunc(table.Targets(in.state, action), isOther)
	})
}

// othersWentOn reports whether a step may repeat an undone one, and another reporter has changed the state since. That state stays.
func (x faultExcuser) othersWentOn(next *step) bool {
	if next.isDerived() || next.hasFlag(namedState) || x.in.missing.Undone(next.t.Action) == 0 {
		return false
	}
	h := &x.in.history
	for _, seq := range slices.Backward(h.upTo(x.in.latest(), MaxReplayed)) {
		if st := h.at(seq); st.t.From != st.t.To {
			return st.outbox() != next.outbox()
		}
	}
	return false
}

// restsOnUndone reports whether a step is undone, or has followed such a step before the loss was known. Nobody may answer such a step.
func (x faultExcuser) restsOnUndone(seq uint64) bool {
	h := &x.in.history
	return slices.ContainsFunc(x.in.missing.Undoing(), func(m *statev1.MissingStep) bool {
		if !h.has(seq) {
			return slices.ContainsFunc(m.Undone.Commit.Steps, func(st *typesv1.UndoneStep) bool { return st.Seq <= seq && seq <= m.Seq })
		}
		at := h.at(seq).timelineStep(seq, 0).NotAfter
		isNewRow := seq > m.Seq && (missingstep.Steps{m}).Undone(x.version.repeatedBy(h.at(seq))) > 0
		return m.Undone.Since <= at && at <= m.Undone.Commit.Time.AsTime().UnixNano() && !isNewRow
	})
}

// wasMetBeforeRetake reports whether the step that has opened a deadline repeats an undone one, which another service has answered.
func (x faultExcuser) wasMetBeforeRetake(f *typesv1.Finding) bool {
	h, expected := &x.in.history, x.version.ruleSet.Expects(f.Rule)
	return h.has(f.Seq) && slices.ContainsFunc(x.in.missing.Undoing(), func(m *statev1.MissingStep) bool {
		action, marks := h.at(f.Seq).t.Action, missingstep.Steps{m}
		left, answered := marks.Undone(action)+marks.Undone(""), false
		for seq := h.before(f.Seq); left > 0 && x.since(seq) >= m.Undone.Since; seq = h.before(seq) {
			taken := h.at(seq).t.Action
			answered = answered || slices.Contains(expected, taken) && marks.Undone(taken) == 0
			if taken == action && x.since(seq) >= m.From {
				left--
			}
		}
		return left > 0 && answered
	})
}

// explainsStep reports whether the marks could explain the transition of a step, or a rule that it has broken.
func (x faultExcuser) explainsStep(seq uint64) bool {
	st := x.in.history.at(seq)
	explainsRule := func(f *typesv1.Finding) bool { return f.Kind == rules.Broken && x.explains(x.version, f, seq, nil) }
	return x.accuses(seq) && x.cross(seq, st, 0).Explains() || slices.ContainsFunc(st.findings.List(), explainsRule)
}

package judge

import (
	"iter"
	"math"
	"slices"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// FaultExcuser decides what the missing steps of one instance could explain. That is unchecked, and no finding.
type FaultExcuser struct {
	Judge   *Judge
	Version *SpecVersionState
	Key     machine.Key
	In      *Instance
}

// crossNext is cross for the step that is about to be judged. If missing steps explain the step, it also returns its ruling.
func (x FaultExcuser) crossNext(t model.Transition, req *StepRequest) (c missingstep.Crossing, r transitionVerdict) {
	seq := req.replayedSeq
	if seq == 0 {
		seq = x.In.Seq + 1
	}
	next := Step{T: &t, Time: x.Judge.Entry.Now, StepInput: req.StepInput, OrderEvidence: req.OrderEvidence, Kind: req.StepKind}
	c = x.cross(seq, &next, x.Since(x.In.Latest()))
	if !c.Explains() {
		return c, r
	}
	if x.Version.Table().HasState(t.To) && !slices.Contains(c.To, t.To) {
		t.To = c.To[0]
	}
	if slices.Contains(c.To, t.From) && x.othersWentOn(&next) {
		t.To = t.From
	}
	if t.Action == spec.Unknown {
		t.Action = x.Version.ActionBetween(c.From, t.To)
	}
	return c, transitionVerdict{Step: Step{T: &t, Verdict: typesv1.Verdict_VERDICT_OK}, judged: &t}
}

// cross follows the instance through the steps that may be missing since a time, and through the step seq.
func (x FaultExcuser) cross(seq uint64, st *Step, since int64) missingstep.Crossing {
	x.Version = x.Version.versionForStep(x.In, st)
	t, table := *st.T, x.Version.Table()
	from := x.namesOf(t.From)
	earlier := x.missingStepsBefore(seq, st)
	missing := earlier.After(since)
	next := missingstep.Step{From: from, Leads: x.leads(st), Moves: t.From != t.To, Undoing: earlier.Undoing(), Action: x.Version.RepeatedBy(st)}
	c := missing.Cross(x.Version.versionForMissingSteps(x.In, missing).Graph(), x.In.Possible, next)
	learning := x.Version.Mode != typesv1.ModelMode_MODEL_MODE_SEALED && !x.Judge.LooksUp(x.Version)
	rankUnknown := learning && len(from) == 1 && !table.HasState(t.From)
	switch {
	case st.Kind.afterGap(), !learning && x.Version.findTransition(t) != nil:
		c.To = nil
	case rankUnknown && len(missing) > 0 && table.HasAction(t.Action):
		c.From, c.To = t.From, []string{t.To}
	}
	return c
}

// namesOf returns a state. If only a learned model has that name, the states of the specification that it stands for follow.
func (x FaultExcuser) namesOf(state string) []string {
	if x.Version.Table().HasState(state) || x.Judge.LooksUp(x.Version) {
		return []string{state}
	}
	return append([]string{state}, x.Version.standsFor(state)...)
}

// leads returns missingstep.Step.Leads.
func (x FaultExcuser) leads(st *Step) func(state string) []string {
	t, table := *st.T, x.Version.Table()
	named := st.Kind != StepReported || st.HasFlag(NamedState)
	if !named && st.EventTime == 0 { // a history does not tell whether such a request had a state
		derived, _ := x.Judge.TargetFrom(x.Version, x.Key, t.From, t.Action)
		named = derived != t.To
	}
	ownName := !x.Judge.LooksUp(x.Version) && !table.HasState(t.To)
	return func(state string) []string {
		way := x.Version.versionForState(state)
		var allowed bool
		switch {
		case st.Kind == StepInferred:
			allowed = state == t.To || way.ActionBetween(state, t.To) != spec.Unknown
		case st.Kind != StepReported:
			allowed = state == t.To
		case !named || ownName:
			targets := slices.Concat(way.Table().Targets(state, t.Action), x.Version.Accepted.Targets(state, t.Action))
			if len(targets) == 0 && t.Action == spec.Internal && x.Judge.Entry.Level >= feature.OneStep { // it may always stay
				return []string{state}
			}
			return targets
		default:
			moved := model.Transition{From: state, Action: t.Action, To: t.To}
			_, forbidden := way.Table().Find(moved)
			allowed = forbidden == "" || x.Version.Accepted.Has(moved)
		}
		if !allowed {
			return nil
		}
		return []string{t.To}
	}
}

// othersWentOn reports whether a step may repeat an undone one, and another reporter has changed the state since. That state stays.
func (x FaultExcuser) othersWentOn(next *Step) bool {
	if next.isDerived() || next.HasFlag(NamedState) || x.In.Missing.Undone(next.T.Action) == 0 {
		return false
	}
	h := &x.In.History
	for _, seq := range slices.Backward(h.UpTo(x.In.Latest(), MaxReplayed)) {
		if st := h.At(seq); st.T.From != st.T.To {
			return st.outbox() != next.outbox()
		}
	}
	return false
}

// applyCrossing notes the result of cross for a step that is in the history. plain is its transition without the missing steps.
func (x FaultExcuser) applyCrossing(seq uint64, plain model.Transition, c missingstep.Crossing) {
	t := x.In.History.At(seq).T
	names := []string{t.To}
	if x.Judge.Entry.Level >= feature.OwnNames {
		names = x.namesOf(t.To)
	}
	x.In.Possible = c.After(x.In.Possible, names...)
	x.keepOtherStates(seq)
	if c.Explains() {
		x.excuse(&typesv1.Finding{Seq: seq, Action: t.Action}, possible.OfStep(plain, seq))
	}
}

// keepOtherStates lets a step keep the other states that the instance may be in now, if they matter to a rule or its deadline.
func (x FaultExcuser) keepOtherStates(seq uint64) {
	st, states := *x.In.History.At(seq), x.In.Possible.GetStates()
	if x.Judge.Entry.Level < feature.Bounds || slices.Equal(states, st.Extra.GetOtherStates()) || !x.Version.RuleSet.ChecksState(st.T.Action) {
		return
	}
	st.EditExtra().OtherStates = states
	x.In.History.Set(seq, st)
}

// ExplainsStep reports whether the marks could explain the transition of a step, or a rule that it has broken.
func (x FaultExcuser) ExplainsStep(seq uint64) bool {
	st := x.In.History.At(seq)
	explainsRule := func(f *typesv1.Finding) bool { return f.Kind == rules.Broken && x.explains(x.Version, f, seq, nil) }
	return x.accuses(seq) && x.cross(seq, st, 0).Explains() || slices.ContainsFunc(st.Findings.List(), explainsRule)
}

// StateUnknown reports whether missing steps may have led an instance to another state than it seems to be in. Readers may call it.
func (x FaultExcuser) StateUnknown() bool {
	in := x.In
	if len(in.Missing) == 0 {
		return false
	}
	if len(in.Possible.GetStates()) > 0 {
		return true
	}
	pending := in.Missing.After(x.Since(in.Latest()))
	table := x.Version.versionForMissingSteps(in, pending).Table()
	if !table.HasState(in.State) {
		return len(pending) > 0
	}
	isOther := func(state string) bool { return state != in.State }
	return slices.ContainsFunc(table.Actions(in.State), func(action string) bool {
		mayBeMissing := pending.Unnamed() || pending.HasAction(action)
		return mayBeMissing && slices.ContainsFunc(table.Targets(in.State, action), isOther)
	})
}

// ExcusesDeadline makes a finding unchecked if a missing step may have met its deadline, and reports whether it did.
func (x FaultExcuser) ExcusesDeadline(f *typesv1.Finding) bool {
	if len(x.In.Missing) == 0 || !x.mayHaveMet(f) {
		return false
	}
	x.dropDeadline(f)
	x.excuse(f, possible.OfFinding(f))
	return true
}

// excusesTimeout is ExcusesDeadline for the transition timeout after a step.
func (x FaultExcuser) excusesTimeout(seq uint64, due int64) bool {
	if len(x.In.Missing) == 0 {
		return false
	}
	t := x.In.History.At(seq).T
	if !x.mayHaveLeft(seq, t.To, due) {
		return false
	}
	if x.In.Rules != nil && seq == x.In.Latest() {
		x.In.Rules.IdleDue = 0
	}
	x.excuse(&typesv1.Finding{Seq: seq, Action: t.Action, Key: []string{t.To}}, possible.OfTimeout(t.To, seq))
	return true
}

// excuseReopenedDeadlines excuses the deadlines that a step would open again, if a missing step before it may have met them. The step
// then gets its own deadline, whether or not the timers have ended the old one, and a replay comes to the same result.
// A deadline that has not passed yet is no fault, and so no possible deviation.
func (x FaultExcuser) excuseReopenedDeadlines(seq uint64, req *StepRequest) {
	if len(x.In.Rules.GetDeadlines()) == 0 {
		return
	}
	st, earlier := x.In.History.At(seq), x
	earlier.In = new(*x.In)
	earlier.In.Missing = x.missingStepsBefore(seq, st)
	var running []*typesv1.Finding
	inTheWay := func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
		if !x.Version.RuleSet.OnlyOpens(f.Rule, st.T.Action) || !earlier.mayHaveMet(f) {
			return false
		}
		if x.Judge.Entry.Level < feature.OwnDeadlines {
			return true
		}
		next := x.Judge.RuleStep(x.Version, x.In, seq, req)
		again, passed := x.Version.RuleSet.OpensAgain(&next, f), d.Due < st.TimelineStep(seq, 0).Time
		if again && !passed {
			running = append(running, f)
		}
		return again && passed
	}
	x.Judge.ApplyRuleResult(x.Version, x.Key, x.In, x.Version.RuleSet.ExpireIf(x.In.Rules, inTheWay))
	for _, f := range running {
		x.Version.RuleSet.Drop(x.In.Rules, f)
		x.keepUnchecked(f)
	}
}

// mayHaveMet reports whether a finding is about a deadline or a timeout that a missing step may have met.
func (x FaultExcuser) mayHaveMet(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn {
		return false
	}
	due := f.Deadline.AsTime().UnixNano()
	if f.Kind == rules.Timeout {
		return x.mayHaveLeft(f.Seq, f.Key[0], due)
	}
	if x.In.History.Has(f.Seq) && x.explains(x.Version, f, f.Seq, nil) { // it may not have been opened
		return true
	}
	if x.restsOnUndone(f.Seq) || x.wasMetBeforeRetake(f) {
		return true
	}
	missing := x.In.Missing.By(due).After(min(due-int64(f.Within.AsDuration()), x.opened(f.Seq)))
	stillOpen := missing.After(x.Since(x.In.Latest())).Unnamed()
	return slices.ContainsFunc(x.Version.RuleSet.Expects(f.Rule), func(action string) bool {
		return stillOpen || missing.HasAction(action) || missing.Unnamed() && slices.Contains(x.In.Possible.GetActions(), action)
	})
}

// mayHaveLeft reports whether the instance may have made progress from the state after a step by a time, or was never in that state.
func (x FaultExcuser) mayHaveLeft(seq uint64, state string, due int64) bool {
	if x.restsOnUndone(seq) {
		return true
	}
	earlier := x.In.Missing.By(due)
	table := x.Version.versionForMissingSteps(x.In, earlier).Table()
	presentStay := state == x.In.State && (x.Judge.Entry.Level < feature.OwnDeadlines || x.In.staysSince(seq))
	if len(earlier) > 0 && len(x.In.Possible.GetStates()) > 0 && presentStay {
		return true
	}
	progresses := func(action string) bool {
		allowed := table.Enables(state, action) || !table.HasState(state) && table.HasAction(action)
		return allowed && !table.OnlyStays(action)
	}
	return slices.ContainsFunc(earlier.After(x.Since(seq)), func(m *statev1.MissingStep) bool {
		return len(m.Actions) == 0 || slices.ContainsFunc(m.Actions, progresses)
	})
}

// restsOnUndone reports whether a step is undone, or has followed such a step before the loss was known. Nobody may answer such a step.
func (x FaultExcuser) restsOnUndone(seq uint64) bool {
	h := &x.In.History
	return slices.ContainsFunc(x.In.Missing.Undoing(), func(m *statev1.MissingStep) bool {
		if !h.Has(seq) {
			return slices.ContainsFunc(m.Undone.Commit.Steps, func(st *typesv1.UndoneStep) bool { return st.Seq <= seq && seq <= m.Seq })
		}
		at := h.At(seq).TimelineStep(seq, 0).NotAfter
		isNewRow := seq > m.Seq && (missingstep.Steps{m}).Undone(x.Version.RepeatedBy(h.At(seq))) > 0
		return m.Undone.Since <= at && at <= m.Undone.Commit.Time.AsTime().UnixNano() && !isNewRow
	})
}

// wasMetBeforeRetake reports whether the step that has opened a deadline repeats an undone one, which another service has answered.
func (x FaultExcuser) wasMetBeforeRetake(f *typesv1.Finding) bool {
	h, expected := &x.In.History, x.Version.RuleSet.Expects(f.Rule)
	return h.Has(f.Seq) && slices.ContainsFunc(x.In.Missing.Undoing(), func(m *statev1.MissingStep) bool {
		action, marks := h.At(f.Seq).T.Action, missingstep.Steps{m}
		left, answered := marks.Undone(action)+marks.Undone(""), false
		for seq := h.Before(f.Seq); left > 0 && x.Since(seq) >= m.Undone.Since; seq = h.Before(seq) {
			taken := h.At(seq).T.Action
			answered = answered || slices.Contains(expected, taken) && marks.Undone(taken) == 0
			if taken == action && x.Since(seq) >= m.From {
				left--
			}
		}
		return left > 0 && answered
	})
}

// dropDeadline lets the rules forget the deadline of a finding that is excused.
func (x FaultExcuser) dropDeadline(f *typesv1.Finding) {
	x.Version.RuleSet.Drop(x.In.Rules, f)
	if x.In.Rules != nil && !x.hasActiveFinding(rules.Overdue, f.Rule) {
		x.In.Rules.Late &^= 1 << uint(x.Version.RuleSet.Index(f.Rule))
	}
}

// hasActiveFinding reports whether the history has a finding of a rule that is not withdrawn.
func (x FaultExcuser) hasActiveFinding(kind typesv1.ReportKind, rule string) bool {
	h := &x.In.History
	standing := func(f *typesv1.Finding) bool { return f.Kind == kind && f.Rule == rule && !f.Withdrawn }
	for seq := h.First; h.Has(seq); seq++ {
		if st := h.At(seq); st.RankOffset != unranked && slices.ContainsFunc(st.Findings.List(), standing) {
			return true
		}
	}
	return false
}

// excuse notes that a finding is unchecked: in the history, and as a possible deviation of the instance.
func (x FaultExcuser) excuse(f *typesv1.Finding, d *possible.Deviation) {
	x.keepUnchecked(f)
	x.addPossibleDeviation(d, x.In.Missing.Reason(), true)
}

// keepUnchecked notes in the history that a finding is unchecked.
func (x FaultExcuser) keepUnchecked(f *typesv1.Finding) {
	in := x.In
	in.KeepFinding(&typesv1.Finding{Kind: rules.Unchecked, Reason: rules.MissingStep, Text: in.Missing.Reason(), Seq: f.Seq, Action: f.Action, Rule: f.Rule, Key: f.Key})
}

// nameRule names the rule of an unchecked finding as possibly broken, if it is under suspicion.
func (x FaultExcuser) nameRule(f *typesv1.Finding, suspicions []rules.Suspicion) {
	if i := slices.IndexFunc(suspicions, func(s rules.Suspicion) bool { return s.Rule == f.Rule }); i >= 0 {
		x.addPossibleDeviation(&possible.Deviation{Kind: rules.Broken, Rule: f.Rule, Seqs: []uint64{f.Seq}}, suspicions[i].Reason, false)
	}
}

// addPossibleDeviation gives an instance a possible deviation that a missing step could explain. If excuses is set, the instance counts as
// excused from now on. An unchecked rule does not make it so.
func (x FaultExcuser) addPossibleDeviation(d *possible.Deviation, reason string, excuses bool) {
	in, before := x.In, x.In.PossibleDeviations()
	if x.Judge.Entry.Level >= feature.Possible {
		d.Reason = reason
		in.EditPossible().Deviations = before.With(d)
	}
	if excuses {
		in.EditPossible().Excused = true
	}
	if x.Judge.replaying == nil {
		x.Judge.countPossible(x.Key, in, before, in.PossibleDeviations())
	}
}

// missingStepsBefore returns the steps that may be missing before a step.
func (x FaultExcuser) missingStepsBefore(seq uint64, st *Step) missingstep.Steps {
	h, at := &x.In.History, st.TimelineStep(seq, 0).Time
	passed := func(m *statev1.MissingStep) bool { // a step without a time follows all that had arrived before it
		return m.EventTime == 0 && h.Has(m.Seq) && at < h.At(m.Seq).Happened()
	}
	missing := x.In.Missing.Before(st.TimelineStep(seq, x.Version.AgeLimits.Tolerance))
	if !st.HasFlag(ArrivedLate) {
		return missing
	}
	return missing.Where(func(m *statev1.MissingStep) bool { return !passed(m) })
}

// Since returns the time from which a missing step may follow a step. Any step may follow the beginning.
func (x FaultExcuser) Since(seq uint64) int64 {
	if !x.In.History.Has(seq) || seq == 1 && !x.In.Adopted {
		return math.MinInt64
	}
	return x.In.History.At(seq).TimelineStep(seq, 0).NotAfter
}

// opened is since for a step that may have left the history, and then tells nothing.
func (x FaultExcuser) opened(seq uint64) int64 {
	if !x.In.History.Has(seq) {
		return math.MaxInt64
	}
	return x.Since(seq)
}

// FirstAfter returns the lowest sequence number among the steps that may follow a missing one, or else the next number.
func (x FaultExcuser) FirstAfter(m *statev1.MissingStep) uint64 {
	h := &x.In.History
	first := max(h.First, 2)
	if m.EventTime == 0 && m.Version == nil { // only the order of arrival tells
		first = max(first, m.Seq+1)
	}
	for seq := first; h.Has(seq); seq++ {
		if len(missingstep.Steps{m}.Before(h.At(seq).TimelineStep(seq, x.Version.AgeLimits.Tolerance))) > 0 {
			return seq
		}
	}
	return x.In.Seq + 1
}

// describeMissingSteps gives a step what its rules need to know about the steps that they have not seen.
func (x FaultExcuser) describeMissingSteps(st *rules.Step) {
	in := x.In
	if x.Judge.Entry.Level < feature.Bounds {
		if len(in.Missing) > 0 && in.History.Has(st.Seq) {
			st.LegacyMissing = x.legacyMissingBefore(st.Seq)
		}
		return
	}
	st.Bounds, st.UnseenReason = true, in.whyUnseen()
	if in.mayLackSteps() {
		st.MissingBefore = x.MissingBefore(st.Seq)
	}
}

// explains reports whether the missing steps could explain the finding of a rule of a version, at a step of the history. Unless by is
// nil, that mark must have a part in it.
func (x FaultExcuser) explains(version *SpecVersionState, f *typesv1.Finding, seq uint64, by *statev1.MissingStep) bool {
	if x.Judge.Entry.Level < feature.Bounds {
		return version.RuleSet.ExplainedLegacy(f, x.legacyMissingBefore(seq))
	}
	h, state := x.MissingBefore(seq), x.In.Rules
	if version != x.Version && rules.HasUnseen(state) { // its rules have other positions
		state = version.RuleSet.Unknown()
	}
	return version.RuleSet.Explained(f, state, h, h.missing.Where(func(m *statev1.MissingStep) bool { return by == nil || m == by }))
}

// missingBeforeStep is the rules.MissingStepInfo of one step. That is a step of the history, or else the next one.
type missingBeforeStep struct {
	excuser FaultExcuser
	seq     uint64
	missing missingstep.Steps
}

func (x FaultExcuser) MissingBefore(seq uint64) *missingBeforeStep {
	h := &missingBeforeStep{excuser: x, seq: seq}
	if len(x.In.Missing) > 0 && x.In.History.Has(seq) {
		h.missing = x.missingStepsBefore(seq, x.In.History.At(seq))
	}
	return h
}

// Missing implements rules.MissingStepInfo.
func (h *missingBeforeStep) Missing() missingstep.Steps { return h.missing }

// MayHave implements rules.MissingStepInfo.
func (h *missingBeforeStep) MayHave(action string) bool {
	return slices.Contains(h.excuser.In.Possible.GetActions(), action)
}

// OtherStates implements rules.MissingStepInfo.
func (h *missingBeforeStep) OtherStates() []string {
	if !h.excuser.In.History.Has(h.seq) {
		return nil
	}
	return h.excuser.In.History.At(h.seq).Extra.GetOtherStates()
}

// Since implements rules.MissingStepInfo.
func (h *missingBeforeStep) Since(seq uint64) int64 { return h.excuser.Since(seq) }

// Earlier implements rules.MissingStepInfo. A step from before a migration counts as unplaced, since its version may not have heard of all actions.
func (h *missingBeforeStep) Earlier(limit int) iter.Seq[*rules.Step] {
	return func(yield func(*rules.Step) bool) {
		in := h.excuser.In
		seq := in.Latest()
		if in.History.Has(h.seq) {
			seq = in.History.Before(h.seq)
		}
		for n := 0; n < limit && in.History.Has(seq); seq, n = in.History.Before(seq), n+1 {
			kept := in.History.At(seq)
			st := h.excuser.Judge.seenStep(h.excuser.Version, in, seq, &StepRequest{StepInput: kept.StepInput, Arrived: kept.arrived()})
			st.Unranked = st.Unranked || seq <= in.Migrated
			if !yield(&st) {
				return
			}
		}
	}
}

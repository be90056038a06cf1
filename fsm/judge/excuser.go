package judge

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// FaultExcuser decides which faults of one instance are excused, because a missing step or an unproved order would explain them. It records
// such a fault as a possible deviation of the instance, and for a missing step also as an unchecked finding in the history. No fault is
// both excused and counted as a deviation: one that was counted before the news of the missing step came is withdrawn.
//
// Take unpaid --[pay]-> paid --[ship]-> shipped. If pay is missing, ship arrives in the state unpaid, which forbids it. The excuser follows
// the order through pay to paid, which allows ship. So ship gets the verdict OK and an unchecked finding.
//
// A FaultExcuser has no state of its own, and is made where it is needed. A caller that only asks a question may leave out the fields that
// the method does not read. excuser.go deals with missing steps, excuser_order.go with unproved orders, and excuser_withdraw.go with
// findings that were counted already.
type FaultExcuser struct {
	Judge *Judge
	// Version is the version of the specification by which the instance is judged.
	Version *SpecVersionState
	// Key is the identifier of the instance whose faults are examined, and In is that instance.
	Key machine.Key
	In  *Instance
}

// judgeAfterMissingSteps checks whether missing steps would make the transition t of a request correct, before the request is judged. The
// result c says whether they would (c.Explains), and in which states the instance may be afterwards. If they would, r has the verdict OK
// and the transition to store for the step.
func (x FaultExcuser) judgeAfterMissingSteps(t model.Transition, req *StepRequest) (c missingstep.Crossing, r transitionVerdict) {
	seq := req.replayedSeq
	if seq == 0 {
		seq = x.In.Seq + 1
	}
	next := Step{T: &t, Time: x.Judge.Entry.Now, StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence, Kind: req.StepKind}
	if req.NamesState && x.Judge.Entry.Level >= feature.NamedStates {
		next.SetFlag(NamedState, true)
	}
	c = x.crossMissingSteps(seq, &next, x.EarliestTimeAfter(x.In.Latest()))
	if req.wasAllowed() {
		c.To = nil
	}
	if !c.Explains() {
		return c, r
	}
	usual, ok := x.Version.usualTransition(t.From, t.Action)
	mayLeadAsUsual := ok && slices.Contains(c.To, usual.To) && x.Judge.Entry.Level >= feature.OnlyAhead
	if mayLeadAsUsual && t.From == t.To && !x.namesTarget(&next) { // it has kept the state only because it seemed forbidden
		t.To = usual.To
	}
	if x.Version.Table().HasState(t.To) && !slices.Contains(c.To, t.To) {
		t.To = c.To[0]
	}
	if slices.Contains(c.To, t.From) && x.otherSenderChangedState(&next) {
		t.To = t.From
	}
	if t.Action == spec.Unknown {
		t.Action = x.Version.ActionBetween(c.From, t.To)
	}
	return c, transitionVerdict{Step: Step{T: &t, Verdict: typesv1.Verdict_VERDICT_OK}, judged: &t}
}

// crossMissingSteps follows the instance through the missing steps that may have happened between the time since and the step st, and then
// through st, whose sequence number is seq. The result says whether only missing steps make st correct, and in which states the instance
// may be after it. The instance is not changed.
func (x FaultExcuser) crossMissingSteps(seq uint64, st *Step, since int64) missingstep.Crossing {
	x.Version = x.Version.versionForStep(x.In, st)
	t, table := *st.T, x.Version.Table()
	from := x.namesOfState(t.From)
	earlier := x.missingStepsBefore(seq, st)
	missing := earlier.After(since).WithoutRepeats()
	next := missingstep.Step{From: from, Leads: x.targetsOfStep(st), Moves: t.From != t.To, Undoing: earlier.Undoing(), Action: x.Version.ActionToRepeat(st)}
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

// namesOfState returns all names of a state: the given one first, and then, if only a learned model has that name, the states of the
// specification that it stands for.
func (x FaultExcuser) namesOfState(state string) []string {
	if x.Version.Table().HasState(state) || x.Judge.LooksUp(x.Version) {
		return []string{state}
	}
	return append([]string{state}, x.Version.standsFor(state)...)
}

// targetsOfStep returns a function that says to which states the step st would have led from a given state, and returns nothing if that
// state forbids the step. With it, the step can be tried in each state to which missing steps may have led.
func (x FaultExcuser) targetsOfStep(st *Step) func(state string) []string {
	t, table := *st.T, x.Version.Table()
	named := x.namesTarget(st)
	ownName := !x.Judge.LooksUp(x.Version) && !table.HasState(t.To)
	return func(state string) []string {
		version := x.Version.versionForState(state)
		var allowed bool
		switch {
		case st.Kind == StepInferred:
			allowed = state == t.To || version.ActionBetween(state, t.To) != spec.Unknown
		case st.Kind != StepReported:
			allowed = state == t.To
		case !named || ownName:
			targets := slices.Concat(version.Table().Targets(state, t.Action), x.Version.Accepted.Targets(state, t.Action))
			if len(targets) == 0 && t.Action == spec.Internal && x.Judge.Entry.Level >= feature.OneStep { // it may always keep the state
				return []string{state}
			}
			return targets
		default:
			moved := model.Transition{From: state, Action: t.Action, To: t.To}
			_, forbidden := version.Table().Find(moved)
			allowed = forbidden == "" || x.Version.Accepted.Has(moved)
		}
		if !allowed {
			return nil
		}
		return []string{t.To}
	}
}

// namesTarget reports whether the state after the step st comes from its sender, and does not only follow from its action.
func (x FaultExcuser) namesTarget(st *Step) bool {
	named := st.Kind != StepReported || st.HasFlag(NamedState)
	if !named && st.EventTime == 0 && !st.IsDatedByArrival() { // without a time, the history does not keep whether the request named its target
		derived, _ := x.Judge.TargetFrom(x.Version, x.Key, st.T.From, st.T.Action)
		named = derived != st.T.To
	}
	return named
}

// otherSenderChangedState reports whether the step next may repeat an undone step (one whose commit the user's database lost in a
// failover), and the instance's last change of state came from elsewhere than the outbox of next. The repeated step then leaves the
// instance in its present state.
func (x FaultExcuser) otherSenderChangedState(next *Step) bool {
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

// applyCrossing stores in the instance the other states in which it may be after the step seq, because steps before that one are missing. c
// has them, as the result of following the instance through those steps. If only missing steps make the step correct, it excuses the step.
// The parameter plain is the transition that the step would have had without them, and names the possible deviation.
// judgedBy is the version that forbids it.
func (x FaultExcuser) applyCrossing(seq uint64, plain model.Transition, judgedBy *SpecVersionState, c missingstep.Crossing) {
	t := x.In.History.At(seq).T
	names := []string{t.To}
	if x.Judge.Entry.Level >= feature.OwnNames {
		names = x.namesOfState(t.To)
	}
	x.In.Possible = c.After(x.In.Possible, names...)
	x.keepOtherStates(seq)
	if c.Explains() {
		x.excuse(&typesv1.Finding{Seq: seq, Action: t.Action}, possible.FoundBy(possible.OfStep(plain, seq), judgedBy.Key.Version))
	}
}

// keepOtherStates stores with the step seq the other states to which missing steps may have led the instance, if a rule that checks this
// step reads the state after it.
func (x FaultExcuser) keepOtherStates(seq uint64) {
	st, states := *x.In.History.At(seq), x.In.Possible.GetStates()
	if x.Judge.Entry.Level < feature.Bounds || slices.Equal(states, st.Extra.GetOtherStates()) || !x.Version.RuleSet.ChecksState(st.T.Action) {
		return
	}
	st.EditExtra().OtherStates = states
	x.In.History.Set(seq, st)
}

// ExplainsStep reports whether the instance's missing steps could explain the deviating transition of the step seq, or a rule that this
// step has broken. The step must be in the history.
func (x FaultExcuser) ExplainsStep(seq uint64) bool {
	st := x.In.History.At(seq)
	explainsRule := func(f *typesv1.Finding) bool {
		return f.Kind == rules.Broken && x.explainsFinding(x.Version, f, seq, nil)
	}
	return x.transitionMayDeviate(seq) && x.crossMissingSteps(seq, st, 0).Explains() || slices.ContainsFunc(st.Findings.List(), explainsRule)
}

// StateUnknown reports whether missing steps may have led an instance to another state than it seems to be in. It changes nothing, so the
// shard's read methods may call it.
func (x FaultExcuser) StateUnknown() bool {
	in := x.In
	if len(in.Missing) == 0 {
		return false
	}
	if len(in.Possible.GetStates()) > 0 {
		return true
	}
	pending := in.Missing.After(x.EarliestTimeAfter(in.Latest())).WithoutRepeats()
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

// Once a missing step has excused a step, the instance goes on from a state that is only assumed. If a later step is forbidden there, the
// instance has certainly deviated, but perhaps at an earlier step.
//
// Take a closed shop whose reopen is missing. That excuses a sale, and so the shop is taken to be open. A second sale follows, and then a
// reopen, which an open shop forbids. But if the shop was closed, then the reopen is right, and the second sale is the fault.

// suspectEarlierSteps records as possible deviations the steps that are at fault if the forbidden step seq is right: those that only the
// assumed states have allowed. It does nothing if that step is also forbidden without the assumption.
func (x FaultExcuser) suspectEarlierSteps(seq uint64) {
	h, replay := &x.In.History, x.Judge.replaying
	isInDoubt := h.At(seq).Verdict != typesv1.Verdict_VERDICT_OK && x.In.Possible.GetExcused()
	seeksOnlyFaults := replay != nil && replay.faultsOnly
	if !isInDoubt || seeksOnlyFaults {
		return
	}
	if x.Judge.Entry.Level < feature.EarlierSuspects || !x.Judge.LooksUp(x.Version) {
		return
	}
	var suspects []*possible.Deviation
	// state is where the instance is without its missing steps. It is empty while the history has the same state.
	state := ""
	for _, earlier := range h.UpTo(seq, h.Len()) {
		st := h.At(earlier)
		if earlier <= x.In.Migrated || state == "" && !slices.ContainsFunc(st.Findings.List(), excusesTransition) {
			continue
		}
		t, allowed := x.transitionFrom(cmp.Or(state, st.T.From), st)
		switch {
		case earlier == seq && allowed:
			for _, d := range suspects {
				x.addPossibleDeviation(d, x.In.Missing.Reason(), false)
			}
		case !allowed && state != "" && st.Verdict == typesv1.Verdict_VERDICT_OK:
			suspects = append(suspects, possible.FoundBy(possible.OfStep(t, earlier), x.Version.Key.Version))
		}
		state = t.To
		if state == st.T.To {
			state, suspects = "", nil
		}
	}
}

// excusesTransition reports whether a finding says that only a missing step has allowed the transition of its step.
func excusesTransition(f *typesv1.Finding) bool {
	return f.Kind == rules.Unchecked && f.Reason == rules.MissingStep && f.Rule == "" && len(f.Key) == 0
}

// transitionFrom returns the transition that the step st would have taken from a state, and whether that state allows it.
func (x FaultExcuser) transitionFrom(state string, st *Step) (t model.Transition, allowed bool) {
	x.Version = x.Version.versionForStep(x.In, st)
	t = model.Transition{From: state, Action: st.T.Action, To: st.T.To}
	if derived, err := x.Judge.TargetFrom(x.Version, x.Key, state, t.Action); err == nil && !x.namesTarget(st) {
		t.To = derived
	}
	return t, len(x.targetsOfStep(st)(state)) > 0
}

// The methods below excuse the deadlines and timeouts that a missing step may have met.

// ExcusesDeadline excuses f, the finding of a missed deadline or of a state's timeout, if a missing step may have met that deadline. The
// rules then forget the deadline. It reports whether it excused the finding, and is false for findings of other kinds.
func (x FaultExcuser) ExcusesDeadline(f *typesv1.Finding) bool {
	return x.excusesDeadlineOf(x.Version, f)
}

// excusesDeadlineOf is ExcusesDeadline for a finding that the given version has made, perhaps before a migration.
func (x FaultExcuser) excusesDeadlineOf(version *SpecVersionState, f *typesv1.Finding) bool {
	if len(x.In.Missing) == 0 || !x.mayHaveMetDeadline(f) {
		return false
	}
	if r := x.Judge.replaying; r != nil && !r.faultsOnly {
		r.excusedDeadlines = append(r.excusedDeadlines, faultOf(f))
	}
	x.dropDeadline(f)
	x.excuse(f, possible.FoundBy(possible.OfFinding(f), version.Key.Version))
	return true
}

// excusesTimeout excuses the transition timeout after the step seq, which ran out at the time due, if a missing step may have come in time.
// It reports whether it did.
func (x FaultExcuser) excusesTimeout(seq uint64, due int64) bool {
	if len(x.In.Missing) == 0 {
		return false
	}
	t := x.In.History.At(seq).T
	if !x.mayHaveLeftState(seq, t.To, due) {
		return false
	}
	if x.In.Rules != nil && seq == x.In.Latest() {
		x.In.Rules.IdleDue = 0
	}
	x.excuse(&typesv1.Finding{Seq: seq, Action: t.Action, Key: []string{t.To}}, x.Version.possibleTimeout(&x.In.History, seq, t.To))
	return true
}

// excuseReopenedDeadlines ends each open deadline that the step seq would open a second time, if a missing step before it may have met the
// first one. The step then gets its own deadline, whether or not the timers have ended the first, so that a replay comes to the same
// result. If the first deadline has passed, it becomes a possible deviation. If not, there is no fault, and it is only recorded as
// unchecked.
func (x FaultExcuser) excuseReopenedDeadlines(seq uint64, req *StepRequest) {
	if len(x.In.Rules.GetDeadlines()) == 0 {
		return
	}
	st, earlier := x.In.History.At(seq), x
	earlier.In = new(*x.In)
	earlier.In.Missing = x.missingStepsBefore(seq, st)
	var running []*typesv1.Finding
	inTheWay := func(d *statev1.RuleDeadline, f *typesv1.Finding) bool {
		if !x.Version.RuleSet.OnlyOpens(f.Rule, st.T.Action) || !earlier.mayHaveMetDeadline(f) {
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

// mayHaveMetDeadline reports whether f is the finding of a deadline or a timeout that a missing step may have met, or that may never have
// applied, because a step is missing or its database has lost the commit. It is false for a withdrawn finding.
func (x FaultExcuser) mayHaveMetDeadline(f *typesv1.Finding) bool {
	if f.Deadline == nil || f.Withdrawn {
		return false
	}
	due := f.Deadline.AsTime().UnixNano()
	if f.Kind == rules.Timeout {
		return x.mayHaveLeftState(f.Seq, f.Key[0], due)
	}
	if x.In.History.Has(f.Seq) && x.explainsFinding(x.Version, f, f.Seq, nil) { // given the missing steps, the rule may not apply
		return true
	}
	if x.dependsOnUndoneStep(f.Seq) || x.wasMetBeforeRepeat(f) {
		return true
	}
	missing := x.In.Missing.By(due).After(min(due-int64(f.Within.AsDuration()), x.earliestTimeAfterOpener(f.Seq)))
	stillOpen := missing.After(x.EarliestTimeAfter(x.In.Latest())).Unnamed()
	return slices.ContainsFunc(x.Version.RuleSet.Expects(f.Rule), func(action string) bool {
		return stillOpen || missing.HasAction(action) || missing.Unnamed() && slices.Contains(x.In.Possible.GetActions(), action)
	})
}

// mayHaveLeftState reports whether missing steps, or steps whose commits a database has lost, could explain a timeout in the given state,
// to which the step seq has led: the instance may have made progress by the time due, or may never have been in that state.
func (x FaultExcuser) mayHaveLeftState(seq uint64, state string, due int64) bool {
	if x.dependsOnUndoneStep(seq) {
		return true
	}
	earlier := x.In.Missing.By(due)
	if x.Version.RuleSet.OwnsTimeout(nil, state) { // no step that keeps the state restarts its own timeout
		earlier = earlier.WithoutRepeats()
	}
	table := x.Version.versionForMissingSteps(x.In, earlier).Table()
	presentStay := state == x.In.State && (x.Judge.Entry.Level < feature.OwnDeadlines || x.In.staysSince(seq))
	if len(earlier) > 0 && len(x.In.Possible.GetStates()) > 0 && presentStay {
		return true
	}
	progresses := func(action string) bool {
		allowed := table.Enables(state, action) || !table.HasState(state) && table.HasAction(action)
		return allowed && !table.OnlyStays(action)
	}
	return slices.ContainsFunc(earlier.After(x.EarliestTimeAfter(seq)), func(m *statev1.MissingStep) bool {
		return len(m.Actions) == 0 || slices.ContainsFunc(m.Actions, progresses)
	})
}

// dependsOnUndoneStep reports whether the step seq is undone, because the user's database has lost its commit in a failover, or has
// followed an undone step before that failover was known. Perhaps no service ever reacts to such a step, so it is no proved fault if the
// deadlines that it has opened pass.
func (x FaultExcuser) dependsOnUndoneStep(seq uint64) bool {
	h := &x.In.History
	return slices.ContainsFunc(x.In.Missing.Undoing(), func(m *statev1.MissingStep) bool {
		if !h.Has(seq) {
			return slices.ContainsFunc(m.Undone.Commit.Steps, func(st *typesv1.UndoneStep) bool { return st.Seq <= seq && seq <= m.Seq })
		}
		at := h.At(seq).TimelineStep(seq, 0).NotAfter
		isNewRow := seq > m.Seq && (missingstep.Steps{m}).Undone(x.Version.ActionToRepeat(h.At(seq))) > 0
		return m.Undone.Since <= at && at <= m.Undone.Commit.Time.AsTime().UnixNano() && !isNewRow
	})
}

// wasMetBeforeRepeat reports whether the missed deadline f was in effect met in advance: the step that opened it repeats an earlier step
// whose commit the user's database has lost, and another service has already taken the expected step in answer to the earlier one. That
// service need not take it again.
func (x FaultExcuser) wasMetBeforeRepeat(f *typesv1.Finding) bool {
	h, expected := &x.In.History, x.Version.RuleSet.Expects(f.Rule)
	return h.Has(f.Seq) && slices.ContainsFunc(x.In.Missing.Undoing(), func(m *statev1.MissingStep) bool {
		action, entry := h.At(f.Seq).T.Action, missingstep.Steps{m}
		left, answered := entry.Undone(action)+entry.Undone(""), false
		for seq := h.Before(f.Seq); left > 0 && x.EarliestTimeAfter(seq) >= m.Undone.Since; seq = h.Before(seq) {
			taken := h.At(seq).T.Action
			answered = answered || slices.Contains(expected, taken) && entry.Undone(taken) == 0
			if taken == action && x.EarliestTimeAfter(seq) >= m.From {
				left--
			}
		}
		return left > 0 && answered
	})
}

// dropDeadline removes the deadline of the excused finding f from the rule state. It also takes the rule off the instance's set of rules
// with a missed deadline, unless the history has another missed deadline of that rule.
func (x FaultExcuser) dropDeadline(f *typesv1.Finding) {
	x.Version.RuleSet.Drop(x.In.Rules, f)
	if x.In.Rules != nil && !x.hasActiveFinding(rules.Overdue, f.Rule) {
		x.In.Rules.Late &^= 1 << uint(x.Version.RuleSet.Index(f.Rule))
	}
}

// hasActiveFinding reports whether the history has a finding of the given kind and rule that is not withdrawn. During a replay it looks
// only at the steps that the replay has reached.
func (x FaultExcuser) hasActiveFinding(kind typesv1.ReportKind, rule string) bool {
	h := &x.In.History
	active := func(f *typesv1.Finding) bool { return f.Kind == kind && f.Rule == rule && !f.Withdrawn }
	for seq := h.First; h.Has(seq); seq++ {
		if st := h.At(seq); st.RankOffset != unranked && slices.ContainsFunc(st.Findings.List(), active) {
			return true
		}
	}
	return false
}

// The methods below record an excused fault, as an unchecked finding and as a possible deviation.

// excuse records that a missing step could explain the finding f: as an unchecked finding in the history, and as the possible deviation d
// of the instance. It reads only the step, the action, the rule and the key of f.
func (x FaultExcuser) excuse(f *typesv1.Finding, d *possible.Deviation) {
	x.keepUnchecked(f)
	reason := x.In.Missing.Reason()
	isOfOrder := reason == missingstep.EqualTimes // that entry stands for no step
	x.In.OrderUnknown = x.In.OrderUnknown || isOfOrder
	x.addPossibleDeviation(d, reason, !isOfOrder)
}

// keepUnchecked stores in the history an unchecked finding for the step and the rule of f, which says that a missing step has kept Spex
// from checking them. It counts and reports nothing.
func (x FaultExcuser) keepUnchecked(f *typesv1.Finding) {
	in := x.In
	in.KeepFinding(&typesv1.Finding{
		Kind:   rules.Unchecked,
		Reason: rules.MissingStep,
		Text:   in.Missing.Reason(),
		Seq:    f.Seq,
		Action: f.Action,
		Rule:   f.Rule,
		Key:    f.Key,
	})
}

// addSuspectedRule gives the instance a possible deviation for the rule of the unchecked finding f, if that rule is among suspicions. These
// are the rules that the step has broken unless a step that Spex lacks, such as a missing one or one before an adoption, explains it.
func (x FaultExcuser) addSuspectedRule(f *typesv1.Finding, suspicions []rules.Suspicion) {
	i := slices.IndexFunc(suspicions, func(s rules.Suspicion) bool { return s.Rule == f.Rule })
	if i < 0 {
		return
	}
	broken := suspicions[i].Finding
	if broken == nil {
		broken = &typesv1.Finding{Kind: rules.Broken, Rule: f.Rule, Seq: f.Seq, Action: f.Action}
	}
	x.addPossibleDeviation(possible.OfFinding(broken), suspicions[i].Reason, false)
}

// addPossibleDeviation gives the instance the possible deviation d, with the reason why it is not proved, and counts and reports it unless
// this is a replay. Below feature.Possible, d is not stored. If the parameter excuses is set, the instance is also flagged as having a
// fault that a missing step has excused. It is not set for an unchecked rule or an unproved order.
func (x FaultExcuser) addPossibleDeviation(d *possible.Deviation, reason string, excuses bool) {
	in, before := x.In, x.In.PossibleDeviations()
	if x.Judge.Entry.Level >= feature.Possible {
		d.Reason = reason
		in.EditPossible().Deviations = before.With(x.Judge.possibleToStore(x.Version, d))
	}
	if excuses {
		in.EditPossible().Excused = true
	}
	if x.Judge.replaying == nil {
		x.Judge.countPossible(x.Key, in, before, in.PossibleDeviations())
	}
}

// The methods below tell which missing steps may have happened before or after a stored step.

// missingStepsBefore returns the missing steps that may have happened before the step st, whose sequence number is seq.
func (x FaultExcuser) missingStepsBefore(seq uint64, st *Step) missingstep.Steps {
	h, at := &x.In.History, st.TimelineStep(seq, 0).Time
	passed := func(m *statev1.MissingStep) bool { // without a time, m follows all steps that were stored before it
		return m.EventTime == 0 && h.Has(m.Seq) && at < h.At(m.Seq).Happened()
	}
	missing := x.In.Missing.Before(st.TimelineStep(seq, x.Version.TimeSettings.Tolerance))
	if !st.HasFlag(ArrivedLate) {
		return missing
	}
	return missing.Where(func(m *statev1.MissingStep) bool { return !passed(m) })
}

// EarliestTimeAfter returns the earliest time at which a missing step can have happened if it came after the stored step seq. That is the
// time of the stored step. It is math.MinInt64 for the beginning, which any step may follow, and for a step that has left the history. Of
// the excuser's fields, it needs only the instance.
func (x FaultExcuser) EarliestTimeAfter(seq uint64) int64 {
	if !x.In.History.Has(seq) || seq == 1 && !x.In.Adopted {
		return math.MinInt64
	}
	return x.In.History.At(seq).TimelineStep(seq, 0).NotAfter
}

// earliestTimeAfterOpener returns the time from which a missing step may have come after the step seq, which has opened a deadline. If that
// step has left the history, it returns math.MaxInt64, so that a minimum with another time ignores it.
func (x FaultExcuser) earliestTimeAfterOpener(seq uint64) int64 {
	if !x.In.History.Has(seq) {
		return math.MaxInt64
	}
	return x.EarliestTimeAfter(seq)
}

// FirstSeqAfterMissing returns the lowest sequence number among the steps of the history that may have happened after the missing step m.
// If there is none, it returns the number that the next step will get.
func (x FaultExcuser) FirstSeqAfterMissing(m *statev1.MissingStep) uint64 {
	h := &x.In.History
	first := max(h.First, 2)
	if m.EventTime == 0 && m.Version == nil { // m has no order evidence, so it follows the steps stored before it
		first = max(first, m.Seq+1)
	}
	for seq := first; h.Has(seq); seq++ {
		if len(missingstep.Steps{m}.Before(h.At(seq).TimelineStep(seq, x.Version.TimeSettings.Tolerance))) > 0 {
			return seq
		}
	}
	return x.In.Seq + 1
}

// The declarations below tell package rules which steps may be missing before the step that it checks.

// describeMissingSteps fills in the fields of st, a step that the rules are about to check, that say which earlier steps the rules have not
// seen: missing steps, and those before an adoption or a migration.
func (x FaultExcuser) describeMissingSteps(st *rules.Step) {
	in := x.In
	if x.Judge.Entry.Level < feature.Bounds {
		if len(in.Missing) > 0 && in.History.Has(st.Seq) {
			st.LegacyMissing = x.legacyMissingBefore(st.Seq)
		}
		return
	}
	st.Bounds, st.UnseenReason = true, in.unseenReason()
	if in.mayLackSteps() {
		st.MissingBefore = x.MissingBefore(st.Seq)
	}
}

// explainsFinding reports whether the missing steps before the stored step seq could explain f, a finding of a rule of the given version.
// If the parameter by is not nil, that particular missing step must have a part in the explanation.
func (x FaultExcuser) explainsFinding(version *SpecVersionState, f *typesv1.Finding, seq uint64, by *statev1.MissingStep) bool {
	if x.Judge.Entry.Level < feature.Bounds {
		return version.RuleSet.ExplainedLegacy(f, x.legacyMissingBefore(seq))
	}
	info, state := x.MissingBefore(seq), x.In.Rules
	if version != x.Version && rules.HasUnseen(state) { // the rule state is indexed by the rules of x.Version, and does not fit
		state = version.RuleSet.Unknown()
	}
	return version.RuleSet.Explained(f, state, info, info.missing.Where(func(m *statev1.MissingStep) bool { return by == nil || m == by }))
}

// missingStepsForRules tells the rules, while they check one step, about the steps that may be missing before it. It implements
// rules.MissingStepInfo.
type missingStepsForRules struct {
	excuser FaultExcuser
	// seq is the sequence number of the step that the rules check. The step is in the history, or is about to be added.
	seq     uint64
	missing missingstep.Steps
}

// MissingBefore returns what the rules need to know about the steps that may be missing before the step seq. If the history lacks that
// step, the result lists no missing step.
func (x FaultExcuser) MissingBefore(seq uint64) *missingStepsForRules {
	info := &missingStepsForRules{excuser: x, seq: seq}
	if len(x.In.Missing) > 0 && x.In.History.Has(seq) {
		info.missing = x.missingStepsBefore(seq, x.In.History.At(seq))
	}
	return info
}

// Missing returns the missing steps that may have happened before the step that the rules are checking.
func (b *missingStepsForRules) Missing() missingstep.Steps { return b.missing }

// MayHave reports whether a missing step whose action is unknown may have had the given action.
func (b *missingStepsForRules) MayHave(action string) bool {
	return slices.Contains(b.excuser.In.Possible.GetActions(), action)
}

// OtherStates returns the states in which the step that the rules are checking may have ended because of missing steps, besides its stored
// state.
func (b *missingStepsForRules) OtherStates() []string {
	if !b.excuser.In.History.Has(b.seq) {
		return nil
	}
	return b.excuser.In.History.At(b.seq).Extra.GetOtherStates()
}

// Since returns the earliest time at which a missing step can have happened if it came after the stored step seq, or math.MinInt64 if that
// is unknown.
func (b *missingStepsForRules) Since(seq uint64) int64 { return b.excuser.EarliestTimeAfter(seq) }

// Earlier yields up to limit stored steps that happened before the step that the rules are checking, the latest first. A step from before a
// migration is flagged as having no known rank, since its version may not have heard of all actions.
func (b *missingStepsForRules) Earlier(limit int) iter.Seq[*rules.Step] {
	return func(yield func(*rules.Step) bool) {
		in := b.excuser.In
		seq := in.Latest()
		if in.History.Has(b.seq) {
			seq = in.History.Before(b.seq)
		}
		for n := 0; n < limit && in.History.Has(seq); seq, n = in.History.Before(seq), n+1 {
			kept := in.History.At(seq)
			st := b.excuser.Judge.baseRuleStep(b.excuser.Version, in, seq, &StepRequest{StepPayload: kept.StepPayload, Arrived: kept.arrived()})
			st.Unranked = st.Unranked || seq <= in.Migrated
			if !yield(&st) {
				return
			}
		}
	}
}

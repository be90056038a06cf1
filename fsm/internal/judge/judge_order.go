package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/refusal"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Revise judges a draft of an instance, in which the steps from a place on may have other places. It returns nil if it cannot.
func (j *Judge) Revise(rec *InstanceRecord, version *SpecVersionState, draft *Instance, rank uint64) *HistoryRevision {
	if j.Entry.Level < feature.Search {
		return j.legacyRevise(rec, version, draft, rank)
	}
	return j.search(rec, version, draft, revisionCause{rank: rank, ofEvidence: true}, rank)
}

// An ReorderCause is why the steps of an instance may need another order, although none has come late.
type ReorderCause struct {
	// Faulty is set if the last step is at fault, and doubted if the instance had left the order by time or was overdue before it.
	Faulty, OrderWasUnproved bool
	// OfTimer and OfPause are those of prompt.
	OfTimer, OfPause bool
}

// SearchIfUnproved returns a revision of an instance as it is, or nil if all its faults are proved. Most are, and that takes no replay.
func (j *Judge) SearchIfUnproved(rec *InstanceRecord, version *SpecVersionState, why ReorderCause) *HistoryRevision {
	in := rec.Live
	c := revisionCause{rank: in.Seq, ofTimer: why.OfTimer, ofPause: why.OfPause}
	first := in.Seq
	if c.isOfStep() {
		c.rank = in.FirstRankFrom(in.firstThatMayBeMet())
	} else if c.ofPause {
		first -= min(in.Seq, MaxPassed)
	}
	mayMeet := c.rank < in.History.Rank(in.Seq)
	if !mayMeet && !c.ofPause && !version.hasRecentFault(in) {
		return nil
	}
	open := newFaultScreen(j, version, in, in, c, first).openFaults(nil)
	if len(open) == 0 && !mayMeet && !version.hasFaultyTransaction(in) {
		return nil
	}
	from := min(c.rank, in.firstRankOfTransaction())
	for _, f := range open {
		from = min(from, in.History.Rank(f.seq))
	}
	draft := *in
	return j.search(rec, version, &draft, c, from)
}

// search is revise from feature.Search on. It judges at least the steps from a place on again.
func (j *Judge) search(rec *InstanceRecord, version *SpecVersionState, draft *Instance, c revisionCause, from uint64) *HistoryRevision {
	x := searchPlanner{judge: j, rec: rec, version: version, draft: draft, revisionCause: c, bases: draft.savedStatesForSearch(c.rank, from), budget: draft.searchBudget(c, j.Entry.Now)}
	a := x.lookNear(from)
	if a == nil {
		return nil
	}
	if a.best.refused != nil {
		return a.refusal()
	}
	a = x.lookBeforeRivals(a)
	a = x.lookFar(a)
	return a.conclude(c, x.paid)
}

// BeginAgain returns the revision in which an instance has a beginning that arrived after its first step. That replaces a first step
// that was guessed, and is the twin of any other. BeginAgain returns nil if it is the beginning of another instance.
func (j *Judge) BeginAgain(rec *InstanceRecord, version *SpecVersionState, begin Step, meta rules.Data) *HistoryRevision {
	in := rec.Live
	if !in.History.Has(1) || begin.Happened() == 0 {
		return nil
	}
	draft, first := *in, *in.History.At(1)
	tolerance, apart := version.AgeLimits.Tolerance, begin.Happened()-cmp.Or(first.Happened(), first.Time)
	switch {
	case first.HasFlag(GuessedBeginning) && !first.HasFlag(ReplayBarrier) && apart <= tolerance:
		begin.Time, begin.Flags = first.Time, begin.Flags&(OfSource|HasVersion|GuessedBeginning)|Movable|NewestSoFar|ArrivedLate
		draft.History.Set(1, begin)
		draft.Adopted, draft.Saved = false, nil
		if first.Kind == StepAdopted && first.HasFlag(NamedState) { // the record that has adopted the instance needs a step of its own now
			first.Kind, first.Flags = StepInferred, first.Flags&^(GuessedBeginning|NewestSoFar)|Movable
			first.Findings, first.TimedOut = nil, false
			if first.Extra.GetHeldNanos() != j.Entry.Now-first.arrived() {
				first.EditExtra().HeldNanos = j.Entry.Now - first.arrived()
			}
			first.Time = j.Entry.Now
			draft.AddUnjudged(first, draft.History.Len()+1)
		}
	case first.Passable() && !first.HasFlag(ReportedTwice) && first.HasFlag(OfSource) != begin.HasFlag(OfSource) && first.T.To == begin.T.To && max(apart, -apart) <= tolerance:
		first.Data = j.WithFields(first.Data, begin.Data)
		first.Stamp = first.Stamp.Or(begin.Stamp)
		first.Flags |= ReportedTwice | MixedReporters
		draft.History.Set(1, first)
	default:
		return nil
	}
	draft.Meta = j.WithFields(meta, in.Meta)
	if revision := j.Revise(rec, version, &draft, 1); revision != nil && revision.Refused == nil {
		return revision
	}
	return nil
}

// HeedsOrder reports whether the entry looks at when the steps of a specification happened.
func (j *Judge) HeedsOrder(version *SpecVersionState) bool {
	return j.Entry.Level >= feature.Order && !j.KeepsArrivalOrder && !version.Definition.GetArrivalOrder()
}

// ReordersSteps reports whether late steps of an instance can take their place.
func (j *Judge) ReordersSteps(version *SpecVersionState, in *Instance) bool {
	return j.HeedsOrder(version) && j.LooksUp(version) && !in.Rules.GetEventClock()
}

// A record may arrive after its source has gone beyond it. This file decides whether it still goes the way of a step.

// InsertsLateSteps reports whether findInsertionPoint decides about a request that is late.
func (j *Judge) InsertsLateSteps(rec *InstanceRecord, c *statev1.Step) bool {
	in := rec.Instance()
	return in != nil && j.ReordersSteps(j.Spec(in.Spec), in) && MayMove(c)
}

func (j *Judge) OrderTolerance(version *SpecVersionState, in *Instance) orderTolerance {
	level := j.Entry.Level
	exact := level >= feature.ExactTimes && version.Definition.GetExactTimes()
	c := orderTolerance{exact: exact, exactSince: in.ExactSince, sourcesApart: level >= feature.SourcesApart}
	if level >= feature.OutboxesWait {
		c.skew = version.AgeLimits.Tolerance
	}
	return c
}

// mayBeExcused reports whether a late step may still withdraw the findings of a step, although a learned model cannot move it.
func (j *Judge) mayBeExcused(version *SpecVersionState, in *Instance, st *Step) bool {
	live := st.EventTime != 0 && !in.Rules.GetEventClock()
	return live && j.Entry.Level >= feature.MissingSteps && j.HeedsOrder(version) && !j.LooksUp(version)
}

// FitsAtEnd reports whether a step that cannot take its place is no deviation after the latest step, or is one in any order.
func (j *Judge) FitsAtEnd(version *SpecVersionState, in *Instance, plan PlannedStep, req *StepRequest, near bool) bool {
	t, table := plan.T, j.VersionForRequest(version, in, req).Table()
	if t.Action == spec.Internal && !j.LooksUp(version) {
		return true
	}
	if plan.Kind == StepReported && t.Action != spec.Internal && !table.HasAction(t.Action) {
		return true
	}
	_, forbidden := table.Find(t)
	learns := near && j.Learns(version) && !j.LooksUp(version)
	if forbidden != "" && version.findTransition(t) == nil && !learns {
		return false
	}
	if !version.RuleSet.Concerns(in.Rules, t.Action, t.To) {
		return true
	}
	st := j.TimesOf(req)
	st.Seq, st.From, st.Action, st.To, st.Data, st.Meta = in.Seq+1, t.From, t.Action, t.To, req.Data, in.Meta
	st.ID = in.ID
	st.HeedsLeftOut = j.Entry.Level >= feature.LeftOut
	FaultExcuser{Judge: j, Version: version, In: in}.describeMissingSteps(&st)
	found := version.RuleSet.Check(rules.Clone(in.Rules), &st).Findings
	return !slices.ContainsFunc(found, func(f *typesv1.Finding) bool { return f.Kind == rules.Broken })
}

// AskedStep returns a step that has only what its request says; see Step.asked.
func (j *Judge) AskedStep(version *SpecVersionState, in *Instance, c *statev1.Step, req *StepRequest) Step {
	t := j.askedBy(j.VersionForRequest(version, in, req), in.State, c)
	t.From = c.GetObservation().GetFromState()
	st := Step{T: &t, Time: j.Entry.Now, StepInput: req.StepInput, OrderEvidence: req.OrderEvidence}
	st.SetFlag(NamedState, t.To != "")
	if t.Action == "" {
		st.Kind = StepInferred
	}
	return st
}

// MergeSameEvent returns the one step for a stored step and its new twin. seq is that of their instance.
func (j *Judge) MergeSameEvent(stored, next *Step, seq uint64) Step {
	record, reported := stored, next
	if next.HasFlag(OfSource) {
		record, reported = next, stored
	}
	r, t := record.asked(), reported.asked()
	st := *stored
	st.T, st.Kind = &model.Transition{From: cmp.Or(r.From, t.From), Action: t.Action, To: cmp.Or(r.To, t.To)}, StepReported
	st.EventTime, st.Data = cmp.Or(record.EventTime, reported.EventTime), j.WithFields(record.Data, reported.Data)
	st.Stamp = reported.Stamp.Or(record.Stamp)
	st.Source, st.Database = record.Source, record.Database
	st.Flags = stored.Flags&ArrivedLate | record.Flags&HasVersion | Movable | OfSource | MixedReporters | ReportedTwice
	st.SetFlag(namedFrom, st.T.From != "")
	st.SetFlag(NamedState, st.T.To != "")
	extra := st.EditExtra()
	extra.CommitTime, extra.Major, extra.Minor = record.Extra.GetCommitTime(), record.Extra.GetMajor(), record.Extra.GetMinor()
	extra.DoubtMillis = record.Extra.GetDoubtMillis()
	extra.Causes = slices.Concat(stored.Extra.GetCauses(), next.Extra.GetCauses())
	if record == next {
		extra.JoinedAfter = seq
	}
	return st
}

// WithFields returns data with those fields of more that it lacks.
func (j *Judge) WithFields(data, more rules.Data) rules.Data {
	if more == "" || data == "" {
		return data + more
	}
	fields := more.Map()
	for name, text := range data.All() {
		fields[name] = text
	}
	if j.Entry.Level < feature.LeftOut {
		return rules.DataOf(fields)
	}
	return rules.DataOf(fields).WithLeftOut(more)
}

// saveIfDue saves the state of an instance before a movable step is added, if no earlier state would do, or if the last one is far back.
func (j *Judge) saveIfDue(version *SpecVersionState, in *Instance) {
	switch {
	case !in.savingIsDue(in.Seq, version.savedApart()):
	case j.Entry.Level < feature.Overlap:
		in.saveState(in.Seq, in.legacyKeptStates(in.Seq))
	default:
		in.saveState(in.Seq, in.keptStatesAt(version, in.Seq))
	}
}

// replayAsItIs replays an instance in the order that it has. The replay saves no states.
func (j *Judge) replayAsItIs(rec *InstanceRecord, version *SpecVersionState, base *statev1.SavedState) *replayResult {
	x := newReplayer(j, rec, version, rec.Live, base, rec.Live.requestsAfter(base, j.Entry.Level))
	for i := 0; i < len(x.requests) && x.refused == nil; i++ {
		x.take(&x.requests[i])
	}
	return x.replayResult
}

// replayAdopted is the replay of an adopted instance as it is, from its first step on. It returns nil if there is none.
func (j *Judge) replayAdopted(rec *InstanceRecord, version *SpecVersionState) *replayResult {
	was := rec.Live
	r := &replayResult{rec: rec.Copy()}
	if was.Seq > 1 {
		if len(was.Saved) == 0 || was.Saved[0].Seq != 1 {
			return nil
		}
		r = j.replayAsItIs(rec, version, was.Saved[0])
	}
	for _, f := range was.History.At(1).Findings.List() {
		if f.Kind == rules.Unchecked || was.Seq == 1 && !f.Withdrawn {
			r.findings = append(r.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
		}
	}
	if was.Seq > 1 { // the replay has begun after these had passed
		for _, f := range version.RuleSet.Reported(was.Saved[0].Rules) {
			r.findings = append(r.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
		}
	}
	return r
}

// planAgain is PlanSteps for the request of a step in a history.
func (j *Judge) planAgain(steps []PlannedStep, key machine.Key, version *SpecVersionState, state string, st *Step) ([]PlannedStep, *refusal.Error) {
	if state == "" {
		return append(steps, PlannedStep{T: *st.T}), nil
	}
	t := st.asked()
	t.From = cmp.Or(t.From, state)
	if t.To == "" && st.T.To != "" { // a target that was once the only one stays, if it is one of several now
		if targets := j.targets(version, t.From, t.Action); len(targets) > 1 && slices.Contains(targets, st.T.To) {
			t.To = st.T.To
		}
	}
	return j.planTransition(steps, key, version, state, t)
}

// judgeAgain judges the step seq of a replay at a place.
func (j *Judge) judgeAgain(rec *InstanceRecord, version *SpecVersionState, seq, rank uint64, kept *Step, plan PlannedStep) {
	in := rec.Live
	req := StepRequest{
		replayedSeq: seq, rankOffset: int16(rank - seq), StepKind: plan.Kind, Admitted: true, StepInput: kept.StepInput, OrderEvidence: kept.OrderEvidence,
		Arrived: kept.arrived(), Sourced: kept.HasFlag(OfSource), Missing: kept.Extra.GetMissingCauses(), Causes: kept.Extra.GetCauses(),
	}
	req.Cause = in.History.LatestOf(req.Causes)
	j.Entry.Now = kept.Time
	_ = j.JudgeStep(rec, version, plan.T, req) // a look-up refuses nothing
	st := in.History.At(seq)
	stillIdles := kept.MissedTransitionTimeout() && kept.T.To == st.T.To // the next step withdraws it if it was in time
	if stillIdles && !(FaultExcuser{j, version, rec.Key, in}).leavesTimeoutUndecided(seq) {
		st.TimedOut, in.TimedOut = true, seq
	}
}

// expireLike lets those open deadlines of a replay pass that were reported.
func (j *Judge) expireLike(r *replayResult, version *SpecVersionState, reported func(*statev1.RuleDeadline, *typesv1.Finding) bool) {
	if in := r.rec.Live; r.refused == nil && len(in.Rules.GetDeadlines()) > 0 {
		j.replaying = r
		j.ApplyRuleResult(version, r.rec.Key, in, version.RuleSet.ExpireIf(in.Rules, reported))
		j.replaying = nil
	}
}

// onlyFaultsMatter reports whether only the faults of the present step matter.
func (j *Judge) onlyFaultsMatter() bool { return j.replaying != nil && j.replaying.probes }

// wasSetBack reports whether a restore may have changed the time of a step since it was judged.
func (j *Judge) wasSetBack(in *Instance, seq uint64) bool {
	if j.Entry.Level < feature.ReplayAfterReset || j.LastRestore.State.GetSetBackFrom() == 0 {
		return false
	}
	return in.History.Has(seq) && in.History.At(seq).Time <= j.LastRestore.Ended
}

// judgedOccurrence is OccurrenceAt with the transition that the verdict is about.
func (j *Judge) judgedOccurrence(version *SpecVersionState, key machine.Key, in *Instance, seq uint64) DeviatingStep {
	o := j.OccurrenceAt(version, key, in, seq)
	if o.Judgement.GetCauseSeq() != 0 {
		o.T = version.ledFrom(o.Judgement.GetCauseState(), o.T)
	}
	return o
}

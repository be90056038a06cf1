package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Revise judges a changed history, and returns the result as a revision. draft is a copy of the instance with the change, such as a late
// step, and rank is the lowest rank that the change touches. Revise replays the steps from there on, and searches for their best order. rec
// has the instance as it is stored, and is not changed. The result is nil if the steps cannot be judged again, as when no saved state is
// near enough.
func (j *Judge) Revise(rec *InstanceRecord, version *SpecVersionState, draft *Instance, rank uint64) *HistoryRevision {
	if j.Entry.Level < feature.Search {
		return j.legacyRevise(rec, version, draft, rank)
	}
	return j.runSearch(rec, version, draft, revisionTrigger{rank: rank, byEvidence: true}, rank)
}

// reviseFrom is Revise for a change that is given up if a step is refused: the result is nil then too.
func (j *Judge) reviseFrom(rank uint64, rec *InstanceRecord, version *SpecVersionState, draft *Instance) *HistoryRevision {
	if revision := j.Revise(rec, version, draft, rank); revision != nil && revision.Refused == nil {
		return revision
	}
	return nil
}

// An OrderSearchTrigger says what has caused the shard to look for another order of an instance's steps, although no step has come late.
// Unless ByTimer or ByPause is set, a step has just been added in order.
type OrderSearchTrigger struct {
	// Faulty is set if the step that was just added has a fault. OrderWasUnproved is set if, before that step, the instance was overdue or
	// the order of its steps was unknown. Only the search for another order below feature.Search reads these two.
	Faulty, OrderWasUnproved bool
	// ByTimer is set if a deadline or a timeout has just passed. ByPause is set if no step has come for a while, and an earlier search for
	// another order has given up about a fault of the instance.
	ByTimer, ByPause bool
}

// SearchIfUnproved looks for another order of an instance's stored steps that avoids a recent fault, and returns the result as a revision.
// It returns nil if the faults are proved, which means that no order that fits the evidence avoids them, or if the steps cannot be judged
// again. Most faults are proved, and finding that out takes no replay. The parameter why says what has prompted the call.
func (j *Judge) SearchIfUnproved(rec *InstanceRecord, version *SpecVersionState, why OrderSearchTrigger) *HistoryRevision {
	in := rec.Live
	c := revisionTrigger{rank: in.Seq, byTimer: why.ByTimer, byPause: why.ByPause}
	first := in.Seq
	if c.byStep() {
		c.rank = in.FirstRankFrom(in.firstWithMeetableDeadline())
	} else if c.byPause {
		first -= min(in.Seq, MaxReplayedInBurst)
	}
	mayMeet := c.rank < in.History.Rank(in.Seq)
	if !mayMeet && !c.byPause && !version.hasRecentFault(in) {
		return nil
	}
	open := newOpenFaultFinder(j, version, in, in, c, first).openFaults(nil)
	if len(open) == 0 && !mayMeet && !version.hasFaultyTransaction(in) {
		return nil
	}
	from := min(c.rank, in.firstRankOfTransaction())
	for _, f := range open {
		from = min(from, in.History.Rank(f.seq))
	}
	draft := *in
	return j.runSearch(rec, version, &draft, c, from)
}

// runSearch finds the best order of a draft's steps, and returns it as a revision, or nil if the steps cannot be judged again. It makes up
// to three attempts, which begin ever further back in the history. The parameter from is a rank: at least the steps from there on are
// judged again. runSearch serves the feature levels from feature.Search on.
func (j *Judge) runSearch(rec *InstanceRecord, version *SpecVersionState, draft *Instance, c revisionTrigger, from uint64) *HistoryRevision {
	planner := orderSearchPlanner{
		judge:           j,
		rec:             rec,
		version:         version,
		draft:           draft,
		revisionTrigger: c,
		bases:           draft.savedStatesForSearch(c.rank, from),
		budget:          draft.searchBudget(c, j.Entry.Now),
	}
	a := planner.attemptNear(from)
	if a == nil {
		return nil
	}
	if a.best.refused != nil {
		return a.refusedRevision()
	}
	a = planner.attemptBeforeRaces(a)
	a = planner.attemptFar(a)
	return a.conclude(c, planner.paidWork)
}

// UsesOrderEvidence reports whether the judge looks at when the steps of a version happened. Otherwise it takes them in the order of
// arrival.
func (j *Judge) UsesOrderEvidence(version *SpecVersionState) bool {
	return j.Entry.Level >= feature.Order && !j.KeepsArrivalOrder && !version.Definition.GetArrivalOrder()
}

// ReordersSteps reports whether a late step of the instance can be ranked before stored steps. For that, the version must heed when steps
// happened, and be judged by look-ups in the specification and not by a learned model. The instance must not be on an event clock.
func (j *Judge) ReordersSteps(version *SpecVersionState, in *Instance) bool {
	return j.UsesOrderEvidence(version) && j.LooksUp(version) && !in.Rules.GetEventClock()
}

// InsertsLateSteps reports whether the step of the command c would be inserted at its true rank in the history if it is late. If so, the
// shard takes a source's record like any other step, even if it has already read later records of that source. rec may be nil.
func (j *Judge) InsertsLateSteps(rec *InstanceRecord, c *statev1.Step) bool {
	in := rec.Instance()
	return in != nil && j.ReordersSteps(j.Spec(in.Spec), in) && MayMove(c)
}

// CloseStepCriteria returns the settings that decide whether the times of two steps of the instance prove their order.
func (j *Judge) CloseStepCriteria(version *SpecVersionState, in *Instance) closeStepCriteria {
	level := j.Entry.Level
	exact := level >= feature.ExactTimes && version.Definition.GetExactTimes()
	c := closeStepCriteria{exact: exact, exactSince: in.ExactSince, sourcesApart: level >= feature.SourcesApart}
	c.threads, c.doubtsFuture = level >= feature.Threads, level >= feature.FutureTimes
	if level >= feature.OutboxesWait {
		c.skew = version.TimeSettings.Tolerance
	}
	return c
}

// FitsAtEnd reports whether a late step that cannot get its true rank may be judged at the end of the history without a false finding:
// either it is no deviation there, or it is a deviation in any order. The parameter plan has the step's transition. The parameter near is
// set if the step is late by no more than the tolerance; a learning model may then learn the transition.
func (j *Judge) FitsAtEnd(version *SpecVersionState, in *Instance, plan StepFromObservation, req *StepRequest, near bool) bool {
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

// RequestedStep returns the command c as an unjudged step that has only what its sender has said. A state or an action that c leaves out,
// and that Spex would have to derive, is empty.
func (j *Judge) RequestedStep(version *SpecVersionState, in *Instance, c *statev1.Step, req *StepRequest) Step {
	t := j.requestedTransition(j.VersionForRequest(version, in, req), in.State, c)
	t.From = c.GetObservation().GetFromState()
	st := Step{T: &t, Time: j.Entry.Now, StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence}
	st.SetFlag(NamedState, t.To != "")
	if t.Action == "" {
		st.Kind = StepInferred
	}
	return st
}

// MergeSameEvent merges two steps that tell of the same event, one from a program and one from a source, and returns the step that replaces
// both. stored is in the history, and next has just arrived. The program's step supplies the action, and the source's step the order
// evidence, unless it is a line of a log that only its time orders. seq is the highest sequence number of the instance so far.
func (j *Judge) MergeSameEvent(stored, next *Step, seq uint64) Step {
	record, reported := stored, next
	if next.HasFlag(FromSource) {
		record, reported = next, stored
	}
	witness := record
	if record.IsLoggedAction() && record.Source == 0 && reported.EventTime != 0 {
		witness = reported
	}
	r, t := record.requestedTransition(), reported.requestedTransition()
	st := *stored
	st.T, st.Kind = &model.Transition{From: cmp.Or(r.From, t.From), Action: t.Action, To: cmp.Or(r.To, t.To)}, StepReported
	st.EventTime, st.Data = cmp.Or(witness.EventTime, reported.EventTime), j.MergeData(record.Data, reported.Data)
	st.Stamp = reported.Stamp.Or(record.Stamp)
	st.Source, st.Database = witness.Source, witness.Database
	st.Flags = stored.Flags&ArrivedLate | witness.Flags&(HasVersion|FromSource) | Movable | MixedReporters | ReportedTwice
	st.SetFlag(namedOldState, st.T.From != "")
	st.SetFlag(NamedState, st.T.To != "")
	extra := st.EditExtra()
	extra.CommitTime, extra.Major, extra.Minor = witness.Extra.GetCommitTime(), witness.Extra.GetMajor(), witness.Extra.GetMinor()
	extra.DoubtMillis, extra.LogPlace = witness.Extra.GetDoubtMillis(), witness.Extra.GetLogPlace()
	extra.Causes = slices.Concat(stored.Extra.GetCauses(), next.Extra.GetCauses())
	if witness == next {
		extra.JoinedAfter = seq
	}
	return st
}

// MergeData merges two sets of a step's fields, the parameters data and more. If both have a field, the value in data wins.
func (j *Judge) MergeData(data, more rules.Data) rules.Data {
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

// saveIfDue adds a saved state to an instance, so that a later replay can begin there. It is called before a step is added that may have to
// be judged again. It saves only if a replay of that step could begin at no earlier saved state, or the last one is many steps back.
func (j *Judge) saveIfDue(version *SpecVersionState, in *Instance) {
	switch {
	case !in.savingIsDue(in.Seq, version.savedStateInterval()):
	case j.Entry.Level < feature.Overlap:
		in.saveState(in.Seq, in.legacyKeptStates(in.Seq))
	default:
		in.saveState(in.Seq, in.keptStatesAt(version, in.Seq))
	}
}

// replayAsStored replays the stored steps of an instance after the saved state base, in the order that they have. The result shows what the
// judge has counted for them. The replay saves no states.
func (j *Judge) replayAsStored(rec *InstanceRecord, version *SpecVersionState, base *statev1.SavedState) *replayResult {
	r := newReplayer(j, rec, version, rec.Live, base, rec.Live.requestsAfter(base, j.Entry.Level))
	dropped := r.droppedDeadlines()
	for i := 0; i < len(r.requests) && r.refused == nil; i++ {
		r.takeAsStored(&r.requests[i], dropped)
	}
	return r.replayResult
}

// replayAdopted returns what the judge has counted for all steps of an adopted instance, in the form of a replay's result. An adoption
// cannot be judged again, so its findings come from the history, and only the steps after it are replayed. The result is nil if there are
// such steps, but no saved state right after the adoption.
func (j *Judge) replayAdopted(rec *InstanceRecord, version *SpecVersionState) *replayResult {
	was := rec.Live
	r := &replayResult{rec: rec.Copy()}
	if was.Seq > 1 {
		if len(was.Saved) == 0 || was.Saved[0].Seq != 1 {
			return nil
		}
		r = j.replayAsStored(rec, version, was.Saved[0])
	}
	for _, f := range was.History.At(1).Findings.List() {
		if f.Kind == rules.Unchecked || was.Seq == 1 && !f.Withdrawn {
			r.findings = append(r.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
		}
	}
	if was.Seq > 1 { // add the deadlines that were missed before the first replayed step
		for _, f := range version.RuleSet.Reported(was.Saved[0].Rules) {
			r.findings = append(r.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
		}
	}
	return r
}

// planAgain derives anew, for a replay, which steps the request behind the stored step st leads to if it finds the instance in the given
// state. It appends them to the list steps: an implied step, the request's own step, both or neither. state is empty for the beginning.
func (j *Judge) planAgain(
	steps []StepFromObservation, key machine.Key, version *SpecVersionState, state string, st *Step,
) ([]StepFromObservation, *refusal.Error) {
	if state == "" {
		return append(steps, StepFromObservation{T: *st.T}), nil
	}
	t := st.requestedTransition()
	t.From = cmp.Or(t.From, state)
	if t.To == "" && st.T.To != "" && slices.Contains(j.targets(version, t.From, t.Action), st.T.To) {
		t.To = st.T.To
	}
	return j.planTransition(steps, key, version, state, t)
}

// judgeAgain judges the stored step seq at a rank, as part of a replay. The parameter stored is the step as the history had it, and the
// parameter plan has its transition at the new rank. judgeAgain sets the judge's present time (Entry.Now) to when the step was stored, and
// the caller must set it back.
func (j *Judge) judgeAgain(rec *InstanceRecord, version *SpecVersionState, seq, rank uint64, stored *Step, plan StepFromObservation) {
	in := rec.Live
	req := StepRequest{
		replayedSeq: seq, rankOffset: int16(rank - seq), StepKind: plan.Kind, Admitted: true, StepPayload: stored.StepPayload, OrderEvidence: stored.OrderEvidence,
		Arrived: stored.arrived(), Sourced: stored.HasFlag(FromSource), MissingCauses: stored.Extra.GetMissingCauses(), Causes: stored.Extra.GetCauses(),
	}
	req.Cause, req.FromLog, req.unmoved = in.History.LatestOf(req.Causes), stored.isExported(), plan.unmoved
	j.Entry.Now = stored.Time
	_ = j.JudgeStep(rec, version, plan.T, req) // never fails, since req.Admitted is set
	st := in.History.At(seq)
	stillTimedOut := stored.MissedTransitionTimeout() && stored.T.To == st.T.To // the next step withdraws the timeout if it came in time
	if stillTimedOut && !(FaultExcuser{j, version, rec.Key, in}).leavesTimeoutUndecided(seq) {
		st.TimedOut, in.TimedOut = true, seq
	}
}

// expireInReplay lets deadlines pass in the replay r, and adds their findings to r. The callback reported picks the open deadlines that the
// timers have reported as missed. A replay cannot tell by itself which deadlines have passed, since only the timers know the watermarks.
func (j *Judge) expireInReplay(r *replayResult, version *SpecVersionState, reported func(*statev1.RuleDeadline, *typesv1.Finding) bool) {
	if in := r.rec.Live; r.refused == nil && len(in.Rules.GetDeadlines()) > 0 {
		j.replaying = r
		j.ApplyRuleResult(version, r.rec.Key, in, version.RuleSet.ExpireIf(in.Rules, reported))
		j.replaying = nil
	}
}

// onlyFaultsMatter reports whether the present step is judged in a replay that only tries out an order of the steps, to see which faults it
// has. The judge may then skip all work that decides no fault.
func (j *Judge) onlyFaultsMatter() bool { return j.replaying != nil && j.replaying.faultsOnly }

// timeWasSetBack reports whether the stored time of the step seq may be earlier than the time at which it was judged, because a restore
// from a backup has since set the cluster's clock back.
func (j *Judge) timeWasSetBack(in *Instance, seq uint64) bool {
	if j.Entry.Level < feature.ReplayAfterReset || j.LastRestore.State.GetSetBackFrom() == 0 {
		return false
	}
	return in.History.Has(seq) && in.History.At(seq).Time <= j.LastRestore.Ended
}

// A record that only repeats the state of its instance is no step, until a late record goes before it. If a job's records say running,
// queued and running, and the second arrives last, then the third is its second start.

// maxRepeats is how many records that have only repeated its state a step remembers. The oldest go first, and the time forgottenRepeats
// stands for them.
const maxRepeats, forgottenRepeats = 8, 0

// NoteRepeat makes the step seq remember that the request req, which came after it, has only repeated its state. It reports whether it has
// changed the instance. It does nothing unless times alone order the request. The thread that took the step is believed to repeat it.
func (j *Judge) NoteRepeat(in *Instance, seq uint64, req *StepRequest) bool {
	byTime := req.HasFlag(Movable) && req.Source == 0 && req.Database == 0
	if !byTime || j.Entry.Level < feature.RepeatedStates || !in.History.Has(seq) {
		return false
	}
	st := *in.History.At(seq)
	if !req.HasFlag(FromSource) && st.Stamp.SameThread(req.Stamp) {
		return false
	}
	times, at := st.Extra.GetRepeatedAt(), cmp.Or(req.EventTime, req.DatedAt)
	i, known := slices.BinarySearch(times, at)
	known = known || i == 1 && times[0] == forgottenRepeats
	if known || at < j.earliestRepeatAfter(st.Happened()) || at > max(req.Arrived, req.DatedAt) {
		return false
	}
	times = slices.Insert(slices.Clone(times), i, at)
	kept := times[max(0, len(times)-maxRepeats):]
	if len(times) > maxRepeats && j.Entry.Level >= feature.ForgottenRepeats {
		kept = append([]int64{forgottenRepeats}, kept...)
	}
	st.EditExtra().RepeatedAt = kept
	in.History.Set(seq, st)
	return true
}

// ReviseRepeat returns a revision that adds a record to the history which had only repeated a state, and may have happened after the time
// at. c is the new step of that time, or nil. sourced tells whether the records are from a source. The result is nil if there is no such
// record, c cannot change that state, or the history cannot be judged again.
func (j *Judge) ReviseRepeat(rec *InstanceRecord, version *SpecVersionState, at int64, c *statev1.Step, sourced bool) *HistoryRevision {
	in := rec.Live
	seq, i := j.interruptedRepeat(version, in, at, c)
	if seq == 0 {
		return nil
	}
	j.saveIfDue(version, in)
	draft, before := *in, *in.History.At(seq)
	times := before.Extra.GetRepeatedAt()
	repeat := Step{T: &model.Transition{To: before.T.To}, Kind: StepInferred, Time: j.Entry.Now}
	repeat.EventTime, repeat.Flags = times[i], Movable|NamedState
	repeat.SetFlag(FromSource, sourced)
	if i+1 < len(times) {
		repeat.EditExtra().RepeatedAt = times[i+1:]
	}
	before.EditExtra().RepeatedAt = times[:i]
	draft.History.Set(seq, before)
	draft.AddUnjudged(repeat, HistoryLimit(version.Definition))
	return j.reviseFrom(in.History.Rank(seq)+1, rec, version, &draft)
}

// IsAmongForgottenRepeats reports whether c, a new step of the time at, may change a state that records have repeated since, which the
// instance has forgotten. Nothing then tells when the instance came back to that state.
func (j *Judge) IsAmongForgottenRepeats(version *SpecVersionState, in *Instance, at int64, c *statev1.Step) bool {
	seq, i := j.interruptedRepeat(version, in, at, c)
	if i != 1 {
		return false
	}
	times := in.History.At(seq).Extra.GetRepeatedAt()
	return times[0] == forgottenRepeats && at < times[1]
}

// earliestRepeatAfter returns the earliest time of a repeat that may have happened after a step of the time at.
func (j *Judge) earliestRepeatAfter(at int64) int64 {
	if j.Entry.Level < feature.TiedRepeats {
		return at + 1
	}
	return max(at, forgottenRepeats+1)
}

// interruptedRepeat is firstRepeatAfter for a new step c of the time at. It finds nothing if c cannot change the repeated state. c may be
// nil.
func (j *Judge) interruptedRepeat(version *SpecVersionState, in *Instance, at int64, c *statev1.Step) (seq uint64, index int) {
	since := at
	if c != nil && j.Entry.Level >= feature.TiedRepeats {
		since = timeline.CloseSince(at)
	}
	seq, index = in.firstRepeatAfter(at, j.earliestRepeatAfter(since))
	if seq == 0 || c.GetToState() == in.History.At(seq).T.To || version.Table().OnlyStays(c.GetAction()) {
		return 0, 0
	}
	return seq, index
}

// firstRepeatAfter looks for a record from the time since on that has repeated the state in which the instance was at the time at. It
// returns the step that remembers the record, or 0, and the index of the record in the list of that step.
func (in *Instance) firstRepeatAfter(at, since int64) (seq uint64, index int) {
	h := &in.History
	for rank := in.Seq; rank > 0 && in.Seq-rank < MaxReplayed; rank-- {
		seq = h.seqAtRank(rank)
		if seq == 0 {
			break
		}
		st := h.At(seq)
		if st.Happened() > at {
			continue
		}
		times := st.Extra.GetRepeatedAt()
		if index, _ = slices.BinarySearch(times, since); index < len(times) {
			return seq, index
		}
		if st.Kind != StepSetAside && !in.OrderUnknown { // the steps before this one had ended by its time
			break
		}
	}
	return 0, 0
}

package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// revise judges a draft of an instance, in which the steps from a place on may have other places. It returns nil if it cannot.
func (j *judge) revise(rec *instanceRecord, version *specVersionState, draft *instance, rank uint64) *historyRevision {
	if j.entry.level < feature.Search {
		return j.legacyRevise(rec, version, draft, rank)
	}
	return j.search(rec, version, draft, revisionCause{rank: rank, ofEvidence: true}, rank)
}

// wasSetBack reports whether a restore may have changed the time of a step since it was judged.
func (j *judge) wasSetBack(in *instance, seq uint64) bool {
	if j.entry.level < feature.ReplayAfterReset || j.lastRestore.state.GetSetBackFrom() == 0 {
		return false
	}
	return in.history.has(seq) && in.history.at(seq).time <= j.lastRestore.ended
}

// replayAdopted is the replay of an adopted instance as it is, from its first step on. It returns nil if there is none.
func (j *judge) replayAdopted(rec *instanceRecord, version *specVersionState) *replayResult {
	was := rec.live
	r := &replayResult{rec: rec.copy()}
	if was.seq > 1 {
		if len(was.saved) == 0 || was.saved[0].Seq != 1 {
			return nil
		}
		r = j.replayAsItIs(rec, version, was.saved[0])
	}
	for _, f := range was.history.at(1).findings.List() {
		if f.Kind == rules.Unchecked || was.seq == 1 && !f.Withdrawn {
			r.findings = append(r.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
		}
	}
	if was.seq > 1 { // the replay has begun after these had passed
		for _, f := range version.ruleSet.Reported(was.saved[0].Rules) {
			r.findings = append(r.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
		}
	}
	return r
}

// An reorderCause is why the steps of an instance may need another order, although none has come late.
type reorderCause struct {
	// faulty is set if the last step is at fault, and doubted if the instance had left the order by time or was overdue before it.
	faulty, orderWasUnproved bool
	// ofTimer and ofPause are those of prompt.
	ofTimer, ofPause bool
}

// searchIfUnproved returns a revision of an instance as it is, or nil if all its faults are proved. Most are, and that takes no replay.
func (j *judge) searchIfUnproved(rec *instanceRecord, version *specVersionState, why reorderCause) *historyRevision {
	in := rec.live
	c := revisionCause{rank: in.seq, ofTimer: why.ofTimer, ofPause: why.ofPause}
	first := in.seq
	if c.isOfStep() {
		c.rank = in.firstRankFrom(in.firstThatMayBeMet())
	} else if c.ofPause {
		first -= min(in.seq, maxPassed)
	}
	mayMeet := c.rank < in.history.rank(in.seq)
	if !mayMeet && !c.ofPause && !version.hasRecentFault(in) {
		return nil
	}
	open := newFaultScreen(j, version, in, in, c, first).openFaults(nil)
	if len(open) == 0 && !mayMeet && !version.hasFaultyTransaction(in) {
		return nil
	}
	from := min(c.rank, in.firstRankOfTransaction())
	for _, f := range open {
		from = min(from, in.history.rank(f.seq))
	}
	draft := *in
	return j.search(rec, version, &draft, c, from)
}

// search is revise from feature.Search on. It judges at least the steps from a place on again.
func (j *judge) search(rec *instanceRecord, version *specVersionState, draft *instance, c revisionCause, from uint64) *historyRevision {
	x := searchPlanner{judge: j, rec: rec, version: version, draft: draft, revisionCause: c, bases: draft.savedStatesForSearch(c.rank, from), budget: draft.searchBudget(c, j.entry.now)}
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

// judgedOccurrence is occurrenceAt with the transition that the verdict is about.
func (j *judge) judgedOccurrence(version *specVersionState, key Key, in *instance, seq uint64) deviatingStep {
	o := j.occurrenceAt(version, key, in, seq)
	if o.judgement.GetCauseSeq() != 0 {
		o.t = version.ledFrom(o.judgement.GetCauseState(), o.t)
	}
	return o
}

// beginAgain returns the revision in which an instance has a beginning that arrived after its first step. That replaces a first step
// that was guessed, and is the twin of any other. beginAgain returns nil if it is the beginning of another instance.
func (j *judge) beginAgain(rec *instanceRecord, version *specVersionState, begin step, meta rules.Data) *historyRevision {
	in := rec.live
	if !in.history.has(1) || begin.happened() == 0 {
		return nil
	}
	draft, first := *in, *in.history.at(1)
	tolerance, apart := version.ageLimits.tolerance, begin.happened()-cmp.Or(first.happened(), first.time)
	switch {
	case first.hasFlag(guessedBeginning) && !first.hasFlag(replayBarrier) && apart <= tolerance:
		begin.time, begin.flags = first.time, begin.flags&(ofSource|hasVersion|guessedBeginning)|movable|newestSoFar|arrivedLate
		draft.history.set(1, begin)
		draft.adopted, draft.saved = false, nil
		if first.kind == stepAdopted && first.hasFlag(namedState) { // the record that has adopted the instance needs a step of its own now
			first.kind, first.flags = stepInferred, first.flags&^(guessedBeginning|newestSoFar)|movable
			first.findings, first.timedOut = nil, false
			if first.extra.GetHeldNanos() != j.entry.now-first.arrived() {
				first.editExtra().HeldNanos = j.entry.now - first.arrived()
			}
			first.time = j.entry.now
			draft.addUnjudged(first, draft.history.len()+1)
		}
	case first.passable() && !first.hasFlag(reportedTwice) && first.hasFlag(ofSource) != begin.hasFlag(ofSource) && first.t.To == begin.t.To && max(apart, -apart) <= tolerance:
		first.data = j.withFields(first.data, begin.data)
		first.stamp = first.stamp.Or(begin.stamp)
		first.flags |= reportedTwice | mixedReporters
		draft.history.set(1, first)
	default:
		return nil
	}
	draft.meta = j.withFields(meta, in.meta)
	if revision := j.revise(rec, version, &draft, 1); revision != nil && revision.refused == nil {
		return revision
	}
	return nil
}

func (j *judge) orderTolerance(version *specVersionState, in *instance) orderTolerance {
	level := j.entry.level
	exact := level >= feature.ExactTimes && version.definition.GetExactTimes()
	c := orderTolerance{exact: exact, exactSince: in.exactSince, sourcesApart: level >= feature.SourcesApart}
	if level >= feature.OutboxesWait {
		c.skew = version.ageLimits.tolerance
	}
	return c
}

// heedsOrder reports whether the entry looks at when the steps of a specification happened.
func (j *judge) heedsOrder(version *specVersionState) bool {
	return j.entry.level >= feature.Order && !j.keepsArrivalOrder && !version.definition.GetArrivalOrder()
}

// reordersSteps reports whether late steps of an instance can take their place.
func (j *judge) reordersSteps(version *specVersionState, in *instance) bool {
	return j.heedsOrder(version) && j.looksUp(version) && !in.rules.GetEventClock()
}

// askedStep returns a step that has only what its request says; see step.asked.
func (j *judge) askedStep(version *specVersionState, in *instance, c *statev1.Step, req *stepRequest) step {
	t := j.askedBy(j.versionForRequest(version, in, req), in.state, c)
	t.From = c.GetObservation().GetFromState()
	st := step{t: &t, time: j.entry.now, stepInput: req.stepInput, orderEvidence: req.orderEvidence}
	st.setFlag(namedState, t.To != "")
	if t.Action == "" {
		st.kind = stepInferred
	}
	return st
}

// onlyFaultsMatter reports whether only the faults of the present step matter.
func (j *judge) onlyFaultsMatter() bool { return j.replaying != nil && j.replaying.probes }

// replayAsItIs replays an instance in the order that it has. The replay saves no states.
func (j *judge) replayAsItIs(rec *instanceRecord, version *specVersionState, base *statev1.SavedState) *replayResult {
	x := newReplayer(j, rec, version, rec.live, base, rec.live.requestsAfter(base, j.entry.level))
	for i := 0; i < len(x.requests) && x.refused == nil; i++ {
		x.take(&x.requests[i])
	}
	return x.replayResult
}

// planAgain is planSteps for the request of a step in a history.
func (j *judge) planAgain(steps []plannedStep, key Key, version *specVersionState, state string, st *step) ([]plannedStep, *Error) {
	if state == "" {
		return append(steps, plannedStep{t: *st.t}), nil
	}
	t := st.asked()
	t.From = cmp.Or(t.From, state)
	if t.To == "" && st.t.To != "" { // a target that was once the only one stays, if it is one of several now
		if targets := j.targets(version, t.From, t.Action); len(targets) > 1 && slices.Contains(targets, st.t.To) {
			t.To = st.t.To
		}
	}
	return j.planTransition(steps, key, version, state, t)
}

// judgeAgain judges the step seq of a replay at a place.
func (j *judge) judgeAgain(rec *instanceRecord, version *specVersionState, seq, rank uint64, kept *step, plan plannedStep) {
	in := rec.live
	req := stepRequest{
		replayedSeq: seq, rankOffset: int16(rank - seq), stepKind: plan.kind, admitted: true, stepInput: kept.stepInput, orderEvidence: kept.orderEvidence,
		arrived: kept.arrived(), sourced: kept.hasFlag(ofSource), missing: kept.extra.GetMissingCauses(), causes: kept.extra.GetCauses(),
	}
	req.cause = in.history.latestOf(req.causes)
	j.entry.now = kept.time
	_ = j.judgeStep(rec, version, plan.t, req) // a look-up refuses nothing
	st := in.history.at(seq)
	stillIdles := kept.missedTransitionTimeout() && kept.t.To == st.t.To // the next step withdraws it if it was in time
	if stillIdles && !(faultExcuser{j, version, rec.key, in}).leavesTimeoutUndecided(seq) {
		st.timedOut, in.timedOut = true, seq
	}
}

// expireLike lets those open deadlines of a replay pass that were reported.
func (j *judge) expireLike(r *replayResult, version *specVersionState, reported func(*statev1.RuleDeadline, *typesv1.Finding) bool) {
	if in := r.rec.live; r.refused == nil && len(in.rules.GetDeadlines()) > 0 {
		j.replaying = r
		j.applyRuleResult(version, r.rec.key, in, version.ruleSet.ExpireIf(in.rules, reported))
		j.replaying = nil
	}
}

// mergeSameEvent returns the one step for a stored step and its new twin. seq is that of their instance.
func (j *judge) mergeSameEvent(stored, next *step, seq uint64) step {
	record, reported := stored, next
	if next.hasFlag(ofSource) {
		record, reported = next, stored
	}
	r, t := record.asked(), reported.asked()
	st := *stored
	st.t, st.kind = &model.Transition{From: cmp.Or(r.From, t.From), Action: t.Action, To: cmp.Or(r.To, t.To)}, stepReported
	st.eventTime, st.data = cmp.Or(record.eventTime, reported.eventTime), j.withFields(record.data, reported.data)
	st.stamp = reported.stamp.Or(record.stamp)
	st.source, st.database = record.source, record.database
	st.flags = stored.flags&arrivedLate | record.flags&hasVersion | movable | ofSource | mixedReporters | reportedTwice
	st.setFlag(namedFrom, st.t.From != "")
	st.setFlag(namedState, st.t.To != "")
	extra := st.editExtra()
	extra.CommitTime, extra.Major, extra.Minor = record.extra.GetCommitTime(), record.extra.GetMajor(), record.extra.GetMinor()
	extra.DoubtMillis = record.extra.GetDoubtMillis()
	extra.Causes = slices.Concat(stored.extra.GetCauses(), next.extra.GetCauses())
	if record == next {
		extra.JoinedAfter = seq
	}
	return st
}

// withFields returns data with those fields of more that it lacks.
func (j *judge) withFields(data, more rules.Data) rules.Data {
	if more == "" || data == "" {
		return data + more
	}
	fields := more.Map()
	for name, text := range data.All() {
		fields[name] = text
	}
	if j.entry.level < feature.LeftOut {
		return rules.DataOf(fields)
	}
	return rules.DataOf(fields).WithLeftOut(more)
}

// saveIfDue saves the state of an instance before a movable step is added, if no earlier state would do, or if the last one is far back.
func (j *judge) saveIfDue(version *specVersionState, in *instance) {
	switch {
	case !in.savingIsDue(in.seq, version.savedApart()):
	case j.entry.level < feature.Overlap:
		in.saveState(in.seq, in.legacyKeptStates(in.seq))
	default:
		in.saveState(in.seq, in.keptStatesAt(version, in.seq))
	}
}

// fitsAtEnd reports whether a step that cannot take its place is no deviation after the latest step, or is one in any order.
func (j *judge) fitsAtEnd(version *specVersionState, in *instance, plan plannedStep, req *stepRequest, near bool) bool {
	t, table := plan.t, j.versionForRequest(version, in, req).table()
	if t.Action == spec.Internal && !j.looksUp(version) {
		return true
	}
	if plan.kind == stepReported && t.Action != spec.Internal && !table.HasAction(t.Action) {
		return true
	}
	_, forbidden := table.Find(t)
	learns := near && j.learns(version) && !j.looksUp(version)
	if forbidden != "" && version.findTransition(t) == nil && !learns {
		return false
	}
	if !version.ruleSet.Concerns(in.rules, t.Action, t.To) {
		return true
	}
	st := j.timesOf(req)
	st.Seq, st.From, st.Action, st.To, st.Data, st.Meta = in.seq+1, t.From, t.Action, t.To, req.data, in.meta
	st.ID = in.id
	st.HeedsLeftOut = j.entry.level >= feature.LeftOut
	faultExcuser{judge: j, version: version, in: in}.describeMissingSteps(&st)
	found := version.ruleSet.Check(rules.Clone(in.rules), &st).Findings
	return !slices.ContainsFunc(found, func(f *typesv1.Finding) bool { return f.Kind == rules.Broken })
}

// A record may arrive after its source has gone beyond it. This file decides whether it still goes the way of a step.

// insertsLateSteps reports whether findInsertionPoint decides about a request that is late.
func (j *judge) insertsLateSteps(rec *instanceRecord, c *statev1.Step) bool {
	in := rec.instance()
	return in != nil && j.reordersSteps(j.spec(in.spec), in) && mayMove(c)
}

// mayBeExcused reports whether a late step may still withdraw the findings of a step, although a learned model cannot move it.
func (j *judge) mayBeExcused(version *specVersionState, in *instance, st *step) bool {
	live := st.eventTime != 0 && !in.rules.GetEventClock()
	return live && j.entry.level >= feature.MissingSteps && j.heedsOrder(version) && !j.looksUp(version)
}

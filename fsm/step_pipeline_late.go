package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// judgeBefore judges a late step before the steps that happened after it, in a draft of its instance. The result has the revision, or asks
// for another insertion point if no replay is possible.
func (p *stepPipeline) judgeBefore(at insertionPoint, req *judge.StepRequest) stepInsertionResult {
	if !at.mayReplay {
		return notInserted()
	}
	draft := p.in.DraftWithout(at.missingStep)
	seq := draft.Seq + 1
	draft.ResolveCause(req.ID, seq, at.overtaken.LowestSeq)
	draft.AddUnjudged(p.judge.RequestedStep(p.version, p.in, p.cmd, req), judge.HistoryLimit(p.version.Definition))
	revision := p.judge.Revise(p.rec, p.version, draft, at.overtaken.Rank)
	switch {
	case revision == nil:
		return notInserted()
	case revision.Refused != nil:
		return refusedStep(revision.Refused)
	case revision.AddsNothing(seq):
		p.noteRepeat(revision.StepBefore(seq), req)
		p.shard.applyLateSteplessData(p.version, p.rec, p.cmd, req)
		return noStep(judge.EffectUnchanged)
	}
	return stepInRevision(revision, seq)
}

// noteRepeat remembers that a request has only repeated the state after the step seq. If steps are ranked against their times, that state
// may be the wrong one to compare with, so the request joins the history at once.
func (p *stepPipeline) noteRepeat(seq uint64, req *judge.StepRequest) {
	if !p.heedsRepeats(req) || !p.judge.NoteRepeat(p.in, seq, req) {
		return
	}
	p.shard.storeRecord(p.rec)
	if p.in.OrderUnknown {
		p.restoreRepeats(req, cmp.Or(req.EventTime, req.DatedAt)-1, nil)
	}
}

// heedsRepeats reports whether the request may be a repeat of a state that is remembered, or may make a step of one. It is so for a
// source's record, and for a program's request that names only a state, unless a source reports on the instance too.
func (p *stepPipeline) heedsRepeats(req *judge.StepRequest) bool {
	onlyState := p.cmd.GetAction() == "" && p.rec.Positions == nil && p.entry.Level >= feature.TiedRepeats
	return req.HasFlag(judge.Movable) && (req.HasFlag(judge.FromSource) || onlyState)
}

// restoreRepeats adds the records after the time at to the history that have only repeated a state, if the step c may change that state. c
// may be nil.
func (p *stepPipeline) restoreRepeats(req *judge.StepRequest, at int64, c *statev1.Step) {
	if p.entry.Level < feature.RepeatedStates || !p.judge.ReordersSteps(p.version, p.in) {
		return
	}
	for {
		revision := p.judge.ReviseRepeat(p.rec, p.version, at, c, req.HasFlag(judge.FromSource))
		if revision == nil {
			return
		}
		p.judge.CommitRevision(p.rec, revision)
		p.shard.storeRecord(p.rec)
	}
}

// The beginning of an instance may arrive after its first step, or from both a program and a source.

// claimsBeginning reports whether a source's record for an existing instance should be tried as its beginning. It should if it says that it
// begins the instance. It also should if its contents imply that, and it happened before the instance's adoption, which a true beginning
// may still replace.
func (p *stepPipeline) claimsBeginning(req *judge.StepRequest) bool {
	if p.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS {
		return true
	}
	first := p.in.GuessedAdoption()
	return first != nil && req.Precedes(first) && p.version.ImpliesBeginning(p.cmd)
}

// judgeAsBeginning judges an existing instance again, with a source's record as its beginning. If the record also means a step after the
// beginning, the revision is committed at once, and the result asks for an insertion point for that step. It also asks for one if the
// record cannot be the beginning of this instance.
func (p *stepPipeline) judgeAsBeginning(at insertionPoint, req *judge.StepRequest) stepInsertionResult {
	draft := p.in.DraftWithout(at.missingStep)
	draft.Meta = p.judge.MergeData(rules.Data(p.cmd.GetObservation().GetMeta()).Normal(), draft.Meta)
	first, continues := p.judge.FirstStepAfter(draft.Missing, p.judge.VersionForRequest(p.version, p.in, req), p.cmd, "")
	begin := judge.Step{T: &first.T, Time: p.entry.Now, StepPayload: req.WithoutData(), OrderEvidence: req.OrderEvidence}
	begin.SetFlag(judge.GuessedBeginning, p.cmd.GetObservation().GetMode() == statev1.Observation_MODE_ADOPT)
	p.judge.NoteClaim(&begin.OrderEvidence, p.version, p.cmd, continues)
	if !continues {
		begin.Data = req.Data
	}
	revision := p.judge.ReviseBeginning(p.rec, p.version, draft, begin, p.cmd)
	if revision == nil {
		return notInserted()
	}
	if !continues {
		return stepInRevision(revision, 1)
	}
	p.judge.CommitRevision(p.rec, revision)
	p.shard.storeRecord(p.rec)
	return notInserted()
}

// A program and a source may both tell of one event. The two requests then make one step: the program knows the action, and the source
// knows when it happened. A step is merged with one other at most, so a second payment stays a second step.

// findSameEventStep looks for a stored step that tells of the same event as a request. It returns the given insertion point, changed to
// that step if there is one. There can be one only if both a program and a source report on the instance. Whether they do is recorded in
// the order evidence of the returned point, for the next step to look at.
func (p *stepPipeline) findSameEventStep(at insertionPoint, req *judge.StepRequest) insertionPoint {
	in, version := p.in, p.version
	before := in.LastWithEvidence()
	at.evidence.SetFlag(judge.MixedReporters,
		before != nil && (before.HasFlag(judge.MixedReporters) || before.HasFlag(judge.FromSource) != req.HasFlag(judge.FromSource)))
	if !at.evidence.HasFlag(judge.MixedReporters) {
		return at
	}
	next := p.judge.RequestedStep(version, in, p.cmd, req)
	at.sameEvent = version.FindPairing(in, &next, p.entry.Level)
	seq := at.sameEvent.Seq
	if seq == 0 {
		return at
	}
	stored := in.History.At(seq)
	at.kind = asSameEvent
	// If rules read previous values, a stored step that no replay may cross is not merged: the merged step would let a replay cross it.
	crossesBarrier := version.RuleSet.Follows() && stored.HasFlag(judge.ReplayBarrier)
	if seq == 1 || crossesBarrier || !at.mayReplay {
		at.kind = besideSameEvent
	}
	return at
}

// judgeAsSameEvent merges a request with the stored step of the same event, in a draft of their instance, and judges the merged step. If
// the replay fails, the result asks for another insertion point.
func (p *stepPipeline) judgeAsSameEvent(at insertionPoint, req *judge.StepRequest) stepInsertionResult {
	in, seq := p.in, at.sameEvent.Seq
	next := p.judge.RequestedStep(p.version, in, p.cmd, req)
	draft := in.DraftWithout(at.missingStep)
	merged := p.judge.MergeSameEvent(in.History.At(seq), &next, in.Seq)
	merged.Data = merged.Data.LeavingOut(at.sameEvent.Unknown)
	draft.History.Set(seq, merged)
	from := in.FirstRankFrom(seq)
	if at.missingStep != nil {
		from = min(from, at.overtaken.Rank)
	}
	revision := p.judge.Revise(p.rec, p.version, draft, from)
	if revision == nil || revision.Refused != nil {
		return notInserted()
	}
	p.countIfInDoubt(at.sameEvent)
	return stepInRevision(revision, seq)
}

// countIfInDoubt counts a request as not checked if the stored step of the same event has other data, or may be of another event.
func (p *stepPipeline) countIfInDoubt(sameEvent judge.Pairing) {
	switch {
	case sameEvent.Differs:
		p.shard.countDropped(p.rec.Key, p.rec, p.cmd, judge.ObservationEffect(ledger.DataDiffers))
	case sameEvent.Guessed:
		p.shard.countDropped(p.rec.Key, p.rec, p.cmd, judge.ObservationEffect(ledger.Merged))
	}
}

// judgeBesideSameEvent deals with a request whose same-event step cannot be judged again. It flags the stored step as reported twice, and
// adds no second step. If the request names an action that the stored step does not vouch for, that action stays unjudged, so the request
// counts as a dropped step that is not checked.
func (p *stepPipeline) judgeBesideSameEvent(at insertionPoint, req *judge.StepRequest) stepInsertionResult {
	p.countIfInDoubt(at.sameEvent)
	st, action := *p.in.History.At(at.sameEvent.Seq), p.cmd.GetAction()
	st.Flags |= judge.ReportedTwice | judge.MixedReporters
	checked := action == "" || action == st.T.Action
	// An adoption keeps the request's data: if the true beginning arrives later, the adoption becomes an ordinary step, which needs it.
	if st.Kind == judge.StepAdopted {
		st.Data, checked = p.judge.MergeData(st.Data, req.Data), len(p.version.TransitionsFor(action, st.T.To)) > 0
	}
	p.in.History.Set(at.sameEvent.Seq, st)
	p.shard.storeRecord(p.rec)
	if !checked {
		return p.dropLate(req)
	}
	return noStep(judge.EffectUnchanged)
}

// A late step that cannot get its rank is judged at the end if it does no harm there. Otherwise it is dropped, and counts as not checked.

// judgeUninserted deals with a late step that no replay can put at its rank. It drops the step, or prepares the instance for taking it at
// the end of the history: the result then asks for another insertion point. If the instance lists the step as missing, it goes on doing so.
func (p *stepPipeline) judgeUninserted(at insertionPoint, req *judge.StepRequest) stepInsertionResult {
	if at.fitsOnlyEarlier {
		return p.dropLate(req)
	}
	judged := p.dropOrExcuse(req, at.withinTolerance)
	if at.missingStep != nil {
		p.keepMissingStep(at.missingStep)
	}
	return judged
}

// dropOrExcuse drops a late step that cannot get its rank and would do harm at the end of the history. Otherwise it withdraws the broken
// rules that the step could explain, and asks for another insertion point, which will be the end. withinTolerance is set if the step is
// late by no more than the senders' clocks may differ.
func (p *stepPipeline) dropOrExcuse(req *judge.StepRequest, withinTolerance bool) stepInsertionResult {
	rec, version, c := p.rec, p.version, p.cmd
	// The late record only names the state that the instance had at the time. At the end of the history it would pass for a step back to
	// that state.
	if version.RuleSet.Follows() && p.in.RepeatsEarlierState(c, req) {
		p.shard.applyLateSteplessData(version, rec, c, req)
		return noStep(judge.EffectUnchanged)
	}
	steps, err := p.judge.PlanSteps(nil, rec.Key, p.judge.VersionForRequest(version, p.in, req), p.in.State, c)
	switch {
	case req.Overtaken, err != nil, p.shard.isTooFarBehind(rec, c), len(steps) > 1:
		return p.dropLate(req)
	case len(steps) == 0:
		return notInserted()
	case !p.judge.FitsAtEnd(version, p.in, steps[0], req, withinTolerance):
		return p.dropLate(req)
	case !p.omits.missingSteps && p.misleadsAtEnd(steps[0].T, req):
		return p.dropLate(req)
	}
	if !withinTolerance {
		p.shard.countUninserted(rec, c)
	}
	p.shard.missingSteps().excuseByUninserted(rec, version, c, req, withinTolerance)
	return notInserted()
}

// misleadsAtEnd reports whether a late step that seems to fit at the end of the history could make a correct instance deviate if it were
// put there. It could by opening a deadline for a step that has come already, or by changing the state of an instance whose true state is
// uncertain, after missing steps or a violation. It also could if it may have led up to the adoption.
func (p *stepPipeline) misleadsAtEnd(t model.Transition, req *judge.StepRequest) bool {
	in, version := p.in, p.version
	table := p.judge.VersionForRequest(version, in, req).Table()
	if !table.HasAction(t.Action) {
		return false
	}
	for seq := in.Seq; in.History.Has(seq) && in.Seq-seq < judge.MaxReplayed; seq-- {
		if st := in.History.At(seq); req.Precedes(st) && version.RuleSet.OpensFor(t.Action, st.T.Action) {
			return true
		}
	}
	_, forbidden := table.Find(t)
	stays := t.From == t.To && forbidden == ""
	// A learned model may have states that the specification lacks, several for one of the specification's. The action then tells whether
	// the step changes the state.
	if !table.HasState(t.From) {
		stays = t.From == t.To || !table.Moves(t.Action)
	}
	if stays {
		return false
	}
	hasAdoption := in.Adopted && in.History.Has(1)
	if hasAdoption && req.Sourced && p.entry.Level >= feature.EarliestBegins {
		if adoption := in.History.At(1); req.Precedes(adoption) && version.ActionsInGap(t.To, adoption.T.To).Known {
			return true
		}
	}
	violates := in.Run != nil && len(in.Run.Violations) > 0
	violatedEarlier := slices.ContainsFunc(p.rec.EarlierVersions, func(e *statev1.EarlierVersion) bool { return len(e.RunViolations) > 0 })
	return violates || violatedEarlier || len(in.Missing) > 0
}

// dropLate drops a step that cannot get its rank. It counts the step as not checked, and records it as a missing step of the instance.
func (p *stepPipeline) dropLate(req *judge.StepRequest) stepInsertionResult {
	if p.omits.missingSteps {
		p.legacyDropStep(req)
	} else {
		p.shard.missingSteps().recordStep(p.cmd, missingstep.TooLate, req.Arrived)
	}
	p.shard.countUninserted(p.rec, p.cmd)
	return noStep(judge.EffectOutOfOrder)
}

// dropUndated is dropLate for a step that may belong before any stored one, because it or they are records without a time.
func (p *stepPipeline) dropUndated(req *judge.StepRequest) stepInsertionResult {
	p.shard.missingSteps().recordNotice(missingStepNotice{step: p.cmd, reason: missingstep.TooLate, arrived: req.Arrived, timeUnknown: true})
	p.shard.countUninserted(p.rec, p.cmd)
	return noStep(judge.EffectOutOfOrder)
}

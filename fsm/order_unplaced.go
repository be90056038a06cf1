package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// judgeBefore judges a late step before the steps that happened after it, in a draft of its instance.
func (p *stepPipeline) judgeBefore(at insertionPoint, req *stepRequest) stepOutcome {
	if !at.replays {
		return notInserted()
	}
	draft := p.in.draftWithout(at.missingStep)
	seq := draft.seq + 1
	draft.resolveCause(req.id, seq, at.before.lowest)
	draft.addUnjudged(p.judge.askedStep(p.version, p.in, p.cmd, req), historyLimit(p.version.definition))
	revision := p.judge.revise(p.rec, p.version, draft, at.before.rank)
	switch {
	case revision == nil:
		return notInserted()
	case revision.refused != nil:
		return refusedStep(revision.refused)
	case revision.addsNothing(seq):
		p.shard.noticeLate(p.version, p.rec, p.cmd, req)
		return noStep(effectUnchanged)
	}
	return stepIn(revision, seq)
}

func notInserted() stepOutcome { return stepOutcome{needsInsertionPoint: true} }

func noStep(did requestEffect) stepOutcome { return stepOutcome{effect: did} }

func stepIn(revision *historyRevision, seq uint64) stepOutcome {
	return stepOutcome{revision: revision, seq: seq}
}

// The beginning of an instance may arrive after its first step, or from both a program and a source.

// claimsBeginning reports whether a record says that it begins the instance, or implies that and is older than the adoption.
func (p *stepPipeline) claimsBeginning(req *stepRequest) bool {
	if p.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS {
		return true
	}
	first := p.in.guessedAdoption()
	return first != nil && req.precedes(first) && p.version.impliesBeginning(p.cmd)
}

// judgeAsBeginning judges an instance again, with a record as its beginning. If the record also has a step, the instance gets the
// beginning at once, and that step still needs a place.
func (p *stepPipeline) judgeAsBeginning(req *stepRequest) stepOutcome {
	o := p.cmd.GetObservation()
	first, continues := p.judge.versionForRequest(p.version, p.in, req).firstJudged(p.cmd, "")
	begin := step{t: &first.t, time: p.entry.now, stepInput: req.withoutData(), orderEvidence: req.orderEvidence}
	begin.setFlag(guessedBeginning, o.GetMode() == statev1.Observation_MODE_ADOPT)
	if !continues {
		begin.data = req.data
	}
	revision := p.judge.beginAgain(p.rec, p.version, begin, rules.Data(o.GetMeta()).Normal())
	if revision == nil {
		return notInserted()
	}
	if !continues {
		return stepIn(revision, 1)
	}
	p.shard.commitRevision(p.rec, revision)
	p.shard.storeRecord(p.rec)
	return notInserted()
}

// A program and a source may both tell of one event. The two are twins, and make one step: the program knows the action, and the
// source knows the place. Each step has one twin at most, so a second payment stays a second step.

// sameEventStep is the step that tells of the same event as a request.
type sameEventStep struct {
	// seq is 0 if there is no such step.
	seq uint64
	// differs is set if the two have different data for the rules.
	differs bool
}

// findSameEventStep returns the place of the twin of a request. Without a twin, it only adds to the evidence whether there could be one.
func (p *stepPipeline) findSameEventStep(at insertionPoint, req *stepRequest) insertionPoint {
	in, version := p.in, p.version
	before := in.lastWithEvidence()
	at.evidence.setFlag(mixedReporters, before != nil && (before.hasFlag(mixedReporters) || before.hasFlag(ofSource) != req.hasFlag(ofSource)))
	if !at.evidence.hasFlag(mixedReporters) {
		return at
	}
	next := p.judge.askedStep(version, in, p.cmd, req)
	seq := version.sameEventStepOf(in, &next)
	if seq == 0 {
		return at
	}
	stored := in.history.at(seq)
	at.kind = asSameEvent
	at.sameEvent = sameEventStep{seq: seq, differs: version.ruleSet.Differ(cmp.Or(next.t.Action, stored.t.Action), stored.data, next.data)}
	losesRecall := version.ruleSet.Follows() && stored.hasFlag(replayBarrier) // the joined step would let a replay cross the barrier
	if seq == 1 || losesRecall {
		at.kind = besideSameEvent
	}
	return at
}

// judgeAsSameEvent joins a request with its twin in a draft of their instance, and judges the joined step.
func (p *stepPipeline) judgeAsSameEvent(at insertionPoint, req *stepRequest) stepOutcome {
	in, seq := p.in, at.sameEvent.seq
	next := p.judge.askedStep(p.version, in, p.cmd, req)
	draft := in.draftWithout(at.missingStep)
	draft.history.set(seq, p.judge.mergeSameEvent(in.history.at(seq), &next, in.seq))
	from := in.firstRankFrom(seq)
	if at.missingStep != nil {
		from = min(from, at.before.rank)
	}
	revision := p.judge.revise(p.rec, p.version, draft, from)
	if revision == nil || revision.refused != nil {
		return notInserted()
	}
	p.countDifference(at.sameEvent)
	return stepIn(revision, seq)
}

// countDifference counts a request as not checked if its twin has other data.
func (p *stepPipeline) countDifference(t sameEventStep) {
	if t.differs {
		p.shard.countDropped(p.rec.key, p.rec, p.cmd, requestEffect(ledger.DataDiffers))
	}
}

// judgeBesideSameEvent is for a request whose twin cannot be judged again. The request is no second step. It counts as not checked if its
// action may have had another verdict.
func (p *stepPipeline) judgeBesideSameEvent(at insertionPoint, req *stepRequest) stepOutcome {
	p.countDifference(at.sameEvent)
	st, action := *p.in.history.at(at.sameEvent.seq), p.cmd.GetAction()
	st.flags |= reportedTwice | mixedReporters
	checked := action == "" || action == st.t.Action
	if st.kind == stepAdopted { // the data is for the step that a beginning makes of the adoption
		st.data, checked = p.judge.withFields(st.data, req.data), len(p.version.transitionsFor(action, st.t.To)) > 0
	}
	p.in.history.set(at.sameEvent.seq, st)
	p.shard.storeRecord(p.rec)
	if !checked {
		return p.dropLate(req)
	}
	return noStep(effectUnchanged)
}

// A late step that cannot take its place is judged at the end if it does no harm there. Otherwise it is dropped, and counts as not checked.

// judgeUninserted drops a step that is nowhere, or prepares the instance for taking it at the end. The step still needs that place then.
func (p *stepPipeline) judgeUninserted(at insertionPoint, req *stepRequest) stepOutcome {
	judged := p.dropOrExcuse(req, at.near)
	if at.missingStep != nil {
		p.keepMissingStep(at.missingStep)
	}
	return judged
}

// dropOrExcuse is judgeUninserted apart from the step's own mark. near is that of placement.
func (p *stepPipeline) dropOrExcuse(req *stepRequest, near bool) stepOutcome {
	rec, version, c := p.rec, p.version, p.cmd
	if version.ruleSet.Follows() && p.in.repeatsEarlierState(c, req) { // at the end, it would pass for a step back to that state
		p.shard.noticeLate(version, rec, c, req)
		return noStep(effectUnchanged)
	}
	steps, err := p.judge.planSteps(nil, rec.key, p.judge.versionForRequest(version, p.in, req), p.in.state, c)
	switch {
	case req.overtaken, err != nil, p.shard.tooOldFor(rec, c), len(steps) > 1:
		return p.dropLate(req)
	case len(steps) == 0:
		return notInserted()
	case !p.judge.fitsAtEnd(version, p.in, steps[0], req, near):
		return p.dropLate(req)
	case !p.omits.missingSteps && p.misleadsAtEnd(steps[0].t, req):
		return p.dropLate(req)
	}
	if !near {
		p.shard.countUninserted(rec, c)
	}
	p.shard.missingSteps().excuseByUninserted(rec, version, c, req, near)
	return notInserted()
}

// misleadsAtEnd reports whether a late step that seems to fit at the end could make a correct instance deviate from there: it would
// open a deadline whose step has come, or move an instance that may be in another state than it seems to be.
func (p *stepPipeline) misleadsAtEnd(t model.Transition, req *stepRequest) bool {
	in, version := p.in, p.version
	table := p.judge.versionForRequest(version, in, req).table()
	if !table.HasAction(t.Action) {
		return false
	}
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		if st := in.history.at(seq); req.precedes(st) && version.ruleSet.OpensFor(t.Action, st.t.Action) {
			return true
		}
	}
	_, forbidden := table.Find(t)
	stays := t.From == t.To && forbidden == ""
	if !table.HasState(t.From) { // a model may have several states for one of the specification
		stays = t.From == t.To || !table.Moves(t.Action)
	}
	if stays {
		return false
	}
	violates := in.run != nil && len(in.run.violations) > 0
	violatedEarlier := slices.ContainsFunc(p.rec.earlier, func(e *statev1.EarlierVersion) bool { return len(e.RunViolations) > 0 })
	return violates || violatedEarlier || len(in.missing) > 0
}

// dropLate counts a step that cannot take its place as not checked. Its instance lacks the step from now on.
func (p *stepPipeline) dropLate(req *stepRequest) stepOutcome {
	if p.omits.missingSteps {
		p.legacyDropStep(req)
	} else {
		p.shard.missingSteps().recordStep(p.cmd, missingstep.TooLate, req.arrived)
	}
	p.shard.countUninserted(p.rec, p.cmd)
	return noStep(effectOutOfOrder)
}

// countUninserted counts a late step as not checked.
func (s *Shard) countUninserted(rec *instanceRecord, c *statev1.Step) {
	why := effectOutOfOrder
	if o := c.GetObservation(); o.GetPosition() == nil && o.GetReading() == nil {
		why = requestEffect(ledger.TooLate)
	}
	s.countDropped(rec.key, rec, c, why)
}

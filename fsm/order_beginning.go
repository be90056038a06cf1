package fsm

import (
	"cmp"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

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

// initAgain is for an initialisation of an instance that a source has begun. done is false if it is not the same beginning.
func (s *Shard) initAgain(rec *instanceRecord, c *statev1.InitInstance, hash uint64) (res Result, done bool) {
	version := s.judge.spec(rec.spec)
	if c.GetSpec() != version.key.Name || c.GetEventClock() || !s.judge.reordersSteps(version, rec.live) {
		return res, false
	}
	t := model.Init(cmp.Or(c.GetInitialState(), version.definition.GetInitialState()))
	req := stepRequest{id: c.GetRequestId(), requestKind: requests.Init, hash: hash, stepInput: inputOfInit(c), arrived: s.machine.now}
	revision := s.judge.beginAgain(rec, version, step{t: &t, time: s.machine.now, stepInput: req.stepInput}, rules.DataOf(c.GetMeta()))
	if revision == nil {
		return res, false
	}
	w := s.pipelineFor(rec, version, nil)
	return w.finish(stepIn(revision, 1), &req), true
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

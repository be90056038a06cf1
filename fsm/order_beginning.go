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
func (w *stepWay) claimsBeginning(req *request) bool {
	if w.cmd.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS {
		return true
	}
	first := w.in.guessedAdoption()
	return first != nil && req.precedes(first) && w.p.impliesBeginning(w.cmd)
}

// judgeAsBeginning judges an instance again, with a record as its beginning. If the record also has a step, the instance gets the
// beginning at once, and that step still needs a place.
func (w *stepWay) judgeAsBeginning(req *request) judgedStep {
	o := w.cmd.GetObservation()
	first, continues := w.judge.wayOfRequest(w.p, w.in, req).firstJudged(w.cmd, "")
	begin := step{t: &first.t, time: w.entry.now, given: req.withoutData(), evidence: req.evidence}
	begin.mark(guessed, o.GetMode() == statev1.Observation_MODE_ADOPT)
	if !continues {
		begin.data = req.data
	}
	v := w.judge.beginAgain(w.rec, w.p, begin, rules.Data(o.GetMeta()).Normal())
	if v == nil {
		return placeNotTaken()
	}
	if !continues {
		return stepIn(v, 1)
	}
	w.shard.adopt(w.rec, v)
	w.shard.put(w.rec)
	return placeNotTaken()
}

// initAgain is for an initialisation of an instance that a source has begun. done is false if it is not the same beginning.
func (s *Shard) initAgain(rec *record, c *statev1.InitInstance, hash uint64) (res Result, done bool) {
	p := s.judge.spec(rec.spec)
	if c.GetSpec() != p.key.Name || c.GetEventClock() || !s.judge.moves(p, rec.live) {
		return res, false
	}
	t := model.Init(cmp.Or(c.GetInitialState(), p.definition.GetInitialState()))
	req := request{id: c.GetRequestId(), kind: requests.Init, hash: hash, given: givenByInit(c), arrived: s.machine.now}
	v := s.judge.beginAgain(rec, p, step{t: &t, time: s.machine.now, given: req.given}, rules.DataOf(c.GetMeta()))
	if v == nil {
		return res, false
	}
	w := s.wayOf(rec, p, nil)
	return w.finish(stepIn(v, 1), &req), true
}

// beginAgain returns the revision in which an instance has a beginning that arrived after its first step. That replaces a first step
// that was guessed, and is the twin of any other. beginAgain returns nil if it is the beginning of another instance.
func (s *judge) beginAgain(rec *record, p *specState, begin step, meta rules.Data) *revision {
	in := rec.live
	if !in.history.has(1) || begin.happened() == 0 {
		return nil
	}
	draft, first := *in, *in.history.at(1)
	tolerance, apart := p.rules.tolerance, begin.happened()-cmp.Or(first.happened(), first.time)
	switch {
	case first.is(guessed) && !first.is(barrier) && apart <= tolerance:
		begin.time, begin.flags = first.time, begin.flags&(ofSource|hasVersion|guessed)|movable|newest|arrivedLate
		draft.history.set(1, begin)
		draft.adopted, draft.saved = false, nil
		if first.kind == stepAdopted && first.is(namedState) { // the record that has adopted the instance needs a step of its own now
			first.kind, first.flags = stepInferred, first.flags&^(guessed|newest)|movable
			first.findings, first.timedOut = nil, false
			if first.rare.GetHeldNanos() != s.entry.now-first.arrived() {
				first.editRare().HeldNanos = s.entry.now - first.arrived()
			}
			first.time = s.entry.now
			draft.addUnjudged(first, draft.history.len()+1)
		}
	case first.passable() && !first.is(toldTwice) && first.is(ofSource) != begin.is(ofSource) && first.t.To == begin.t.To && max(apart, -apart) <= tolerance:
		first.data = s.withFields(first.data, begin.data)
		first.stamp = first.stamp.Or(begin.stamp)
		first.flags |= toldTwice | mixed
		draft.history.set(1, first)
	default:
		return nil
	}
	draft.meta = s.withFields(meta, in.meta)
	if v := s.revise(rec, p, &draft, 1); v != nil && v.refused == nil {
		return v
	}
	return nil
}

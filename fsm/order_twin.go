package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A program and a source may both tell of one event. The two are twins, and make one step: the program knows the action, and the
// source knows the place. Each step has one twin at most, so a second payment stays a second step.

// joinTwin joins a request with the step that tells of the same event. done is false if there is none.
func (s *Shard) joinTwin(rec *record, p *specState, c *statev1.Step, req *request) (res Result, done bool) {
	in := rec.live
	first := in.guessedAdoption()
	if c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS || first != nil && req.precedes(first) && p.impliesBeginning(c) {
		if res, done = s.observeBeginning(rec, p, c, req); done {
			return res, true
		}
	}
	return s.joinTwinIn(rec, p, *in, c, req, in.seq)
}

// joinTwinIn is joinTwin for a request that begins nothing, and for a draft that differs from the instance from a place on.
func (s *Shard) joinTwinIn(rec *record, p *specState, draft instance, c *statev1.Step, req *request, place uint64) (res Result, done bool) {
	in := rec.live
	before := in.lastWithEvidence()
	req.mark(mixed, before != nil && (before.is(mixed) || before.is(ofSource) != req.is(ofSource)))
	if !req.is(mixed) {
		return res, false
	}
	next := s.askedStep(p, in, c, req)
	seq := p.twinOf(in, &next)
	if seq == 0 {
		return res, false
	}
	if twin := in.history.at(seq); p.ruleSet.Differ(cmp.Or(next.t.Action, twin.t.Action), twin.data, next.data) {
		s.countDropped(rec.key, rec, c, effect(ledger.DataDiffers))
	}
	losesRecall := p.ruleSet.Follows() && in.history.at(seq).is(barrier) // the joined step would let a replay cross the barrier
	if seq == 1 || losesRecall {
		return s.noteTwin(rec, p, c, req, seq), true
	}
	revised := draft // only this copy goes to the heap, so a step without a twin allocates none
	revised.history.set(seq, s.joined(in.history.at(seq), &next, in.seq))
	v := s.revise(rec, p, &revised, min(in.firstPlace(seq), place))
	if v == nil || v.refused != nil {
		return s.noteTwin(rec, p, c, req, seq), true
	}
	return s.acknowledgeRevised(rec, v, seq, *req), true
}

// lastWithEvidence returns the step with evidence that has arrived last, or nil if there is none within reach.
func (in *instance) lastWithEvidence() *step {
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		if st := in.history.at(seq); st.flags != 0 {
			return st
		}
	}
	return nil
}

// noteTwin is for a request whose twin, the step seq, cannot be judged again. The request is no second step. It counts as not
// checked if its action may have had another verdict.
func (s *Shard) noteTwin(rec *record, p *specState, c *statev1.Step, req *request, seq uint64) Result {
	st := *rec.live.history.at(seq)
	st.flags |= toldTwice | mixed
	checked := c.GetAction() == "" || c.GetAction() == st.t.Action
	if st.kind == stepAdopted { // the data is for the step that a beginning makes of the adoption
		st.data, checked = s.withFields(st.data, req.data), len(p.waysOf(c.GetAction(), st.t.To)) > 0
	}
	rec.live.history.set(seq, st)
	s.put(rec)
	if !checked {
		return s.dropLate(rec, p, c, *req)
	}
	return s.storeNoStep(rec.key, rec, c, *req, effectUnchanged)
}

// twinOf returns the step that is nearest in time among those that may tell of the same event as a new one, or 0.
func (p *specState) twinOf(in *instance, next *step) (twin uint64) {
	h, at, nearest := &in.history, next.happened(), p.rules.tolerance
	for seq := in.seq; at != 0 && h.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		st := h.at(seq)
		if st.flags == 0 || seq == 1 && st.kind != stepAdopted {
			continue
		}
		apart := max(st.happened()-at, at-st.happened())
		apart = lessDoubt(apart, st, next)
		if st.is(toldTwice) || st.bridges() || st.is(ofSource) == next.is(ofSource) || apart < 0 || apart > nearest {
			continue
		}
		if next.is(ofSource) && p.sameEvent(next, st) || st.is(ofSource) && p.sameEvent(st, next) {
			twin, nearest = seq, apart
		}
	}
	return twin
}

// sameEvent reports whether the record of a source may tell of the same event as the step of a program.
func (p *specState) sameEvent(record, reported *step) bool {
	r, t := record.asked(), reported.asked()
	switch {
	case t.Action == "", r.To != "" && t.To != "" && r.To != t.To:
		return false
	case p.table().OnlyStays(t.Action) && p.ruleSet.Differ(t.Action, record.data, reported.data): // only its data tells one refund from the next
		return false
	case r.Action != "":
		return r.Action == t.Action && record.database != 0
	case r.From == r.To:
		return false
	case t.To != "":
		return true
	}
	return slices.ContainsFunc(p.waysOf(t.Action, r.To), func(way model.Transition) bool { return way.From != way.To })
}

// joined returns the one step for a stored step and its new twin. seq is that of their instance.
func (s *judge) joined(stored, next *step, seq uint64) step {
	record, reported := stored, next
	if next.is(ofSource) {
		record, reported = next, stored
	}
	r, t := record.asked(), reported.asked()
	st := *stored
	st.t, st.kind = &model.Transition{From: cmp.Or(r.From, t.From), Action: t.Action, To: cmp.Or(r.To, t.To)}, stepReported
	st.eventTime, st.data = cmp.Or(record.eventTime, reported.eventTime), s.withFields(record.data, reported.data)
	st.stamp = reported.stamp.Or(record.stamp)
	st.source, st.database = record.source, record.database
	st.flags = stored.flags&arrivedLate | record.flags&hasVersion | movable | ofSource | mixed | toldTwice
	st.mark(namedFrom, st.t.From != "")
	st.mark(namedState, st.t.To != "")
	rare := st.editRare()
	rare.CommitTime, rare.Major, rare.Minor = record.rare.GetCommitTime(), record.rare.GetMajor(), record.rare.GetMinor()
	rare.DoubtMillis = record.rare.GetDoubtMillis()
	rare.Causes = slices.Concat(stored.rare.GetCauses(), next.rare.GetCauses())
	if record == next {
		rare.JoinedAfter = seq
	}
	return st
}

// withFields returns data with those fields of more that it lacks.
func (s *judge) withFields(data, more rules.Data) rules.Data {
	if more == "" || data == "" {
		return data + more
	}
	fields := more.Map()
	for name, text := range data.All() {
		fields[name] = text
	}
	if s.entry.level < feature.LeftOut {
		return rules.DataOf(fields)
	}
	return rules.DataOf(fields).WithLeftOut(more)
}

// observeBeginning is for a record that says or implies that it begins an instance which exists. If the record also has a step, done is false.
func (s *Shard) observeBeginning(rec *record, p *specState, c *statev1.Step, req *request) (res Result, done bool) {
	first, continues := p.firstJudged(c, "")
	begin := step{t: &first.t, time: s.now, given: req.withoutData(), evidence: req.evidence}
	begin.mark(guessed, c.GetObservation().GetMode() == statev1.Observation_MODE_ADOPT)
	if !continues {
		begin.data = req.data
	}
	v := s.beginAgain(rec, p, begin, rules.Data(c.GetObservation().GetMeta()).Normal())
	if v == nil {
		return res, false
	}
	if !continues {
		return s.acknowledgeRevised(rec, v, 1, *req), true
	}
	s.adopt(rec, v)
	s.put(rec)
	return res, false
}

// initAgain is for an initialisation of an instance that a source has begun. done is false if it is not the same beginning.
func (s *Shard) initAgain(rec *record, c *statev1.InitInstance, hash uint64) (res Result, done bool) {
	p := s.spec(rec.spec)
	if c.GetSpec() != p.key.Name || c.GetEventClock() || !s.moves(p, rec.live) {
		return res, false
	}
	t := model.Init(cmp.Or(c.GetInitialState(), p.definition.GetInitialState()))
	req := request{id: c.GetRequestId(), kind: requests.Init, hash: hash, given: givenByInit(c), arrived: s.now}
	v := s.beginAgain(rec, p, step{t: &t, time: s.now, given: req.given}, rules.DataOf(c.GetMeta()))
	if v == nil {
		return res, false
	}
	return s.acknowledgeRevised(rec, v, 1, req), true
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

package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/lack"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// This file decides what becomes of a step that may not have happened last. See "The order of steps" in doc.go.

// heedsOrder reports whether the entry looks at when the steps of a specification happened.
func (s *judge) heedsOrder(p *specState) bool {
	return s.entry.level >= feature.Order && !s.takesAsGiven && !p.definition.GetArrivalOrder()
}

// moves reports whether late steps of an instance can take their place.
func (s *judge) moves(p *specState, in *instance) bool {
	return s.heedsOrder(p) && s.looksUp(p) && !in.rules.GetEventClock()
}

// placesLate reports whether placeStep decides about a request that is late.
func (s *judge) placesLate(rec *record, c *statev1.Step) bool {
	in := rec.instance()
	return in != nil && s.moves(s.spec(in.spec), in) && mayMove(c)
}

// placeStep gives a request for a live instance its evidence. If done is false, the caller stores the step at the end.
func (s *Shard) placeStep(rec *record, p *specState, c *statev1.Step, req *request) (res Result, done bool) {
	in := rec.live
	heeds := s.heedsOrder(p) && !in.rules.GetEventClock()
	if heeds {
		req.evidence = evidenceOf(c, req, s.now)
	}
	if req.is(movable) && s.level >= feature.Misdated {
		req.noteMisdated(p, in)
	}
	if len(in.missing) > 0 {
		res, done = marker{s}.placeAfterAll(rec, p, c, req)
	}
	if done || !heeds {
		return res, done
	}
	byArrival := s.placeByArrival(rec, p, c, req)
	if byArrival.twin != 0 {
		twin := in.history.at(byArrival.twin)
		if p.ruleSet.Differ(twin.t.Action, twin.data, req.data) {
			s.countDropped(rec.key, rec, c, effect(ledger.DataDiffers))
		}
		return s.noteTwin(rec, p, c, req, byArrival.twin), true
	}
	if !req.is(movable) {
		return res, false
	}
	s.arrivals.noteStep(p.key, req.eventTime, s.now)
	moves := s.looksUp(p)
	if !moves && c.GetObservation().GetReading() != nil { // tooOldFor has decided
		req.evidence = evidence{}
		return res, false
	}
	replays := moves && !s.changesRules(p, in, c.GetObservation().GetPast()) // a replay would not know of the change
	if replays {
		if res, done = s.joinTwin(rec, p, c, req); done {
			return res, true
		}
	}
	next := step{time: s.now, given: req.given, evidence: req.evidence}
	when := next.when(in.seq+1, p.rules.tolerance)
	reach := in.reachOf(&when, req, p.rules.tolerance, s.mayFollowAdoption(rec, p, c, req), s.level)
	req.mark(newest, reach.newest)
	req.mark(movable, moves)
	if p.ruleSet.Follows() && !req.sourced && in.untimedAfter(when.Time) {
		return s.takeUnplaced(rec, p, c, req, !in.untimedAfter(when.Time+when.Tolerance))
	}
	if reach.lowest == 0 && byArrival.overtaken {
		return s.takeUnplaced(rec, p, c, req, !byArrival.far)
	}
	if reach.lowest == 0 && s.mayPrecedeFault(rec, p, c, &next) {
		return s.takeUnplaced(rec, p, c, req, true)
	}
	if reach.lowest == 0 {
		return res, false
	}
	req.flags |= arrivedLate
	skew := time.Duration(c.GetObservation().GetReading().GetAllowedSkewMillis()) * time.Millisecond
	if int64(skew) > when.Tolerance && req.database == 0 {
		when.Tolerance = min(int64(skew), maxTime)
		req.editRare().ToleranceNanos = when.Tolerance
	}
	if reach.suspect || p.predatesOrder {
		req.editRare().ToleranceNanos = maxTime
	}
	if replays {
		if res, done = s.insertStep(rec, p, *in, c, req, reach); done {
			return res, true
		}
	}
	s.keepAdoption(rec)
	near := reach.notAfter <= when.Time+when.Tolerance
	if s.level >= feature.StoppedByMigration && replays && reach.lowest <= in.migrated {
		near = false // without the migration, the order by time would have been checked
	}
	return s.takeUnplaced(rec, p, c, req, near)
}

// takeUnplaced is the end of placeStep for a late step that cannot take its place. near is set if it is late only within the tolerance.
func (s *Shard) takeUnplaced(rec *record, p *specState, c *statev1.Step, req *request, near bool) (res Result, done bool) {
	if p.ruleSet.Follows() && rec.live.repeatsEarlierState(c, req) { // at the end, it would pass for a step back to that state
		s.noticeLate(p, rec, c, req)
		return s.storeNoStep(rec.key, rec, c, *req, effectUnchanged), true
	}
	steps, err := s.planSteps(nil, rec.key, p, rec.live.state, c)
	switch {
	case req.overtaken, err != nil, s.tooOldFor(rec, c), len(steps) > 1, len(steps) == 1 && !s.fitsAtEnd(p, rec.live, steps[0], req, near):
		return s.dropLate(rec, p, c, *req), true
	case len(steps) == 1 && s.misleadsAtEnd(p, rec, steps[0].t, req):
		return s.dropLate(rec, p, c, *req), true
	case len(steps) == 1 && !near:
		s.countUnplaced(rec, c)
	}
	if len(steps) == 1 {
		marker{s}.excuseByUnplaced(rec, p, c, req, near)
	}
	if p.ruleSet.Follows() { // its fields must not pass for the newest ones
		req.flags |= arrivedLate
	}
	req.flags &^= movable
	return res, false
}

// misleadsAtEnd reports whether a late step that seems to fit at the end could make a correct instance deviate from there: it would
// open a deadline whose step has come, or move an instance that may be in another state than it seems to be.
func (s *judge) misleadsAtEnd(p *specState, rec *record, t model.Transition, req *request) bool {
	in := rec.live
	if s.entry.level < feature.MissingSteps || !p.table().HasAction(t.Action) {
		return false
	}
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		if st := in.history.at(seq); req.precedes(st) && p.ruleSet.OpensFor(t.Action, st.t.Action) {
			return true
		}
	}
	_, forbidden := p.table().Find(t)
	stays := t.From == t.To && forbidden == ""
	if !p.table().HasState(t.From) { // a model may have several states for one of the specification
		stays = t.From == t.To || !p.table().Moves(t.Action)
	}
	if stays {
		return false
	}
	violates := in.trail != nil && len(in.trail.violations) > 0
	violatedEarlier := slices.ContainsFunc(rec.earlier, func(e *statev1.EarlierVersion) bool { return len(e.RunViolations) > 0 })
	return violates || violatedEarlier || len(in.missing) > 0
}

// mayPrecedeFault reports whether a step may have happened before a faulty one that no replay can move: that step has no event time
// and arrived later, or is close. A step that is correct progress at the end stays there.
func (s *judge) mayPrecedeFault(rec *record, p *specState, c *statev1.Step, next *step) bool {
	in, h := rec.live, &rec.live.history
	if s.entry.level < feature.MissingSteps || !in.hasFindings() || next.happened() == 0 || next.rare.GetMisdated() {
		return false
	}
	when := next.when(in.seq+1, 0)
	for seq := in.seq; seq > 1 && h.has(seq) && in.seq-seq < maxClose; seq-- {
		st := h.at(seq)
		old := st.when(seq, 0)
		if when.Follows(&old, true) {
			return false
		}
		overtook := st.untimed() && st.time > when.Time
		faulty := p.atFault(st) || in.trail.provedBy(seq) != nil
		if !faulty || st.t.Action == c.GetAction() {
			continue
		}
		closeAndFixed := !st.is(movable) && st.isCloseTo(next, s.closeness(p, in))
		if overtook || closeAndFixed {
			progress := p.table().Targets(in.state, c.GetAction())
			return len(progress) == 0 || slices.Contains(progress, in.state)
		}
	}
	return false
}

// insertStep gives a late step its place before some steps, in a copy of its instance. done is false if that is out of reach.
func (s *Shard) insertStep(rec *record, p *specState, draft instance, c *statev1.Step, req *request, before reach) (res Result, done bool) {
	seq := draft.seq + 1
	for effect := before.lowest; effect < seq; effect++ {
		if draft.history.has(effect) && draft.history.at(effect).waitedFor(req.id) {
			st := *draft.history.at(effect)
			rare := st.editRare()
			rare.MissingCauses, rare.Causes = except(rare.MissingCauses, req.id), append(rare.Causes, seq)
			draft.history.set(effect, st)
		}
	}
	draft.addUnjudged(s.askedStep(p, rec.live, c, req), historyLimit(p.definition))
	v := s.revise(rec, p, &draft, before.place)
	switch {
	case v == nil:
		return res, false
	case v.refused != nil:
		return Result{Err: v.refused}, true
	case v.addsNothing(seq):
		s.noticeLate(p, rec, c, req)
		return s.storeNoStep(rec.key, rec, c, *req, effectUnchanged), true
	}
	return s.acknowledgeRevised(rec, v, seq, *req), true
}

// askedStep returns a step that has only what its request says; see step.asked.
func (s *judge) askedStep(p *specState, in *instance, c *statev1.Step, req *request) step {
	t := s.askedBy(p, in.state, c)
	t.From = c.GetObservation().GetFromState()
	st := step{t: &t, time: s.entry.now, given: req.given, evidence: req.evidence}
	st.mark(namedState, t.To != "")
	if t.Action == "" {
		st.kind = stepInferred
	}
	return st
}

// addUnjudged adds a step to a draft, for a replay to judge.
func (in *instance) addUnjudged(st step, limit int) {
	in.seq++
	in.behind++
	in.history.append(st, max(limit, int(in.behind)+1))
}

// acknowledgeRevised makes a revision the state of its instance, and responds to the request for the step seq.
func (s *Shard) acknowledgeRevised(rec *record, v *revision, seq uint64, req request) Result {
	withdrawn := s.adopt(rec, v)
	h := &rec.live.history
	req.afterForbidden = v.p.afterForbidden(h, seq, s.entry.level)
	s.backlogs.note(rec.live, seq, s.now)
	return s.acknowledge(rec, seq, *h.at(seq).t, req, withdrawn)
}

// fitsAtEnd reports whether a step that cannot take its place is no deviation after the latest step, or is one in any order.
func (s *judge) fitsAtEnd(p *specState, in *instance, plan planned, req *request, near bool) bool {
	t := plan.t
	if t.Action == spec.Internal && !s.looksUp(p) {
		return true
	}
	if plan.kind == stepReported && t.Action != spec.Internal && !p.table().HasAction(t.Action) {
		return true
	}
	_, forbidden := p.table().Find(t)
	learns := near && s.learns(p) && !s.looksUp(p)
	if forbidden != "" && p.find(t) == nil && !learns {
		return false
	}
	if !p.ruleSet.Concerns(in.rules, t.Action, t.To) {
		return true
	}
	st := s.timesOf(req)
	st.Seq, st.From, st.Action, st.To, st.Data, st.Meta = in.seq+1, t.From, t.Action, t.To, req.data, in.meta
	st.ID = in.id
	st.HeedsLeftOut = s.entry.level >= feature.LeftOut
	found := p.ruleSet.Check(rules.Clone(in.rules), &st).Findings
	return !slices.ContainsFunc(found, func(f *typesv1.Finding) bool { return f.Kind == rules.Broken })
}

// dropLate counts a step that cannot take its place as not checked. The rules no longer rely on what the step would have changed.
func (s *Shard) dropLate(rec *record, p *specState, c *statev1.Step, req request) Result {
	in, actions := rec.live, []string{c.GetAction()}
	if c.GetAction() == "" {
		actions = p.actionsInto(c.GetToState())
	}
	marker{s}.mark(c, lack.TooLate, req.arrived)
	if s.level < feature.MissingSteps && p.ruleSet.Remembers(actions) {
		st := s.timesOf(&req)
		st.Data, st.Meta, st.Maybe = req.data, in.meta, actions
		s.takeResult(p, rec.key, in, p.ruleSet.Miss(in.rules, &st))
		in.bar()
		s.put(rec)
	}
	s.countUnplaced(rec, c)
	return s.storeNoStep(rec.key, rec, c, req, effectOutOfOrder)
}

// countUnplaced counts a late step as not checked.
func (s *Shard) countUnplaced(rec *record, c *statev1.Step) {
	why := effectOutOfOrder
	if o := c.GetObservation(); o.GetPosition() == nil && o.GetReading() == nil {
		why = effect(ledger.TooLate)
	}
	s.countDropped(rec.key, rec, c, why)
}

// passedOver reports whether a record is new although its source has gone beyond its number, and can take its place.
func (s *Shard) passedOver(rec *record, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.instance()
	if in == nil || o.GetPosition().GetGlobal() || !s.moves(s.spec(in.spec), in) {
		return false
	}
	own, known := rec.positions.of(o.GetPosition().GetSource())
	req := request{given: givenBy(c), arrived: s.now}
	e := evidenceOf(c, &req, s.now)
	if !known || !e.is(movable) {
		return false
	}
	// next is the first number after that of the record that was read.
	major, minor := o.GetPosition().GetMajor(), o.GetPosition().GetMinor()
	next := major + 1
	if o.GetReading() != nil {
		hole := own.hole(major)
		if hole < 0 {
			return false
		}
		next = own.read.Holes[hole+1] + 1
	}
	hasNext, reaches := false, false
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed && !reaches; seq-- {
		st := in.history.at(seq)
		if st.source == e.source && st.rare.GetMajor() == major && st.rare.GetMinor() == minor {
			return false
		}
		hasNext = hasNext || st.source == e.source && st.rare.GetMajor() == next
		// Without a Reading, only the history tells whether the record was read.
		lower := st.source == e.source && st.rare.GetMajor() < major
		begins := seq == 1 && st.is(movable) && (st.source != e.source || st.is(guessed))
		reaches = begins || lower && !st.is(arrivedLate)
		if !st.is(movable) {
			break
		}
	}
	// A record without an action that found the instance in its state has left no step, which this one would need after it.
	return (reaches || o.GetReading() != nil) && (hasNext || c.GetAction() != "")
}

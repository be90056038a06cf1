package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// A late step that cannot take its place is judged at the end if it does no harm there. Otherwise it is dropped, and counts as not checked.

// judgeUnplaced drops a step that is nowhere, or prepares the instance for taking it at the end. The step still needs that place then.
func (w *stepWay) judgeUnplaced(at placement, req *request) judgedStep {
	judged := w.dropOrExcuse(req, at.near)
	if at.mark != nil {
		w.keepMark(at.mark)
	}
	return judged
}

// dropOrExcuse is judgeUnplaced apart from the step's own mark. near is that of placement.
func (w *stepWay) dropOrExcuse(req *request, near bool) judgedStep {
	rec, p, c := w.rec, w.p, w.cmd
	if p.ruleSet.Follows() && w.in.repeatsEarlierState(c, req) { // at the end, it would pass for a step back to that state
		w.shard.noticeLate(p, rec, c, req)
		return noStep(effectUnchanged)
	}
	steps, err := w.judge.planSteps(nil, rec.key, w.judge.wayOfRequest(p, w.in, req), w.in.state, c)
	switch {
	case req.overtaken, err != nil, w.shard.tooOldFor(rec, c), len(steps) > 1:
		return w.dropLate(req)
	case len(steps) == 0:
		return placeNotTaken()
	case !w.judge.fitsAtEnd(p, w.in, steps[0], req, near):
		return w.dropLate(req)
	case !w.omits.marks && w.misleadsAtEnd(steps[0].t, req):
		return w.dropLate(req)
	}
	if !near {
		w.shard.countUnplaced(rec, c)
	}
	w.shard.missingSteps().excuseByUnplaced(rec, p, c, req, near)
	return placeNotTaken()
}

// unplacedEvidence returns the evidence that a step keeps which is taken at the end for want of its place.
func (p *specState) unplacedEvidence(e evidence) evidence {
	if p.ruleSet.Follows() { // its fields must not pass for the newest ones
		e.flags |= arrivedLate
	}
	e.flags &^= movable
	return e
}

// fitsAtEnd reports whether a step that cannot take its place is no deviation after the latest step, or is one in any order.
func (s *judge) fitsAtEnd(p *specState, in *instance, plan planned, req *request, near bool) bool {
	t, table := plan.t, s.wayOfRequest(p, in, req).table()
	if t.Action == spec.Internal && !s.looksUp(p) {
		return true
	}
	if plan.kind == stepReported && t.Action != spec.Internal && !table.HasAction(t.Action) {
		return true
	}
	_, forbidden := table.Find(t)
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
	excuser{judge: s, p: p, in: in}.tellOfHoles(&st)
	found := p.ruleSet.Check(rules.Clone(in.rules), &st).Findings
	return !slices.ContainsFunc(found, func(f *typesv1.Finding) bool { return f.Kind == rules.Broken })
}

// misleadsAtEnd reports whether a late step that seems to fit at the end could make a correct instance deviate from there: it would
// open a deadline whose step has come, or move an instance that may be in another state than it seems to be.
func (w *stepWay) misleadsAtEnd(t model.Transition, req *request) bool {
	in, p := w.in, w.p
	table := w.judge.wayOfRequest(p, in, req).table()
	if !table.HasAction(t.Action) {
		return false
	}
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		if st := in.history.at(seq); req.precedes(st) && p.ruleSet.OpensFor(t.Action, st.t.Action) {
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
	violates := in.trail != nil && len(in.trail.violations) > 0
	violatedEarlier := slices.ContainsFunc(w.rec.earlier, func(e *statev1.EarlierVersion) bool { return len(e.RunViolations) > 0 })
	return violates || violatedEarlier || len(in.missing) > 0
}

// dropLate counts a step that cannot take its place as not checked. Its instance lacks the step from now on.
func (w *stepWay) dropLate(req *request) judgedStep {
	if w.omits.marks {
		w.missAsReleased(req)
	} else {
		w.shard.missingSteps().mark(w.cmd, missingstep.TooLate, req.arrived)
	}
	w.shard.countUnplaced(w.rec, w.cmd)
	return noStep(effectOutOfOrder)
}

// countUnplaced counts a late step as not checked.
func (s *Shard) countUnplaced(rec *record, c *statev1.Step) {
	why := effectOutOfOrder
	if o := c.GetObservation(); o.GetPosition() == nil && o.GetReading() == nil {
		why = effect(ledger.TooLate)
	}
	s.countDropped(rec.key, rec, c, why)
}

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

// uninsertedEvidence returns the evidence that a step keeps which is taken at the end for want of its place.
func (sv *specVersionState) uninsertedEvidence(e orderEvidence) orderEvidence {
	if sv.ruleSet.Follows() { // its fields must not pass for the newest ones
		e.flags |= arrivedLate
	}
	e.flags &^= movable
	return e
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

package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A step that was missing may still come. It takes the place of its mark, and what the mark has excused is judged again.

// arrivedMissingStep is the mark for a step that has come after all.
type arrivedMissingStep struct {
	// index is that in instance.missing.
	index int
	// first is the lowest sequence number among the steps that may follow the mark. followed is set if there are such steps.
	first    uint64
	followed bool
	// excused is set if the marks of the instance have excused a finding.
	excused bool
	// late is set if the step happened before the latest one.
	late bool
}

// missingStepFor returns the mark for the step of a request, or nil.
func (p *stepPipeline) missingStepFor(req *stepRequest) *arrivedMissingStep {
	in, c := p.in, p.cmd
	if len(in.missing) == 0 {
		return nil
	}
	like := newMissingStep(c, "", req.arrived)
	if i := findSkipped(in.missing, c); i >= 0 {
		like = in.missing[i]
	}
	i := in.missing.Find(like)
	if i < 0 && in.missing.Unnamed() && c.GetRequestId() != "" { // the action of a malformed step was unreadable
		like = &statev1.MissingStep{Request: unnamedRequest(c.GetRequestId())}
		i = in.missing.Find(like)
	}
	if i < 0 {
		return nil
	}
	late := in.missing[i].Reason == missingstep.Cause || in.history.has(in.latest()) && req.precedes(in.history.at(in.latest()))
	if !late && missingstep.OnlySameTime(in.missing[i], like) && p.version.ruleSet.Counts(c.GetAction()) { // the postings of a transaction share a time
		return nil
	}
	first := faultExcuser{p.judge, p.version, p.rec.key, in}.firstAfter(in.missing[i])
	return &arrivedMissingStep{index: i, first: first, followed: first <= in.seq, excused: in.possible.GetExcused(), late: late}
}

// insertionAtMissingStep is findInsertionPoint for a step that was missing.
func (p *stepPipeline) insertionAtMissingStep(missingStep *arrivedMissingStep, req *stepRequest) insertionPoint {
	in := p.in
	at := insertionPoint{kind: atMissingStep, evidence: req.orderEvidence, missingStep: missingStep}
	matters := missingStep.followed || missingStep.excused
	at.replays = matters && req.hasFlag(movable) && p.judge.reordersSteps(p.version, in)
	if !at.replays {
		return at
	}
	at.evidence.setFlag(arrivedLate, missingStep.late)
	at.before = overtakenSteps{lowest: missingStep.first, rank: in.firstRankFrom(missingStep.first)}
	bases := in.savedStatesBefore(at.before.rank)
	if len(bases) > 0 { // a saved state may have lost a deadline that the mark has excused
		at.before = stepsAfterSavedState(bases[0])
	}
	if len(bases) > 1 { // the step itself may push the oldest state out of reach
		at.nearerBase = bases[1]
	}
	return p.findSameEventStep(at, req)
}

// draftWithout returns a copy of an instance that lacks a mark, which may be nil.
func (in *instance) draftWithout(missingStep *arrivedMissingStep) *instance {
	draft := *in
	if missingStep != nil {
		draft.missing = in.missing.Without(missingStep.index)
	}
	return &draft
}

// removeMissingStep ends the mark of a step without judging the steps after it again.
func (p *stepPipeline) removeMissingStep(missingStep *arrivedMissingStep) {
	in := p.in
	if missingStep.followed {
		in.blockReplay()
	}
	in.missing = in.missing.Without(missingStep.index)
	if len(in.missing) == 0 {
		in.possible = missingstep.Crossing{}.After(in.possible, "")
	}
	p.shard.storeRecord(p.rec)
}

// keepMissingStep keeps the mark of a step for the findings that it has excused. No further step can end the mark.
func (p *stepPipeline) keepMissingStep(missingStep *arrivedMissingStep) {
	p.in.missing = p.in.missing.Anonymous(missingStep.index)
	p.shard.storeRecord(p.rec)
}

// fitMissingStepsToVersions lets each mark with a version end after the steps with lower versions, and before the first stored step with a higher
// one. Until those have come, only the arrival of a mark bounds it, which may be long after the steps of a backlog.
func (p *stepPipeline) fitMissingStepsToVersions(req *stepRequest) {
	if p.entry.level < feature.OneStep || p.cmd.Version == nil || req.eventTime == 0 {
		return
	}
	in, at := p.in, min(req.eventTime, req.arrived)
	for i, m := range in.missing {
		until := m.Until
		switch {
		case m.Version == nil, m.EventTime == 0:
		case *p.cmd.Version <= *m.Version:
			until = max(until, at)
		case (faultExcuser{in: in}).since(in.latest()) <= until:
			until = min(until, in.latestTimeOf(m, p.version.ageLimits.tolerance))
		}
		if until != m.Until {
			in.missing = slices.Clone(in.missing)
			in.missing[i] = proto.CloneOf(m)
			in.missing[i].Until = until
			p.shard.storeRecord(p.rec)
		}
	}
}

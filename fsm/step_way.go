package fsm

import (
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// stepPipeline has what all stages of take know of a request: its instance, and its command. See "The order of steps" in doc.go for the reasons.
type stepPipeline struct {
	shard   *Shard
	judge   *judge
	entry   *entryInfo
	rec     *instanceRecord
	in      *instance
	version *specVersionState
	// cmd is nil for a step that needs no place, such as a beginning.
	cmd   *statev1.Step
	omits legacyOmissions
}

func (s *Shard) pipelineFor(rec *instanceRecord, version *specVersionState, c *statev1.Step) stepPipeline {
	return stepPipeline{shard: s, judge: &s.judge, entry: &s.machine.entryInfo, rec: rec, in: rec.live, version: version, cmd: c, omits: omissionsAt(s.machine.level)}
}

// take is the way of a plain step or an observation into a live instance. A step in order passes each stage once.
func (p *stepPipeline) take(req *stepRequest) Result {
	// When did the step happen, and what proves it? (order_evidence.go)
	req.orderEvidence = p.gatherEvidence(req)

	// What does that tell about the missing steps? (missing_place.go)
	if marks := p.in.missing; len(marks) > 0 {
		p.fitMissingStepsToVersions(req)
		defer p.shard.missingSteps().uncountArrivedCause(p.rec, marks, p.cmd.GetRequestId())
	}

	// Where does it belong? This stage only reads. (order_place.go)
	rank := p.findInsertionPoint(req)

	// What does it mean there? (step_way_judge.go)
	judged := p.judgeAt(rank, *req)

	// If the place is out of reach, try the next best one. (order_fallback.go)
	for judged.needsInsertionPoint {
		rank = p.fallBack(rank, *req)
		judged = p.judgeAt(rank, *req)
	}

	// What does it change for the steps that were judged before it? (step_way_revise.go)
	withdrawn := p.reviseOthers(&judged)

	// Store the record, and respond. (step_way_acknowledge.go)
	return p.acknowledge(&judged, withdrawn, req)
}

// finish is the end of take, for a request that has needed no place.
func (p *stepPipeline) finish(judged stepOutcome, req *stepRequest) Result {
	withdrawn := p.reviseOthers(&judged)
	return p.acknowledge(&judged, withdrawn, req)
}

// storeStep stores a step that needs no place after all others. If it refuses the step, it has not changed the record.
func (s *Shard) storeStep(rec *instanceRecord, version *specVersionState, t model.Transition, req stepRequest) Result {
	w := s.pipelineFor(rec, version, nil)
	return w.finish(w.judgeLast(t, &req), &req)
}

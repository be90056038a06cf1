package fsm

import (
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// stepWay has what all stages of take know of a request: its instance, and its command. See "The order of steps" in doc.go for the reasons.
type stepWay struct {
	shard *Shard
	judge *judge
	entry *moment
	rec   *record
	in    *instance
	p     *specState
	// cmd is nil for a step that needs no place, such as a beginning.
	cmd   *statev1.Step
	omits omissions
}

func (s *Shard) wayOf(rec *record, p *specState, c *statev1.Step) stepWay {
	return stepWay{shard: s, judge: &s.judge, entry: &s.machine.moment, rec: rec, in: rec.live, p: p, cmd: c, omits: omissionsAt(s.machine.level)}
}

// take is the way of a plain step or an observation into a live instance. A step in order passes each stage once.
func (w *stepWay) take(req *request) Result {
	// When did the step happen, and what proves it? (order_evidence.go)
	req.evidence = w.gatherEvidence(req)

	// What does that tell about the missing steps? (missing_place.go)
	if marks := w.in.missing; len(marks) > 0 {
		w.fitMarksToVersions(req)
		defer w.shard.missingSteps().noteCauseCame(w.rec, marks, w.cmd.GetRequestId())
	}

	// Where does it belong? This stage only reads. (order_place.go)
	place := w.findPlace(req)

	// What does it mean there? (step_way_judge.go)
	judged := w.judgeAt(place, *req)

	// If the place is out of reach, try the next best one. (order_fallback.go)
	for judged.needsPlace {
		place = w.fallBack(place, *req)
		judged = w.judgeAt(place, *req)
	}

	// What does it change for the steps that were judged before it? (step_way_revise.go)
	withdrawn := w.reviseOthers(&judged)

	// Store the record, and respond. (step_way_acknowledge.go)
	return w.acknowledge(&judged, withdrawn, req)
}

// finish is the end of take, for a request that has needed no place.
func (w *stepWay) finish(judged judgedStep, req *request) Result {
	withdrawn := w.reviseOthers(&judged)
	return w.acknowledge(&judged, withdrawn, req)
}

// storeStep stores a step that needs no place after all others. If it refuses the step, it has not changed the record.
func (s *Shard) storeStep(rec *record, p *specState, t model.Transition, req request) Result {
	w := s.wayOf(rec, p, nil)
	return w.finish(w.judgeLast(t, &req), &req)
}

package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// An adoption stands for all that happened before it, so a step from that time has no place. But another sender may still bring the
// beginning, which replaces the adoption. Such a step is held until then. Without the step, the beginning would make the others look wrong.

// guessedAdoption returns the first step of an instance if that is an adoption which a beginning can replace, and else nil.
func (in *instance) guessedAdoption() *step {
	if in == nil || !in.adopted || !in.history.has(1) {
		return nil
	}
	if first := in.history.at(1); first.kind == stepAdopted && first.hasFlag(guessedBeginning) && !first.hasFlag(replayBarrier) {
		return first
	}
	return nil
}

// keepAdoption lets no beginning replace the adoption of an instance, since a step between the two is not at its place.
func (s *Shard) keepAdoption(rec *instanceRecord) {
	if first := rec.live.guessedAdoption(); first != nil {
		st := *first
		st.flags |= replayBarrier
		rec.live.history.set(1, st)
		s.storeRecord(rec)
	}
}

// awaitingBeginning returns a request as it is, or a copy that waits for the beginning of its adopted instance.
func (s *Shard) awaitingBeginning(rec *instanceRecord, c *statev1.Step) *statev1.Step {
	if followsUnknownSteps(c) || !s.lacksBeginning(rec, c) || !s.hasSpareHolds(rec.key) {
		return c
	}
	held := proto.CloneOf(c) // the decoder uses the memory of c again
	held.After = []string{spec.Initialisation}
	return held
}

// lacksBeginning reports whether a request happened before the adoption of its instance, and has a place only after a beginning.
func (s *Shard) lacksBeginning(rec *instanceRecord, c *statev1.Step) bool {
	in := rec.instance()
	first := in.guessedAdoption()
	if first == nil || c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS {
		return false
	}
	version, req := s.judge.spec(in.spec), stepRequest{stepInput: inputOf(c), arrived: s.machine.now}
	req.orderEvidence = evidenceOf(c, &req, s.machine.now)
	if !req.hasFlag(movable) || !s.judge.reordersSteps(version, in) || !req.precedes(first) || len(withoutID(c.GetAfter(), spec.Initialisation)) > 0 {
		return false
	}
	oneSource := req.hasFlag(ofSource) && first.hasFlag(ofSource) && req.source == first.source // the beginning would have come before both
	onlyByArrival := req.source != 0 && req.database == 0 && !req.hasFlag(hasVersion)           // a hold would lose its place in its source
	if oneSource || onlyByArrival {
		return false
	}
	replaceable := in.seq == 1 || slices.ContainsFunc(in.savedStatesBefore(2), func(base *statev1.SavedState) bool { return base.Seq == 1 })
	next := s.judge.askedStep(version, in, c, &req)
	return replaceable && !version.impliesBeginning(c) && version.sameEventStepOf(in, &next) == 0 && !s.mayFollowAdoption(rec, version, c, &req)
}

// precedes reports whether a request has an earlier time than a step.
func (req *stepRequest) precedes(st *step) bool {
	next := step{stepInput: req.stepInput, orderEvidence: req.orderEvidence}
	return next.happened() != 0 && next.happened() < st.happened()
}

// impliesBeginning reports whether a request that may adopt would give an unknown instance an ordinary beginning.
func (sv *specVersionState) impliesBeginning(c *statev1.Step) bool {
	if c.GetObservation().GetMode() != statev1.Observation_MODE_ADOPT {
		return false
	}
	first, _ := sv.firstJudged(c, "")
	return first.kind != stepAdopted
}

// mayFollowAdoption reports whether only the clocks put a request before the adoption of its instance: the tolerance covers the
// difference, and the step is allowed right after the adoption, or now.
func (s *Shard) mayFollowAdoption(rec *instanceRecord, version *specVersionState, c *statev1.Step, req *stepRequest) bool {
	first, next := rec.live.guessedAdoption(), step{time: s.machine.now, stepInput: req.stepInput, orderEvidence: req.orderEvidence}
	if first == nil || !req.precedes(first) {
		return false
	}
	when, adopted := next.timelineStep(0, version.ageLimits.tolerance), first.timelineStep(1, 0)
	if !when.Near(&adopted) {
		return false
	}
	return slices.ContainsFunc([]string{first.t.To, rec.live.state}, func(state string) bool {
		steps, err := s.judge.planSteps(nil, rec.key, version, state, c)
		if err != nil || len(steps) != 1 {
			return false
		}
		_, forbidden := version.table().Find(steps[0].t)
		return forbidden == ""
	})
}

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
	if first := in.history.at(1); first.kind == stepAdopted && first.is(guessed) && !first.is(barrier) {
		return first
	}
	return nil
}

// keepAdoption lets no beginning replace the adoption of an instance, since a step between the two is not at its place.
func (s *Shard) keepAdoption(rec *record) {
	if first := rec.live.guessedAdoption(); first != nil {
		st := *first
		st.flags |= barrier
		rec.live.history.set(1, st)
		s.put(rec)
	}
}

// awaitingBeginning returns a request as it is, or a copy that waits for the beginning of its adopted instance.
func (s *Shard) awaitingBeginning(rec *record, c *statev1.Step) *statev1.Step {
	if unsure(c) || !s.lacksBeginning(rec, c) || !s.hasSpareHolds(rec.key) {
		return c
	}
	held := proto.CloneOf(c) // the decoder uses the memory of c again
	held.After = []string{spec.Initialisation}
	return held
}

// lacksBeginning reports whether a request happened before the adoption of its instance, and has a place only after a beginning.
func (s *Shard) lacksBeginning(rec *record, c *statev1.Step) bool {
	in := rec.instance()
	first := in.guessedAdoption()
	if first == nil || c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS {
		return false
	}
	p, req := s.judge.spec(in.spec), request{given: givenBy(c), arrived: s.machine.now}
	req.evidence = evidenceOf(c, &req, s.machine.now)
	if !req.is(movable) || !s.judge.moves(p, in) || !req.precedes(first) || len(except(c.GetAfter(), spec.Initialisation)) > 0 {
		return false
	}
	oneSource := req.is(ofSource) && first.is(ofSource) && req.source == first.source // the beginning would have come before both
	onlyByArrival := req.source != 0 && req.database == 0 && !req.is(hasVersion)      // a hold would lose its place in its source
	if oneSource || onlyByArrival {
		return false
	}
	replaceable := in.seq == 1 || slices.ContainsFunc(in.bases(2), func(base *statev1.SavedState) bool { return base.Seq == 1 })
	next := s.judge.askedStep(p, in, c, &req)
	return replaceable && !p.impliesBeginning(c) && p.twinOf(in, &next) == 0 && !s.mayFollowAdoption(rec, p, c, &req)
}

// precedes reports whether a request has an earlier time than a step.
func (req *request) precedes(st *step) bool {
	next := step{given: req.given, evidence: req.evidence}
	return next.happened() != 0 && next.happened() < st.happened()
}

// impliesBeginning reports whether a request that may adopt would give an unknown instance an ordinary beginning.
func (p *specState) impliesBeginning(c *statev1.Step) bool {
	if c.GetObservation().GetMode() != statev1.Observation_MODE_ADOPT {
		return false
	}
	first, _ := p.firstJudged(c, "")
	return first.kind != stepAdopted
}

// mayFollowAdoption reports whether only the clocks put a request before the adoption of its instance: the tolerance covers the
// difference, and the step is allowed right after the adoption, or now.
func (s *Shard) mayFollowAdoption(rec *record, p *specState, c *statev1.Step, req *request) bool {
	first, next := rec.live.guessedAdoption(), step{time: s.machine.now, given: req.given, evidence: req.evidence}
	if first == nil || !req.precedes(first) {
		return false
	}
	when, adopted := next.when(0, p.rules.tolerance), first.when(1, 0)
	if !when.Near(&adopted) {
		return false
	}
	return slices.ContainsFunc([]string{first.t.To, rec.live.state}, func(state string) bool {
		steps, err := s.judge.planSteps(nil, rec.key, p, state, c)
		if err != nil || len(steps) != 1 {
			return false
		}
		_, forbidden := p.table().Find(steps[0].t)
		return forbidden == ""
	})
}

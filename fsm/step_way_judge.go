package fsm

import (
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// judgedStep is what has become of a request at a place: a step, no step, a refusal, or nothing yet.
type judgedStep struct {
	// needsPlace is set if the step has not got the place.
	needsPlace bool
	refused    *Error
	// seq is the step of the request, and 0 if the request is no step.
	seq    uint64
	effect effect

	// revision has the step at its place, if that is not the end. The instance is still as it was then.
	revision *revision

	// movable is set for a step at the end that may still take another place. For such a step, doubted says whether the order of the
	// instance was in doubt before it, and faulty whether it or its bridge is at fault.
	movable, doubted, faulty bool
	// afterForbidden is set for a step at the end whose bridge is forbidden.
	afterForbidden bool

	// rowsNoted is set if the instance has the row and the links of an observation. ofPast is what rules have found in its past.
	rowsNoted bool
	ofPast    []*typesv1.Finding
}

func placeNotTaken() judgedStep { return judgedStep{needsPlace: true} }

func refusedStep(err *Error) judgedStep { return judgedStep{refused: err} }

func noStep(did effect) judgedStep { return judgedStep{effect: did} }

func stepIn(v *revision, seq uint64) judgedStep { return judgedStep{revision: v, seq: seq} }

// judgeAt judges a request at a place.
func (w *stepWay) judgeAt(at placement, req request) judgedStep {
	req.evidence = at.evidence
	if at.byTime {
		w.judge.arrivals.noteStep(w.p.key, req.eventTime, w.entry.now)
	}
	switch at.kind {
	case asBeginning:
		return w.judgeAsBeginning(&req)
	case asTwin:
		return w.judgeAsTwin(at, &req)
	case besideTwin:
		return w.judgeBesideTwin(at, &req)
	case atMark, beforeSteps:
		return w.judgeBefore(at, &req)
	case nowhere:
		return w.judgeUnplaced(at, &req)
	}
	if w.cmd.GetObservation() != nil {
		return w.judgeObservedAtEnd(&req)
	}
	return w.judgePlainAtEnd(&req)
}

// judgePlainAtEnd judges a plain step after all others. If the step names no state, the specification decides where the action leads.
func (w *stepWay) judgePlainAtEnd(req *request) judgedStep {
	t := model.Transition{From: w.in.state, Action: w.cmd.GetAction(), To: w.cmd.GetToState()}
	if t.To == "" {
		var err *Error
		if t.To, err = w.judge.targetFrom(w.judge.wayOfRequest(w.p, w.in, req), w.rec.key, t.From, t.Action); err != nil {
			return refusedStep(err)
		}
	}
	return w.judgeLast(t, req)
}

// judgeLast adds a step to the instance after all others. If it refuses the step, it has not changed the record.
func (w *stepWay) judgeLast(t model.Transition, req *request) (judged judgedStep) {
	in := w.in
	// The step may meet a deadline for which the instance has left the order by time, or for which no other order was better.
	judged.doubted = in.orderUnknown || in.reportedOverdue()
	if err := w.judge.judgeStep(w.rec, w.p, t, *req); err != nil {
		return refusedStep(err)
	}
	judged.seq, judged.effect, judged.afterForbidden = in.seq, req.effect, req.afterForbidden
	judged.movable = req.is(movable) && req.step != stepMissed
	if judged.movable {
		judged.faulty = req.afterForbidden || w.p.atFault(in.history.at(in.seq))
	}
	return judged
}

package fsm

import (
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stepOutcome is what has become of a request at a place: a step, no step, a refusal, or nothing yet.
type stepOutcome struct {
	// needsInsertionPoint is set if the step has not got the place.
	needsInsertionPoint bool
	refused             *Error
	// seq is the step of the request, and 0 if the request is no step.
	seq    uint64
	effect requestEffect

	// revision has the step at its place, if that is not the end. The instance is still as it was then.
	revision *historyRevision

	// movable is set for a step at the end that may still take another place. For such a step, doubted says whether the order of the
	// instance was in doubt before it, and faulty whether it or its bridge is at fault.
	movable, orderWasUnproved, faulty bool
	// afterForbidden is set for a step at the end whose bridge is forbidden.
	afterForbidden bool

	// rowsRecorded is set if the instance has the row and the links of an observation. backfillFindings is what rules have found in its past.
	rowsRecorded     bool
	backfillFindings []*typesv1.Finding
}

func notInserted() stepOutcome { return stepOutcome{needsInsertionPoint: true} }

func refusedStep(err *Error) stepOutcome { return stepOutcome{refused: err} }

func noStep(did requestEffect) stepOutcome { return stepOutcome{effect: did} }

func stepIn(revision *historyRevision, seq uint64) stepOutcome {
	return stepOutcome{revision: revision, seq: seq}
}

// judgeAt judges a request at a place.
func (p *stepPipeline) judgeAt(at insertionPoint, req stepRequest) stepOutcome {
	req.orderEvidence = at.evidence
	if at.byTime {
		p.judge.oldSteps.observeStep(p.version.key, req.eventTime, p.entry.now)
	}
	switch at.kind {
	case asBeginning:
		return p.judgeAsBeginning(&req)
	case asSameEvent:
		return p.judgeAsSameEvent(at, &req)
	case besideSameEvent:
		return p.judgeBesideSameEvent(at, &req)
	case atMissingStep, beforeSteps:
		return p.judgeBefore(at, &req)
	case unreachable:
		return p.judgeUninserted(at, &req)
	}
	if p.cmd.GetObservation() != nil {
		return p.judgeObservedAtEnd(&req)
	}
	return p.judgePlainAtEnd(&req)
}

// judgePlainAtEnd judges a plain step after all others. If the step names no state, the specification decides where the action leads.
func (p *stepPipeline) judgePlainAtEnd(req *stepRequest) stepOutcome {
	t := model.Transition{From: p.in.state, Action: p.cmd.GetAction(), To: p.cmd.GetToState()}
	if t.To == "" {
		var err *Error
		if t.To, err = p.judge.targetFrom(p.judge.versionForRequest(p.version, p.in, req), p.rec.key, t.From, t.Action); err != nil {
			return refusedStep(err)
		}
	}
	return p.judgeLast(t, req)
}

// judgeLast adds a step to the instance after all others. If it refuses the step, it has not changed the record.
func (p *stepPipeline) judgeLast(t model.Transition, req *stepRequest) (judged stepOutcome) {
	in := p.in
	// The step may meet a deadline for which the instance has left the order by time, or for which no other order was better.
	judged.orderWasUnproved = in.orderUnknown || in.reportedOverdue()
	if err := p.judge.judgeStep(p.rec, p.version, t, *req); err != nil {
		return refusedStep(err)
	}
	judged.seq, judged.effect, judged.afterForbidden = in.seq, req.effect, req.afterForbidden
	judged.movable = req.hasFlag(movable) && req.stepKind != stepMissed
	if judged.movable {
		judged.faulty = req.afterForbidden || p.version.atFault(in.history.at(in.seq))
	}
	return judged
}

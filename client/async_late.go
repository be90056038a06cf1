package client

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/oldids"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// findStep looks for a step among those that the cluster stored up to maxSkew before the call,
// because the clocks of a client and a cluster differ. If the history does not reach back that far,
// lateSkew must do.
const (
	maxSkew  = 24 * time.Hour
	lateSkew = time.Hour
)

// sendLate sends a call that has waited for so long that the cluster no longer knows its request id.
func sendLate(ctx context.Context, b asyncBackend, sc stepCall, after uint64, unknown error) (*spexv1.StepResponse, error) {
	if sc.init != nil {
		return lateInit(ctx, b, sc, unknown)
	}
	return lateStep(ctx, b, sc, after, unknown)
}

func namespaceOf(req stepRequest) ReadOption {
	return func(r *readCall) { r.namespace = keyOf(req).namespace }
}

// lateStep sends a step again that the cluster may have stored before. The cluster no longer
// remembers the request id of the step, and has therefore refused the step; the parameter unknown
// is the error of this refusal. lateStep looks for the step in the history of the instance, by the
// event time of the step, which is the time of its call unless WithEventTime was given. If the
// history has the step, lateStep sends the step with the sequence number found there, else with the
// next free one. The new request id is derived from the original one. The step is therefore never
// stored twice, even if lateStep is interrupted at any point. If the history does not reach back far
// enough to decide, lateStep returns unknown. The parameter after is the sequence number of an earlier
// step, or 0.
func lateStep(ctx context.Context, b asyncBackend, sc stepCall, after uint64, unknown error) (*spexv1.StepResponse, error) {
	for {
		req := proto.CloneOf(sc.step)
		req.RequestId = oldids.SubstituteID(sc.step.RequestId)
		if req.ExpectedSeq != 0 {
			return b.sendStep(ctx, stepCall{step: req, wait: sc.wait})
		}
		if req.EventTime == nil || req.Position != nil || req.Forget { // a history shows neither of these
			return nil, unknown
		}
		in, err := b.Get(ctx, req.Id, namespaceOf(req))
		if err != nil {
			return nil, err
		}
		seq, found, err := findStep(ctx, b, req, sc.timeSlack(), calledAt(sc.step), in.GetInstance().GetSeq(), after)
		if err != nil {
			return nil, err
		}
		if seq == 0 {
			return nil, unknown
		}
		// The cluster has answered the steps before this one, and takes no causes beside a sequence number.
		req.ExpectedSeq, req.Incarnation, req.After = seq, in.GetInstance().GetIncarnation(), nil
		resp, err := b.sendStep(ctx, stepCall{step: req, wait: sc.wait})
		switch {
		case !errors.Is(err, ErrSequenceMismatch):
			return resp, err
		case found:
			return nil, unknown // the step in the history is from another program
		}
		// Another program added a step meanwhile: try again.
	}
}

// timeSlack returns by how much the event time of a call may differ from the one that an earlier process has sent. Each process finds
// a slightly different correction for a wrong clock.
func (c stepCall) timeSlack() time.Duration {
	if c.unchecked.IsZero() || c.unchecked.Equal(c.request().GetEventTime().AsTime()) {
		return 0
	}
	return protocol.WrongClock
}

func sameTime(s *spexv1.Step, req stepRequest, slack time.Duration) bool {
	return s.GetEventTime() != nil && s.GetEventTime().AsTime().Sub(req.GetEventTime().AsTime()).Abs() <= slack
}

// calledAt returns the time at which the program called TransitionAsync: the request id has it. The
// event time may be another one, even in the future.
func calledAt(req *spexv1.TransitionRequest) time.Time {
	if id, err := uuid.Parse(req.RequestId); err == nil && id.Version() == 7 {
		return time.Unix(id.Time().UnixTime())
	}
	return req.EventTime.AsTime()
}

// findStep looks for a step in the history of its instance, and returns the sequence number of the
// step. If the step is missing, it returns the number that the next step will get. If the history
// does not reach back far enough to decide, it returns 0.
func findStep(ctx context.Context, b asyncBackend, req *spexv1.TransitionRequest, slack time.Duration, called time.Time, last, after uint64) (seq uint64, found bool, err error) {
	next, old := last+1, false
	for s, err := range b.History(ctx, req.Id, namespaceOf(req), NewestFirst(), PageSize(100)) {
		if err != nil {
			return 0, false, err
		}
		if s.GetSeq() >= next {
			next = s.GetSeq() + 1 // s was stored after the instance was read
		}
		at := s.GetTime().AsTime()
		switch {
		case s.GetSeq() == 1 && after == 0 && protocol.MayBegin(req) && sameTime(s, req, slack):
			return 1, true, nil // the step has begun the instance
		case s.GetSeq() <= max(after, 1), at.Before(called.Add(-maxSkew)):
			return next, false, nil // s and all steps before it are too old to be the step of req
		case sameTime(s, req, slack) && (req.Action == "" || s.GetAction() == req.Action) && (req.ToState == "" || s.GetState() == req.ToState) &&
			maps.Equal(s.GetData(), req.Data):
			return s.GetSeq(), true, nil
		}
		old = at.Before(called.Add(-lateSkew))
	}
	if old {
		return next, false, nil
	}
	return 0, false, nil
}

// lateInit does for an initialisation what lateStep does for a step. As long as an instance exists,
// the cluster remembers the request that began it, whatever the age of the request. The cluster does
// not remember the request of ic, so this request did not begin the instance, unless lateInit sent it
// earlier with another request id.
func lateInit(ctx context.Context, b asyncBackend, ic stepCall, unknown error) (*spexv1.StepResponse, error) {
	if ic.init.EventTime == nil {
		return nil, unknown
	}
	req := proto.CloneOf(ic.init)
	req.RequestId = uuid.Must(uuid.NewV7()).String()
	resp, err := b.sendStep(ctx, stepCall{init: req, wait: ic.wait, pinned: ic.pinned})
	if !errors.Is(err, ErrInstanceInUse) {
		return resp, err
	}
	for s, herr := range b.History(ctx, req.Id, namespaceOf(req), PageSize(1)) {
		if herr != nil {
			return nil, herr
		}
		if s.GetSeq() == 1 && sameTime(s, req, ic.timeSlack()) {
			return &spexv1.StepResponse{
				Namespace: req.Namespace, Id: req.Id, Seq: 1, Action: s.GetAction(), State: s.GetState(), Verdict: s.GetVerdict(),
				Judgement: s.GetJudgement(), RunViolation: s.GetRunViolation(), Spec: req.Spec, Duplicate: true,
				Conformance: s.GetConformance(), Explanation: s.GetExplanation(), Allowed: s.GetAllowed(),
			}, nil
		}
		break
	}
	return nil, err
}

package transport

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Transition applies one step.
func (s *apiServer) Transition(ctx context.Context, req *spexv1.TransitionRequest) (*spexv1.StepResponse, error) {
	causesOf(ctx).addTo(req)
	steps := batch.Of(req)
	s.takeSteps(ctx, spexv1.InstanceService_Transition_FullMethodName, steps, nil)
	if d := steps[0].Err; d != nil {
		// The detail has no gRPC code, so ctx shows whether the deadline has expired.
		if err := ctx.Err(); err != nil && d.GetReason() == typesv1.Reason_REASON_UNAVAILABLE && !d.GetNotApplied() {
			return nil, err
		}
		return nil, refusal.FromDetail(d)
	}
	return steps[0].Response, nil
}

// TransitionBatch applies many steps. A malformed step has the same effect as one that fails: the
// later steps of its instance are not applied, but the other steps of the batch are.
func (s *apiServer) TransitionBatch(ctx context.Context, req *spexv1.TransitionBatchRequest) (*spexv1.TransitionBatchResponse, error) {
	if unknown := req.ProtoReflect().GetUnknown(); len(unknown) > 0 { // they may apply to every step
		number, _, _ := protowire.ConsumeTag(unknown)
		return nil, s.refuseWhole(ctx, req, refusal.Errorf(typesv1.Reason_REASON_FEATURE_LEVEL,
			"the batch has fields that this server does not know (field number %d): upgrade the server, or leave these fields out", number))
	}
	steps := req.GetTransitions()
	if len(steps) > spec.MaxBatch {
		return nil, s.refuseWhole(ctx, req, tooManySteps(len(steps)))
	}
	if err := s.countDropped(ctx, req.GetDropped()); err != nil {
		return nil, err
	}
	taken := batch.Of(steps...)
	s.takeSteps(s.batchContext(ctx), spexv1.InstanceService_TransitionBatch_FullMethodName, taken, nil)
	results := batch.Results(taken)
	for _, result := range results {
		if req.GetBrief() && result.GetResponse().GetConformance() == "ok" {
			result.Outcome = nil
		}
	}
	return &spexv1.TransitionBatchResponse{Results: results}, nil
}

func tooManySteps(steps int) error {
	return api.OverLimit("transitions", fmt.Sprintf("has %d steps, the limit is %d", steps, spec.MaxBatch), "send several batches")
}

// takeSteps is where the steps of every entrance go. It admits them, has the backend apply them as one batch, and counts them.
// When it returns, each step has its outcome; ready, which may be nil, gets them sooner. It reports whether steps went to
// another node, if ready is set.
func (s *apiServer) takeSteps(ctx context.Context, method string, steps []*batch.Step, ready batch.Ready) (forwarded bool) {
	// For a call of one step, the interceptor looks at the rights and at a missing request id.
	caller, whole := guard.From(ctx), method == spexv1.InstanceService_Transition_FullMethodName
	finish := func(steps []*batch.Step) {
		for _, st := range steps {
			if st.Err != nil && st.Nameless && !whole {
				st.Err = api.WithoutRequestID(refusal.FromDetail(st.Err)).Detail()
			}
		}
		s.metrics.countSteps(steps)
		if ready != nil {
			ready(steps)
		}
	}
	ctx = callctx.WithLimits(ctx, caller.Limits(method)) // the grants may have changed since a stream began
	var refused []*batch.Step
	steps = batch.Sift(steps, func(st *batch.Step) *typesv1.ErrorDetail {
		st.Nameless = lacksRequestID(st.Request)
		err := api.CheckTransition(st.Request, s.opts.NewRequestID)
		if err == nil && !whole {
			_, err = caller.CheckStep(method, st.Request.Namespace)
		}
		if err == nil && !whole && st.Request.Spec != "" {
			err = caller.CheckSpec(method, st.Request.Namespace, st.Request.Spec)
		}
		if err != nil {
			return detailFor(err)
		}
		return nil
	}, func(out []*batch.Step) { refused = out })
	if len(refused) > 0 {
		defer func() { // the mark of a step must follow the earlier steps of its instance
			s.noteRefused(ctx, refused)
			finish(refused)
		}()
	}
	if len(steps) == 0 {
		return false
	}
	applied := func(steps []*batch.Step) {
		for _, st := range steps {
			if st.Err != nil && !whole {
				caller.Refused(method, refusal.FromDetail(st.Err))
			}
			if st.Response.GetEffect() == typesv1.Effect_EFFECT_FORGOTTEN || len(st.Response.GetReading().GetReplaced()) > 0 { // also by a retry: the first attempt may have no record
				caller.Deleted(st.Response.GetNamespace(), st.Response.GetId())
			}
		}
		finish(steps)
	}
	if ready != nil {
		return s.backend.TakeSteps(ctx, steps, applied)
	}
	s.transitions(ctx, method, steps)
	applied(steps)
	return false
}

// transitions gives each step an outcome through Backend.Transitions, even if that panics.
func (s *apiServer) transitions(ctx context.Context, method string, steps []*batch.Step) {
	ids := make([]string, len(steps)) // the backend may change the requests
	for i, st := range steps {
		ids[i] = st.Request.RequestId
	}
	err := s.guarded(method, func() error {
		batch.SetResults(steps, s.backend.Transitions(ctx, batch.Requests(steps)))
		return nil
	})
	if err != nil {
		batch.Fail(steps, detailFor(err))
	}
	for i, st := range steps {
		if st.Request.RequestId != ids[i] {
			st.Request = &spexv1.TransitionRequest{RequestId: ids[i]}
		}
	}
}

package transport

import (
	"cmp"
	"context"
	"slices"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/accounts"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// noteRefused counts steps that no shard will see, and marks their instances. A caller that may not write in a namespace can change
// neither its list nor its instances.
func (s *apiServer) noteRefused(ctx context.Context, steps []*batch.Step) {
	caller := guard.From(ctx)
	limits := caller.Limits(spexv1.InstanceService_Transition_FullMethodName)
	var marks []*statev1.RefuseStep
	for _, st := range steps {
		req, why := st.Request, st.Err.GetReason()
		namespace := cmp.Or(req.GetNamespace(), api.DefaultNamespace)
		if !caller.MayWrite(namespace) {
			continue
		}
		if req.GetReading() == nil { // spex ingest counts its own refusals
			s.backend.CountRefusal(ctx, accounts.Refusal{Namespace: namespace, Spec: req.GetSpec(), Instance: req.GetId(), Reason: why})
		}
		marks = append(marks, accounts.MarkOfRefused(namespace, req, why, limits.In(namespace)))
	}
	s.markMissing(ctx, marks)
}

// markMissing stores the marks that are not nil.
func (s *apiServer) markMissing(ctx context.Context, marks []*statev1.RefuseStep) {
	marks = slices.DeleteFunc(marks, func(m *statev1.RefuseStep) bool { return m == nil })
	if len(marks) > 0 {
		s.backend.MarkMissing(ctx, marks)
	}
}

// noteAllRefused is noteRefused for steps that are refused for the same reason.
func (s *apiServer) noteAllRefused(ctx context.Context, why typesv1.Reason, requests ...*spexv1.TransitionRequest) {
	steps := batch.Of(requests...)
	batch.Fail(steps, &typesv1.ErrorDetail{Reason: why})
	s.noteRefused(ctx, steps)
}

// refuseWhole notes the steps or the beginning in a request of any kind that is refused as a whole. It returns err.
func (s *apiServer) refuseWhole(ctx context.Context, req any, err error) error {
	switch req := req.(type) {
	case *spexv1.InitInstanceRequest:
		s.noteAllRefused(ctx, refusal.ReasonOf(err), accounts.AsStep(req))
	case *spexv1.TransitionRequest:
		s.noteAllRefused(ctx, refusal.ReasonOf(err), req)
	case *spexv1.TransitionBatchRequest:
		s.noteAllRefused(ctx, refusal.ReasonOf(err), req.GetTransitions()...)
	}
	return err
}

// countUnreadable counts steps that the HTTP front could not decode. Their caller is not identified yet.
func (s *apiServer) countUnreadable(ctx context.Context, steps []*spexv1.TransitionRequest) {
	const method = spexv1.InstanceService_Transition_FullMethodName
	ctx, cancel := s.withDeadline(ctx, method)
	defer cancel()
	ctx, _, err := s.admit(ctx, method)
	if err != nil {
		return
	}
	s.noteAllRefused(ctx, typesv1.Reason_REASON_INVALID_ARGUMENT, steps...)
}

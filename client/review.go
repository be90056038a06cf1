package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Review is a decision about deviations of one version of a specification.
type Review struct {
	Spec string
	// SpecVersion is the version of the specification; 0 means the newest.
	SpecVersion uint64
	// Transitions has 1 to 100 transitions. An initialisation has an empty From and the action
	// __initialisation__.
	Transitions []*typesv1.Transition
	// Owner is the person who is responsible for the decision, in up to 256 bytes. Reason explains
	// the decision, in up to 1,024 bytes. Neither may be empty.
	Owner, Reason string
}

// Acceptance is a Review that adds its transitions to the model.
type Acceptance struct {
	Review
	// Expires is when the cluster removes the transitions from the model, unless they are
	// accepted again; the zero time means never.
	Expires time.Time
	// Force also accepts transitions with which the model is not equivalent to its specification,
	// and transitions that no deviating step has taken.
	Force bool
	// DryRun changes nothing: the response says what the acceptance would do.
	DryRun bool
}

func (a Acceptance) request(namespace string) *spexv1.AcceptDeviationsRequest {
	req := &spexv1.AcceptDeviationsRequest{
		Namespace: namespace, Spec: a.Spec, SpecVersion: a.SpecVersion, Transitions: a.Transitions, Owner: a.Owner, Reason: a.Reason, Force: a.Force, DryRun: a.DryRun,
	}
	if !a.Expires.IsZero() {
		req.ExpiresAt = timestamppb.New(a.Expires)
	}
	return req
}

func (r Review) request(namespace string) *spexv1.RejectDeviationsRequest {
	return &spexv1.RejectDeviationsRequest{
		Namespace: namespace, Spec: r.Spec, SpecVersion: r.SpecVersion, Transitions: r.Transitions, Owner: r.Owner, Reason: r.Reason,
	}
}

func historyRequest(namespace, spec string, specVersion uint64, limit int) *spexv1.ListModelHistoryRequest {
	return &spexv1.ListModelHistoryRequest{Namespace: namespace, Spec: spec, SpecVersion: specVersion, Limit: uint32(max(0, limit))}
}

// AcceptDeviations adds deviating transitions to the model, and returns when every shard uses the
// new model. A repeated call has no further effect.
//
// Without Force, it fails with ErrDeviationNotFound if no deviating step has taken one of the
// transitions, and with ErrModelNotEquivalent if the model would not be equivalent to its
// specification with them. Exception: a model that only lacked steps of the specification before
// may still lack some.
func (c *Client) AcceptDeviations(ctx context.Context, a Acceptance) (*spexv1.AcceptDeviationsResponse, error) {
	req := a.request(c.opts.Namespace)
	cl := call{name: "AcceptDeviations", write: true, unbounded: true}
	resp, err := unary(ctx, c, cl, req, func(ep *endpoint) rpc[spexv1.AcceptDeviationsRequest, spexv1.AcceptDeviationsResponse] {
		return spexv1.NewModelServiceClient(ep.conn).AcceptDeviations
	})
	if err != nil {
		return nil, err
	}
	c.sawCatalog(resp.GetCatalogIndex())
	return resp, nil
}

// RejectDeviations records that a reviewer found deviations to be wrong. It does not change the
// model: such steps still deviate, but no longer count as unreviewed. A repeated call has no
// further effect.
func (c *Client) RejectDeviations(ctx context.Context, r Review) (*spexv1.RejectDeviationsResponse, error) {
	req := r.request(c.opts.Namespace)
	cl := call{name: "RejectDeviations", write: true}
	resp, err := unary(ctx, c, cl, req, func(ep *endpoint) rpc[spexv1.RejectDeviationsRequest, spexv1.RejectDeviationsResponse] {
		return spexv1.NewModelServiceClient(ep.conn).RejectDeviations
	})
	if err != nil {
		return nil, err
	}
	c.sawCatalog(resp.GetCatalogIndex())
	return resp, nil
}

// ModelHistory reads the events of the model of one version of a specification; specVersion 0 means
// the newest version. It returns at most limit events, newest first. Limit 0 means all events that
// the cluster keeps, which are the last 100.
func (c *Client) ModelHistory(ctx context.Context, spec string, specVersion uint64, limit int) (*spexv1.ListModelHistoryResponse, error) {
	return c.modelHistory(ctx, historyRequest(c.opts.Namespace, spec, specVersion, limit))
}

// Acceptances reads the acceptances that are in force in one version of a specification, in the order of their transitions;
// specVersion 0 means the newest version. Unlike ModelHistory it has all of them, however old they are.
func (c *Client) Acceptances(ctx context.Context, spec string, specVersion uint64) (list []*spexv1.AcceptedTransition, err error) {
	req := historyRequest(c.opts.Namespace, spec, specVersion, 1)
	for req.Acceptances = true; ; {
		resp, err := c.modelHistory(ctx, req)
		if err != nil {
			return nil, err
		}
		page := resp.GetAcceptances()
		if n := len(page.GetAccepted()); n > 0 && proto.Equal(page.GetAccepted()[n-1].GetTransition(), req.AcceptancesAfter) {
			return nil, &Error{Code: codes.Internal, Message: "the server has sent a page of acceptances twice: try another one", NotApplied: true}
		}
		if list = append(list, page.GetAccepted()...); !page.GetMore() || len(page.GetAccepted()) == 0 {
			return list, nil
		}
		req.SpecVersion, req.AcceptancesAfter = resp.GetModel().GetSpecVersion(), list[len(list)-1].GetTransition()
	}
}

func (c *Client) modelHistory(ctx context.Context, req *spexv1.ListModelHistoryRequest) (*spexv1.ListModelHistoryResponse, error) {
	return unary(ctx, c, call{name: "ListModelHistory"}, req, func(ep *endpoint) rpc[spexv1.ListModelHistoryRequest, spexv1.ListModelHistoryResponse] {
		return spexv1.NewModelServiceClient(ep.conn).ListModelHistory
	})
}

// ReplaceModel is like ImportModel, but also removes all other transitions from the model.
func (c *Client) ReplaceModel(ctx context.Context, spec string, learning bool, transitions []*typesv1.Transition) (*spexv1.ImportModelResponse, error) {
	return c.Import(ctx, &spexv1.ImportModelRequest{Spec: spec, Learning: learning, Mode: spexv1.ImportMode_IMPORT_MODE_REPLACE, Transitions: transitions})
}

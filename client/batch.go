package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/conformance/fill"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// instanceKey identifies an instance, whatever its incarnation.
type instanceKey struct{ namespace, id string }

// keyOf returns the instance of a step. An empty namespace is the default one.
func keyOf(r interface {
	GetNamespace() string
	GetId() string
}) instanceKey {
	return instanceKey{cmp.Or(r.GetNamespace(), "default"), r.GetId()}
}

// prepare returns a copy of a step with the namespace and request id filled in.
func (c *Client) prepare(r *spexv1.TransitionRequest) *spexv1.TransitionRequest {
	out := proto.CloneOf(r)
	if out.Namespace == "" {
		out.Namespace = c.opts.Namespace
	}
	if out.RequestId == "" {
		out.RequestId = c.opts.NewRequestID()
	}
	return out
}

// TransitionBatch records up to MaxBatch steps and returns their results in the order of the steps.
// The cluster applies the steps of one instance in their order. After a step that failed, it does
// not apply the later steps of that instance. Instances do not affect each other. TransitionBatch
// fills in empty namespaces and request ids in copies of the steps; the results have the request
// ids.
//
// The client sends a step with a temporary failure again, together with the later steps of its
// instance, each with its request id. The error is nil when every step has its final result,
// which may be a refusal: see ResultError. Otherwise there is still one result for each step,
// and a step without a final result has the error of its last attempt.
func (c *Client) TransitionBatch(ctx context.Context, steps []*spexv1.TransitionRequest) ([]*spexv1.TransitionResult, error) {
	if len(steps) > MaxBatch {
		return nil, &Error{
			Reason: typesv1.Reason_REASON_LIMIT_EXCEEDED, Code: codes.InvalidArgument, NotApplied: true,
			Message: fmt.Sprintf("a batch has %d steps, at most %d are allowed: send several", len(steps), MaxBatch),
		}
	}
	if len(steps) == 0 {
		return nil, nil
	}
	b := &batch{
		steps:   make([]*spexv1.TransitionRequest, len(steps)),
		results: make([]*spexv1.TransitionResult, len(steps)),
		doubt:   make([]bool, len(steps)),
	}
	for i, s := range steps {
		b.steps[i] = c.prepare(s)
		b.open = append(b.open, i)
	}
	err := c.do(ctx, call{name: "TransitionBatch", write: true}, func(ctx context.Context, ep *endpoint) (bool, error) {
		return c.sendBatch(ctx, ep, b)
	})
	if err != nil {
		b.giveUp(err)
		return b.results, err
	}
	return b.results, nil
}

// batch is a TransitionBatch under way.
type batch struct {
	steps   []*spexv1.TransitionRequest
	results []*spexv1.TransitionResult
	// doubt marks the steps that a failed attempt may have applied.
	doubt []bool
	// open are the indexes of the steps without a final result, ascending.
	open []int
	// linked is set once the steps were sent over links.
	linked bool
}

// sendBatch sends the open steps once: the first time over links, and later to ep. If some steps stay
// open, it returns the failure of the first one, so that the retry loop continues.
func (c *Client) sendBatch(ctx context.Context, ep *endpoint, b *batch) (bool, error) {
	if !b.linked {
		b.linked = true
		if results := c.sendLinkedBatch(ctx, b); results != nil {
			return true, b.outcome(results)
		}
	}
	req := &spexv1.TransitionBatchRequest{}
	for _, i := range b.open {
		req.Transitions = append(req.Transitions, b.steps[i])
	}
	var to peer.Peer
	resp, err := spexv1.NewInstanceServiceClient(ep.conn).TransitionBatch(ctx, req, grpc.Peer(&to))
	if err != nil {
		sent := to.Addr != nil
		if sent && !fromRPC(err).NotApplied {
			for _, i := range b.open {
				b.doubt[i] = true
			}
		}
		return sent, err
	}
	if len(resp.GetResults()) != len(b.open) {
		return true, fmt.Errorf("client: the server returned %d results for %d steps", len(resp.GetResults()), len(b.open))
	}
	fill.Message(resp)
	return true, b.outcome(resp.GetResults())
}

// outcome stores the results of the open steps. It returns the first temporary failure.
func (b *batch) outcome(results []*spexv1.TransitionResult) error {
	if e := b.storeResults(results); e != nil {
		return e.status()
	}
	return nil
}

// storeResults stores the results of the open steps and determines which steps to send again:
// for each instance, the first step with a temporary failure and all steps after it. It returns
// the first of these failures.
func (b *batch) storeResults(results []*spexv1.TransitionResult) *Error {
	var first *Error
	again := make(map[instanceKey]bool)
	var open []int
	for n, i := range b.open {
		r := results[n]
		if r.RequestId == "" {
			r.RequestId = b.steps[i].RequestId
		}
		b.results[i] = r
		key := keyOf(b.steps[i])
		if again[key] {
			// The step may have been applied if its link broke, or if the server stored it after all.
			b.doubt[i] = b.doubt[i] || !r.GetError().GetNotApplied()
			open = append(open, i)
			continue
		}
		var e *Error
		if !errors.As(ResultError(r), &e) || !e.Temporary() {
			if d := r.GetError(); d != nil && b.doubt[i] {
				d.NotApplied = false
			}
			continue
		}
		if !e.NotApplied {
			b.doubt[i] = true
		}
		again[key] = true
		open = append(open, i)
		if first == nil {
			first = e
		}
	}
	b.open = open
	return first
}

// giveUp fills in results for the steps that are still open, and clears NotApplied for steps
// that an earlier attempt may have applied.
func (b *batch) giveUp(err error) {
	var e *Error
	if !errors.As(err, &e) {
		e = &Error{Message: err.Error(), NotApplied: true}
	}
	for _, i := range b.open {
		r := b.results[i]
		if r.GetError() == nil {
			r = &spexv1.TransitionResult{
				RequestId: b.steps[i].RequestId,
				Outcome:   &spexv1.TransitionResult_Error{Error: e.toDetail()},
			}
			b.results[i] = r
		}
		r.GetError().NotApplied = !b.doubt[i] && (e.NotApplied || r.GetError().GetNotApplied())
	}
}

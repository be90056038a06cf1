package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// prepare returns a copy of a step with the namespace, request id, sender and trace filled in.
func (c *Client) prepare(ctx context.Context, r *spexv1.TransitionRequest) *spexv1.TransitionRequest {
	out := proto.CloneOf(r)
	if out.EventTime == nil && out.ExpectedSeq == 0 { // a step with its own time or number was collected, perhaps from many goroutines
		c.addThread(out)
	}
	c.addOrigin(ctx, stepCall{step: out})
	if out.Namespace == "" {
		out.Namespace = c.opts.Namespace
	}
	if out.RequestId == "" {
		out.RequestId = c.opts.NewRequestID()
	}
	if protocol.MayBegin(out) {
		out.MinCatalogIndex = max(out.MinCatalogIndex, c.CatalogIndex())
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
	results := make([]*spexv1.TransitionResult, len(steps))
	find := func(instanceKey) *callLink { return nil }
	if c.startCall() == nil { // or else the flight fails, and gives each step its result
		defer c.calls.Done()
		find = func(in instanceKey) *callLink { return c.links.find(ctx, in) }
	}
	var flights []*flight
	for i, p := range c.divide(ctx, steps, find) {
		f := c.newFlight(ctx, methodBatch, &p.req, &p.resp, p.link)
		p.results, f.part, f.uncounted, f.ended = results, p, i > 0, make(chan error, 1)
		f.start()
		flights = append(flights, f)
	}
	var first error
	for _, f := range flights {
		if err := f.wait(); err != nil {
			f.part.giveUp(fromRPC(err))
			first = cmp.Or(first, err)
		}
	}
	if e, ok := first.(*Error); ok { // it speaks for the whole batch
		e.NotApplied = !slices.ContainsFunc(results, func(r *spexv1.TransitionResult) bool { return !r.GetError().GetNotApplied() })
	}
	return results, first
}

// batchPart has the steps of a batch that go to one node.
type batchPart struct {
	link *callLink
	// req has the steps without a final result, and open what the part knows of each.
	req  spexv1.TransitionBatchRequest
	open []batchStep
	resp spexv1.TransitionBatchResponse
	// results are those of the whole batch.
	results []*spexv1.TransitionResult
}

type batchStep struct {
	// at is the place of the step in its batch.
	at int
	// doubt is set if a failed attempt may have applied the step.
	doubt bool
}

// divide prepares the steps of a batch, and divides them by their links. All steps of an instance are in one part,
// which keeps their order, even if the leader changes meanwhile.
func (c *Client) divide(ctx context.Context, steps []*spexv1.TransitionRequest, find func(instanceKey) *callLink) (parts []*batchPart) {
	of := make(map[instanceKey]*batchPart, len(steps))
	for i, s := range steps {
		s = c.prepare(ctx, s)
		key := keyOf(s)
		p := of[key]
		if p == nil {
			link := find(key)
			n := slices.IndexFunc(parts, func(p *batchPart) bool { return p.link == link })
			if n < 0 {
				n, parts = len(parts), append(parts, &batchPart{link: link, open: make([]batchStep, 0, len(steps)-i)})
				parts[n].req.Transitions = make([]*spexv1.TransitionRequest, 0, len(steps)-i)
			}
			p, of[key] = parts[n], parts[n]
		}
		p.req.Transitions, p.open = append(p.req.Transitions, s), append(p.open, batchStep{at: i})
	}
	return parts
}

// settle stores the results of an attempt. For each instance, the first step with a temporary failure and all steps
// after it stay open. settle returns the first of these failures, or that of the whole attempt.
func (p *batchPart) settle(sent bool, err error) error {
	if err == nil && len(p.resp.Results) != len(p.open) {
		err = fmt.Errorf("client: the server returned %d results for %d steps", len(p.resp.Results), len(p.open))
	}
	if err != nil {
		doubt := sent && !fromRPC(err).NotApplied
		for n := range p.open {
			p.open[n].doubt = p.open[n].doubt || doubt
		}
		return err
	}
	steps, open, again := p.req.Transitions, p.open, map[instanceKey]bool{}
	p.req.Transitions, p.open = nil, nil
	for n, r := range p.resp.Results {
		s, key, d := open[n], keyOf(steps[n]), r.GetError()
		p.results[s.at], r.RequestId = r, cmp.Or(r.RequestId, steps[n].RequestId)
		if s.doubt = s.doubt || !d.GetNotApplied(); d != nil {
			d.NotApplied = !s.doubt
		}
		if again[key] || d != nil && fromDetail(d).Temporary() {
			again[key], p.req.Transitions, p.open = true, append(p.req.Transitions, steps[n]), append(p.open, s)
			if err == nil {
				err = fromDetail(d).status()
			}
		}
	}
	return err
}

// giveUp gives each open step the error of its last attempt, or else e.
func (p *batchPart) giveUp(e *Error) {
	for n, s := range p.open {
		d := cmp.Or(p.results[s.at].GetError(), e.toDetail())
		d.NotApplied = !s.doubt
		p.results[s.at] = failedResult(p.req.Transitions[n], d)
	}
}

func failedResult(step *spexv1.TransitionRequest, d *typesv1.ErrorDetail) *spexv1.TransitionResult {
	return &spexv1.TransitionResult{RequestId: step.RequestId, Outcome: &spexv1.TransitionResult_Error{Error: d}}
}

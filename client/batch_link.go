package client

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/conformance/fill"
	"github.com/spexio/spex/internal/frames"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// sendLinkedBatch sends the steps of a batch over the links to the leaders of their shards, and waits
// for all results. It returns one result for each step, or nil if a link cannot be used: then it has
// sent nothing.
func (c *Client) sendLinkedBatch(ctx context.Context, b *batch) []*spexv1.TransitionResult {
	if !c.linkable(ctx) {
		return nil
	}
	parts := divide(b.steps, b.open, c.links.find)
	for link := range parts {
		if link == nil {
			return nil
		}
		select {
		case <-link.opened:
		case <-ctx.Done():
			return nil
		}
		if _, err := link.state(); err != nil {
			return nil
		}
	}
	results := make([]*spexv1.TransitionResult, len(b.open))
	var work sync.WaitGroup
	for link, part := range parts {
		work.Go(func() {
			req := &spexv1.TransitionBatchRequest{Transitions: make([]*spexv1.TransitionRequest, len(part))}
			for k, n := range part {
				req.Transitions[k] = b.steps[b.open[n]]
			}
			answer, sent, err := link.call(ctx, callBatch, req)
			got, err := batchResults(answer, err)
			for k, n := range part {
				if err == nil && k < len(got) {
					results[n] = got[k]
					continue
				}
				results[n] = &spexv1.TransitionResult{RequestId: req.Transitions[k].RequestId, Outcome: &spexv1.TransitionResult_Error{Error: lost(sent, err)}}
			}
		})
	}
	work.Wait()
	return results
}

// divide returns the places in open of the steps that each link carries. All steps of an instance go over one link, which
// keeps their order. The key nil has the steps without a link.
func divide(steps []*spexv1.TransitionRequest, open []int, find func(instanceKey) *callLink) map[*callLink][]int {
	links, parts := map[instanceKey]*callLink{}, map[*callLink][]int{}
	for n, i := range open {
		key := keyOf(steps[i])
		link, known := links[key]
		if !known {
			link = find(key)
			links[key] = link
		}
		parts[link] = append(parts[link], n)
	}
	return parts
}

// lost returns the error of a step whose batch failed on its link.
func lost(sent bool, err error) *typesv1.ErrorDetail {
	d := &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_UNAVAILABLE, NotApplied: !sent, Message: "the server left the step without a result"}
	if err == nil {
		return d
	}
	e := fromRPC(err)
	d.Message = e.Message
	if e.Reason != 0 {
		return e.toDetail()
	}
	return d
}

func batchResults(answer frames.Frame, err error) ([]*spexv1.TransitionResult, error) {
	if err != nil {
		return nil, err
	}
	if answer.Field != answerBatch {
		return nil, answerError(answer)
	}
	resp := &spexv1.TransitionBatchResponse{}
	err = proto.Unmarshal(answer.Message, resp)
	fill.Message(resp)
	return resp.GetResults(), err
}

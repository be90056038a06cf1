// Package batch has steps on their way through a server, and the rule for steps that arrive together: those of one instance
// are applied in their order, and after one has failed, the later ones are not applied.
package batch

import (
	"slices"
	"strings"

	"github.com/spexio/spex/fsm/machine"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Step is one step with its outcome. It belongs to one goroutine at a time.
type Step struct {
	Request *spexv1.TransitionRequest
	// Response or Err is set once the outcome is known.
	Response *spexv1.StepResponse
	Err      *typesv1.ErrorDetail
	// Nameless is set if the request id is not the client's.
	Nameless bool
	// Withheld is set if InWaves has kept the step from its shard, since an earlier step of its instance has failed.
	Withheld bool
	// Shard is set once the step is routed.
	Shard uint32
	// Behind is the step of the same instance before this one in its wave; see InWaves.
	Behind *Step
	// Link and NeedsLink are those of its command in the present wave.
	Link, NeedsLink uint64
	// Tag is that of the call, for a step on a stream of calls.
	Tag uint64
}

// Ready receives steps whose outcomes are known, each step once. It may be called concurrently, and must not block.
type Ready func([]*Step)

// Ignore is the Ready of a caller that waits for all outcomes.
func Ignore([]*Step) {}

// Of returns steps without outcomes.
func Of(requests ...*spexv1.TransitionRequest) []*Step {
	block, steps := make([]Step, len(requests)), make([]*Step, len(requests))
	for i, r := range requests {
		block[i].Request, steps[i] = r, &block[i]
	}
	return steps
}

// Requests is the inverse of Of.
func Requests(steps []*Step) []*spexv1.TransitionRequest {
	requests := make([]*spexv1.TransitionRequest, len(steps))
	for i, s := range steps {
		requests[i] = s.Request
	}
	return requests
}

// Key returns the instance of the step.
func (s *Step) Key() machine.Key {
	return machine.Key{Namespace: s.Request.GetNamespace(), ID: s.Request.GetId()}
}

// Result returns the outcome as a message.
func (s *Step) Result() *spexv1.TransitionResult { return Results([]*Step{s})[0] }

// Results returns the Result of each step.
func Results(steps []*Step) []*spexv1.TransitionResult {
	results := make([]*spexv1.TransitionResult, len(steps))
	block := make([]struct {
		result   spexv1.TransitionResult
		response spexv1.TransitionResult_Response
	}, len(steps))
	for i, s := range steps {
		r, response := &block[i].result, &block[i].response
		results[i], r.RequestId = r, s.Request.GetRequestId()
		if s.Err != nil { // the id may be what is wrong
			r.RequestId, r.Outcome = strings.ToValidUTF8(r.RequestId, "\uFFFD"), &spexv1.TransitionResult_Error{Error: s.Err}
		} else {
			response.Response, r.Outcome = s.Response, response
		}
	}
	return results
}

// SetResults is the inverse of Results. A step without a result gets an internal error, and may have been applied.
func SetResults(steps []*Step, results []*spexv1.TransitionResult) {
	for i, s := range steps {
		if s.Response, s.Err = nil, nil; len(results) == len(steps) {
			s.Response, s.Err = results[i].GetResponse(), results[i].GetError()
		}
		if s.Response == nil && s.Err == nil {
			s.Err = &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_INTERNAL, Message: "internal error: the step got no result"}
		}
	}
}

// Fail gives all steps the same error.
func Fail(steps []*Step, err *typesv1.ErrorDetail) {
	for _, s := range steps {
		s.Response, s.Err = nil, err
	}
}

// Sift calls check for each step in order, which may complete the request. It returns the steps that may go on. It passes the
// others to ready: those that check refuses, and the later ones of their instances.
func Sift(steps []*Step, check func(*Step) *typesv1.ErrorDetail, ready Ready) []*Step {
	var failed map[machine.Key]*typesv1.ErrorDetail
	var out []*Step
	for _, s := range steps {
		s.Err = check(s)
		switch before := failed[s.Key()]; {
		case before != nil:
			s.Err = Skipped(before)
		case s.Err == nil:
			continue
		case failed == nil:
			failed = map[machine.Key]*typesv1.ErrorDetail{s.Key(): s.Err}
		default:
			failed[s.Key()] = s.Err
		}
		out = append(out, s)
	}
	if len(out) == 0 {
		return steps
	}
	steps = slices.DeleteFunc(slices.Clone(steps), func(s *Step) bool { return s.Err != nil })
	ready(out)
	return steps
}

// Place gives each step its shard, and sifts out the steps that have none. layout must change whenever place may give another result.
// The steps of one instance get the same shard even then: on two ways, a later step could overtake an earlier one.
func Place(steps []*Step, place func(*Step) (uint32, *typesv1.ErrorDetail), layout func() uint64, ready Ready) []*Step {
	before := layout()
	steps = Sift(steps, func(s *Step) (err *typesv1.ErrorDetail) {
		s.Shard, err = place(s)
		return err
	}, ready)
	if layout() == before {
		return steps
	}
	newest := map[machine.Key]uint32{}
	for _, s := range steps {
		newest[s.Key()] = s.Shard
	}
	for _, s := range steps {
		s.Shard = newest[s.Key()]
	}
	return steps
}

// Separate divides steps into those of the instances that apart selects, and the others. Both keep their order. The steps of one
// instance stay together even if apart changes its answer.
func Separate(steps []*Step, apart func(machine.Key) bool) (selected, others []*Step) {
	instances := map[machine.Key]bool{}
	for _, s := range steps {
		if apart(s.Key()) {
			instances[s.Key()] = true
		}
	}
	if len(instances) == 0 {
		return nil, steps
	}
	for _, s := range steps {
		if instances[s.Key()] {
			selected = append(selected, s)
		} else {
			others = append(others, s)
		}
	}
	return selected, others
}

// Skipped is the error of a step that follows a failed one of the same instance. It has the
// same reason as the failed step, so that the client sends both again or neither. Unlike the failed
// step, this one is certain not to have been applied.
func Skipped(before *typesv1.ErrorDetail) *typesv1.ErrorDetail {
	const skipped = "not applied, because an earlier step of the same instance failed: "
	return &typesv1.ErrorDetail{
		Reason:       before.GetReason(),
		Message:      skipped + strings.TrimPrefix(before.GetMessage(), skipped),
		Shard:        before.GetShard(),
		CurrentSeq:   before.GetCurrentSeq(),
		NotApplied:   true,
		MovedToShard: before.GetMovedToShard(),
	}
}

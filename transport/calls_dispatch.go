package transport

import (
	"context"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/codec"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// begin begins the calls of a stream message.
func (t *callStream) begin(data []byte) error {
	arrived := t.api.opts.Now()
	t.api.crowd.arrived(t, arrived)
	room := t.room
	var correction clockCorrection
	if sent := frames.Number(data, fieldSentAt); sent != 0 {
		correction = t.api.correction(t.ctx, time.Unix(0, int64(sent)))
	}
	var steps []*batch.Step
	awaited := false // one step that is not deferrable takes the others of its message along
	start := func() {
		ctx := t.contextFor(!awaited)
		for _, part := range batch.Independent(steps) {
			room.enter()
			t.workers.Go(func() {
				defer room.leave()
				t.takeSteps(ctx, part, arrived)
			})
		}
		steps = nil
	}
	defer start()
	return t.eachCall(data, start, func(f frames.Frame) {
		if f.Field != callTransition {
			t.callInTurn(f, arrived, correction)
			return
		}
		req := &spexv1.TransitionRequest{}
		if err := decodeCall(f.Message, req); err != nil {
			t.refuse(f.Tag, err)
			return
		}
		t.causes.addTo(req)
		correctTimes(req, correction)
		addSender(req, t.sender)
		steps = append(steps, &batch.Step{Request: req, Tag: f.Tag})
		awaited = awaited || !f.Deferrable
	})
}

// contextFor returns the context of calls that are deferrable, or are not.
func (t *callStream) contextFor(deferrable bool) context.Context {
	return callctx.WithDeferrable(t.ctx, deferrable && t.api.opts.DeferSteps)
}

// eachCall counts each call of a message as unanswered, and passes it to take. One message can have a million calls, so
// eachCall waits for room now and then. It calls flush before it waits.
func (t *callStream) eachCall(data []byte, flush func(), take func(frames.Frame)) error {
	calls := 0
	return frames.Split(data, func(f frames.Frame) error {
		calls++
		if calls%spec.MaxBatch == 0 && !t.hasRoom() {
			flush()
			if err := t.awaitRoom(); err != nil {
				return err
			}
		}
		t.answered(-1)
		take(f)
		return nil
	})
}

func decodeCall(data []byte, req proto.Message) error {
	if err := checkElements(data, req); err != nil {
		return err
	}
	if err := codec.Unmarshal(data, req); err != nil {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the call cannot be decoded: %v", err)
	}
	return nil
}

// takeSteps answers calls of single steps.
func (t *callStream) takeSteps(ctx context.Context, steps []*batch.Step, arrived time.Time) {
	const method = spexv1.InstanceService_Calls_FullMethodName
	defer panics.Recover(t.failAfterPanic)
	ctx, cancel := t.api.withDeadline(ctx, method)
	defer cancel()
	ctx, ended := t.api.slow.watch(ctx, t.api.opts.Now, spexv1.InstanceService_Transition_FullMethodName, arrived)
	defer ended(ctx)
	if t.api.takeSteps(ctx, method, steps, func(done []*batch.Step) { t.answerSteps(done, arrived) }) {
		t.stray.Set()
	}
}

// failAfterPanic ends the stream, since nobody knows which of a worker's calls have their answers.
func (t *callStream) failAfterPanic(p *panics.Panic) {
	_ = t.api.panicked(spexv1.InstanceService_Calls_FullMethodName, p)
	t.fail()
}

// answerSteps sends outcomes, without the fields that the requests had.
func (t *callStream) answerSteps(steps []*batch.Step, arrived time.Time) {
	t.api.metrics.observeSteps(steps, t.api.opts.Now().Sub(arrived))
	t.answers.Together(func(add frames.Adder) {
		for _, s := range steps {
			if s.Err != nil {
				t.answer(add, s.Tag, answerError, s.Err)
				continue
			}
			s.Response.Namespace, s.Response.Id = "", ""
			if !protocol.Observed(s.Request) { // else the response may be about another step, or none
				if s.Response.Action = ""; s.Request.ToState != "" {
					s.Response.State = ""
				}
			}
			t.answer(add, s.Tag, answerStep, s.Response)
		}
	})
	t.answered(len(steps))
}

// callInTurn has a worker answer a call. While other streams are busy too, the call waits for its turn.
func (t *callStream) callInTurn(f frames.Frame, arrived time.Time, correction clockCorrection) {
	room := t.room
	room.enter()
	call := func() {
		defer room.leave()
		defer panics.Recover(t.failAfterPanic)
		if field, answer, err := t.dispatch(f, correction); err != nil {
			t.refuse(f.Tag, err)
		} else {
			t.answerOne(f.Tag, field, answer)
		}
	}
	// Deferred beginnings would keep all places until the tick.
	takesTurn := !f.Deferrable || f.Field != callInit
	if takesTurn && t.api.crowd.busy(arrived) {
		t.turns.start(&t.api.opts.Lifecycle.helpers, call)
		return
	}
	t.workers.Go(call)
}

// dispatch has the method of the same name answer a call.
func (t *callStream) dispatch(f frames.Frame, correction clockCorrection) (field protowire.Number, answer proto.Message, err error) {
	switch f.Field {
	case callInit:
		resp, err := callMethod(t, spexv1.InstanceService_InitInstance_FullMethodName, f, correction, &spexv1.InitInstanceRequest{}, t.api.InitInstance)
		return answerStep, resp, err
	case callBatch:
		resp, err := callMethod(t, spexv1.InstanceService_TransitionBatch_FullMethodName, f, correction, &spexv1.TransitionBatchRequest{}, t.api.TransitionBatch)
		return answerBatch, resp, err
	case callDelete:
		resp, err := callMethod(t, spexv1.InstanceService_DeleteInstance_FullMethodName, f, correction, &spexv1.DeleteInstanceRequest{}, t.api.DeleteInstance)
		return answerDelete, resp, err
	case callFlush:
		resp, err := callMethod(t, spexv1.FlushService_FlushSteps_FullMethodName, f, correction, &spexv1.FlushStepsRequest{}, t.api.FlushSteps)
		return answerFlush, resp, err
	}
	return 0, nil, &refusal.Error{Reason: typesv1.Reason_REASON_FEATURE_LEVEL, NotApplied: true,
		Message: "this node does not know the call: send it as a call of its own, or upgrade the node"}
}

// callMethod decodes a request, and calls a method with the same deadline, checks and metrics as for
// a call outside of a stream.
func callMethod[Req, Resp proto.Message](t *callStream, name string, f frames.Frame, correction clockCorrection, req Req, method func(context.Context, Req) (Resp, error)) (resp Resp, err error) {
	if err := decodeCall(f.Message, req); err != nil {
		return resp, err
	}
	correctTimes(req, correction)
	addSender(req, t.sender)
	start, nameless := t.api.opts.Now(), lacksRequestID(req)
	ctx, cancel := t.api.withDeadline(t.contextFor(f.Deferrable), name)
	defer cancel()
	ctx = callctx.WithLimits(ctx, t.caller.Limits(name))
	ctx, ended := t.api.slow.watch(ctx, t.api.opts.Now, name, start)
	defer ended(ctx)
	err = t.api.guarded(name, func() (err error) {
		if err := t.caller.Check(name, req); err != nil {
			return t.api.refuseWhole(ctx, req, err)
		}
		if resp, err = method(ctx, req); err != nil {
			t.caller.Refused(name, err)
		}
		return err
	})
	if nameless {
		err = withoutRequestID(err)
	}
	return resp, t.api.finishCall(name, start, err)
}

package client

import (
	"cmp"
	"context"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Event describes one call to a Handler.
type Event struct {
	// Operation is the method: Init, Transition, Delete, DeleteMatching or Mock. Asynchronous
	// calls have the name of the synchronous method. Operation is Timeout when an instance of
	// the namespace has stayed in State for longer than its specification allows, whichever
	// program began the instance. Response then describes the last step of the instance. Err
	// matches ErrTransitionTimeout if the specification rejects the timeout, else Err is nil.
	//
	// Operation is Overdue when a step that a rule expects has not come in time; Err then matches
	// ErrRuleOverdue, or is nil. It is Withdrawn, with a nil Err, when a late step shows that an earlier
	// Timeout or Overdue was wrong. For these, and for the timeouts of states, Response describes
	// the step that began the wait, and its Findings have the details.
	//
	// It is also Withdrawn when a late step has taken its place, and a step that was forbidden or broke a rule turns out to be
	// correct. ID and Response.Seq name that step, whichever program has sent it, and its Finding has Revised set.
	//
	// Operation is Dropped, with a nil Err, when a step came too late to take its place. The step is not stored, and its
	// instance counts as not checked. The manager ignores what the handler returns for it.
	Operation string
	// Async is set when no caller waits for the result.
	Async bool
	// Spec is set for Init and Mock, and for DeleteMatching if the filter has one. For the
	// other operations it comes from the response.
	Spec string
	// ID is the identifier of the instance; empty for DeleteMatching.
	ID string
	// Action is empty unless the operation is Transition, Dropped, or Withdrawn for a revised step. State is the state that the step
	// leads to; it is empty for an Init into the specification's initial state.
	Action, State string
	// Response is nil when nothing was stored, and for Delete.
	Response *spexv1.StepResponse
	// Err is the error that the call returns unless the handler returns another one. It is nil for
	// a deviation that the policy of the specification accepts.
	Err error
}

// Deviates reports whether the step is stored and its conformance is new, unclear or forbidden,
// whether the policy rejects it or not.
func (e *Event) Deviates() bool { return deviates(e.Response) }

// Handler is called for every call that failed and for every step that deviates, after the step
// was stored, and decides what the call returns. To leave the decision to the policy of the
// specification, it returns Err unchanged. It returns nil to override an error, and another
// error to replace it. An asynchronous call also counts as failed when it was not sent because
// an earlier call failed or the manager was closed.
//
// The handler runs in this process, on the goroutine of the caller or, for InitAsync and
// TransitionAsync, on a goroutine of the manager. Many goroutines may therefore call it
// concurrently. It may use the manager, but for an asynchronous call it must not call Flush, which
// would wait for that same call.
//
// A manager with a handler also watches for timeouts in the background, from its start until
// Close, and through outages. The handler receives timeouts one after another, each at least
// once, and the manager ignores what it returns for them. IgnoreTimeouts in the options of the
// manager turns this off.
//
// Overdue rules and withdrawn findings arrive like timeouts. An unchecked rule does not call the handler.
//
// Batches and streams return their own results and do not call the handler.
type Handler func(ctx context.Context, e *Event) error

// decide calls the handler, if there is one, when the call failed or its step deviates. It
// returns the error of the call.
func (h Handler) decide(ctx context.Context, e Event, err error) error {
	if h != nil && err == nil && dropped(e.Response) {
		e.Operation, e.Async, e.Spec = "Dropped", isAsync(ctx), cmp.Or(e.Spec, e.Response.GetSpec())
		_ = h(ctx, new(e))
		return nil
	}
	if h == nil || err == nil && !deviates(e.Response) {
		return err
	}
	if e.Spec == "" {
		e.Spec = e.Response.GetSpec()
	}
	e.Async, e.Err = isAsync(ctx), err
	return h(ctx, new(e)) // a copy, so that e needs no allocation when all is well
}

// dropped reports whether a step came too late to take its place.
func dropped(r *spexv1.StepResponse) bool { return r.GetEffect() == EffectOutOfOrder }

// asyncMark is the context key of asynchronous calls. Its value states whether the calls can wait
// in a directory.
type asyncMark struct{}

func isAsync(ctx context.Context) bool { return ctx.Value(asyncMark{}) != nil }

func canWait(ctx context.Context) bool { return ctx.Value(asyncMark{}) == true }

package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// stepCall is an Init or a Transition with the options of its caller. From here to the server, the request is
// passed on, stored and encoded as a whole: a new field needs only its option.
type stepCall struct {
	// Exactly one of init and step is set.
	init *spexv1.InitInstanceRequest
	step *spexv1.TransitionRequest
	wait verdictWait
	// pinned is set when the manager chose the version of the specification.
	pinned bool
	// unchecked is the event time as the clock of this machine showed it, until ownClock has settled it. Otherwise it is zero.
	unchecked time.Time
}

// verdictWait states whether and how long to wait for a pending verdict.
type verdictWait struct {
	on  bool
	max time.Duration
}

// stepRequest is what the requests of Init and Transition have in common.
type stepRequest interface {
	proto.Message
	GetNamespace() string
	GetId() string
	GetRequestId() string
	GetEventTime() *timestamppb.Timestamp
}

func (c stepCall) request() stepRequest {
	if c.init != nil {
		return c.init
	}
	return c.step
}

func (c stepCall) setEventTime(t time.Time) {
	if c.init != nil {
		c.init.EventTime = timestamppb.New(t)
	} else {
		c.step.EventTime = timestamppb.New(t)
	}
}

// isBeginning reports whether the call says that its instance begins, unlike one that only adopts it.
func (c stepCall) isBeginning() bool { return c.init != nil || c.step.GetBegins() }

// begins returns the specification of a call that may begin an instance, and the field for its version. For other calls it
// returns "" and nil.
func (c stepCall) begins() (spec string, version *uint64) {
	switch {
	case c.init != nil:
		return c.init.Spec, &c.init.SpecVersion
	case protocol.MayBegin(c.step):
		return c.step.Spec, &c.step.SpecVersion
	}
	return "", nil
}

// instanceKey identifies an instance, whatever its incarnation.
type instanceKey struct{ namespace, id string }

// keyOf returns the instance of a step. An empty namespace is the default one.
func keyOf(r stepRequest) instanceKey {
	return instanceKey{cmp.Or(r.GetNamespace(), "default"), r.GetId()}
}

func (c stepCall) key() instanceKey { return keyOf(c.request()) }

// event returns the Event that describes the call and its response to a Handler.
func (c stepCall) event(resp *spexv1.StepResponse) Event {
	if c.init != nil {
		return Event{Operation: "Init", Spec: c.init.Spec, ID: c.init.Id, State: c.init.InitialState, Response: resp}
	}
	return Event{Operation: "Transition", Spec: c.step.Spec, ID: c.step.Id, Action: c.step.Action, State: c.step.ToState, Response: resp}
}

// chain adds the call to the chain of ctx, so that later steps follow from it.
func (c stepCall) chain(ctx context.Context) {
	chainOf(ctx).add(c.key(), c.request().GetRequestId(), c.step.GetAfter())
}

// stepper does for a step what a Client and a manager in this process have in common.
type stepper struct {
	stamper
	versions versions
	handler  Handler
	timeout  time.Duration
	// exchange has a step stored, with retries if the manager needs them.
	exchange func(context.Context, stepCall) (*spexv1.StepResponse, error)
	// beforePoll waits before the n-th request for a pending verdict.
	beforePoll func(ctx context.Context, n int)
}

// record is Init and Transition.
func (s *stepper) record(ctx context.Context, sc stepCall) (*spexv1.StepResponse, error) {
	chainOf(ctx).linkStep(sc.step)
	resp, err := s.sendStep(ctx, s.stamp(ctx, sc))
	if resp != nil {
		sc.chain(ctx)
	}
	return resp, s.handler.decide(ctx, sc.event(resp), err)
}

// sendStep has a step stored, and waits for its verdict if the call asks for that. It does not call the handler.
func (s *stepper) sendStep(ctx context.Context, sc stepCall) (resp *spexv1.StepResponse, err error) {
	if _, ok := ctx.Deadline(); sc.wait.on && !ok { // the call and all its repetitions share one deadline
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.timeout)
		defer cancel()
	}
	if spec, version := sc.begins(); version != nil {
		if sc.step != nil && *version == 0 { // a queued call does not remember that the manager chose the version
			defer func() { *version = 0 }()
		}
		resp, err = s.versions.callWithVersion(spec, version, &sc.pinned, func() (*spexv1.StepResponse, error) { return s.exchange(ctx, sc) })
	} else {
		resp, err = s.exchange(ctx, sc)
	}
	if err == nil && sc.wait.on {
		resp, err = s.awaitVerdict(ctx, sc, resp)
	}
	if err != nil {
		return resp, err
	}
	return resp, rejection(resp)
}

// awaitVerdict sends a stored step again until the step has a verdict. The step stays stored
// whatever happens here, so only a refusal is an error.
func (s *stepper) awaitVerdict(ctx context.Context, sc stepCall, resp *spexv1.StepResponse) (*spexv1.StepResponse, error) {
	if sc.wait.max > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, sc.wait.max)
		defer cancel()
	}
	for n := 0; resp.GetVerdict() == typesv1.Verdict_VERDICT_PENDING; n++ {
		if s.beforePoll(ctx, n); ctx.Err() != nil {
			break
		}
		if again, err := s.exchange(ctx, sc); err == nil {
			resp = again
		} else if ctx.Err() == nil {
			return resp, err
		}
	}
	return resp, nil
}

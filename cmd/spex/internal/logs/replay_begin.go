package logs

import (
	"context"
	"errors"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// begin initialises or adopts the instance of a case. known is set if an earlier request had done so.
func (c *caseRun) begin(ctx context.Context) (known bool, err error) {
	timed, send := c.replayer.clock.on(), c.initialise
	if c.Start.Adopted {
		send = c.adopt
	}
	resp, err := send(ctx, timed)
	if timed && !c.Start.Adopted && errors.Is(err, client.ErrFeatureLevel) {
		c.replayer.clock.refused.Store(true)
		return c.begin(ctx)
	}
	if failed(err) {
		return errors.Is(err, client.ErrRequestIDReused) || errors.Is(err, client.ErrInstanceInUse), err
	}
	c.incarnation, c.state = resp.GetIncarnation(), resp.GetState()
	if (&client.Event{Response: resp}).Deviates() {
		c.tally.initDeviations++
	}
	return resp.GetDuplicate() || resp.GetEffect() == client.EffectUnchanged, nil
}

func (c *caseRun) initialise(ctx context.Context, timed bool) (*spexv1.StepResponse, error) {
	opts := []client.InitOption{client.WithRequestID(c.requestID(1)), client.WithInitialState(c.Start.State)}
	if !c.Start.Time.IsZero() {
		opts = append(opts, client.WithEventTime(c.Start.Time))
	}
	if len(c.Meta) > 0 {
		opts = append(opts, client.WithMeta(c.Meta))
	}
	if timed {
		opts = append(opts, client.WithEventClock())
	}
	return c.replayer.client.Init(ctx, c.replayer.spec, c.ID, opts...)
}

// adopt needs no request id of its own, since it leaves a known instance as it is.
func (c *caseRun) adopt(ctx context.Context, timed bool) (*spexv1.StepResponse, error) {
	return c.replayer.send(ctx, &spexv1.TransitionRequest{
		Id: c.ID, Snapshot: true, Spec: c.replayer.spec, ToState: c.Start.State, EventTime: timestampOf(c.Start.Time), Meta: c.Meta, EventClock: timed,
	})
}

package logs

import (
	"context"
	"errors"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// begin initialises or adopts the instance of a case. known is set if an earlier request had done so.
func (c *caseRun) begin(ctx context.Context) (known bool, err error) {
	timed, send := c.replayer.clock.wanted, c.initialise
	if c.Start.Adopted {
		send = c.adopt
	}
	resp, err := send(ctx, timed)
	if failed(err) {
		return errors.Is(err, client.ErrRequestIDReused) || errors.Is(err, client.ErrInstanceInUse), err
	}
	c.incarnation, c.state = resp.GetIncarnation(), resp.GetState()
	if resp.GetDuplicate() { // steps under the ids of a deleted instance would be refused, and stay listed as not checked
		if got, err := c.replayer.client.Get(ctx, c.ID); err == nil && got.GetInstance().GetIncarnation() != c.incarnation {
			return false, errOtherIncarnation
		}
	}
	if resp.GetSeq() == 1 && (&client.Event{Response: resp}).Deviates() {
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
		opts = append(opts, client.WithEventClock(), client.WithTimeResolution(c.Start.Resolution))
	}
	return c.replayer.client.Init(ctx, c.replayer.spec, c.ID, opts...)
}

// adopt leaves a known instance as it is.
func (c *caseRun) adopt(ctx context.Context, timed bool) (*spexv1.StepResponse, error) {
	if c.Start.By != nil {
		_, err := c.replayer.client.Get(ctx, c.ID)
		if errors.Is(err, client.ErrInstanceNotFound) {
			return c.adoptByEvent(ctx, timed)
		}
		if err != nil {
			return nil, err
		}
	}
	// A snapshot needs no request id of its own.
	return c.replayer.send(ctx, &spexv1.TransitionRequest{
		Id: c.ID, Snapshot: true, Spec: c.replayer.spec, ToState: c.Start.State, EventTime: timestampOf(c.Start.Time), Meta: c.Meta, EventClock: timed,
		DoubtMillis: c.replayer.clock.doubtMillis(c.Start.Resolution),
	})
}

// adoptByEvent sends the first event of an unknown instance as spex ingest would. If the event is a step, the request has the id of
// that step, so the step is a repetition when it is sent with the others.
func (c *caseRun) adoptByEvent(ctx context.Context, timed bool) (*spexv1.StepResponse, error) {
	by, seq := c.Start.By, uint64(1)
	if by.Action != "" {
		seq = c.Seq(0)
	}
	return c.replayer.send(ctx, &spexv1.TransitionRequest{
		Id: c.ID, Adopt: true, Spec: c.replayer.spec, Action: by.Action, ToState: by.To, RequestId: c.requestID(seq),
		EventTime: timestampOf(c.Start.Time), Data: c.Events[0].Data.Map(), Meta: c.Meta, EventClock: timed,
		DoubtMillis: c.replayer.clock.doubtMillis(c.Start.Resolution),
	})
}

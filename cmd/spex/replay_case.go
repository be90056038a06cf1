package main

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/eventlog"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxGenerations bounds how many deleted instances of a case the replay looks behind.
const maxGenerations = 100

// caseRun is one attempt to record a case.
type caseRun struct {
	replayer *replayer
	eventlog.Case
	// generation is part of the request ids; see replayRequestID.
	generation uint64
	// incarnation is the one that the initialisation created, now or in an earlier replay.
	incarnation uint64
	// recorded is how many events were recorded.
	recorded int
	tally    tally
}

// tally counts the recorded steps of a case.
type tally struct {
	ok, still, not, initDeviations int64
	// fine, unseen, unclear and forbidden count by conformance what ok, still and not count by verdict.
	fine, unseen, unclear, forbidden int64
	// forgotten counts steps whose verdict the cluster no longer keeps.
	forgotten int64
	pending   []*spexv1.TransitionRequest
}

// add adds the steps of a case to the counts of the replay.
func (r *replayer) add(t *tally) {
	r.ok.Add(t.ok)
	r.still.Add(t.still)
	r.not.Add(t.not)
	r.fine.Add(t.fine)
	r.unseen.Add(t.unseen)
	r.unclear.Add(t.unclear)
	r.forbidden.Add(t.forbidden)
	r.initDeviations.Add(t.initDeviations)
	r.pending.addForgotten(t.forgotten)
	r.pending.add(t.pending...)
}

// playCase records the initialisation and then the events of a case in order. It returns an error only
// if no other case could succeed either.
//
// The cluster remembers the request ids of a deleted instance. So if the log has changed since an earlier
// replay, and the instance of that replay was deleted, playCase begins again with other ids.
func (r *replayer) playCase(ctx context.Context, c eventlog.Case) error {
	defer r.done.Add(1)
	run := caseRun{replayer: r, Case: c}
	err := run.play(ctx)
	for errors.Is(err, client.ErrRequestIDReused) && run.generation < maxGenerations && run.deleted(ctx) {
		run = caseRun{replayer: r, Case: c, generation: run.generation + 1}
		err = run.play(ctx)
	}
	r.add(&run.tally)
	if err == nil {
		return r.readFindings(ctx, c.ID)
	}
	r.errs.Add(int64(len(c.Events) - run.recorded))
	if isTemporary(err) || errors.Is(err, client.ErrFeatureLevel) || ctx.Err() != nil {
		return fmt.Errorf("case %q: %w", c.ID, err)
	}
	r.problems.add(run.problem(ctx, err))
	return nil
}

// readFindings collects the findings about a case, if the specification can have any.
func (r *replayer) readFindings(ctx context.Context, id string) error {
	if !r.clock.on() && len(r.definition.GetRules()) == 0 {
		return nil
	}
	if err := r.findings.read(ctx, r.client, id); errors.Is(err, client.ErrInstanceNotFound) {
		r.gone.Add(1)
	} else if err != nil {
		return fmt.Errorf("case %q: read its findings: %w", id, err)
	}
	return nil
}

// play records the case, as far as the cluster accepts it.
func (c *caseRun) play(ctx context.Context) error {
	if err := c.begin(ctx); err != nil {
		return err
	}
	for c.recorded < len(c.Events) {
		if err := c.playChunk(ctx); err != nil {
			return err
		}
	}
	return nil
}

// deleted reports whether the instance that the initialisation created no longer exists.
func (c *caseRun) deleted(ctx context.Context) bool {
	got, err := c.replayer.client.Get(ctx, c.ID)
	if err != nil {
		return errors.Is(err, client.ErrInstanceNotFound)
	}
	return c.incarnation != 0 && got.GetInstance().GetIncarnation() != c.incarnation
}

// initError marks the failure of an initialisation.
type initError struct{ err error }

func (e *initError) Error() string { return e.err.Error() }
func (e *initError) Unwrap() error { return e.err }

// requestID returns the request id of the step with a sequence number.
func (c *caseRun) requestID(seq uint64) string {
	return replayRequestID(c.replayer.namespace, c.replayer.spec, c.ID, seq, c.generation)
}

// begin initialises the instance of a case.
func (c *caseRun) begin(ctx context.Context) error {
	opts := []client.InitOption{client.WithRequestID(c.requestID(1))}
	switch {
	case c.Begin != nil:
		opts = append(opts, client.WithInitialState(c.Begin.State))
		if !c.Begin.Time.IsZero() {
			opts = append(opts, client.WithEventTime(c.Begin.Time))
		}
	case len(c.Events) > 0 && !c.Events[0].Time.IsZero():
		opts = append(opts, client.WithEventTime(c.Events[0].Time))
	}
	if len(c.Meta) > 0 {
		opts = append(opts, client.WithMeta(c.Meta))
	}
	timed := c.replayer.clock.on()
	if timed {
		opts = append(opts, client.WithEventClock())
	}
	resp, err := c.replayer.client.Init(ctx, c.replayer.spec, c.ID, opts...)
	if timed && errors.Is(err, client.ErrFeatureLevel) {
		c.replayer.clock.refused.Store(true)
		return c.begin(ctx)
	}
	var deviation *client.DeviationError
	if err != nil && !errors.As(err, &deviation) {
		return &initError{err}
	}
	c.incarnation = resp.GetIncarnation()
	if (&client.Event{Response: resp}).Deviates() {
		c.tally.initDeviations++
	}
	return nil
}

// playChunk records the next events of the case. It returns the error of the first one that was not
// recorded.
func (c *caseRun) playChunk(ctx context.Context) error {
	events := c.Events[c.recorded:min(c.recorded+replayBatch, len(c.Events))]
	steps := make([]*spexv1.TransitionRequest, len(events))
	for i, e := range events {
		seq := sequence(c.recorded + i)
		steps[i] = &spexv1.TransitionRequest{
			Id:          c.ID,
			Action:      e.Activity,
			ToState:     e.State,
			RequestId:   c.requestID(seq),
			ExpectedSeq: seq,
			Data:        e.Data.Map(),
		}
		if clock := &c.replayer.clock; c.recorded+i == len(c.Events)-1 && clock.on() && !clock.end.IsZero() {
			steps[i].QuietUntil = timestamppb.New(clock.end)
		}
		if !e.Time.IsZero() {
			steps[i].EventTime = timestamppb.New(e.Time)
		}
		if c.replayer.actionsOnly {
			steps[i].ToState = ""
		}
	}
	results, batchErr := c.replayer.client.TransitionBatch(ctx, steps)
	for i, result := range results {
		var deviation *client.DeviationError
		if err := client.ResultError(result); err != nil && !errors.As(err, &deviation) {
			// A temporary error of a step comes from the failure of the whole batch, whose error is
			// more precise.
			if batchErr != nil && isTemporary(err) {
				err = batchErr
			}
			return err
		}
		c.recorded++
		c.tally.count(result.GetResponse(), steps[i])
	}
	if len(results) < len(steps) && batchErr == nil {
		batchErr = fmt.Errorf("the server answered %d of %d steps", len(results), len(steps))
	}
	return batchErr
}

// sequence returns the sequence number of the event with an index. The initialisation has number 1.
func sequence(event int) uint64 { return uint64(event) + 2 }

// count counts one recorded event. If its verdict is pending, count keeps the step, so that the replay
// can ask for the verdict again.
func (t *tally) count(resp *spexv1.StepResponse, step *spexv1.TransitionRequest) {
	switch resp.GetConformance() {
	case client.ConformanceOK:
		t.fine++
	case client.ConformanceNew:
		t.unseen++
	case client.ConformanceUnclear:
		t.unclear++
	case client.ConformanceForbidden:
		t.forbidden++
	}
	switch resp.GetVerdict() {
	case typesv1.Verdict_VERDICT_OK:
		t.ok++
	case typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT:
		t.still++
	case typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT:
		t.not++
	case typesv1.Verdict_VERDICT_PENDING:
		t.pending = append(t.pending, step)
	default:
		// An earlier replay recorded the step so long ago that the cluster no longer keeps the verdict.
		t.forgotten++
	}
}

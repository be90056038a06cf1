package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxGenerations bounds how many deleted instances of a case the replay looks behind.
const maxGenerations = 100

// caseRun is one attempt to record a case.
type caseRun struct {
	replayer *replayer
	logcheck.Plan
	gaps logcheck.Gaps
	rows logcheck.Rows
	// generation is part of the request ids; see replayRequestID.
	generation uint64
	// incarnation is the one that the initialisation created, now or in an earlier replay. state is the state of the instance before
	// the steps of this run.
	incarnation uint64
	state       string
	// begun is set once the instance exists, and recorded is how many steps of the plan were recorded.
	begun    bool
	recorded int
	// existed is set if an earlier replay has begun the instance.
	existed bool
	// later is set if the case could go on after the steps of an earlier replay.
	later bool
	// retimed is set if an earlier replay has stored steps of the case with other times, which stay.
	retimed bool
	tally   tally
}

// tally counts the recorded steps of a case.
type tally struct {
	ok, still, not, initDeviations int64
	// fine, unchecked, unseen, unclear and forbidden count by conformance what ok, still and not count by verdict.
	fine, unchecked, unseen, unclear, forbidden int64
	// forgotten counts steps whose verdict the cluster no longer keeps.
	forgotten int64
	// repeated counts the events that --continue found stored.
	repeated int64
	pending  []*spexv1.TransitionRequest
}

// add adds the steps of a case to the counts of the replay.
func (r *replayer) add(t *tally) {
	r.ok.Add(t.ok)
	r.still.Add(t.still)
	r.not.Add(t.not)
	r.fine.Add(t.fine)
	r.unchecked.Add(t.unchecked)
	r.unseen.Add(t.unseen)
	r.unclear.Add(t.unclear)
	r.forbidden.Add(t.forbidden)
	r.initDeviations.Add(t.initDeviations)
	r.repeated.Add(t.repeated)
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
	former, err := ingest.FirstStored(ctx, r.client, c.FormerIDs)
	if err != nil {
		return fmt.Errorf("instance %q: %w", c.ID, err)
	}
	name := strings.TrimPrefix(c.ID, r.doubts.prefix)
	c.ID = cmp.Or(former, c.ID)
	run := caseRun{replayer: r}
	err = run.play(ctx, c)
	for run.generation < maxGenerations && run.metDeleted(ctx, err) {
		run = caseRun{replayer: r, generation: run.generation + 1}
		err = run.play(ctx, c)
	}
	r.errs.Add(int64(len(c.Events) - run.finish()))
	r.add(&run.tally)
	r.misfits.add(name, len(c.Events), !errors.Is(err, errDoesNotFit))
	if err == nil {
		return r.examine(ctx, &run)
	}
	if isTemporary(err) || errors.Is(err, client.ErrFeatureLevel) || ctx.Err() != nil {
		return fmt.Errorf("instance %q: %w", c.ID, err)
	}
	r.problems.add(run.problem(ctx, err))
	return nil
}

// finish counts the events that needed no step. It returns how many events the run is done with.
func (c *caseRun) finish() int {
	if !c.begun {
		return 0
	}
	reached := c.Reached(c.recorded)
	repeats := c.replayer.reading.Repeats(&c.Plan, reached)
	c.replayer.repeats.add(repeats)
	stepless := int64(reached) - repeats.Count
	for i := range c.recorded {
		if c.Counts(i) {
			stepless--
		}
	}
	c.tally.ok, c.tally.fine = c.tally.ok+stepless, c.tally.fine+stepless
	return reached
}

// examine collects what there is to say about a case that was recorded.
func (r *replayer) examine(ctx context.Context, c *caseRun) error {
	if c.Start.Adopted && c.After == 1 {
		r.adopted.Add(1)
	}
	if c.Bare() {
		r.bare.Add(1)
	}
	if c.later {
		r.shifted.Add(1)
	}
	if c.retimed {
		r.doubts.retimed.Add(1)
	}
	if err := r.doubts.add(c); err != nil {
		return err
	}
	return r.readFindings(ctx, c.ID)
}

// readFindings collects the findings about a case, if the specification can have any.
func (r *replayer) readFindings(ctx context.Context, id string) error {
	if !r.clock.wanted && len(r.definition.GetRules()) == 0 {
		return nil
	}
	if err := r.findings.read(ctx, r.client, id); errors.Is(err, client.ErrInstanceNotFound) {
		r.gone.Add(1)
	} else if err != nil {
		return fmt.Errorf("instance %q: read the results of its rules: %w", id, err)
	}
	return nil
}

// play records a case, as far as the cluster accepts it.
func (c *caseRun) play(ctx context.Context, one eventlog.Case) error {
	gaps, err := c.replayer.doubts.gapsOf(c.replayer, one)
	if err != nil {
		return err
	}
	if c.replayer.continues { // the fault that these gaps explain may be in a later export
		gaps.Loops = c.replayer.reading.MayHideLoops(one.Events)
		gaps.Start = c.replayer.reading.MayHaveBegunEarlier(one)
	}
	c.Plan, c.gaps = c.replayer.reading.PlanWith(one, gaps), gaps
	if c.replayer.continues {
		if err := c.resume(ctx); err != nil {
			return err
		}
	}
	if !c.begun {
		if err := c.beginAnew(ctx); err != nil {
			return err
		}
	}
	c.rows = logcheck.RowsOf(&c.Plan, gaps)
	err = c.playSteps(ctx)
	// The answer to a first step also tells what its adoption leaves unchecked, and a later step may put an earlier one in doubt.
	if c.rows.AreOpen() || c.tally.unchecked > 0 {
		return cmp.Or(err, c.recount(ctx))
	}
	return err
}

// playSteps records the steps that the instance lacks, and lets the deadlines before the end of the log pass.
func (c *caseRun) playSteps(ctx context.Context) error {
	if err := c.playStepless(ctx); err != nil {
		return err
	}
	after := c.rows.At(len(c.Steps))
	if c.recorded == len(c.Steps) {
		return c.expire(ctx, after)
	}
	for c.recorded < len(c.Steps) {
		if err := c.playChunk(ctx); err != nil {
			return err
		}
		if err := c.playStepless(ctx); err != nil {
			return err
		}
	}
	if after == nil {
		return nil
	}
	if err := c.recount(ctx); err != nil {
		return err
	}
	return c.expire(ctx, after)
}

// recount counts the steps as the history has them, and reads the state of the instance. Ties and gaps may have changed both since the
// responses.
func (c *caseRun) recount(ctx context.Context) error {
	in, history, err := c.stored(ctx)
	if err != nil || len(history) == 0 {
		return err
	}
	c.state = in.GetState()
	if history.At(c.Seq(0)) == nil || history.At(c.Seq(c.recorded-1)) == nil {
		return nil
	}
	c.tally = tally{initDeviations: c.tally.initDeviations, repeated: c.tally.repeated}
	for i := range c.recorded {
		if c.Counts(i) {
			c.tally.count(history.At(c.Seq(i)), c.request(i))
		}
	}
	return nil
}

// isOvertaken reports whether an earlier replay has gone further than this run. The cluster would then refuse a request that is no step,
// since it has no request id, and list it as not checked.
func (c *caseRun) isOvertaken(ctx context.Context) bool {
	if !c.existed {
		return false
	}
	got, err := c.replayer.client.Get(ctx, c.ID)
	return err == nil && got.GetInstance().GetSeq() >= c.Seq(c.recorded)
}

// expire lets the deadlines before the end of the log pass, after the last step of the case.
func (c *caseRun) expire(ctx context.Context, after *typesv1.ExportRow) error {
	if !c.replayer.hasToEnd(after) || c.isOvertaken(ctx) {
		return nil
	}
	return c.replayer.expire(ctx, c.ID, c.state, c.Seq(c.recorded), after)
}

// playStepless sends the events before the next step that are no steps.
func (c *caseRun) playStepless(ctx context.Context) error {
	events := c.replayer.reading.Stepless(&c.Plan, c.recorded)
	if len(events) > 0 && c.isOvertaken(ctx) {
		return nil
	}
	for _, e := range events {
		_, err := c.replayer.send(ctx, &spexv1.TransitionRequest{Id: c.ID, ToState: e.State, ExpectedSeq: c.Seq(c.recorded), Data: e.Data.Map()})
		if failed(err) && !errors.Is(err, client.ErrSequenceMismatch) {
			return err
		}
	}
	return nil
}

// errOtherIncarnation means that the cluster has answered about a deleted instance, whose request had the same id.
var errOtherIncarnation = errors.New("the instance was deleted and begun again too often")

// metDeleted reports whether a run failed because its request ids are those of a deleted instance.
func (c *caseRun) metDeleted(ctx context.Context, err error) bool {
	if !errors.Is(err, client.ErrRequestIDReused) {
		return errors.Is(err, errOtherIncarnation)
	}
	got, err := c.replayer.client.Get(ctx, c.ID)
	if err != nil {
		return errors.Is(err, client.ErrInstanceNotFound)
	}
	// A step that does not exist has not used the id.
	return c.incarnation != 0 && (got.GetInstance().GetIncarnation() != c.incarnation || c.begun && got.GetInstance().GetSeq() < c.Seq(c.recorded))
}

// requestID returns the request id of the step with a sequence number.
func (c *caseRun) requestID(seq uint64) string {
	return replayRequestID(c.replayer.namespace, c.replayer.spec, c.ID, seq, c.generation)
}

// send sends one request.
func (r *replayer) send(ctx context.Context, req *spexv1.TransitionRequest) (*spexv1.StepResponse, error) {
	results, err := r.client.TransitionBatch(ctx, []*spexv1.TransitionRequest{req})
	if err != nil {
		return nil, err
	}
	return results[0].GetResponse(), client.ResultError(results[0])
}

// failed reports whether an error means that a step was not recorded.
func failed(err error) bool { return err != nil && !errors.As(err, new(*client.DeviationError)) }

// timestampOf returns nil for the zero time.
func timestampOf(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// request returns the request for the i-th step of the plan.
func (c *caseRun) request(i int) *spexv1.TransitionRequest {
	s := c.Steps[i]
	req := &spexv1.TransitionRequest{
		Id: c.ID, FromState: s.From, Action: s.Action, ToState: s.To, RequestId: c.requestID(c.Seq(i)), ExpectedSeq: c.Seq(i),
		EventTime: timestampOf(c.EventOf(i).Time), Data: c.Data(i).Map(), ExportRow: c.rows.At(i),
		DoubtMillis: c.replayer.clock.doubtMillis(c.EventOf(i).Resolution),
	}
	isLast := i == len(c.Steps)-1 && c.rows.At(i+1) == nil
	if clock := &c.replayer.clock; isLast && clock.wanted {
		req.QuietUntil = timestampOf(clock.end)
	}
	return req
}

// playChunk records the next steps of the case. It returns the error of the first one that was not
// recorded.
func (c *caseRun) playChunk(ctx context.Context) error {
	steps := []*spexv1.TransitionRequest{c.request(c.recorded)}
	for i := c.recorded + 1; i < min(c.recorded+replayBatch, len(c.Steps)); i++ {
		if len(c.replayer.reading.Stepless(&c.Plan, i)) > 0 {
			break
		}
		steps = append(steps, c.request(i))
	}
	results, batchErr := c.replayer.client.TransitionBatch(ctx, steps)
	for i, result := range results {
		if err := client.ResultError(result); failed(err) {
			// A temporary error of a step comes from the failure of the whole batch, whose error is
			// more precise.
			if batchErr != nil && isTemporary(err) {
				err = batchErr
			}
			return err
		}
		if resp := result.GetResponse(); resp.GetDuplicate() && resp.GetIncarnation() != c.incarnation {
			return errOtherIncarnation
		} else if c.Counts(c.recorded) {
			c.tally.count(resp, steps[i])
		}
		c.recorded++
	}
	if len(results) < len(steps) && batchErr == nil {
		batchErr = fmt.Errorf("the server answered %d of %d steps", len(results), len(steps))
	}
	return batchErr
}

// judgedStep is a response, or a step of a history.
type judgedStep interface {
	GetConformance() string
	GetVerdict() typesv1.Verdict
}

// count counts one recorded event. If its verdict is pending, count keeps the request, so that the replay
// can ask for the verdict again.
func (t *tally) count(resp judgedStep, step *spexv1.TransitionRequest) {
	switch resp.GetConformance() {
	case client.ConformanceOK:
		t.fine++
	case client.ConformanceUnchecked:
		t.unchecked++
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

package ingest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// retryEvery is the pause after the client has given up a request.
	retryEvery = time.Second
	// startPatience is how long the start waits for Spex before it says so.
	startPatience = 3 * time.Second
)

// Cluster is what a Pipeline needs of a *client.Client.
type Cluster interface {
	Version(context.Context) (*spexv1.GetVersionResponse, error)
	GetSpecification(ctx context.Context, name string, version uint64) (*typesv1.Specification, uint64, error)
	Get(ctx context.Context, id string, opts ...client.ReadOption) (*spexv1.GetInstanceResponse, error)
	List(context.Context, client.ListFilter) iter.Seq2[*spexv1.Instance, error]
	TransitionBatch(context.Context, []*spexv1.TransitionRequest) ([]*spexv1.TransitionResult, error)
}

// awaitCluster waits until Spex answers and has the specifications, or ctx ends. So a mistyped name or address leaves no
// replication slot behind.
func (p *Pipeline) awaitCluster(ctx context.Context) error {
	for {
		err := p.checkCluster(ctx)
		if err == nil && p.ready != nil {
			err = p.ready.findSpecs(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, client.ErrInvalidArgument):
			return err
		}
		if p.noteWait(lanes, err); err == nil || signal.Sleep(ctx, retryEvery) != nil {
			return nil
		}
	}
}

func (p *Pipeline) checkCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	if err := p.specs.fetch(ctx); err != nil {
		return err
	}
	v, err := p.Cluster.Version(ctx)
	if err != nil {
		return err
	}
	if v.GetClusterId() == "" {
		return errNotJoined
	}
	p.meet(v)
	return nil
}

// send stores the steps of a lane, one batch after another, until ctx ends.
func (p *Pipeline) send(ctx context.Context, lane int) {
	var batch []item
	for {
		clear(batch)
		batchCtx := p.queue.gather(ctx, lane)
		if batch = p.queue.next(lane, batch[:0]); len(batch) == 0 {
			select {
			case <-p.queue.work[lane]:
				continue
			case <-ctx.Done():
				return
			}
		}
		for open := batch; len(open) > 0; {
			var wait error
			if open, wait = p.attempt(batchCtx, open); ctx.Err() != nil {
				return
			}
			if p.noteWait(lane, wait); wait != nil && signal.Sleep(ctx, retryEvery) != nil {
				return
			}
		}
		p.queue.finish(lane, len(batch))
	}
}

// attempt sends a batch. It returns the steps that must be sent again, in the memory of batch, and what they wait for.
func (p *Pipeline) attempt(ctx context.Context, batch []item) (open []item, wait error) {
	if time.Since(*p.recognised.Load()) > 2*recogniseEvery {
		if err := p.recognise(ctx); err != nil {
			return batch, err
		}
	}
	if err := p.strays.tell(ctx); err != nil {
		return batch, err
	}
	if p.ready != nil {
		batch = p.ready.inTurn(batch)
	}
	if len(batch) == 0 {
		return nil, nil
	}
	steps := make([]*spexv1.TransitionRequest, len(batch))
	for i := range batch {
		steps[i] = batch[i].step
	}
	results, gaveUp := p.Cluster.TransitionBatch(ctx, steps)
	if len(results) != len(batch) {
		return batch, gaveUp
	}
	p.countResults(batch, results)
	if p.ready != nil {
		return p.ready.sortOut(ctx, batch, results, gaveUp)
	}
	open = batch[:0]
	failed, reused := map[string]bool{}, map[entity]source.Position{}
	for i, result := range results {
		if result.GetResponse() != nil {
			continue
		}
		it, err := batch[i], client.ResultError(result)
		it.step.RequestId = result.GetRequestId() // so that a step that was stored after all gets its verdict
		of := entity{it.at.Stream, it.step.Id}
		switch at, copied := reused[of]; {
		case copied && at == it.at: // an edited mapping may give this step of a repeated event a new id
			p.refused(it, errRepeatedEvent)
		case failed[it.step.Id]: // it has the error of the step before it
			open = append(open, it)
		case gaveUp != nil:
			open, wait = append(open, it), gaveUp
		case errors.Is(err, client.ErrOutcomeUnknown): // the id has become too old; the position still protects the step
			it.step.RequestId = ""
			open, wait = append(open, it), err
		case errors.Is(err, client.ErrRequestIDReused) && p.Mapping.Revert(it.step, &source.Record{JSON: it.json, EventID: it.eventID}):
			open = append(open, it)
		case !isAny(err, refusals):
			open, wait = append(open, it), err
		default:
			if p.refused(it, err); errors.Is(err, client.ErrRequestIDReused) {
				reused[of] = it.at
			}
		}
		failed[it.step.Id] = true
	}
	return open, wait
}

var errRepeatedEvent = errors.New("the id of its event was used before, for other steps")

// refusals are the errors that are the fault of a record. All others pass, or an operator can mend them.
var refusals = []error{
	client.ErrInvalidArgument, client.ErrLimitExceeded, client.ErrReservedName, client.ErrInstanceInUse, client.ErrInstanceNotFound,
	client.ErrRequestIDReused, client.ErrModelLimit,
}

func isAny(err error, reasons []error) bool {
	return slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) })
}

func (p *Pipeline) refused(it item, err error) {
	if it.step.Reading.GetSkipped() { // its record is counted, and Spex marks the instance of a malformed request by itself
		return
	}
	if it.deletion && errors.Is(err, client.ErrInstanceInUse) {
		// The key of a deleted row may fit the steps of several specifications.
		p.count(func(c *Counts) { c.Effects[client.EffectSkipped]++ })
		p.books.add(entry{fate: foreign, spec: it.step.Spec}, 1)
		return
	}
	if !it.deletion && it.ready == nil {
		p.skipped.add(it.at, it.step.Id)
	}
	p.countRefusal(&it, err)
	place := it.place.String()
	if it.row {
		place += ", instance " + it.step.Id
	}
	if err := p.badRecord(place, fmt.Errorf("the step is refused: %s", messageOf(err))); err != nil {
		p.fail(err)
		return
	}
	p.Export.note(it.step.Id, Unchecked{Place: it.place, Spec: it.step.Spec, What: "refused step", Why: messageOf(err), ListedAs: refused.reason()})
	p.mark.hurry()
}

// messageOf leaves out the hints of the command line, which are about other commands.
func messageOf(err error) string {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Message
	}
	return err.Error()
}

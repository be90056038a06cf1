package ingest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// listSpecsEvery is how often a run looks for new specifications.
	listSpecsEvery = 5 * time.Second
	// maxHolds keeps the held steps of an unknown instance well below the limit of Spex, at which a batch would wait.
	maxHolds = 32
	// maxUnknown bounds readySteps.holds.
	maxUnknown = 100_000
)

const noteDroppedFields = "steps are sent without their unusable fields, and rules that read these fields are unchecked"

// Relaying is what a Pipeline needs of a *client.Client for a source that has steps.
type Relaying interface {
	FindSpecifications(context.Context, *spexv1.ListSpecificationsRequest) (*spexv1.ListSpecificationsResponse, error)
	MarkMissing(context.Context, []*spexv1.MissingStep) error
	MarkLostCommits(context.Context, *spexv1.MarkLostCommitsRequest) (*spexv1.MarkLostCommitsResponse, error)
}

// SpecsOf returns the specifications that a mapping names, or else all that the token may read in the namespace.
func SpecsOf(ctx context.Context, cluster Relaying, m *mapping.Mapping) ([]string, error) {
	names := m.Specs()
	if len(names) > 0 {
		return names, nil
	}
	resp, err := cluster.FindSpecifications(ctx, &spexv1.ListSpecificationsRequest{WithoutDeviations: true})
	if err != nil {
		return nil, err
	}
	for _, s := range resp.GetSpecifications() {
		names = append(names, s.GetName())
	}
	if len(names) == 0 {
		return nil, errors.New("the namespace has no specification: see --namespace, or apply one with 'spex spec apply FILE'")
	}
	return names, nil
}

// readySteps is what a run keeps for a source that has steps. It is safe for concurrent use.
type readySteps struct {
	p *Pipeline

	mu sync.Mutex // guards the fields below
	// specs has the specifications that the steps may be of.
	specs []string
	// delivered has the specifications of which this run has had a step.
	delivered []string
	// holds counts the steps of each unknown instance that Spex was asked to hold.
	holds map[string]int
}

// specNames returns the specifications whose deadlines wait for the source.
func (p *Pipeline) specNames() []string {
	if p.ready == nil {
		return p.Mapping.Specs()
	}
	p.ready.mu.Lock()
	defer p.ready.mu.Unlock()
	return p.ready.specs
}

// deliveredSpecs returns spexv1.SetWatermarkRequest.Delivered. Specifications that the user has named need no proof.
func (p *Pipeline) deliveredSpecs() *spexv1.DeliveredSpecs {
	if p.ready == nil || len(p.Mapping.Specs()) > 0 {
		return nil
	}
	p.ready.mu.Lock()
	defer p.ready.mu.Unlock()
	return &spexv1.DeliveredSpecs{Specs: slices.Clone(p.ready.delivered)}
}

// noteDelivered takes the responses to a batch. It reports whether one is the first of its specification.
func (r *readySteps) noteDelivered(results []*spexv1.TransitionResult) (isFirst bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, result := range results {
		name := result.GetResponse().GetSpec()
		if at, known := slices.BinarySearch(r.delivered, name); name != "" && !known {
			r.delivered = slices.Insert(r.delivered, at, name)
			isFirst = true
		}
	}
	return isFirst
}

// relays reports whether this copy works on a source that has steps. It then repeats a watermark that stands still, as behind an open
// transaction: gates wait for a relay that runs, and fail for one that has stopped.
func (p *Pipeline) relays() bool { return p.ready != nil && p.Counts().Source.LagUnit != "" }

func (r *readySteps) findSpecs(ctx context.Context) error {
	names, err := SpecsOf(ctx, r.p.Relaying, r.p.Mapping)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.specs = names
	r.delivered = slices.DeleteFunc(r.delivered, func(name string) bool { return !slices.Contains(names, name) })
	return nil
}

func (r *readySteps) watchSpecs(ctx context.Context) {
	for signal.Sleep(ctx, listSpecsEvery) == nil {
		_ = r.findSpecs(ctx) // the lanes report outages
	}
}

// inTurn is the beginning of Pipeline.attempt. It returns the steps of a batch that may be sent, in its memory.
func (r *readySteps) inTurn(batch []item) []item {
	sent := slices.DeleteFunc(batch, func(it item) bool { return !it.ready.Turn.Await() })
	r.uncount(len(batch) - len(sent))
	return sent
}

// uncount forgets steps that the source will hand over again.
func (r *readySteps) uncount(n int) { r.p.count(func(c *Counts) { c.Steps -= int64(n) }) }

// sortOut is the end of Pipeline.attempt. A step that Spex refuses is kept aside, and its instance is marked before a later step is sent.
func (r *readySteps) sortOut(ctx context.Context, batch []item, results []*spexv1.TransitionResult, gaveUp error) (open []item, wait error) {
	if r.noteDelivered(results) {
		r.p.mark.hurry()
	}
	open = batch[:0]
	var missing []*spexv1.TransitionRequest
	failed, begins, postponed := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for i, result := range results {
		if result.GetResponse() != nil {
			continue
		}
		it, err := batch[i], client.ResultError(result)
		id := it.step.Id
		if protocol.MayBegin(it.step) {
			begins[id] = true
		}
		// A step has the error of the step before it, unless it is the first to fail. These two would be its own errors too.
		unknown := errors.Is(err, client.ErrInstanceNotFound) && !begins[id]
		crowded := errors.Is(err, client.ErrHeldLimit) && len(it.step.After) > 0
		mayWait := awaitsOthers(it.step, err)
		switch {
		case mayWait && !failed[id]:
			it.ready.Turn.Postpone()
			r.uncount(1)
			postponed[id] = true
		case mayWait, postponed[id]:
			open = append(open, it)
		case unknown && r.hold(it.step):
			open = append(open, it)
		case unknown, crowded, !failed[id] && r.isFinal(err):
			r.p.refused(it, err)
			it.ready.Refusal = messageOf(err)
			missing = append(missing, it.step)
		case failed[id]:
			open = append(open, it)
		default:
			open, wait = append(open, it), cmp.Or(gaveUp, err)
		}
		failed[id] = true
	}
	if err := r.markMissing(ctx, missing); err != nil {
		r.p.fail(err)
	}
	return open, wait
}

// awaitsOthers reports whether an error may only say that other sources have to catch up with a step.
func awaitsOthers(step *spexv1.TransitionRequest, err error) bool {
	if errors.Is(err, client.ErrSequenceMismatch) {
		return step.Reading.GetOthersStored() != 0
	}
	return errors.Is(err, client.ErrInstanceNotFound) && step.Reading.GetOtherSources() == typesv1.OtherSources_OTHER_SOURCES_BEHIND
}

// hold asks Spex to hold a step of an unknown instance, since a client may still send the beginning. It reports whether it did.
func (r *readySteps) hold(step *spexv1.TransitionRequest) bool {
	if step.ExpectedSeq != 0 || slices.Contains(step.After, client.Begin) || r.countHolds(step.Id, 1) > maxHolds {
		return false
	}
	step.After = append(step.After, client.Begin)
	return true
}

func (r *readySteps) countHolds(id string, n int) (total int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.holds) == maxUnknown {
		clear(r.holds)
	}
	r.holds[id] += n
	return r.holds[id]
}

// refusalsOfReadySteps are the errors that a mapping waits out or cannot get. They are about one ready step, which must hold up no other.
var refusalsOfReadySteps = []error{
	client.ErrSpecificationNotFound, client.ErrImplModelNotFound, client.ErrSequenceMismatch, client.ErrOutcomeUnknown,
}

// isFinal reports whether a step is kept aside for an error.
func (r *readySteps) isFinal(err error) bool {
	if errors.Is(err, client.ErrPermissionDenied) { // a token that may write nothing is no fault of the step
		return !r.p.mark.failing.Load()
	}
	return isAny(err, refusals) || isAny(err, refusalsOfReadySteps)
}

// markMissing tells Spex of steps that are kept aside.
func (r *readySteps) markMissing(ctx context.Context, steps []*spexv1.TransitionRequest) error {
	if len(steps) == 0 || r.p.Look != nil {
		return nil
	}
	var names []*spexv1.MissingStep
	for _, step := range steps {
		name := protocol.NameLostStep(step)
		if step.Id == "" {
			name.Specs, name.Count = r.p.Mapping.Specs(), 1
		}
		if step.Begins {
			name.Action = client.Begin
			r.countHolds(step.Id, maxHolds) // a hold would end before the repair, so the later steps are kept aside too
		}
		names = append(names, name)
	}
	return memory{r.p}.persist(ctx, func(ctx context.Context) error { return r.p.Relaying.MarkMissing(ctx, names) })
}

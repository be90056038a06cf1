package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// watermarkEvery is how often a run tells Spex how far it has read.
	watermarkEvery = time.Second
	// flowingFor is how long after a record more may be about to come through a pipe.
	flowingFor = 2 * time.Second
)

// progress finds out until when all that a source had is stored. It is safe for concurrent use.
type progress struct {
	mu sync.Mutex // guards the fields below
	// waiting has what the source has reached and Spex has not, in order.
	waiting []reached
	// stored is zero until the source has caught up once.
	stored time.Time
	// lastEvent is the time of the newest step, which was queued at lastPut.
	lastEvent *timestamppb.Timestamp
	lastPut   time.Time
}

// reached says that the first steps steps of the queue are all that the source had at a time.
type reached struct {
	steps int64
	at    time.Time
}

// saw notes the steps of a record.
func (p *progress) saw(steps []*spexv1.TransitionRequest) {
	if len(steps) > 0 {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.lastEvent, p.lastPut = steps[0].GetEventTime(), time.Time{}
	}
}

func (p *progress) reach(r reached, sure bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lastPut.IsZero() { // the clock is not read for each record
		p.lastPut = now
	}
	if !sure && p.lastEvent != nil && now.Sub(p.lastPut) < flowingFor && p.lastEvent.AsTime().Before(r.at) {
		r.at = p.lastEvent.AsTime()
	}
	if last := len(p.waiting) - 1; last >= 0 && p.waiting[last].steps == r.steps {
		p.waiting = p.waiting[:last]
	}
	p.waiting = append(p.waiting, r)
}

// until returns until when all is stored, once so many steps are done. It is zero if that is not known.
func (p *progress) until(done int64) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for ; n < len(p.waiting) && p.waiting[n].steps <= done; n++ {
		p.stored = p.waiting[n].at
	}
	p.waiting = slices.Delete(p.waiting, 0, n)
	return p.stored
}

// Reached implements source.Timekeeper.
func (p sink) Reached(at time.Time, sure bool) {
	if p.SetWatermark != nil {
		added, _ := p.queue.steps()
		p.progress.reach(reached{added, at}, sure, time.Now())
	}
}

// watermark tells Spex how far one run has read. tell and hurry may be called while keep runs.
type watermark struct {
	*Pipeline
	confirmations confirmations
	haste         *rate.Limiter
	// told is how much of Pipeline.opened Spex has heard of, or has refused to.
	told atomic.Int64
	// failing is set while Spex takes no watermark.
	failing atomic.Bool

	sending sync.Mutex // guards the fields below after begin
	sent    time.Time
	// said is the last news that was sent, and stopped why the source has ended the run.
	said    news
	stopped error
	// found is what Spex had of the mapping before the run. It is nil unless the first request has succeeded.
	found *spexv1.SetWatermarkResponse
}

func newWatermark(p *Pipeline) *watermark {
	return &watermark{Pipeline: p, confirmations: confirmations{books: &p.books}, haste: rate.NewLimiter(rate.Every(watermarkEvery), 1)}
}

// begin says that the source is catching up.
func (w *watermark) begin(ctx context.Context) { w.found = w.send(ctx, time.Time{}) }

// keep moves the watermark until ctx ends.
func (w *watermark) keep(ctx context.Context) {
	for signal.Sleep(ctx, watermarkEvery) == nil {
		_, done := w.queue.steps()
		at := w.progress.until(done)
		w.noteReadUntil(at)
		w.sending.Lock()
		// A copy that stands by has nothing to say, and must not overrule the one that works.
		changed := !at.Equal(w.sent) || w.hasNews()
		if w.failing.Load() || changed || w.relays() {
			w.send(ctx, at)
		}
		w.sending.Unlock()
	}
}

// tellGaps returns once Spex knows of all gaps. What a source does after a gap may hide it from the next run.
func (w *watermark) tellGaps(ctx context.Context) error {
	return w.tell(ctx, w.owesGaps)
}

func (w *watermark) owesGaps() bool { return w.told.Load() < w.opened.Load() }

// owesDoubts reports whether Spex has yet to hear of something that was not checked.
func (w *watermark) owesDoubts() bool { return w.owesGaps() || w.confirmations.owed() }

func (w *watermark) hasNews() bool { return w.news() != w.said || w.confirmations.owed() }

// accepted returns how many changes of the books Spex has stored.
func (w *watermark) accepted() int64 {
	w.sending.Lock()
	defer w.sending.Unlock()
	return w.said.changes
}

// tell sends the news until no more is owed.
func (w *watermark) tell(ctx context.Context, owed func() bool) error {
	for w.SetWatermark != nil && owed() {
		w.sending.Lock()
		w.send(ctx, w.sent)
		w.sending.Unlock()
		switch {
		case !owed():
		case w.failed.Err() != nil:
			return context.Cause(w.failed)
		case signal.Sleep(ctx, retryEvery) != nil:
			return ctx.Err()
		}
	}
	return nil
}

// hurry sends the news at once, unless it has just done so. Once a later step of its instance is stored, a refused step may look
// as if it was read already, so after a kill no run would count it.
func (w *watermark) hurry() {
	if w.SetWatermark == nil || !w.haste.Allow() {
		return
	}
	w.sending.Lock()
	defer w.sending.Unlock()
	w.send(w.failed, w.sent)
}

// news is what a run has not checked, and why.
type news struct {
	skipped, gaps               uint64
	waitsFor, gapReason, unread string
	// changes is that of the books.
	changes int64
	// delivered counts the specifications of which an outbox has had a step.
	delivered int
}

func (w *watermark) news() news {
	c := w.Counts()
	if !c.Source.Standby {
		c.Source.Unread = strings.TrimSpace(w.outdated.says() + " " + c.Source.Unread)
	}
	n := news{skipped: uint64(c.skipped() + c.Unplaced), gaps: uint64(c.Source.Gaps), gapReason: shorten(c.Source.GapReason)}
	n.unread, n.changes = shorten(c.Source.Unread), w.books.changes.Load()
	n.delivered = len(w.deliveredSpecs().GetSpecs())
	if err := cmp.Or(w.stopped, c.Source.Err); err != nil {
		n.waitsFor = shorten(err.Error())
	}
	return n
}

// shorten makes a reason fit for a request.
func shorten(text string) string {
	if len(text) > api.MaxSourceReasonBytes {
		text = text[:api.MaxSourceReasonBytes-3] + "..."
	}
	return strings.ToValidUTF8(text, "")
}

func (w *watermark) send(ctx context.Context, at time.Time) *spexv1.SetWatermarkResponse {
	taken := w.confirmations.telling()
	opened, n := w.opened.Load(), w.news()
	req := &spexv1.SetWatermarkRequest{
		Source: w.sourceName(), Specs: w.specNames(), Run: w.number, Skipped: n.skipped, Gaps: n.gaps, WaitsFor: n.waitsFor, GapReason: n.gapReason,
		Unread: n.unread, AllSpecs: len(w.Mapping.Specs()) == 0, Delivered: w.deliveredSpecs(), Progress: w.exchange.progress.Swap(nil),
	}
	req.Records = w.books.report(w.said.changes)
	if until := at.Add(-w.Mapping.Delay); until.Unix() > 0 {
		req.ReadUntil = timestamppb.New(until)
	}
	brief, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	resp, err := w.afterStrayLosses(brief, req)
	failure, _ := errors.AsType[*client.Error](err)
	outage := err != nil && (brief.Err() != nil || failure != nil && failure.Temporary())
	if !outage {
		w.told.Store(opened)
	}
	// A refusal that will not pass must not stop the source for ever. An expired token or a missing specification stops the steps too.
	mendable := outage || errors.Is(err, client.ErrUnauthenticated) || errors.Is(err, client.ErrSpecificationNotFound)
	if !mendable {
		taken()
	}
	switch {
	case err == nil:
		w.sent, w.said = at, n
		w.exchange.response.Store(resp)
	case w.failing.Load() || outage: // the lanes report outages
	case req.AllSpecs && errors.Is(err, client.ErrPermissionDenied):
		w.Log.Warn("the token may not write all specifications that it reads, which an outbox needs unless --outbox-specs names its own", "error", w.Describe(err))
	default:
		w.Log.Warn("Spex does not take the watermark, so deadlines and timeouts may pass too early or wait", "error", w.Describe(err))
	}
	w.failing.Store(err != nil)
	return resp
}

// afterStrayLosses sends a watermark once Spex has the losses that its counts include, since the source may then confirm their records.
func (w *watermark) afterStrayLosses(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
	if err := w.strays.tellAll(ctx); err != nil {
		return nil, err
	}
	return w.SetWatermark(ctx, req)
}

// end removes the watermark if the whole input is stored, or if the source could not be opened at the first start. Otherwise it says that
// deadlines wait. A run that ends does not remove the watermark of one that followed its source.
func (w *watermark) end(ctx context.Context, complete bool, failure error) error {
	w.sending.Lock() // a lane may still hurry
	defer w.sending.Unlock()
	release := "spex ingest release " + w.sourceName()
	stillborn := failure != nil && w.found != nil && !w.found.GetKnown() && w.sent.IsZero() && w.Counts().Records == 0
	switch followed := w.found.GetEarlierUntil(); {
	case w.SetWatermark == nil:
		return nil
	case complete && followed != nil:
		w.Log.Warn("another run of this mapping was following its source, and deadlines and timeouts still wait for that; if it is gone for good, run '" + release + "'")
		return w.sendLast(ctx, followed.AsTime().Add(w.Mapping.Delay))
	case !complete && !stillborn:
		if w.stopped = failure; failure != nil && w.Mapping.StopOnBadRecord && w.news().skipped > 0 { // the error may quote the record
			w.stopped = errors.New("stopped at a bad record")
		}
		w.Log.Info("deadlines and timeouts wait until this mapping runs again; if it will not, run '" + release + "'")
		if w.owesDoubts() || !w.failing.Load() && w.hasNews() {
			return w.sendLast(ctx, w.sent)
		}
		return nil
	case w.hasNews() && !stillborn:
		if err := w.sendLast(ctx, w.sent); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, stopPatience+startPatience)
	defer cancel()
	if _, err := w.SetWatermark(ctx, &spexv1.SetWatermarkRequest{Source: w.sourceName()}); err != nil {
		return fmt.Errorf("deadlines and timeouts still wait for this mapping: run '%s': %w", release, err)
	}
	return nil
}

var errUntold = errors.New("the records that were not checked are missing from the list of deviations, since Spex did not take their counts: run this again")

// sendLast sends the last news of a run. It fails if Spex does not hear in time of what was not checked.
func (w *watermark) sendLast(ctx context.Context, at time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, stopPatience)
	defer cancel()
	for {
		w.send(ctx, at)
		if !w.owesDoubts() {
			return nil
		}
		if w.failed.Err() != nil || signal.Sleep(ctx, retryEvery) != nil {
			return errUntold
		}
	}
}

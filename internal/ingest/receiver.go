package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	noteEmptied = "gap: the outbox was emptied or replaced, so rows that waited in it are lost"
	noteUndone  = "gap: the database was restored or has failed over, and has lost commits. 'spex outbox lost' lists the instances whose steps it has undone"
	noteNotHere = "gap: Spex may lack rows that have left the outbox, since Spex was restored, or they went to another cluster or namespace"
	noteCopy    = "gap: a copy of the database has an outbox with this name, which is not read: give its relay an --outbox-name"
)

const (
	// rivalPatience is how long a relay that works may tell no progress.
	rivalPatience = 3 * watermarkEvery
	// markPatience is how long a page of lost commits may take.
	markPatience = time.Minute
)

// exchange has what a source with steps and Spex tell each other with the watermarks. It is safe for concurrent use.
type exchange struct {
	// name is nil while the source has that of its mapping.
	name atomic.Pointer[string]
	// progress is nil once it is sent.
	progress atomic.Pointer[typesv1.OutboxProgress]
	response atomic.Pointer[spexv1.SetWatermarkResponse]
	wasCopy  atomic.Bool
}

// sourceName returns the name under which Spex knows the source.
func (p *Pipeline) sourceName() string {
	if name := p.exchange.name.Load(); name != nil {
		return *name
	}
	return p.Mapping.Name
}

// receiver is the source.Receiver of a Pipeline.
type receiver struct{ sink }

// Reaches implements source.Receiver.
func (p receiver) Reaches() bool { return !p.mark.failing.Load() }

// WaitsForSpex implements source.Receiver.
func (p receiver) WaitsForSpex() bool { return p.Counts().WaitsFor != "" }

// Missing implements source.Receiver.
func (p receiver) Missing(ctx context.Context, steps []*spexv1.TransitionRequest) error {
	return p.ready.markMissing(ctx, steps)
}

// Resume implements source.Receiver.
func (p receiver) Resume(ctx context.Context, earlier string, ranBefore bool) error {
	wentBack := p.destination.wentBack() != 0 && p.destination.Since(earlier) == source.Behind
	switch {
	case earlier == "" && ranBefore:
		p.noteGap(noteEmptied)
	case earlier != "" && (ranBefore || wentBack):
		p.noteGap(noteNotHere)
	}
	return p.mark.tellGaps(ctx)
}

// WentBack implements source.Receiver.
func (p receiver) WentBack(ctx context.Context) error {
	p.noteGap(noteUndone)
	return p.mark.tellGaps(ctx)
}

// MarkLost implements source.Receiver.
func (p receiver) MarkLost(ctx context.Context, loss *typesv1.CommitLoss, kept []*spexv1.KeptRow) error {
	req := &spexv1.MarkLostCommitsRequest{Loss: loss, Kept: kept}
	page := func(ctx context.Context) error {
		resp, err := p.Relaying.MarkLostCommits(ctx, req)
		if err == nil {
			req.PageToken = resp.GetNextPageToken()
		}
		return err
	}
	for more := true; more; more = req.PageToken != "" {
		if err := (memory{p.Pipeline}).persistFor(ctx, markPatience, page); err != nil {
			return err
		}
	}
	return nil
}

// Progress implements source.Receiver.
func (p receiver) Progress(progress *typesv1.OutboxProgress) { p.exchange.progress.Store(progress) }

// Outlook implements source.Receiver. Until Spex has responded, any source may be behind.
func (p receiver) Outlook() source.Outlook {
	resp := p.exchange.response.Load()
	if resp.GetTime() == nil {
		return source.Outlook{Now: time.Now(), Others: &typesv1.OutboxProgress{}}
	}
	return source.Outlook{Now: resp.GetTime().AsTime(), Others: resp.GetOthers()}
}

// Rename implements source.Receiver.
func (p receiver) Rename(name string) {
	if name != p.sourceName() {
		p.exchange.name.Store(&name)
		p.exchange.response.Store(nil)
	}
}

// HasMemo implements source.Receiver.
func (p receiver) HasMemo(ctx context.Context, name string) (bool, error) {
	memos, err := memory{p.Pipeline}.recallOf(ctx, name)
	return len(memos) > 0, err
}

// Copied implements source.Receiver.
func (p receiver) Copied(ctx context.Context) error {
	if !p.exchange.wasCopy.Swap(true) {
		p.noteGap(noteCopy)
	}
	return p.mark.tellGaps(ctx)
}

var errRivalUnknown = errors.New("the relay cannot tell whether another one works under its name")

// HasRival implements source.Receiver.
func (p receiver) HasRival(ctx context.Context) (bool, error) {
	before, err := p.tryWatermark(ctx)
	if err != nil || lastProgress(before) == nil {
		return false, err
	}
	// Under the name of a stopped relay with other specifications, this relay would end their watermarks, and their gates would pass.
	if len(p.Mapping.Specs()) > 0 && len(before.GetReleased()) > 0 {
		return true, nil
	}
	if err := signal.Sleep(ctx, rivalPatience); err != nil {
		return false, err
	}
	after, err := p.tryWatermark(ctx)
	return lastProgress(after).AsTime().After(lastProgress(before).AsTime()), err
}

// lastProgress returns a time that grows while any relay works under the name of a source, or nil if the name has no watermark.
// A stored watermark may have no progress.
func lastProgress(resp *spexv1.SetWatermarkResponse) *timestamppb.Timestamp {
	return cmp.Or(resp.GetProgressTime(), resp.GetEarlierUntil())
}

// tryWatermark makes a dry run of a watermark. It leaves the present one alone, which may be of another database.
func (p receiver) tryWatermark(ctx context.Context) (*spexv1.SetWatermarkResponse, error) {
	p.mark.sending.Lock()
	defer p.mark.sending.Unlock()
	p.Progress(nil) // this copy is not its own rival
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	req := &spexv1.SetWatermarkRequest{Source: p.sourceName(), Specs: p.specNames(), AllSpecs: len(p.Mapping.Specs()) == 0, DryRun: true}
	resp, err := p.SetWatermark(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errRivalUnknown, err)
	}
	return resp, nil
}

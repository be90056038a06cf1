package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/spexio/spex/internal/ingest/join"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// joinedSink is the Pipeline as its source sees it, if the mapping has a Joiner.
type joinedSink struct {
	sink
	*join.Joiner
}

var _ source.Joiner = joinedSink{}

// Put implements source.Sink.
func (s joinedSink) Put(ctx context.Context, r source.Record) error {
	s.books.receive()
	err := s.Joiner.Put(ctx, r)
	s.books.balance(s.Waiting(), err)
	return err
}

// Commit implements source.Joiner.
func (s joinedSink) Commit(ctx context.Context, at source.Position) error {
	err := s.Joiner.Commit(ctx, at)
	s.books.balance(0, err)
	return err
}

// Load implements source.Joiner. A transaction that had no commit comes again.
func (s joinedSink) Load(ctx context.Context, from source.Database, adoption *source.Adoption) error {
	s.books.giveBack()
	return s.Joiner.Load(ctx, from, adoption)
}

// Mark implements source.Sink.
func (s joinedSink) Mark(stored func()) { s.Joiner.Mark(stored) }

// output is the Pipeline as a Joiner sees it.
type output struct{ *Pipeline }

// Map implements join.Output.
func (p output) Map(ctx context.Context, f func(*mapping.Mapper)) {
	p.specs.refresh(ctx)
	p.mapMu.Lock()
	defer p.mapMu.Unlock()
	f(p.mapper)
	for _, warning := range p.mapper.TakeWarnings() {
		p.Log.Warn(warning)
	}
}

// Take implements join.Output.
func (p output) Take(ctx context.Context, r *source.Record, f func(*mapping.Mapper) ([]*spexv1.TransitionRequest, error)) error {
	return p.take(ctx, r, f)
}

// Add implements join.Output.
func (p output) Add(ctx context.Context, of *source.Record, step *spexv1.TransitionRequest) error {
	if p.withholds(step, of.Doubt) {
		p.books.add(p.entryOf(incomplete, of, detailWithheld), 1)
		return nil
	}
	if err := p.awaitRoom(ctx); err != nil {
		return err
	}
	if !step.Reading.GetSkipped() {
		p.count(func(c *Counts) { c.Steps++ })
	}
	r := &source.Record{Place: of.Place, Key: []string{}, Time: of.Time, Database: of.Database, Transaction: of.Transaction}
	return p.pass([]*spexv1.TransitionRequest{step}, r, false)
}

// Skip implements join.Output.
func (p output) Skip(place string, why error) error {
	p.books.add(entry{fate: bad, spec: p.Mapping.SpecOf(""), detail: describeBad("A row", why)}, 1)
	if errors.Is(why, mapping.ErrNoInstance) { // it stops no run, since its step may still come
		p.logBad(place, fmt.Errorf("%w. Its step comes when its keys are filled; if that is rightly never, say so in once", why))
		return nil
	}
	return p.badRecord(place, why)
}

// Doubt implements join.Output.
func (p output) Doubt(place string, d *mapping.Doubt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.books.add(p.doubtLocked(d, place, 0), 1)
}

// Mark implements join.Output.
func (p output) Mark(stored func()) { p.queue.mark(stored) }

// IsAside reports whether a request has only a past, links or the end of a row, so that nothing is left unchecked if its instance is unknown.
func IsAside(step *spexv1.TransitionRequest) bool {
	return step.Action == "" && step.ToState == "" && (step.Past != nil || step.Once != nil || len(step.Links) > 0)
}

package ingest

import (
	"context"
	"fmt"
	"time"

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
func (s joinedSink) Put(ctx context.Context, r source.Record) error { return s.Joiner.Put(ctx, r) }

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
func (p output) Add(ctx context.Context, at source.Place, step *spexv1.TransitionRequest) error {
	if err := p.awaitRoom(ctx); err != nil {
		return err
	}
	p.count(func(c *Counts) { c.Steps++ })
	return p.pass([]*spexv1.TransitionRequest{step}, &source.Record{Place: at, Key: []string{}})
}

// Skip implements join.Output.
func (p output) Skip(place string, why error) error {
	p.count(func(c *Counts) { c.Bad++ })
	return p.badRecord(place, why)
}

// Mark implements join.Output.
func (p output) Mark(stored func()) { p.queue.mark(stored) }

// skipUnlinked counts the rows that have waited too long for their keys. They stop no run, since their steps may still come.
func (p *Pipeline) skipUnlinked(now time.Time) {
	if p.joiner == nil {
		return
	}
	p.joiner.Unlinked.Expire(now.Add(-join.LinkPatience), func(row *join.Waiting) {
		p.count(func(c *Counts) { c.Bad++ })
		p.logBad(row.Place, fmt.Errorf("for a minute, %w. Its step comes when its keys are filled; if that is rightly never, say so in once", row.Why))
	})
}

// isAside reports whether a request has only a past or links, so that nothing is left unchecked if its instance is unknown.
func isAside(step *spexv1.TransitionRequest) bool {
	return step.Action == "" && step.ToState == "" && (step.Past != nil || len(step.Links) > 0)
}

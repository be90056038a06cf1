package ingest

import (
	"context"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var _ source.Inventory = sink{}

// Known implements source.Inventory.
func (p sink) Known(ctx context.Context) (known bool, err error) {
	err = p.visit(ctx, p.Mapping.Specs(), "", func(in *spexv1.Instance) (bool, error) {
		known = slices.ContainsFunc(in.Positions, func(at *typesv1.Position) bool { return strings.HasPrefix(at.Source, p.Mapping.SourceOf("")) })
		return !known, nil
	})
	return known, err
}

// Sweep implements source.Inventory.
func (p sink) Sweep(ctx context.Context, gone source.Gone) (int, error) {
	return p.sweep(ctx, gone, func(string) (bool, error) { return true, nil })
}

// sweep is Sweep for the instances of which lacksRow says so.
func (p sink) sweep(ctx context.Context, gone source.Gone, lacksRow func(id string) (bool, error)) (n int, err error) {
	spared := map[string]bool{}
	defer func() {
		switch {
		case len(spared) == 0:
		case p.skipped.has("", gone):
			p.Log.Warn("no instance counts as deleted, since rows were skipped whose ids are not known", "kept", len(spared))
		default:
			p.Log.Warn("instances stay as they were, since their rows exist but were skipped", "kept", len(spared))
		}
	}()
	end := func(in *spexv1.Instance) (bool, error) {
		step := p.Mapping.StepOfGone(in, gone)
		if step == nil {
			return true, nil
		}
		if lacks, err := lacksRow(in.Id); !lacks {
			return err == nil, err
		}
		if p.skipped.has(in.Id, gone) || p.skipped.has("", gone) {
			spared[in.Id] = true
			return true, nil
		}
		if err := p.awaitRoom(ctx); err != nil {
			return false, err
		}
		n++
		p.readings.attachSwept(step)
		p.books.receive()
		p.books.close(entry{fate: passed})
		p.count(func(c *Counts) { c.Steps++ })
		p.queue.add([]*spexv1.TransitionRequest{step}, &source.Record{Kind: source.Delete, Place: source.Place{Prefix: "vanished entity ", Number: int64(n)}})
		return true, nil
	}
	for _, spec := range p.Mapping.Specs() {
		if swept, where := p.Mapping.Swept(spec, gone); swept {
			if err := p.visit(ctx, []string{spec}, where, end); err != nil {
				return n, err
			}
		}
	}
	return n, p.Flush(ctx)
}

// Tally implements source.Inventory.
func (p sink) Tally() (stored, skipped int64) {
	c := p.Counts()
	for _, n := range c.Effects {
		stored += n
	}
	return stored, c.Bad + c.Refused
}

// visit calls f with the instances of some specifications until it returns false. All steps so far are stored
// before that. After an outage it begins again.
func (p sink) visit(ctx context.Context, specs []string, where string, f func(*spexv1.Instance) (more bool, err error)) error {
	for p.Look == nil && len(specs) > 0 {
		if err := p.Flush(ctx); err != nil {
			return err
		}
		var outage error
		for in, err := range p.Cluster.List(ctx, client.ListFilter{Spec: specs[0], Where: where, PageSize: client.MaxPage}) {
			if outage = err; err != nil {
				break
			}
			p.noteWait(lanes, nil)
			if more, err := f(in); !more {
				return err
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if p.noteWait(lanes, outage); outage == nil {
			specs = specs[1:]
		} else if signal.Sleep(ctx, retryEvery) != nil {
			return ctx.Err()
		}
	}
	return nil
}

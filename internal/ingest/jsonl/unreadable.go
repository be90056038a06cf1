package jsonl

import (
	"context"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// maxLeading bounds the unreadable lines that wait for the first record of a file.
const maxLeading = 1000

// identify returns source.Record.Unreadable for the next line. Before the first record, nothing tells one input from another.
func (p *positions) identify(bad *jsonrecords.Error) uint64 {
	if p.previous == "" {
		return 0
	}
	p.unreadable = xxhash.Sum64(fmt.Appendln(nil, p.unreadable, bad.Sum, p.plain.last(), p.prefixed.last(), xxhash.Sum64String(p.previous)))
	if bad.Sum == 0 {
		return 0
	}
	return p.unreadable
}

// leadingLines holds back the unreadable lines at the start of a file, such as a banner, until its first record identifies them.
type leadingLines struct {
	sink source.Sink
	// over is set once no more lines are held.
	over bool
	held []leadingLine
}

type leadingLine struct {
	record source.Record
	sum    uint64
}

// put passes on a record, or holds it. bad is nil if the record could be read.
func (l *leadingLines) put(ctx context.Context, r source.Record, bad *jsonrecords.Error) error {
	if !l.over && bad != nil && len(l.held) < maxLeading {
		l.held = append(l.held, leadingLine{r, bad.Sum})
		return nil
	}
	if err := l.release(ctx, r.Position.Stream); err != nil {
		return err
	}
	return l.sink.Put(ctx, r)
}

// release passes on the held lines. stream is that of the first record, or "" without one.
func (l *leadingLines) release(ctx context.Context, stream string) error {
	held := l.held
	l.held, l.over = nil, true
	for i, line := range held {
		if stream != "" && line.sum != 0 {
			line.record.Unreadable = xxhash.Sum64(fmt.Appendln(nil, stream, i, line.sum))
		}
		if err := l.sink.Put(ctx, line.record); err != nil {
			return err
		}
	}
	return nil
}

package join

import (
	"context"
	"fmt"

	"github.com/spexio/spex/internal/ingest/rows"
	"github.com/spexio/spex/internal/ingest/source"
)

// A rewinder is a sink that takes the copies from the end of some changes back to their start.
type rewinder struct {
	*Joiner
	// undone has the rows that are as they were before their first change, and truncated the tables that cannot be.
	undone    *rows.Spill[struct{}]
	truncated map[string]bool
}

func newRewinder(j *Joiner) *rewinder {
	return &rewinder{j, rows.NewSpill[struct{}](j.copies.Scratch, j.spillBytes), map[string]bool{}}
}

// Put implements source.Sink. Without the old values, a row stays as its first change has left it; the source counts that change.
func (w *rewinder) Put(_ context.Context, r source.Record) error {
	t := w.copies.tables[r.Table]
	if t == nil || !t.Kept || r.Kind == source.Resync {
		return nil
	}
	e := t.editOf(&r)
	if !t.HasKey() {
		t.count(e, -1)
		return w.copies.Err()
	}
	key := t.KeyOf(e.row())
	if _, done := w.undone.Get(t.Name + "\x00" + key); !done {
		w.undone.Set(t.Name+"\x00"+key, struct{}{}, 0)
		t.Set(key, e.before)
	}
	return w.copies.Err()
}

// Truncate implements source.Transactional.
func (w *rewinder) Truncate(name string) {
	if t := w.copies.tables[name]; t != nil && t.Kept && !w.truncated[name] {
		w.truncated[name] = true
		w.log.Warn(fmt.Sprintf("%s was truncated since the last run, so the changes before that cannot follow keys to its earlier rows", name))
	}
}

// Commit implements source.Transactional.
func (*rewinder) Commit(context.Context, source.Position) error { return nil }

// Mark implements source.Sink. Nothing is ever stored.
func (*rewinder) Mark(func()) {}

// Flush implements source.Sink.
func (*rewinder) Flush(context.Context) error { return nil }

// Report implements source.Sink.
func (*rewinder) Report(source.Status) {}

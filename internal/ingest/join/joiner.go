package join

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/rows"
	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

type request = spexv1.TransitionRequest

// Output is the pipeline behind a Joiner. Take and Add wait for room. Their errors, and those of Skip, end the run.
type Output interface {
	// Map lends f the Mapper, with the types of the newest specifications.
	Map(ctx context.Context, f func(*mapping.Mapper))
	// Take counts a record, and stores the steps that f makes of it. With an error of f it is a bad record, whose steps count all the same.
	Take(ctx context.Context, r *source.Record, f func(*mapping.Mapper) ([]*request, error)) error
	// Add stores a step that has no record of its own. It takes the place and the commit of the record that led to it.
	Add(ctx context.Context, of *source.Record, step *request) error
	// Skip counts something as not checked. It may be called concurrently.
	Skip(place string, why error) error
	// Doubt counts something as not checked that is no bad record, and not the Outcome of a record in Take. It may be
	// called concurrently.
	Doubt(place string, d *mapping.Doubt)
	// Mark is that of source.Sink, and may be called concurrently.
	Mark(stored func())
}

// A Joiner stands between a source and an Output. Expire may be called concurrently, and the rest from one goroutine at a time.
type Joiner struct {
	mapping *mapping.Mapping
	out     Output
	log     *slog.Logger
	plan    []*mapping.Table
	// rowless has the specifications that may have instances which no existing row adopts.
	rowless map[string]bool
	// spillBytes is the memory for each part of a transaction.
	spillBytes int
	// changed has the rows whose steps wait for a key, and found the existing rows that do.
	changed, found unlinked

	// The rest belongs to the last Load. copies is nil if nothing was needed, and past unless the existing rows are being read.
	copies *copies
	open   *transaction
	past   *past

	unknownRows unknownRows
}

// New returns nil if the mapping needs no Joiner.
func New(m *mapping.Mapping, out Output, log *slog.Logger) *Joiner {
	plan := m.Tables()
	needsCommits := len(m.AtCommit) > 0 || m.Source.Abilities().Joins && m.DeletesChildren()
	if len(plan) == 0 && !needsCommits {
		return nil
	}
	rowless := map[string]bool{}
	for _, f := range m.Facts {
		rowless[f.Spec] = !m.AdoptsAll(f.Spec)
	}
	return &Joiner{mapping: m, out: out, log: log, plan: plan, rowless: rowless, spillBytes: rows.SpillBytes, changed: unlinked{pass: out.Mark}}
}

// Close deletes the copies. It may be called again.
func (j *Joiner) Close() {
	if j.open != nil {
		j.open.end()
	}
	if j.copies != nil {
		j.copies.Close()
	}
	j.changed.reset()
	j.found.reset()
	j.unknownRows = unknownRows{}
	j.copies, j.open, j.past = nil, nil, nil
}

// Adopts implements source.Joiner.
func (j *Joiner) Adopts(table string) bool { return j.mapping.Adopts(table) }

// Keeps implements source.Joiner.
func (j *Joiner) Keeps() bool {
	for _, t := range j.plan {
		if t.Kept {
			return true
		}
	}
	return false
}

// Load implements source.Joiner.
func (j *Joiner) Load(ctx context.Context, from source.Database, adoption *source.Adoption) (err error) {
	j.Close()
	if j.copies, err = newCopies(j.mapping, j.plan, from); err != nil {
		return err
	}
	j.open = newTransaction(j.copies, j.spillBytes)
	if j.Keeps() {
		j.log.Info("reading the columns that keys need", "into", j.copies.Dir())
		n, err := j.copies.load(ctx, from)
		if err != nil {
			return err
		}
		j.log.Info("the keys are read", "rows", n)
	}
	if adoption != nil {
		j.past = newPast(j, adoption)
		if err := j.past.load(ctx, from); err != nil {
			return err
		}
	}
	if j.Keeps() {
		if err := from.Changes(ctx, newRewinder(j)); err != nil {
			return err
		}
	}
	return j.copies.Err()
}

// Put takes a record, as source.Sink does. A change waits for its Commit.
func (j *Joiner) Put(ctx context.Context, r source.Record) error {
	if j.past != nil && j.past.caughtUp {
		return j.past.adopt(ctx, &r)
	}
	j.open.add(&r)
	return j.copies.Err()
}

// Peek returns the steps of an existing row without their pasts, and sends nothing. Its child rows are no orphans.
func (j *Joiner) Peek(m *mapping.Mapper, r *source.Record) ([]*request, error) {
	steps, err := m.MapJoined(r, j.copies.lookup(j.copies.Now()))
	for _, step := range steps {
		j.past.orphans.exists(step)
	}
	return steps, err
}

// Waiting returns how many changes wait for their Commit.
func (j *Joiner) Waiting() int { return j.open.length }

// Mark is that of source.Sink. Only the changes before a snapshot tell which pasts are owed, so they are confirmed after those.
func (j *Joiner) Mark(stored func()) {
	switch {
	case j.past == nil:
		j.changed.mark(stored)
	case j.past.caughtUp:
		j.out.Mark(stored)
	default:
		j.past.mark = stored
	}
}

// Truncate implements source.Joiner.
func (j *Joiner) Truncate(name string) {
	if t := j.copies.tables[name]; t != nil && t.Kept {
		j.open.pin()
		t.Truncate()
	}
	if !slices.Contains(j.open.truncated, name) {
		j.open.truncated = append(j.open.truncated, name)
	}
}

// ErrTruncated says why a TRUNCATE is not checked.
var ErrTruncated = errors.New("it does not say which rows it removes, so undo and on_delete take no steps, and the totals keep those rows: " +
	"use DELETE, or run 'spex ingest drop-slot' to read the totals from the rows again")

// Commit implements source.Joiner.
func (j *Joiner) Commit(ctx context.Context, at source.Position) error {
	defer j.open.end()
	j.copies.Flush()
	c := commit{Joiner: j, transaction: j.open, positions: positions{j.mapping.SourceOf(at.Stream), at}}
	for _, name := range c.truncated {
		if err := c.countTruncation(name); err != nil {
			return err
		}
	}
	return c.run(ctx)
}

// CaughtUp implements source.Joiner.
func (j *Joiner) CaughtUp(ctx context.Context) error { return j.past.restate(ctx) }

// Adopted implements source.Joiner.
func (j *Joiner) Adopted() {
	j.past.orphans.count()
	j.past.drop()
	j.past = nil
	j.found.restart()
}

// Expire counts the rows as not checked that have led to no instance for a minute.
func (j *Joiner) Expire(now time.Time) {
	for _, u := range []*unlinked{&j.changed, &j.found} {
		u.expire(now.Add(-linkPatience), j.giveUp)
	}
}

func (j *Joiner) giveUp(w *waiting) {
	if d, is := errors.AsType[detached](w.why); is {
		j.out.Doubt(w.place, d.Doubt)
		return
	}
	_ = j.out.Skip(w.place, w.why) // mapping.ErrNoInstance ends no run
}

// await notes a row that leads to no instance.
func (j *Joiner) await(u *unlinked, key uint64, place string, why error, since time.Time) {
	if late := u.note(key, place, why, since); late != nil {
		j.giveUp(late)
	}
}

// linked says that a row waits no longer.
func (j *Joiner) linked(key uint64) {
	if j.past == nil { // before that, found is ahead of the changes
		j.changed.forget(key)
		j.found.forget(key)
	}
}

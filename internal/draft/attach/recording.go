package attach

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/ingest/postgres"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// A watch ends early after so many changes, or so many bytes of them.
const maxChanges, maxBytes = 100_000, 128 << 20

// A Recording has a sample of the rows and their changes, as the database sent them. What they mean is known only at the end of the
// watch, so they are mapped afterwards.
type Recording struct {
	// EndedBy says why the watch ended before its time, or is empty.
	EndedBy string
	// Changes counts those so far. It may be read during the watch.
	Changes atomic.Int64

	tables   map[string]*recordedTable
	partial  map[*schema.Table]string
	adoption source.Adoption
	existing []source.Record
	commits  []recordedCommit
}

type recordedTable struct {
	*schema.Table
	key, countedBy []string
}

type recordedCommit struct {
	changes []source.Record
	at      source.Position
}

// Record watches the tables of a plan in the database of DATABASE_URL until ctx ends. It calls began once the sample is read.
func (r *Recording) Record(ctx context.Context, plan *guess.Plan, getenv func(string) string, log *slog.Logger, began func()) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	into := &recorder{Recording: r, stop: stop, log: log}
	o := source.Options{Name: plan.Name(), ReadOnly: true, Getenv: getenv, Log: log}
	o.Sampling = &schema.Sampling{Picks: plan.Picks(), Consulted: plan.Consulted(), Read: began, Taken: func(s schema.Sample) { r.partial = s.Partial }}
	var config postgres.Config
	r.tables = map[string]*recordedTable{}
	for _, n := range plan.Nodes {
		r.tables[n.Table.Name] = &recordedTable{Table: n.Table}
		config.Tables = append(config.Tables, n.Table.String())
		for _, name := range plan.OldColumns(n) {
			column, _ := schema.Member(name)
			o.Needs = append(o.Needs, source.Need{Table: n.Table.Name, Column: column, Old: true, Place: "The mapping"})
		}
		for _, column := range n.Table.Key {
			o.IDFields = append(o.IDFields, []string{"after", column})
		}
	}
	from, err := postgres.New(config, o)
	if err != nil {
		return err
	}
	err = from.Read(ctx, into)
	if ctx.Err() == nil || !into.sampled.Load() {
		return err
	}
	if early, is := errors.AsType[earlyEnd](context.Cause(ctx)); is {
		r.EndedBy = string(early)
	}
	return nil
}

// An earlyEnd is the reason for one.
type earlyEnd string

func (e earlyEnd) Error() string { return string(e) }

// A recorder is the source.Sink and the source.Joiner that fills a Recording.
type recorder struct {
	*Recording
	stop context.CancelCauseFunc
	log  *slog.Logger
	// sampled is set once the existing rows are read, and warned once an outage before that is logged.
	sampled, warned atomic.Bool
	open            []source.Record
	bytes           int
}

func (r *recorder) Keeps() bool                    { return false }
func (r *recorder) Adopts(string) bool             { return true }
func (r *recorder) CaughtUp(context.Context) error { return nil }
func (r *recorder) Adopted()                       { r.sampled.Store(true) }
func (r *recorder) Mark(stored func())             { stored() }
func (r *recorder) Flush(context.Context) error    { return nil }
func (r *recorder) Truncate(table string)          { r.stop(earlyEnd(table + " was truncated")) }

// Report ends the watch at an outage, since rules must not be learned from rows that lack changes.
func (r *recorder) Report(s source.Status) {
	switch {
	case s.Err == nil:
	case r.sampled.Load():
		r.stop(earlyEnd("the database could not be read: " + s.Err.Error()))
	case r.warned.CompareAndSwap(false, true):
		r.log.Warn("the database cannot be read; trying again", "error", s.Err)
	}
}

func (r *recorder) Load(ctx context.Context, from source.Database, adoption *source.Adoption) error {
	if r.sampled.Load() {
		r.stop(earlyEnd("a table has changed, so its rows would have to be read again"))
		return ctx.Err()
	}
	r.adoption = *adoption
	r.existing = nil
	for name, t := range r.tables {
		t.key = from.Key(name)
		t.countedBy = from.CountedBy(name)
	}
	return nil
}

func (r *recorder) Put(ctx context.Context, record source.Record) error {
	if !r.sampled.Load() {
		record.Kind = source.Snapshot
		r.existing = append(r.existing, record)
		return nil
	}
	r.open = append(r.open, record)
	r.bytes += len(record.JSON)
	count := r.Changes.Add(1)
	if count > maxChanges || r.bytes > maxBytes {
		r.stop(earlyEnd(fmt.Sprintf("it has room for %d changes or %d MB", maxChanges, maxBytes>>20)))
	}
	return ctx.Err()
}

func (r *recorder) Commit(ctx context.Context, at source.Position) error {
	if len(r.open) > 0 && ctx.Err() == nil {
		r.commits = append(r.commits, recordedCommit{r.open, at})
	}
	r.open = nil
	return ctx.Err()
}

// watch returns the recording as package guess reads it.
func (r *Recording) watch() schema.Watch {
	w := schema.Watch{Sample: schema.Sample{Rows: map[*schema.Table][]schema.Row{}, Partial: r.partial}}
	for _, c := range r.changesOf(r.existing) {
		w.Rows[c.Table] = append(w.Rows[c.Table], c.After)
	}
	for _, commit := range r.commits {
		w.Commits = append(w.Commits, r.changesOf(commit.changes))
	}
	return w
}

func (r *Recording) changesOf(records []source.Record) (changes []schema.Change) {
	for _, record := range records {
		t := r.tables[record.Table]
		if t == nil || record.Err != nil {
			continue
		}
		c := schema.Change{Table: t.Table, Time: record.Time}
		op := member(record, "op").Text()
		if op == "u" || op == "d" {
			c.Before = rowOf(member(record, "before"))
		}
		if op != "d" {
			c.After = rowOf(member(record, "after"))
		}
		t.Unfold(c.Before)
		t.Unfold(c.After)
		changes = append(changes, c)
	}
	return changes
}

func member(record source.Record, name string) jsonrecords.Value {
	return jsonrecords.Value(record.JSON).Get(jsonrecords.PathOf(name))
}

func rowOf(object jsonrecords.Value) schema.Row {
	row := schema.Row{}
	for name, value := range object.All() {
		if value != "null" {
			row[name] = value.Text()
		}
	}
	return row
}

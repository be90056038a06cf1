package attach

import (
	"context"

	"github.com/spexio/spex/internal/ingest/source"
)

// A playback is a Recording as a source.Source, and as the source.Database of its sample.
type playback struct{ *Recording }

func (p playback) Key(table string) []string                  { return p.tables[table].key }
func (p playback) CountedBy(table string) []string            { return p.tables[table].countedBy }
func (p playback) Changes(context.Context, source.Sink) error { return nil }

func (p playback) Rows(_ context.Context, table string, _ []string, f func(row string) error) error {
	for _, record := range p.existing {
		if record.Table != table {
			continue
		}
		if err := f(string(member(record, "after"))); err != nil {
			return err
		}
	}
	return nil
}

func (p playback) Read(ctx context.Context, sink source.Sink) error {
	joiner, joins := sink.(source.Joiner)
	if joins {
		if err := joiner.Load(ctx, p, new(p.adoption)); err != nil {
			return err
		}
		if err := joiner.CaughtUp(ctx); err != nil {
			return err
		}
	}
	if err := putAll(ctx, sink, p.existing); err != nil {
		return err
	}
	if joins {
		joiner.Adopted()
	}
	for _, commit := range p.commits {
		err := putAll(ctx, sink, commit.changes)
		if err == nil && joins {
			err = joiner.Commit(ctx, commit.at)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func putAll(ctx context.Context, sink source.Sink, records []source.Record) error {
	for _, record := range records {
		if err := sink.Put(ctx, record); err != nil {
			return err
		}
	}
	return nil
}

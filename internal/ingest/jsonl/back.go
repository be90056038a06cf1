package jsonl

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

// Spex may lose lines that it has stored, and a person may want them judged anew. The checksums in the state directory show which
// files were read, and so how far to go back.

// streamsIn returns the streams that have checksums in a directory.
func streamsIn(dir string) map[string]bool {
	streams := map[string]bool{}
	files, _ := os.ReadDir(dir) // without it, none is known
	for _, e := range files {
		if stream, ok := strings.CutSuffix(e.Name(), sumsSuffix); ok {
			streams[stream] = true
		}
	}
	return streams
}

// doubt is for a run without a cursor, which cannot tell what earlier runs have read.
func doubt(ctx context.Context, dir string, sink source.Sink) error {
	if witness, ok := sink.(source.Witness); ok {
		return witness.CannotGoBack(ctx, len(streamsIn(dir)) > 0)
	}
	return nil
}

// standing says what Spex has of the lines before a cursor, which may be nil.
func (f *follower) standing(c *cursor) source.Standing {
	switch {
	case f.ReadOnly:
		return source.Elsewhere
	case c != nil:
		return f.Destination.Since(c.Destination)
	case f.Destination.Since("") == source.Again:
		return source.Again
	}
	return source.Elsewhere
}

// goBack makes a first run begin with the oldest rotated file that was read before. With lost, Spex may lack any line, and so a file
// that was read and is gone is a gap.
func (f *follower) goBack(lost bool) error {
	unseen := streamsIn(f.ids.plain.dir)
	before := func(files []entry, since time.Time) time.Time {
		for _, e := range files {
			if stream := f.streamOf(e.path); unseen[stream] {
				if delete(unseen, stream); !e.ModTime().After(since) {
					since = e.ModTime().Add(-time.Nanosecond)
				}
			}
		}
		return since
	}
	switch o := f.order.(type) {
	case *chain:
		former, err := o.rotation.Load().former()
		if err != nil {
			return err
		}
		f.cursor.Modified = before(former, f.cursor.Modified)
		delete(unseen, f.streamOf(f.File))
	case *fileSet:
		files, _, err := o.list()
		if err != nil {
			return err
		}
		o.since = before(files, o.since)
		o.turnTo("")
	}
	if lost {
		f.Log.Warn("Spex was restored, recovered or replaced, and may lack steps: the log is read again, with its rotated files", "file", f.File)
	}
	if lost && len(unseen) > 0 {
		f.noteGap("files that were read before are gone, and Spex may have lost some of their lines", "file", f.File, "gone", len(unseen))
	}
	return nil
}

// streamOf returns the stream with which a file begins, or "" if it has no record or cannot be read.
func (f *follower) streamOf(path string) string {
	for line := range f.linesOf(path) {
		return f.ids.of(line).branch(source.Position{}, line.Text).Stream
	}
	return ""
}

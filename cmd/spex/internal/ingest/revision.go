package ingest

import (
	"bytes"
	"context"
	"os"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/sys/signal"
)

// revisionEvery is how often the file of a mapping is read for another revision.
const revisionEvery = 250 * time.Millisecond

// follow runs a mapping. If that reads PostgreSQL, it starts again whenever the file gets another revision, or is paused or resumed.
// The counts are those of all starts.
func (o ingestOptions) follow(ctx context.Context, a *cli.App, options ingest.Options, args []string) (ingest.Counts, error) {
	if !options.Mapping.Source.Abilities().ReadsAllRows {
		return RunPipeline(ctx, a, options, o.metricsListen, true)
	}
	var earlier ingest.Counts
	for {
		running, stop := context.WithCancel(ctx)
		revised := make(chan *mapping.Mapping, 1)
		go func() {
			revised <- o.awaitRevision(running, options.Mapping, args[0])
			stop()
		}()
		counts, err := RunPipeline(running, a, options, o.metricsListen, true)
		stop()
		counts = counts.After(earlier)
		next := <-revised
		if next == nil || ctx.Err() != nil {
			return counts, err
		}
		if err != nil { // the slot keeps what was not stored
			options.Log.Warn("the run before the new revision has ended with an error", "error", err)
		}
		if next.Revision != options.Mapping.Revision {
			options.Log.Info("the mapping has another revision; starting again", "revision", next.Revision)
		}
		// The next start reads the waiting steps again, and counts them.
		earlier = counts
		earlier.Steps -= earlier.Waiting
		earlier.Waiting = 0
		options.Mapping, options.ReadAgain, options.Comparing.AtStart = next, false, false
	}
}

// awaitRevision returns the mapping to go on with, once its file is valid and asks for that, or nil when ctx ends.
func (o ingestOptions) awaitRevision(ctx context.Context, running *mapping.Mapping, path string) *mapping.Mapping {
	var seen []byte
	for signal.Sleep(ctx, revisionEvery) == nil {
		text := readRegular(path)
		if bytes.Equal(text, seen) {
			continue
		}
		seen = text
		m, err := mapping.Parse(path, text)
		if err != nil || m.Override(o.overrides) != nil { // somebody may be writing it
			continue
		}
		switch {
		case m.Name != running.Name || !m.Source.Abilities().ReadsAllRows:
		case m.Revision != running.Revision && m.Revision != "":
			return m
		case m.Paused != running.Paused: // the other edits wait for their revision
			same := *running
			same.Paused = m.Paused
			return &same
		}
	}
	return nil
}

// readRegular returns nil for a pipe, and for a file that cannot be a mapping.
func readRegular(path string) []byte {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > mapping.MaxBytes {
		return nil
	}
	text, _ := os.ReadFile(path) // the next turn tries again
	return text
}

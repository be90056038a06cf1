package ingest

import (
	"context"
	"os"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/sys/signal"
)

// revisionEvery is how often the file of a mapping is read for another revision.
const revisionEvery = time.Second

// follow runs a mapping. If that reads PostgreSQL, it starts again whenever the file gets another revision. The counts are those of
// the last start.
func (o ingestOptions) follow(ctx context.Context, a *cli.App, options ingest.Options, args []string) (ingest.Counts, error) {
	if !options.Mapping.Source.Abilities().ReadsAllRows {
		return RunPipeline(ctx, a, options, o.metricsListen, true)
	}
	for {
		running, stop := context.WithCancel(ctx)
		revised := make(chan *mapping.Mapping, 1)
		go func() {
			revised <- o.awaitRevision(running, a, options.Mapping, args[0])
			stop()
		}()
		counts, err := RunPipeline(running, a, options, o.metricsListen, true)
		stop()
		next := <-revised
		if next == nil || ctx.Err() != nil {
			return counts, err
		}
		if err != nil { // the slot keeps what was not stored
			options.Log.Warn("the run before the new revision has ended with an error", "error", err)
		}
		options.Log.Info("the mapping has another revision; starting again", "revision", next.Revision)
		options.Mapping, options.ReadAgain, options.Comparing.AtStart = next, false, false
	}
}

// awaitRevision returns the mapping in a file once that is valid and has another revision, or nil when ctx ends.
func (o ingestOptions) awaitRevision(ctx context.Context, a *cli.App, running *mapping.Mapping, path string) *mapping.Mapping {
	for signal.Sleep(ctx, revisionEvery) == nil {
		if !hasOtherRevision(path, running.Revision) {
			continue
		}
		m, err := ReadMapping(a, path)
		if err != nil || m.Override(o.overrides) != nil { // somebody may be writing it
			continue
		}
		if m.Name == running.Name && m.Source.Abilities().ReadsAllRows {
			return m
		}
	}
	return nil
}

// hasOtherRevision saves compiling the expressions of a file that has no other revision. It does not read a pipe.
func hasOtherRevision(path, running string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > mapping.MaxBytes {
		return false
	}
	text, err := os.ReadFile(path)
	var file struct{ Revision string }
	if err != nil || yaml.Unmarshal(text, &file) != nil {
		return false
	}
	return file.Revision != running && file.Revision != ""
}

package mapping

import (
	"context"
	"errors"

	"github.com/spexio/spex/internal/ingest/source"
)

var errPaused = errors.New("the mapping has 'paused: true' while 'spex spec apply --mapping' runs; if that was interrupted, run it again")

// pausedSource is the source of a paused mapping. It reads nothing, and says why.
type pausedSource struct{}

func (pausedSource) Read(ctx context.Context, sink source.Sink) error {
	sink.Report(source.Status{Err: errPaused})
	<-ctx.Done()
	return ctx.Err()
}

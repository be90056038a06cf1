package suite

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/ingest"
)

// relayPatience is how long after the command the relay may take to begin its work.
const relayPatience = 15 * time.Second

// A relay delivers an outbox to the node while the command runs.
type relay struct {
	pipeline *ingest.Pipeline
	cancel   context.CancelFunc
	// err is set when ended is closed.
	ended chan struct{}
	err   error
}

func (o *Options) startRelay(ctx context.Context, a *cli.App, node Node) (*relay, error) {
	o.outbox.Patient = true // the command may create the table
	m, err := o.outbox.Mapping(a)
	if err != nil {
		return nil, err
	}
	if waiting, _ := m.Source.Outbox.Table.HasWaitingRows(ctx); waiting { // the relay reports a table that cannot be read
		return nil, fmt.Errorf("the table %s has rows from before the command, which spex dev would judge and delete: "+
			"if DATABASE_URL names the database of your tests, run 'DELETE FROM %[1]s' first", o.outbox.Table)
	}
	c, err := node.dial(ctx, a.Namespace())
	if err != nil {
		return nil, err
	}
	r := &relay{ended: make(chan struct{})}
	r.pipeline, err = ingest.New(ingest.Options{
		Mapping: m, Namespace: a.Namespace(), Cluster: c, Relaying: c, Memos: c, SetWatermark: c.SetWatermark,
		Log: slog.New(slog.NewTextHandler(a.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	ctx, r.cancel = context.WithCancel(ctx)
	go func() {
		defer close(r.ended)
		defer c.Close()
		r.err = r.pipeline.Run(ctx)
	}()
	return r, nil
}

// awaitReady returns when the relay works. From then on, its watermark says when the outbox is empty.
func (r *relay) awaitReady(ctx context.Context) error {
	tooLate := time.After(relayPatience)
	for why := r.pipeline.Ready(); why != ""; why = r.pipeline.Ready() {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-tooLate:
			return fmt.Errorf("the outbox was not delivered: %s", why)
		case <-r.ended:
			return fmt.Errorf("the outbox was not delivered: %w", cmp.Or(r.err, ctx.Err()))
		}
	}
	return nil
}

func (r *relay) stop() {
	r.cancel()
	<-r.ended
}

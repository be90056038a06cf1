package suite

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/ingest"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// relayPatience is how long after the command the relay may take to begin its work.
const relayPatience = 15 * time.Second

// A relay delivers an outbox to the node while the command runs.
type relay struct {
	pipeline *ingest.Pipeline
	cancel   context.CancelFunc
	// complaints counts the watermarks that have told the node of an outage. withdrawn is that count at the last watermark without one.
	complaints, withdrawn atomic.Int64
	// err is set when ended is closed.
	ended chan struct{}
	err   error
}

func (o *Options) startRelay(ctx context.Context, a *cli.App, node Node) (*relay, error) {
	o.outbox.ForTests = true
	m, err := o.outbox.Mapping(a)
	if err != nil {
		return nil, err
	}
	if waiting, _ := m.Source.Outbox.Table.HasWaitingRows(ctx); waiting { // the relay reports a table that cannot be read
		return nil, fmt.Errorf("the table %s has rows from before the command, which spex dev would judge and delete: "+
			"if DATABASE_URL names the database of your tests, run 'DELETE FROM %[1]s' first", o.outbox.Table)
	}
	c, err := node.Dial(ctx, a.Namespace())
	if err != nil {
		return nil, err
	}
	r := &relay{ended: make(chan struct{})}
	setWatermark := func(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
		if req.GetWaitsFor() != "" {
			r.complaints.Add(1)
		}
		resp, err := c.SetWatermark(ctx, req)
		if err == nil && req.GetWaitsFor() == "" {
			r.withdrawn.Store(r.complaints.Load())
		}
		return resp, err
	}
	r.pipeline, err = ingest.New(ingest.Options{
		Mapping: m, Namespace: a.Namespace(), Cluster: c, Relaying: c, Memos: c, SetWatermark: setWatermark,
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

// read is Node.read once the relay works. The node hears late of an outage, as while the command made its database anew, and then
// does not wait for the outbox. So read tries a second time if such news has come in between.
func (r *relay) read(ctx context.Context, a *cli.App, node Node) (all []standing, err error) {
	for range 2 {
		if err := r.awaitReady(ctx); err != nil {
			return nil, err
		}
		before := r.withdrawn.Load()
		all, err = node.read(ctx, a)
		if r.complaints.Load() == before {
			break
		}
	}
	return all, err
}

// obstacle is empty if the relay works, and the node knows that.
func (r *relay) obstacle() string {
	why := r.pipeline.Ready()
	if why == "" && r.withdrawn.Load() < r.complaints.Load() {
		return "its database was away until just now"
	}
	return why
}

// awaitReady returns when the relay works. From then on, its watermark says when the outbox is empty.
func (r *relay) awaitReady(ctx context.Context) error {
	tooLate := time.After(relayPatience)
	for why := r.obstacle(); why != ""; why = r.obstacle() {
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

package suite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/outbox"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// relayPatience is how long after the command the relay may take to begin its work.
const relayPatience = 15 * time.Second

// A relay delivers an outbox to the node while the command runs.
type relay struct {
	// place is the value of --outbox.
	place    string
	pipeline *ingest.Pipeline
	cancel   context.CancelFunc
	// announced is closed once the node has been told of the outbox.
	announced chan struct{}
	// complaints counts the watermarks that have told the node of an outage. withdrawn is that count at the last watermark without one.
	complaints, withdrawn atomic.Int64
	// err is set when ended is closed.
	ended chan struct{}
	err   error
}

// relays has a relay for each outbox, and may be empty.
type relays []*relay

// startRelays returns when the node knows all outboxes, so that the rows of each wait for those of the others. The caller stops the relays,
// even if there is an error.
func startRelays(ctx context.Context, a *cli.App, node Node, places []string) (all relays, err error) {
	for _, place := range slices.Compact(slices.Sorted(slices.Values(places))) {
		r, err := startRelay(ctx, a, node, place)
		if err != nil {
			return all, err
		}
		all = append(all, r)
	}
	for _, r := range all {
		select {
		case <-r.announced:
		case <-r.ended:
			return all, r.failure(cmp.Or(r.err, ctx.Err()))
		}
	}
	return all, nil
}

// mappingOf returns the mapping for an outbox whose database the command may drop or create.
func mappingOf(ctx context.Context, a *cli.App, place string) (*mapping.Mapping, error) {
	table, err := outbox.NewTable(place, a.Env)
	if err != nil {
		return nil, cli.Usagef("--outbox: %v", err)
	}
	table = table.WithBriefConnections()
	if waiting, _ := table.HasWaitingRows(ctx); waiting { // the relay reports a table that cannot be read
		return nil, fmt.Errorf("the table %s has rows from before the command, which spex dev would judge and delete: "+
			"if %s names the database of your tests, run 'DELETE FROM %[1]s' first", table.Name(), table.Variable())
	}
	config := outbox.Config{Table: table, Namespace: a.Namespace(), Patient: true}
	if table.Variable() != outbox.URLVariable { // two servers may have databases of one name
		config.Name = place
	}
	return mapping.OfOutbox(config), nil
}

func startRelay(ctx context.Context, a *cli.App, node Node, place string) (*relay, error) {
	m, err := mappingOf(ctx, a, place)
	if err != nil {
		return nil, err
	}
	c, err := node.Dial(ctx, a.Namespace())
	if err != nil {
		return nil, err
	}
	r := &relay{place: place, announced: make(chan struct{}), ended: make(chan struct{})}
	announce := sync.OnceFunc(func() { close(r.announced) })
	setWatermark := func(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
		if req.GetWaitsFor() != "" {
			r.complaints.Add(1)
		}
		resp, err := c.SetWatermark(ctx, req)
		announce()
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

// read calls readNode once the relays work. The node hears late of an outage, as while the command made its database anew, and then
// does not wait for that outbox. So read tries a second time if such news has come in between.
func (all relays) read(ctx context.Context, readNode func() ([]standing, error)) (standings []standing, err error) {
	for range 2 {
		var withdrawn, complaints int64
		for _, r := range all {
			if err := r.awaitReady(ctx); err != nil {
				return nil, r.failure(err)
			}
			withdrawn += r.withdrawn.Load()
		}
		standings, err = readNode()
		for _, r := range all {
			complaints += r.complaints.Load()
		}
		if complaints == withdrawn {
			break
		}
	}
	return standings, err
}

func (r *relay) failure(why error) error {
	return fmt.Errorf("the outbox %s was not delivered: %w", r.place, why)
}

// obstacle is empty if the relay works, and the node knows that.
func (r *relay) obstacle() string {
	switch why := r.pipeline.Ready(); {
	case why != "":
		return why
	case r.pipeline.Counts().Source.Standby:
		return "another relay reads this table: stop that relay, or give the table to --outbox only once"
	case r.withdrawn.Load() < r.complaints.Load():
		return "its database was away until just now"
	}
	return ""
}

// awaitReady returns when the relay works. From then on, its watermark says when the outbox is empty.
func (r *relay) awaitReady(ctx context.Context) error {
	tooLate := time.After(relayPatience)
	for why := r.obstacle(); why != ""; why = r.obstacle() {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-tooLate:
			return errors.New(why)
		case <-r.ended:
			return cmp.Or(r.err, ctx.Err())
		}
	}
	return nil
}

// noteIdle names the outboxes that have had no row.
func (all relays) noteIdle(a *cli.App) {
	for _, r := range all {
		if r.pipeline.Counts().Records == 0 {
			a.Notef("The outbox %s has had no steps. Tests that roll back, or that have databases of their own, leave none: see docs/outbox.md.", r.place)
		}
	}
}

func (all relays) stop() {
	for _, r := range all {
		r.cancel()
	}
	for _, r := range all {
		<-r.ended
	}
}

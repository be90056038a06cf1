package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Client talks to a cluster. It is safe for concurrent use. The program must call Close when it
// no longer needs the client.
type Client struct {
	opts Options
	pool *pool

	// ctx ends when the client is closed, and with it every call in flight.
	ctx    context.Context
	cancel context.CancelFunc

	// mu guards closed, and orders calls.Add before calls.Wait.
	mu     sync.Mutex
	closed bool
	// calls counts calls in flight and open streams.
	calls sync.WaitGroup

	// catalogIndex is the highest catalog index that an answer has named. Init sends it, so
	// that a node that lags behind does not reject a specification that was just applied.
	catalogIndex atomic.Uint64

	stepper
	home  home
	links callLinks
	clock *ownClock

	// endings has empty channels for flight.ended.
	endings sync.Pool

	stats counters
	async *asyncQueue
	// background waits for the goroutines that run until the client is closed.
	background sync.WaitGroup
}

// Stats counts the work of a client since Dial.
type Stats struct {
	// Calls counts calls of the API. Each page, each batch and each stream counts as one call.
	Calls uint64
	// Attempts counts the requests that were sent. A batch counts as one request, and so does each
	// step of a stream.
	Attempts uint64
	// Retries counts repeated attempts: all except the first one of a call or of a step of a
	// stream.
	Retries uint64
	// Follows counts retries that went directly to the leader that an answer named.
	Follows uint64
	// Polls counts requests that asked again for a pending verdict.
	Polls uint64
	// Reconnects counts how often the client opened a watch, or its stream of calls to a node, again.
	Reconnects uint64
	// Failures counts calls that returned an *Error, and steps of a stream that have one as result.
	Failures uint64
}

// counters has the fields of Stats as atomic counters.
type counters struct {
	calls, attempts, retries, follows, polls, reconnects, failures atomic.Uint64
}

// Dial returns a new client. It does not wait for the network: only the first call notices that an
// address has no server. ctx bounds only Dial itself.
func Dial(ctx context.Context, opts Options) (*Client, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("client: dial: %w", err)
	}
	alarm := cmp.Or(opts.Logger, slog.Default())
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	opts.process = protocol.ProcessOf(ctx)
	p, err := newPool(opts)
	if err != nil {
		return nil, err
	}
	c := &Client{opts: opts, pool: p, endings: sync.Pool{New: func() any { return make(chan error, 1) }}}
	c.links = callLinks{c: c, byAddress: map[string]*linkSlot{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.stepper = stepper{handler: opts.Handler, timeout: opts.Timeout, exchange: c.exchangeStep, beforePoll: c.pauseForVerdict}
	c.stamper = newStamper(opts.Sender, opts.TraceID)
	c.sharedThread = provenance.NamesThread(opts.process)
	c.clock = newOwnClock(opts.now, alarm)
	c.home = home{c: c, changed: signal.NewWake()}
	c.async = newAsyncQueue(c.ctx, opts.Async, opts.Handler, c, alarm)
	c.async.dropped = newDroppedCalls(c)
	if err := c.async.open(opts.Logger, c.home.open); err != nil {
		c.cancel()
		return nil, errors.Join(err, p.close())
	}
	c.background.Go(func() { c.async.dropped.tellAll(c.ctx) })
	if opts.Async.Dir != "" {
		c.background.Go(c.home.save)
	} else {
		c.async.flushPatience = opts.Timeout
	}
	if opts.Handler != nil && !opts.IgnoreTimeouts {
		w := &timeoutWatch{handler: opts.Handler, watch: c.Watch, logger: opts.Logger}
		c.background.Go(func() { w.run(c.ctx) })
	}
	return c, nil
}

// Close ends all calls and streams, waits for them, and closes the connections. It may be called
// twice. It does not wait for queued steps, which are gone unless Async.Dir keeps them: call Flush first.
// Later calls return ErrClosed, so close the client after http.Server.Shutdown has returned.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	kept := c.async.close()
	c.background.Wait()
	c.calls.Wait()
	c.links.running.Wait()
	if err := c.pool.close(); err != nil {
		return errors.Join(kept, fmt.Errorf("client: close: %w", err))
	}
	return kept
}

// Stats returns the counters. They are read one after another, not at one instant.
func (c *Client) Stats() Stats {
	return Stats{
		Calls:      c.stats.calls.Load(),
		Attempts:   c.stats.attempts.Load(),
		Retries:    c.stats.retries.Load(),
		Follows:    c.stats.follows.Load(),
		Polls:      c.stats.polls.Load(),
		Reconnects: c.stats.reconnects.Load(),
		Failures:   c.stats.failures.Load(),
	}
}

// CatalogIndex returns the highest catalog index that an answer has named. A node that
// receives an Init waits until it has applied this index.
func (c *Client) CatalogIndex() uint64 { return c.catalogIndex.Load() }

// sawCatalog sets the catalog index of the client to index, unless index is lower.
func (c *Client) sawCatalog(index uint64) {
	for {
		old := c.catalogIndex.Load()
		if index <= old || c.catalogIndex.CompareAndSwap(old, index) {
			return
		}
	}
}

// startCall counts and registers a call. The caller must call calls.Done when the call has ended.
func (c *Client) startCall() error {
	c.stats.calls.Add(1)
	return c.register()
}

// register makes Close wait until the caller has called calls.Done.
func (c *Client) register() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClosed
	}
	c.calls.Add(1)
	return nil
}

// callContext returns a context that ends when the client is closed. If ctx has no deadline, the
// returned context has the default one, counted from the time begun; the zero time means now.
func (c *Client) callContext(ctx context.Context, begun time.Time) (context.Context, context.CancelFunc) {
	var cancel context.CancelFunc
	switch _, ok := ctx.Deadline(); {
	case ok:
		ctx, cancel = context.WithCancel(ctx)
	case begun.IsZero():
		ctx, cancel = context.WithTimeout(ctx, c.opts.Timeout)
	default:
		ctx, cancel = context.WithDeadline(ctx, begun.Add(c.opts.Timeout))
	}
	stop := context.AfterFunc(c.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Status asks a node about the whole cluster; if hash is set, every replica also computes a hash of
// its state, for which it must read the whole state. It prefers a node that reaches most of the others.
func (c *Client) Status(ctx context.Context, hash bool) (*spexv1.GetStatusResponse, error) {
	return unary(ctx, c, call{name: "GetStatus"}, &spexv1.GetStatusRequest{StateHash: hash},
		func(ep *endpoint) rpc[spexv1.GetStatusRequest, spexv1.GetStatusResponse] {
			return spexv1.NewClusterServiceClient(ep.conn).GetStatus
		})
}

// Version asks a node for its version and the feature level of the cluster.
func (c *Client) Version(ctx context.Context) (*spexv1.GetVersionResponse, error) {
	return unary(ctx, c, call{name: "GetVersion"}, &spexv1.GetVersionRequest{},
		func(ep *endpoint) rpc[spexv1.GetVersionRequest, spexv1.GetVersionResponse] {
			return spexv1.NewClusterServiceClient(ep.conn).GetVersion
		})
}

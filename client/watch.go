package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// DefaultHeartbeat is the longest silence that a watch asks the server for.
	DefaultHeartbeat = 10 * time.Second
	// watchGrace is how much longer than two heartbeats a watch waits before it considers a
	// silent server dead.
	watchGrace = time.Second
	// watchPatience is how many consecutive responses may name shards that the node cannot read
	// before a watch tries another node.
	watchPatience = 2
)

// The reasons for which a watch leaves a connection that has not failed.
var (
	errSilent = errors.New("client: the server has sent no heartbeat")
	errBlind  = errors.New("client: the server cannot read some of the shards")
)

var (
	errNegativeHeartbeat = errors.New("client: WatchOptions.Heartbeat is negative")
	// errLeft tells an engine that the program has left the loop.
	errLeft = errors.New("client: the program has left the loop over the reports")
)

// Report is one event of a shard, with the cursor to continue after it.
type Report struct {
	*spexv1.Report
	// Cursor continues a later watch after this report. Store it once the program has handled the
	// report. Cursors are long in a cluster of more than about 100 shards. There, only about every
	// second to tenth report has a new cursor; the first report after a resumption always has one.
	// The remaining reports have the cursor of an earlier report, and a watch that continues from
	// such a cursor repeats a few reports.
	Cursor string
}

// WatchOptions selects the reports of a watch. The zero value selects all reports of the
// manager's namespace from now on.
type WatchOptions struct {
	// Specs names specifications; empty means all. Up to 100.
	Specs []string
	// Kinds of reports; empty means all.
	Kinds []typesv1.ReportKind
	// AllNamespaces selects the reports of every namespace.
	AllNamespaces bool
	// Oldest begins with the oldest report that the cluster keeps, instead of the next new one.
	Oldest bool
	// Cursor continues after an earlier watch of the same cluster. For a manager that runs in this
	// process (see package local), the earlier watch must have been of the same directory or,
	// without a directory, of the same manager. Any other cursor is refused. Oldest must not be
	// set together with Cursor. The filters may differ from those of the earlier watch.
	Cursor string
	// Heartbeat is the longest silence of a server, from 100 ms to 1 min; 0 means
	// DefaultHeartbeat. The client replaces a connection that is silent for more than twice as
	// long. For a manager that runs in this process, Heartbeat only sets how often OnProgress
	// is called while there are no reports.
	Heartbeat time.Duration
	// OnProgress, if set, is called with each response of a server, heartbeats included, before
	// its reports are yielded, on the goroutine of the iteration. The first call means that the
	// watch has begun.
	OnProgress func(WatchProgress)
}

// WatchProgress describes a response of a server, but does not contain its reports.
type WatchProgress struct {
	// Address of the server; empty for a manager that runs in this process.
	Address string
	// Cursor continues a later watch after all reports of the response.
	Cursor string
	// Reports is the number of reports in the response.
	Reports int
	// Failures names shards that this server cannot read at the moment. Their
	// reports come later, perhaps from another server.
	Failures []*spexv1.ShardFailure
}

// GapError states that reports are missing: the retention dropped them before the watch could
// read them. It does not end the watch.
type GapError struct {
	// Gaps names the missing ids, shard by shard.
	Gaps []*spexv1.ReportGap
}

// Error names the shards and the missing ids.
func (e *GapError) Error() string {
	s := "spex: reports were dropped before the watch could read them:"
	for i, g := range e.Gaps {
		if i == 3 {
			return fmt.Sprintf("%s and %d more", s, len(e.Gaps)-i)
		}
		s += fmt.Sprintf(" shard %d, ids %d to %d;", g.GetShard(), g.GetAfterId()+1, g.GetThroughId())
	}
	return s[:len(s)-1]
}

// Watch yields the reports of all shards, each at least once and in order within its shard,
// until ctx ends or the program leaves the loop. When the connection breaks or the server falls
// silent, the client connects to another address and continues from the same place.
// Options.Timeout bounds only the first connection.
//
// A *GapError states that reports are missing, and the iteration continues after it; any other
// error ends the iteration. When ctx ends, its error is the last. The client reads at most one
// response ahead of the loop, so that a slow loop makes the server wait. Each use of the
// iterator is a separate watch.
//
// Close waits for watches, as for all calls. Do not call Close inside the loop, where it would wait
// for the loop itself: use break.
func (c *Client) Watch(ctx context.Context, opts WatchOptions) iter.Seq2[Report, error] {
	return func(yield func(Report, error) bool) {
		ctx, done, err := c.startUnboundedCall(ctx)
		if err != nil {
			yield(Report{}, err)
			return
		}
		defer done()
		w := &watcher{c: c, namespace: c.opts.Namespace, opts: opts, cursor: opts.Cursor, yield: yield}
		if err := w.run(ctx); err != nil && !w.left {
			if c.ctx.Err() != nil {
				err = ErrClosed
			}
			yield(Report{Cursor: w.cursor}, err)
		}
	}
}

// startUnboundedCall is startCall without a default deadline.
func (c *Client) startUnboundedCall(ctx context.Context) (context.Context, func(), error) {
	if err := c.startCall(); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
		c.calls.Done()
	}, nil
}

// watcher runs one watch. Only the goroutine of the iteration uses it.
type watcher struct {
	c         *Client // nil for a manager that runs in this process
	namespace string
	opts      WatchOptions
	yield     func(Report, error) bool
	// cursor is where the next connection continues; empty before the first response.
	cursor string
	// left is set when the program has left the loop: yield must not be called again.
	left bool
	// blind counts consecutive responses with failures. moves counts the addresses that the
	// watch has left for this reason since the last response without failures.
	blind, moves int
	// checked is when the watch last asked whether its node is cut off.
	checked time.Time
}

func (w *watcher) heartbeat() time.Duration {
	if w.opts.Heartbeat == 0 {
		return DefaultHeartbeat
	}
	return w.opts.Heartbeat
}

// run keeps the watch connected. It returns nil when the program has left the loop.
func (w *watcher) run(ctx context.Context) error {
	if w.opts.Heartbeat < 0 {
		return errNegativeHeartbeat
	}
	begun := false
	first, cancel := context.WithTimeout(ctx, w.c.opts.Timeout)
	defer cancel()
	for failures := 0; ; {
		ep, err := w.c.pool.pick()
		if err != nil {
			return err
		}
		w.c.stats.attempts.Add(1)
		answered, err := w.connect(ctx, ep)
		if w.left || err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("client: watch: %w", ctx.Err())
		}
		e := fromRPC(err)
		// The token of an open watch may end because another one has replaced it. The next connection shows that.
		replaced := answered && e.Reason == typesv1.Reason_REASON_UNAUTHENTICATED
		if !replaced && !e.Temporary() && !errors.Is(err, errSilent) && !errors.Is(err, errBlind) && !errors.Is(err, io.EOF) {
			return e
		}
		if answered {
			begun, failures = true, 0
		}
		if !begun && first.Err() != nil {
			return fmt.Errorf("client: watch: no server answered within %v: %w", w.c.opts.Timeout, e)
		}
		if errors.Is(err, errSilent) {
			w.c.pool.leaveUnanswered(ep)
		} else {
			w.c.pool.leave(ep)
		}
		w.c.stats.reconnects.Add(1)
		wait := w.c.backoff(failures)
		failures++
		w.c.opts.Logger.Info("the connection of a watch has ended; the client will open a new one", "address", ep.address, "wait", wait, "error", err)
		_ = signal.Sleep(ctx, wait)
	}
}

// connect watches over one connection until it fails, and returns nil when the program has left
// the loop. answered reports whether the server answered.
func (w *watcher) connect(ctx context.Context, ep *endpoint) (answered bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := 2*w.heartbeat() + watchGrace
	// The timer also covers the opening of the connection.
	timer := time.AfterFunc(silence, cancel)
	defer timer.Stop()
	stream, err := spexv1.NewWatchServiceClient(ep.conn).Watch(ctx, w.request())
	if err != nil {
		return false, w.why(timer, err)
	}
	for {
		resp, err := stream.Recv()
		if err != nil {
			return answered, w.why(timer, err)
		}
		// The timer does not run while the loop handles reports: the server is not silent then.
		if !timer.Stop() {
			return answered, errSilent
		}
		answered = true
		w.countFailures(resp)
		if !w.deliver(ep.address, resp) {
			return true, nil
		}
		if w.blind >= watchPatience && w.shouldMove(ctx, ep) {
			w.blind = 0
			w.moves++
			return true, errBlind
		}
		timer.Reset(silence)
	}
}

// shouldMove reports whether to leave a node that cannot read some shards. Once the watch has tried all addresses, it takes
// these shards for dead, and leaves only a node that is cut off.
func (w *watcher) shouldMove(ctx context.Context, ep *endpoint) bool {
	if w.moves < len(w.c.opts.Addresses)-1 {
		return true
	}
	if time.Since(w.checked) < w.heartbeat() {
		return false
	}
	w.checked = time.Now()
	return w.c.shouldLeave(ctx, ep)
}

// why returns errSilent when the timer has ended the connection, else err.
func (w *watcher) why(timer *time.Timer, err error) error {
	if !timer.Stop() {
		return errSilent
	}
	return err
}

// request builds the request for the reports that the watch has not read.
func (w *watcher) request() *spexv1.WatchRequest {
	req := &spexv1.WatchRequest{
		Namespace: w.namespace, AllNamespaces: w.opts.AllNamespaces, Specs: w.opts.Specs, Kinds: w.opts.Kinds,
		Cursor: w.cursor, Heartbeat: durationpb.New(w.heartbeat()),
	}
	if req.AllNamespaces {
		req.Namespace = ""
	}
	switch {
	case w.cursor != "" && !(w.opts.Oldest && w.opts.Cursor != ""):
	case w.opts.Oldest:
		// If the caller has also set a cursor, the two contradict each other: the server refuses
		// the request, and its error explains why.
		req.From = spexv1.WatchRequest_FROM_OLDEST
	default:
		req.From = spexv1.WatchRequest_FROM_NOW
	}
	return req
}

// countFailures counts consecutive responses of servers that cannot read a shard.
func (w *watcher) countFailures(resp *spexv1.WatchResponse) {
	if len(resp.GetFailures()) == 0 {
		w.blind, w.moves = 0, 0
	} else {
		w.blind++
	}
}

// deliver yields the gaps and reports of a response. It returns false when the program has left
// the loop.
func (w *watcher) deliver(address string, resp *spexv1.WatchResponse) bool {
	reports := resp.GetReports()
	if f := w.opts.OnProgress; f != nil {
		f(WatchProgress{Address: address, Cursor: resp.GetCursor(), Reports: len(reports), Failures: resp.GetFailures()})
	}
	if gaps := resp.GetGaps(); len(gaps) > 0 && !w.yield(Report{Cursor: w.cursor}, &GapError{Gaps: gaps}) {
		w.left = true
		return false
	}
	for i, r := range reports {
		switch c := r.GetCursor(); {
		case i == len(reports)-1: // the last report completes the response
			w.cursor = resp.GetCursor()
		case c != "":
			w.cursor = c
		}
		if !w.yield(Report{Report: r, Cursor: w.cursor}, nil) {
			w.left = true
			return false
		}
	}
	w.cursor = resp.GetCursor()
	return true
}

// Watch yields the reports of the engine; see Manager.Watch.
func (m *inProcess) Watch(ctx context.Context, opts WatchOptions) iter.Seq2[Report, error] {
	return func(yield func(Report, error) bool) {
		w := &watcher{namespace: m.opts.Namespace, opts: opts, cursor: opts.Cursor, yield: yield}
		if opts.Heartbeat < 0 {
			yield(Report{Cursor: w.cursor}, errNegativeHeartbeat)
			return
		}
		err := m.engine.Watch(ctx, w.request(), func(resp *spexv1.WatchResponse) error {
			if !w.deliver("", resp) {
				return errLeft
			}
			return nil
		})
		if w.left || err == nil {
			return
		}
		if ctx.Err() != nil && !errors.Is(err, ErrClosed) {
			err = fmt.Errorf("client: watch: %w", ctx.Err())
		}
		yield(Report{Cursor: w.cursor}, err)
	}
}

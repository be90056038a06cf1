package watch

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard/store"
)

const (
	// watchBatch is roughly the largest number of reports in one response.
	watchBatch = 1024
	// watchBegin bounds the search for the newest reports when a watch begins.
	watchBegin = 2 * time.Second
	// watchCall is how much longer a read from a peer may take than the time for which the
	// peer waits for reports.
	watchCall = 3 * time.Second
	// watchCursorBytes is how many bytes the cursors may add to each report on average.
	watchCursorBytes = 512
	// watchSkew is more than the difference between the clocks of two healthy nodes.
	watchSkew = 5 * time.Second
	// firstWatchPause and maxWatchPause bound the pause after a failed read.
	firstWatchPause, maxWatchPause = 100 * time.Millisecond, 2 * time.Second
)

// watch is the state of one call of Watch. One goroutine follows each group, including the
// catalog. It hands over one page of reports at a time, so that a slow client slows down
// the reading, and memory stays bounded.
type watch struct {
	node *Node
	req  *spexv1.WatchRequest
	at   *cursor
	news chan watchNews
	// end ends the watch.
	end context.CancelFunc
	// failures holds the shards that cannot be read. Only the goroutine that sends uses this
	// field, those below it, and at.
	failures map[uint32]error
	lineage  lineage
	// followers has, for each group that is read, the function that ends its goroutine.
	followers map[uint32]func()
	// cursorEvery states which reports of a response have a cursor: the first one, and then
	// every cursorEvery-th. A cursor grows with the number of shards, to 4 KiB for 1,024
	// shards. If every report had one, cursors would be most of a response.
	cursorEvery int
}

// watchNews is the result of one read of a shard.
type watchNews struct {
	shard   uint32
	through uint64
	reports []*spexv1.Report
	gaps    []*spexv1.ReportGap
	err     error
}

// Watch is cluster.Node.Watch, which has the contract.
func (n *Node) Watch(ctx context.Context, req *spexv1.WatchRequest, send func(*spexv1.WatchResponse) error) error {
	at, err := n.openCursor(ctx, req.GetCursor())
	if err != nil {
		return err
	}
	w := &watch{node: n, req: req, at: at, news: make(chan watchNews), failures: map[uint32]error{}, followers: map[uint32]func(){}, cursorEvery: 1}
	ctx, cancel := context.WithCancel(ctx)
	defer context.AfterFunc(n.Running, cancel)()
	defer cancel()
	w.end = cancel
	if req.GetCursor() == "" && req.GetFrom() != spexv1.WatchRequest_FROM_OLDEST {
		w.startAtNewest(ctx)
	}
	if err := send(w.response()); err != nil {
		return err
	}
	err = w.pump(ctx, send)
	cancel()
	for _, stop := range w.followers {
		stop()
	}
	if n.Running.Err() != nil {
		return unavailable("the node is stopping: continue from the last cursor on another node")
	}
	return err
}

// readRequest returns the request that reads the reports of a shard after an id.
func (w *watch) readRequest(after uint64) *peerv1.ReadReportsRequest {
	return &peerv1.ReadReportsRequest{
		AfterId: &after, Namespace: w.req.GetNamespace(), Specs: w.req.GetSpecs(), Kinds: w.req.GetKinds(),
		Since: w.at.since, Limit: Page, Erasure: w.node.Catalog.Erased().Number,
	}
}

// startAtNewest moves the cursor to the newest report of each shard. If a shard does not
// answer, or this node does not know it yet, the watch later reads the shard from its oldest
// report, and the cursor's field since leaves out the reports from before now.
func (w *watch) startAtNewest(ctx context.Context) {
	w.at.since = w.node.Now().Add(-watchSkew).UnixNano()
	ctx, cancel := context.WithTimeout(ctx, watchBegin)
	defer cancel()
	answers := make([]watchNews, len(w.at.at))
	var all panics.Group
	for i := range answers {
		all.Go(func() {
			f := &shardFollower{node: w.node, shard: uint32(i), ask: &peerv1.ReadReportsRequest{}}
			resp, err := f.read(ctx)
			answers[i] = watchNews{shard: f.shard, through: resp.GetThroughId(), err: err}
		})
	}
	all.Wait()
	for _, a := range answers {
		w.addNews(a, &spexv1.WatchResponse{}) // these reads return no reports
	}
}

// addNews moves the cursor past the news of a shard, and adds the new reports to a
// response.
func (w *watch) addNews(n watchNews, to *spexv1.WatchResponse) {
	if n.err != nil {
		w.failures[n.shard] = n.err
		return
	}
	delete(w.failures, n.shard)
	for _, r := range n.reports {
		w.at.at[n.shard] = r.GetId()
		if len(to.Reports)%w.cursorEvery == 0 {
			r.Cursor = w.at.String()
		}
		to.Reports = append(to.Reports, r)
	}
	to.Gaps = append(to.Gaps, n.gaps...)
	w.at.at[n.shard] = n.through
}

// response is a response without reports.
func (w *watch) response() *spexv1.WatchResponse { return w.complete(&spexv1.WatchResponse{}) }

// complete adds the cursor to a response, and the shards that cannot be read.
func (w *watch) complete(r *spexv1.WatchResponse) *spexv1.WatchResponse {
	r.Cursor = w.at.String()
	w.cursorEvery = 1 + len(r.Cursor)/watchCursorBytes
	for _, id := range slices.Sorted(maps.Keys(w.failures)) {
		r.Failures = append(r.Failures, &spexv1.ShardFailure{Shard: id, Error: api.ErrorDetail(w.failures[id])})
	}
	return r
}

// pump sends the news of the followers, and a heartbeat while there are none.
func (w *watch) pump(ctx context.Context, send func(*spexv1.WatchResponse) error) error {
	beat := w.req.GetHeartbeat().AsDuration()
	timer := time.NewTimer(beat)
	defer timer.Stop()
	for {
		changed := w.node.CatalogChanged.Changed()
		w.followShards(ctx)
		resp := &spexv1.WatchResponse{}
		select {
		case <-changed:
			continue
		case n := <-w.news:
			w.addNews(n, resp)
			w.addReadyNews(resp)
			if len(resp.Reports) == 0 && len(resp.Gaps) == 0 {
				continue
			}
		case <-timer.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := send(w.complete(resp)); err != nil {
			return err
		}
		timer.Reset(beat)
	}
}

// addReadyNews adds the news that other followers have ready.
func (w *watch) addReadyNews(resp *spexv1.WatchResponse) {
	for len(resp.Reports) < watchBatch {
		select {
		case n := <-w.news:
			w.addNews(n, resp)
		default:
			return
		}
	}
}

// shardFollower reads the reports of one shard, or of the catalog (0). It belongs to one
// goroutine.
type shardFollower struct {
	node  *Node
	shard uint32
	ask   *peerv1.ReadReportsRequest
	// source is the other node that answered last, "" if none did.
	source string
	// awaited is the newest report that a child of the shard waits for. Up to there the follower
	// tells at once how far it has come, also if no report passes the filters.
	awaited uint64
	// failed is set while the watch knows the shard as one that cannot be read.
	failed bool
}

// run reads reports until ctx ends.
func (f *shardFollower) run(ctx context.Context, news chan<- watchNews) {
	pause := firstWatchPause
	for {
		if f.ask.WaitNanos = int64(watchWait); f.ask.GetAfterId() < f.awaited {
			f.ask.WaitNanos = int64(watchDrain)
		}
		resp, err := f.read(ctx)
		if ctx.Err() != nil {
			return
		}
		n := watchNews{shard: f.shard, through: resp.GetThroughId(), reports: resp.GetReports(), gaps: resp.GetGaps(), err: err}
		if err != nil || f.failed || n.through != f.ask.GetAfterId() || len(n.gaps) > 0 {
			select {
			case news <- n:
			case <-ctx.Done():
				return
			}
		}
		if f.failed = err != nil; !f.failed {
			f.ask.AfterId, pause = &n.through, firstWatchPause
			continue
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		pause = min(2*pause, maxWatchPause)
	}
}

// read returns the next reports from the replica on this node. If this node has no replica, or
// the replica cannot answer, read asks the replicas on other nodes. It does not matter which
// replica answers, since all have the same reports under the same ids.
func (f *shardFollower) read(ctx context.Context) (*peerv1.ReadReportsResponse, error) {
	here, refused := f.node.Source(f.shard)
	err := refused
	if here != nil {
		resp, failed := here.Serve(ctx, f.ask)
		if failed == nil {
			return resp, nil
		}
		err = failed
	}
	sources := f.sources()
	for _, to := range sources {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		resp, failed := f.readFrom(ctx, to, len(sources))
		if failed == nil {
			f.source = to
			return resp, nil
		}
		err = failed
	}
	f.source = ""
	return nil, err
}

// readFrom reads the next reports from another node. sources is the number of nodes that
// the method read may have to ask.
func (f *shardFollower) readFrom(ctx context.Context, to string, sources int) (*peerv1.ReadReportsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(f.ask.GetWaitNanos())+watchCall)
	defer cancel()
	if f.ask.AfterId == nil {
		// All sources share watchBegin here, so a node that does not answer must leave time
		// for the next node.
		var share context.CancelFunc
		ctx, share = callctx.WithShare(ctx, 1, sources)
		defer share()
	}
	resp, err := f.node.Ask(ctx, to, &peerv1.ForwardRequest{
		Target: &peerv1.Target{Group: f.shard}, Request: &peerv1.ForwardRequest_Reports{Reports: f.ask},
	})
	if err != nil {
		return nil, err
	}
	return resp.GetReports(), nil
}

// sources lists the other nodes with a replica, beginning with the node that answered last.
func (f *shardFollower) sources() []string {
	var list []string
	replicas := f.node.Catalog.Placement(f.shard).GetReplicas()
	if f.shard == store.CatalogGroup {
		for _, node := range f.node.Catalog.Nodes() { // every node has a replica of the catalog
			replicas = append(replicas, node.GetId())
		}
	}
	for _, id := range replicas {
		if id == f.node.ID {
			continue
		}
		if id == f.source {
			list = slices.Insert(list, 0, id)
		} else {
			list = append(list, id)
		}
	}
	return list
}

package local

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// watchPage bounds how many reports of the catalog, and of the shard, a response has.
const watchPage = 256

// Watch sends the reports on the goroutine of the caller. It reads only reports of applied
// entries, and the loop writes every entry to the log before it applies the entry. The
// loop never waits for a watch.
func (e *engine) Watch(ctx context.Context, req *spexv1.WatchRequest, send func(*spexv1.WatchResponse) error) error {
	if err := api.CheckWatch(req); err != nil {
		return clientError(err)
	}
	if err := e.checkOpen(); err != nil {
		return clientError(err)
	}
	after, err := e.watchStart(req)
	if err != nil {
		return clientError(err)
	}
	filter := reports.Filter{Namespace: req.GetNamespace(), Specs: req.GetSpecs(), Kinds: req.GetKinds()}
	beat := req.GetHeartbeat().AsDuration()
	timer := time.NewTimer(beat)
	defer timer.Stop()
	for resp := (&spexv1.WatchResponse{}); ; {
		resp.Cursor = e.cursor(after)
		if err := send(resp); err != nil {
			return err
		}
		timer.Reset(beat)
		if resp, after, err = e.nextReports(ctx, after, filter, timer.C); err != nil {
			return err
		}
	}
}

// nextReports waits for reports or for the heartbeat. It returns a response with the
// reports, if any, and the position up to which it has read.
func (e *engine) nextReports(ctx context.Context, at position, filter reports.Filter, beat <-chan time.Time) (*spexv1.WatchResponse, position, error) {
	for {
		if err := e.checkOpen(); err != nil {
			return nil, at, clientError(err)
		}
		if err := ctx.Err(); err != nil {
			return nil, at, err
		}
		changed := e.reported.Changed()
		catalog, shard := e.catalog.Reports(at[0], filter, watchPage), e.shard.Reports(at[shardID], filter, watchPage)
		resp := &spexv1.WatchResponse{}
		e.addReports(resp, &at, 0, catalog)
		e.addReports(resp, &at, shardID, shard)
		if len(resp.Reports) > 0 || len(resp.Gaps) > 0 {
			return resp, at, nil
		}
		if catalog.More || shard.More {
			continue
		}
		select {
		case <-changed:
		case <-beat:
			return resp, at, nil
		case <-ctx.Done():
		case <-e.stop:
		case <-e.broken:
			return nil, at, clientError(e.failed)
		}
	}
}

// position is how far a watch has come. Index 0 has the id of the last report of the catalog
// that the watch has handled, and index shardID that of the shard.
type position [shardID + 1]uint64

// watchStart returns the position at which a watch begins.
func (e *engine) watchStart(req *spexv1.WatchRequest) (position, error) {
	last := position{e.catalog.LastReport(), e.shard.LastReport()}
	if req.GetCursor() == "" {
		if req.GetFrom() == spexv1.WatchRequest_FROM_OLDEST {
			return position{}, nil
		}
		return last, nil
	}
	after, err := e.parseCursor(req.GetCursor())
	if err == nil && (after[shardID] > last[shardID] || after[0] > last[0]) {
		// Reports are on disk before a watch sends them, so only an older copy of the
		// directory has fewer.
		err = refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the cursor is after report %d, but the newest report of this directory is %d: the directory is an older copy; watch without a cursor, from the oldest report or from now on",
			slices.Max(after[:]), slices.Max(last[:]))
	}
	return after, err
}

// addReports adds a page of reports of the catalog or of the shard to a response, each
// report with its cursor, and advances the position.
func (e *engine) addReports(resp *spexv1.WatchResponse, at *position, shard uint32, page reports.Page) {
	for _, g := range page.Gaps {
		resp.Gaps = append(resp.Gaps, &spexv1.ReportGap{Shard: shard, AfterId: g.After, ThroughId: g.Through, Kinds: g.Kinds})
	}
	for _, r := range page.Reports {
		m := api.Report(shard, r)
		api.ExplainReport(e.shard, r, m)
		at[shard] = r.GetId()
		m.Cursor = e.cursor(*at)
		resp.Reports = append(resp.Reports, proto.CloneOf(m)) // m shares messages with the shard
	}
	at[shard] = page.Through
}

// cursor returns the cursor for a position: the identity, and the ids of two reports. It
// begins like the cursor of a cluster, so that a cluster and an in-process manager
// recognize and refuse each other's cursors.
func (e *engine) cursor(after position) string {
	return api.SealCursor(binary.AppendUvarint(binary.AppendUvarint(e.identity[:], after[shardID]), after[0]))
}

func (e *engine) parseCursor(token string) (position, error) {
	bad := func(what string) (position, error) { return position{}, api.BadCursor(what) }
	body, err := api.OpenCursor(token, len(e.identity)+2)
	if err != nil {
		return position{}, err
	}
	if identity(body[:len(e.identity)]) != e.identity {
		return bad("is from another manager, whose reports are not here")
	}
	body = body[len(e.identity):]
	shard, n := binary.Uvarint(body)
	if n <= 0 {
		return bad("is damaged")
	}
	catalog, m := binary.Uvarint(body[n:])
	if m <= 0 || n+m != len(body) {
		return bad("is damaged")
	}
	return position{catalog, shard}, nil
}

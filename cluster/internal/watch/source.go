package watch

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

const (
	// Page and watchPageBytes bound the reports that one read of a shard returns.
	Page           = 256
	watchPageBytes = 1 << 20
	// watchWait is how long a read waits for a report.
	watchWait = 5 * time.Second
	// watchFresh is how long a replica may have had no contact with its leader and still
	// answer that there is nothing new.
	watchFresh = 5 * time.Second
)

// Source reads the reports of a replica on this node, of a shard or of the catalog.
type Source struct {
	ID      uint32
	Status  func() shard.Status
	Machine interface {
		Reports(after uint64, filter reports.Filter, limit int) reports.Page
		LastReport() uint64
		Erased() machine.ErasureMark
	}
	// Reported fires when there may be new reports.
	Reported *signal.Broadcast
	// Closing is closed when the replica begins to close.
	Closing <-chan struct{}
	// Explain adds to the message of a report what only the replica knows; nil for the catalog.
	Explain func(*statev1.ReportRecord, *spexv1.Report)
}

// Serve answers from the entries that this replica has applied, all of which are committed.
// If there are no new reports, Serve waits for some. Every replica gives the same answer,
// but a replica that is behind gives it later.
func (r *Source) Serve(ctx context.Context, req *peerv1.ReadReportsRequest) (*peerv1.ReadReportsResponse, error) {
	if req.AfterId == nil {
		if err := r.believable(); err != nil {
			return nil, err
		}
		return &peerv1.ReadReportsResponse{ThroughId: r.Machine.LastReport()}, nil
	}
	if r.Machine.Erased().Number < req.GetErasure() {
		return nil, unavailable("the replica of group %d on this node has not applied the last erasure yet", r.ID)
	}
	filter := reports.Filter{Namespace: req.GetNamespace(), Specs: req.GetSpecs(), Kinds: req.GetKinds(), Since: req.GetSince()}
	limit := min(max(int(req.GetLimit()), 1), Page)
	timer := time.NewTimer(min(time.Duration(req.GetWaitNanos()), watchWait))
	defer timer.Stop()
	for after, waited := req.GetAfterId(), false; ; {
		changed := r.Reported.Changed()
		page := r.Machine.Reports(after, filter, limit)
		if len(page.Reports) > 0 || len(page.Gaps) > 0 {
			return r.answer(after, page), nil
		}
		after = page.Through
		if page.More && ctx.Err() == nil {
			continue
		}
		if err := r.believable(); err != nil {
			return nil, err
		}
		if waited {
			return &peerv1.ReadReportsResponse{ThroughId: after}, nil
		}
		select {
		case <-changed:
		case <-timer.C:
			waited = true
		case <-r.Closing:
			return nil, unavailable("group %d is being closed on this node", r.ID)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// believable returns an error if this replica cannot know whether there are new reports.
func (r *Source) believable() error {
	st := r.Status()
	if st.Halted != nil {
		e := refusal.Errorf(typesv1.Reason_REASON_GROUP_HALTED, "group %d halted on this node", r.ID)
		e.Shard = r.ID
		return e
	}
	if !st.Leading && time.Since(st.LastContact) > watchFresh {
		e := refusal.Errorf(typesv1.Reason_REASON_NO_LEADER, "the replica of group %d on this node has no contact with a leader", r.ID)
		e.Shard = r.ID
		return e
	}
	return nil
}

// answer turns a page into an answer, and ends the answer early if it gets too large.
func (r *Source) answer(after uint64, page reports.Page) *peerv1.ReadReportsResponse {
	resp := &peerv1.ReadReportsResponse{ThroughId: page.Through}
	size := 0
	for i, rec := range page.Reports {
		m := api.Report(r.ID, rec)
		if r.Explain != nil {
			r.Explain(rec, m)
		}
		if size += proto.Size(m); size > watchPageBytes && i > 0 {
			resp.ThroughId = page.Reports[i-1].GetId()
			break
		}
		resp.Reports = append(resp.Reports, m)
	}
	for _, g := range page.Gaps {
		if through := min(g.Through, resp.GetThroughId()); through > after {
			resp.Gaps = append(resp.Gaps, &spexv1.ReportGap{Shard: r.ID, AfterId: g.After, ThroughId: through, Kinds: g.Kinds})
		}
	}
	return resp
}

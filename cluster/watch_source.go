package cluster

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/signal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard/store"
)

const (
	// watchPage and watchPageBytes bound the reports that one read of a shard returns.
	watchPage      = 256
	watchPageBytes = 1 << 20
	// watchWait is how long a read waits for a report.
	watchWait = 5 * time.Second
	// watchFresh is how long a replica may have had no contact with its leader and still
	// answer that there is nothing new.
	watchFresh = 5 * time.Second
)

// reportSource reads the reports of a replica on this node, of a shard or of the catalog.
type reportSource struct {
	id      uint32
	node    *Node
	group   group
	machine interface {
		Reports(after uint64, filter fsm.ReportFilter, limit int) fsm.ReportPage
		LastReport() uint64
		Erased() fsm.ErasureMark
	}
	// reported fires when there may be new reports.
	reported *signal.Broadcast
	// closing is closed when the replica begins to close.
	closing <-chan struct{}
	// explain adds to the message of a report what only the replica knows; nil for the catalog.
	explain func(*statev1.ReportRecord, *spexv1.Report)
}

// reportSource returns the source of a group's reports on this node, 0 being the catalog, or
// an error that states why there is none.
func (n *Node) reportSource(id uint32) (*reportSource, error) {
	if id == store.CatalogGroup {
		return &reportSource{
			id: id, node: n, group: n.catalog.group, machine: n.catalog.machine, reported: &n.catalog.changes, closing: n.ctx.Done(),
		}, nil
	}
	r, err := n.replica(id)
	if r == nil {
		return nil, n.notHere(id, err)
	}
	return &reportSource{
		id: id, node: n, group: r.group, machine: r.machine, reported: &r.reported, closing: r.ctx.Done(),
		explain: func(rec *statev1.ReportRecord, m *spexv1.Report) { api.ExplainReport(r.machine, rec, m) },
	}, nil
}

// serve answers from the entries that this replica has applied, all of which are committed.
// If there are no new reports, serve waits for some. Every replica gives the same answer,
// but a replica that is behind gives it later.
func (r *reportSource) serve(ctx context.Context, req *peerv1.ReadReportsRequest) (*peerv1.ReadReportsResponse, error) {
	if req.AfterId == nil {
		if err := r.believable(); err != nil {
			return nil, err
		}
		return &peerv1.ReadReportsResponse{ThroughId: r.machine.LastReport()}, nil
	}
	if r.machine.Erased().Number < req.GetErasure() {
		return nil, r.node.unavailable("the replica of group %d on this node has not applied the last erasure yet", r.id)
	}
	filter := fsm.ReportFilter{Namespace: req.GetNamespace(), Specs: req.GetSpecs(), Kinds: req.GetKinds(), Since: req.GetSince()}
	limit := min(max(int(req.GetLimit()), 1), watchPage)
	timer := time.NewTimer(min(time.Duration(req.GetWaitNanos()), watchWait))
	defer timer.Stop()
	for after, waited := req.GetAfterId(), false; ; {
		changed := r.reported.Changed()
		page := r.machine.Reports(after, filter, limit)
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
		case <-r.closing:
			return nil, r.node.unavailable("group %d is being closed on this node", r.id)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// believable returns an error if this replica cannot know whether there are new reports.
func (r *reportSource) believable() error {
	st := r.group.Status()
	if st.Halted != nil {
		e := fsm.Errorf(typesv1.Reason_REASON_GROUP_HALTED, "group %d halted on this node", r.id)
		e.Shard = r.id
		return e
	}
	if old := time.Duration(age(r.node.cfg.Now(), st.LastContact)); !st.Leading && old > watchFresh {
		e := fsm.Errorf(typesv1.Reason_REASON_NO_LEADER, "the replica of group %d on this node has no contact with a leader", r.id)
		e.Shard = r.id
		return e
	}
	return nil
}

// answer turns a page into an answer, and ends the answer early if it gets too large.
func (r *reportSource) answer(after uint64, page fsm.ReportPage) *peerv1.ReadReportsResponse {
	resp := &peerv1.ReadReportsResponse{ThroughId: page.Through}
	size := 0
	for i, rec := range page.Reports {
		m := api.Report(r.id, rec)
		if r.explain != nil {
			r.explain(rec, m)
		}
		if size += proto.Size(m); size > watchPageBytes && i > 0 {
			resp.ThroughId = page.Reports[i-1].GetId()
			break
		}
		resp.Reports = append(resp.Reports, m)
	}
	for _, g := range page.Gaps {
		if through := min(g.Through, resp.GetThroughId()); through > after {
			resp.Gaps = append(resp.Gaps, &spexv1.ReportGap{Shard: r.id, AfterId: g.After, ThroughId: through, Kinds: g.Kinds})
		}
	}
	return resp
}

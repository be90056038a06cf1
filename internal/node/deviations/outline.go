package deviations

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/ledger"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The outline of a part has what decides the count, the state and the place of its deviation, and nothing that is only shown.

const (
	// someInstance stands for the name of an instance in an outline. It only matters whether there is one.
	someInstance = "?"
	// partsPerSpec is about how many parts cost as much as the counts of one specification.
	partsPerSpec = 8
)

// OutlineOfShard is OfShard with the outlines of the parts, for a request of Service.Outline.
func OutlineOfShard(shard *fsm.Shard, catalog *catalog.Catalog, req *spexv1.ListDeviationsRequest, most int, now time.Time) *spexv1.ListDeviationsResponse {
	resp := reader{shard: shard, req: req, outline: true}.read(catalog, most, now)
	for _, d := range resp.Deviations {
		trim(d)
	}
	for _, d := range resp.List {
		trim(d)
	}
	return resp
}

// WorthOutlining reports whether the outlines of a shard save more than it costs to ask again for the page.
func WorthOutlining(shard *fsm.Shard, catalog *catalog.Catalog, req *spexv1.ListDeviationsRequest, most int) bool {
	if onlyCounts(req) {
		return true
	}
	parts := shard.CountDeviations(req.GetNamespace(), req.GetSpec())
	saved := parts - 2*int(req.GetLimit())
	if saved <= 0 || parts > most { // Service.page has no use for outlines that are cut
		return false
	}
	specs := 1
	if req.GetSpec() == "" {
		specs = len(catalog.Specs(req.GetNamespace()))
	}
	return saved > specs*partsPerSpec
}

// onlyCounts reports whether a request is that of Service.Count.
func onlyCounts(req *spexv1.ListDeviationsRequest) bool {
	return req.GetPeriods().GetCount() == 0
}

// outlineSteps is api.SomeDeviations for outlines, in no order.
func (r reader) outlineSteps(most int, leftOut func(fsm.DeviationCount)) (list []*spexv1.DeviationInfo, cut bool) {
	views, cut := r.shard.SelectDeviations(fsm.DeviationSelection{
		Namespace: r.req.GetNamespace(), Spec: r.req.GetSpec(), Most: most, LeftOut: leftOut, Unexplained: true,
		Wants: func(key machine.SpecKey, t model.Transition) bool {
			return !r.req.GetOnlyList() || triage.Selects(r.req, ledger.Key{Spec: key.Name, Kind: ledger.Step, Transition: t})
		},
	})
	list = make([]*spexv1.DeviationInfo, len(views))
	for i, v := range views {
		list[i] = api.Deviation(v)
		if !v.LastHappened.IsZero() {
			list[i].LastHappenedTime = timestamppb.New(v.LastHappened)
		}
		if r.req.GetSince() != nil { // for the number of steps in that time
			list[i].Course = triage.Spread(*v.Course, r.req.GetPeriods())
		}
	}
	return list, cut
}

// trim leaves the outline of a part.
func trim(d *spexv1.DeviationInfo) {
	d.Explanation, d.Reason, d.Grade, d.FirstInstance = "", "", "", ""
	d.Course = nil
	if !triage.MissesDeadline(d) { // else its state needs one time, and its place the other
		d.FirstTime = cmp.Or(d.FirstEventTime, d.FirstTime)
		d.FirstEventTime = nil
	}
	d.LastTime = cmp.Or(d.LastEventTime, d.LastTime)
	d.LastEventTime = nil
	if d.LastInstance != "" {
		d.LastInstance = someInstance
	}
	if d.RunViolation != nil {
		d.RunViolation = &typesv1.RunViolation{}
	}
	if d.Consequences != nil {
		d.Consequences = &typesv1.Consequences{Count: d.Consequences.Count}
	}
	for _, o := range d.Occurrences { // they stay, since another shard may have their withdrawals
		o.Explanation = ""
	}
}

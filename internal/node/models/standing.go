package models

import (
	"context"
	"slices"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/wire/callctx"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The catalog gets each deviating transition once, and does not hear when late steps withdraw all its steps: only the sum of all
// shards tells that. So its count is an upper bound for a version whose steps can be withdrawn.

// recountPatience bounds the wait for the shards.
const recountPatience = 2 * time.Second

func mayOvercount(v fsm.SpecView) bool { return v.Model.Deviations > 0 && lookup.Judges(v.Definition) }

// recount lowers the numbers of deviations of versions in one namespace to what the shards still have. If the shards do not tell
// in time, the numbers stay.
func (n *Service) recount(ctx context.Context, versions []fsm.SpecView) []fsm.SpecView {
	if n.Catalog.Cluster().FeatureLevel < feature.Order || !slices.ContainsFunc(versions, mayOvercount) {
		return versions
	}
	req := &spexv1.ListDeviationsRequest{Namespace: versions[0].Key.Namespace, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: api.MaxDeviations}
	if len(versions) == 1 {
		req.Spec = versions[0].Key.Name
	}
	ctx, cancel := context.WithTimeout(ctx, min(recountPatience, callctx.Share(ctx, 1, 4, recountPatience)))
	defer cancel()
	resp, err := n.Deviations(ctx, req)
	if err != nil || len(resp.GetFailures()) > 0 || resp.GetTruncated() {
		return versions
	}
	standing := map[fsm.SpecKey]int{}
	for _, d := range resp.GetDeviations() {
		if d.GetRejection() == nil {
			standing[fsm.SpecKey{Namespace: req.GetNamespace(), Name: d.GetSpec(), Version: d.GetSpecVersion()}]++
		}
	}
	for i, v := range versions {
		if mayOvercount(v) {
			versions[i].Model.Deviations = min(v.Model.Deviations, standing[v.Key])
		}
	}
	return versions
}

// ListSpecifications lists the specifications of a namespace that the caller may see.
func (n *Service) ListSpecifications(ctx context.Context, req *spexv1.ListSpecificationsRequest) *spexv1.ListSpecificationsResponse {
	return api.ListSpecificationsOf(n.Catalog, n.recount(ctx, n.Catalog.Specs(req.GetNamespace())), req, callctx.LimitsFrom(ctx))
}

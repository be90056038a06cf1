package deviations

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxPage bounds the limit of a page, since a shard compares each of its deviations with each id of the page.
const maxPage = 200

// isPage reports whether outlines can choose the deviations for a request, and may save work.
func isPage(req *spexv1.ListDeviationsRequest) bool {
	namesSome := len(req.GetIds()) > 0 || req.GetRule() != "" || req.GetTransition() != nil
	needsMore := req.GetOccurrences() > 0 || req.GetUntil() != nil || req.GetSpecVersion() != 0
	return req.GetLimit() <= maxPage && !namesSome && !needsMore
}

// page makes a list of outlines, and then asks for the deviations that it shows. These may have grown meanwhile. It returns nil if
// they no longer fit the summary and the gates, which come from the outlines.
func (s Service) page(ctx context.Context, req *spexv1.ListDeviationsRequest, now time.Time) *spexv1.ListDeviationsResponse {
	outlines := s.Outline(ctx, req)
	if outlines.Outlined && outlines.cut() { // the page would get parts that the summary lacks
		return nil
	}
	resp := s.list(ctx, req, outlines, now)
	ids := idsOf(resp)
	if !outlines.Outlined || len(ids) == 0 {
		return resp
	}

	narrow := proto.CloneOf(req)
	narrow.Ids = ids
	narrow.Kinds = nil // they do not select from resp.Deviations
	narrow.OnlyList = true
	narrow.WithDue = false
	parts := s.Ask(ctx, narrow)

	shown := proto.CloneOf(req)
	shown.Ids = ids
	full := s.list(ctx, shown, parts, now)
	if parts.cut() || !sameLines(resp, full) {
		return nil
	}
	resp.List = full.List
	resp.Deviations = full.Deviations
	return resp
}

// cut reports whether a shard had more than it sent.
func (a Answers) cut() bool {
	return slices.ContainsFunc(a.Shards, func(r *spexv1.ListDeviationsResponse) bool { return r.GetTruncated() || r.GetListTruncated() })
}

// idsOf returns the ids of the deviations that a response shows.
func idsOf(resp *spexv1.ListDeviationsResponse) (ids []string) {
	for _, d := range resp.List {
		ids = append(ids, d.Id)
	}
	for _, d := range resp.Deviations {
		ids = append(ids, triage.ID(triage.StepKey(d)))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// sameLines reports whether two responses come from the same shards, and show the same deviations in the same states.
func sameLines(a, b *spexv1.ListDeviationsResponse) bool {
	sameShards := slices.EqualFunc(a.Failures, b.Failures, func(a, b *spexv1.ShardFailure) bool { return a.GetShard() == b.GetShard() })
	return sameShards && len(a.Deviations) == len(b.Deviations) && maps.Equal(standings(a), standings(b))
}

// standing is what a deviation adds to a summary.
type standing struct {
	state string
	fails bool
}

func standings(resp *spexv1.ListDeviationsResponse) map[string]standing {
	byID := make(map[string]standing, len(resp.List))
	for _, d := range resp.List {
		byID[d.Id] = standing{d.State, d.Fails}
	}
	return byID
}

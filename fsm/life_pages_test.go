package fsm_test

import (
	"context"
	"math"
	"reflect"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/verdict/settle"
	"github.com/spexio/spex/internal/verdict/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// comparePages compares pages and counts that come from outlines with those that come from whole parts.
func (l *life) comparePages(namespace string) {
	whole, paged := l.deviations(0), l.deviations(0)
	var earlier uint32 // a shard that sends no outlines, like one of an earlier release
	paged.Outline = func(_ context.Context, req *spexv1.ListDeviationsRequest) deviations.Answers {
		all := deviations.Answers{Outlined: true}
		for _, g := range l.shards {
			read := deviations.OutlineOfShard
			if g.id == earlier {
				read = deviations.OfShard
			}
			all.Shards = append(all.Shards, read(g.replicas()[0], l.catalog, req, math.MaxInt, l.now))
		}
		return all
	}
	paged.Ask = func(ctx context.Context, req *spexv1.ListDeviationsRequest) deviations.Answers {
		if len(req.GetIds()) == 0 {
			l.failf("the page for %v does not fit its outlines", req)
		}
		return whole.Ask(ctx, req)
	}
	ctx := l.t.Context()
	if got, want := paged.Count(ctx, namespace), whole.Count(ctx, namespace); !reflect.DeepEqual(got, want) {
		l.failf("the outlines count %v, want %v", got, want)
	}
	for i, req := range []*spexv1.ListDeviationsRequest{
		{Limit: 3, Settling: &spexv1.Settling{}, WithDue: true},
		{Limit: 2, Order: spexv1.DeviationOrder_DEVIATION_ORDER_NEWEST, Unreviewed: true},
		{Limit: 9, Order: spexv1.DeviationOrder_DEVIATION_ORDER_WORST, OnlyList: true, Settling: settle.AwaitNone()},
		{Limit: 2, Kinds: []string{triage.RuleBroken, triage.Timeout}, Since: timestamppb.New(l.now.Add(-time.Hour))},
		{Limit: 4, States: []string{triage.Back, triage.Fixed}, OnlyList: true},
		{Limit: 3, Order: spexv1.DeviationOrder_DEVIATION_ORDER_LAST_SEEN, Unassigned: true, OnlyList: true},
		{Limit: 2, Order: spexv1.DeviationOrder_DEVIATION_ORDER_FIRST_SEEN, Search: "rule", OnlyList: true},
	} {
		req.Namespace = namespace
		earlier = uint32(i % 2)
		if got, want := paged.List(ctx, req), whole.List(ctx, req); !proto.Equal(got, want) {
			l.failf("the page for %v is\n%v, want\n%v", req, got, want)
		}
	}
}

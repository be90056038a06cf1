package api

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Counts has, for each transition of a specification, the sum of what the shards counted.
type Counts map[model.Transition]*statev1.Tally

// Add adds the counts of one shard.
func (c Counts) Add(list []*statev1.Tally) {
	for _, t := range list {
		key := ModelTransitions([]*typesv1.Transition{t.GetTransition()})[0]
		sum := c[key]
		if sum == nil {
			c[key] = t
			continue
		}
		sum.Count, sum.Withdrawn = deviationsum.Net(sum.Count+t.GetCount(), sum.Withdrawn+t.GetWithdrawn())
		sum.FirstTime, sum.LastTime = min(sum.GetFirstTime(), t.GetFirstTime()), max(sum.GetLastTime(), t.GetLastTime())
		sum.Minutes, sum.Hours = merge(sum.GetMinutes(), t.GetMinutes()), merge(sum.GetHours(), t.GetHours())
		sum.Incomplete = sum.GetIncomplete() || t.GetIncomplete()
	}
}

// merge adds two series. A series has pairs of a time and a count, sorted by time. If both series
// have the same time, merge adds up the counts.
func merge(a, b []uint32) []uint32 {
	out := make([]uint32, 0, len(a)+len(b))
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && a[0] < b[0]:
			out, a = append(out, a[0], a[1]), a[2:]
		case len(a) == 0 || b[0] < a[0]:
			out, b = append(out, b[0], b[1]), b[2:]
		default:
			out, a, b = append(out, a[0], a[1]+b[1]), a[2:], b[2:]
		}
	}
	return out
}

// Describe adds to the answer how often each transition of the model has happened, and which
// transitions of the specification were never seen. The answer must have the transitions of the
// model already.
func (c Counts) Describe(resp *spexv1.GetModelResponse, def *typesv1.Specification) {
	var happened []model.Transition
	for _, t := range ModelTransitions(resp.GetTransitions()) {
		one := c[t]
		if one.GetCount() > 0 {
			happened = append(happened, t)
		}
		resp.Activity = append(resp.Activity, activity(one))
	}
	s, err := spec.FromProto(def)
	if err != nil {
		return
	}
	seen := model.Seen(s, happened)
	resp.Coverage = &spexv1.Coverage{Seen: uint32(seen.Seen), Total: uint32(seen.Total), Unseen: transitions(seen.Missing)}
}

func activity(t *statev1.Tally) *spexv1.Activity {
	a := &spexv1.Activity{Count: t.GetCount(), Incomplete: t.GetIncomplete(), Minutes: frequencies(t.GetMinutes(), time.Minute), Hours: frequencies(t.GetHours(), time.Hour)}
	if a.Count > 0 {
		a.FirstTime, a.LastTime = timestamppb.New(time.Unix(0, t.GetFirstTime())), timestamppb.New(time.Unix(0, t.GetLastTime()))
	}
	return a
}

func frequencies(pairs []uint32, unit time.Duration) []*spexv1.Frequency {
	var list []*spexv1.Frequency
	for p := range slices.Chunk(pairs, 2) {
		list = append(list, &spexv1.Frequency{Time: timestamppb.New(time.Unix(int64(p[0])*int64(unit/time.Second), 0)), Count: uint64(p[1])})
	}
	return list
}

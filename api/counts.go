package api

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

const (
	// DefaultStateCounts is the limit of CountInstances when the request gives none.
	DefaultStateCounts = 1000
	// MaxStateCounts bounds the states in one response of CountInstances.
	MaxStateCounts = 10_000
)

// CheckCount checks a CountInstances request in the same way as CheckInit.
func CheckCount(r *spexv1.CountInstancesRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	if r.Spec != "" {
		c.add(spec.CheckSpecName("spec", r.Spec))
	}
	c.consistency(&r.Consistency)
	c.count("limit", &r.Limit, DefaultStateCounts, MaxStateCounts)
	return c.err
}

// Count returns how many instances the shard has in each state, for MergeCounts.
func (r *Reader) Count(req *spexv1.CountInstancesRequest, info *spexv1.ReadInfo) (*spexv1.CountInstancesResponse, error) {
	resp := &spexv1.CountInstancesResponse{Reads: []*spexv1.ReadInfo{info}}
	for _, c := range r.Machine.CountStates(req.GetNamespace(), req.GetSpec()) {
		if r.Specs == nil || slices.Contains(r.Specs, c.Spec.Name) {
			resp.States = append(resp.States, &spexv1.StateCount{
				Spec: c.Spec.Name, SpecVersion: c.Spec.Version, State: c.State, Other: c.Other,
				Instances: uint64(c.Instances), OffModel: uint64(c.OffModel), Overdue: uint64(c.Overdue),
			})
		}
	}
	if err := r.readFailure(); err != nil {
		return nil, err
	}
	return resp, nil
}

// MergeCounts adds up the counts of shards, and keeps the limit fullest states. It changes the counts that it is given.
func MergeCounts(shards []*spexv1.CountInstancesResponse, limit int) *spexv1.CountInstancesResponse {
	type key struct {
		spec, state string
		version     uint64
		other       bool
	}
	resp, sums := &spexv1.CountInstancesResponse{}, map[key]*spexv1.StateCount{}
	for _, shard := range shards {
		resp.Reads = append(resp.Reads, shard.GetReads()...)
		for _, c := range shard.GetStates() {
			resp.Instances += c.Instances
			resp.OffModel += c.OffModel
			resp.Overdue += c.Overdue
			k := key{c.Spec, c.State, c.SpecVersion, c.Other}
			if sum := sums[k]; sum != nil {
				c.Instances += sum.Instances
				c.OffModel += sum.OffModel
				c.Overdue += sum.Overdue
			}
			sums[k] = c
		}
	}
	resp.States = slices.SortedFunc(maps.Values(sums), func(a, b *spexv1.StateCount) int {
		return cmp.Or(cmp.Compare(b.Instances, a.Instances), strings.Compare(a.Spec, b.Spec), cmp.Compare(b.SpecVersion, a.SpecVersion), strings.Compare(a.State, b.State))
	})
	if len(resp.States) > limit {
		resp.States, resp.Truncated = resp.States[:limit], true
	}
	return resp
}

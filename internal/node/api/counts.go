package api

import (
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// DefaultStateCounts is the limit of CountInstances when the request gives none.
	DefaultStateCounts = protocol.DefaultStates
	// MaxStateCounts bounds the states in one response of CountInstances.
	MaxStateCounts = protocol.MaxStates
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
				Instances: uint64(c.Instances), OffModel: uint64(c.OffModel), Overdue: uint64(c.Overdue), Deviating: uint64(c.Deviating),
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
	var sum protocol.StateSum
	var reads []*spexv1.ReadInfo
	for _, shard := range shards {
		reads = append(reads, shard.GetReads()...)
		for _, c := range shard.GetStates() {
			sum.Add(c)
		}
	}
	resp := sum.Fullest(limit)
	resp.Reads = reads
	return resp
}

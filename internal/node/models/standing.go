package models

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The catalog gets each deviating transition once, and does not hear when late steps withdraw all its steps: only the sum of all
// shards tells that. So its count is an upper bound for a version whose steps can be withdrawn.

// recountPatience bounds the wait for the shards.
const recountPatience = 2 * time.Second

func mayOvercount(v catalog.SpecView) bool {
	return v.Model.Deviations > 0 && lookup.Judges(v.Definition)
}

// recount lowers the numbers of deviations of versions in one namespace to what the shards still have. If the shards do not tell
// in time, the numbers stay.
func (n *Service) recount(ctx context.Context, versions []catalog.SpecView) []catalog.SpecView {
	if !slices.ContainsFunc(versions, mayOvercount) {
		return versions
	}
	namespace, spec := versions[0].Key.Namespace, ""
	if len(versions) == 1 {
		spec = versions[0].Key.Name
	}
	ctx, cancel := context.WithTimeout(ctx, min(recountPatience, callctx.Share(ctx, 1, 4, recountPatience)))
	defer cancel()
	count := n.countBySteps
	if slices.ContainsFunc(versions, n.needsList) {
		count = n.countByList
	}
	standing, ok := count(ctx, namespace, spec)
	if !ok {
		return versions
	}
	for i, v := range versions {
		if mayOvercount(v) {
			versions[i].Model.Deviations = min(v.Model.Deviations, standing[v.Key])
		}
	}
	return versions
}

// needsList reports whether only the list of deviations gives the right number for a version. The list hides the steps from before a
// deletion, and knows the rejections that have left the history of the model.
func (n *Service) needsList(v catalog.SpecView) bool {
	if !mayOvercount(v) {
		return false
	}
	events, _, _ := n.Catalog.ModelHistory(v.Key)
	return n.Catalog.Deleted(v.Key) || len(events) >= catalog.MaxModelEvents
}

// countByList counts the deviating transitions of each version that have a step and are not rejected, from the list of deviations. An
// empty spec matches all. It returns false if the list is incomplete.
func (n *Service) countByList(ctx context.Context, namespace, spec string) (map[machine.SpecKey]int, bool) {
	resp, err := n.Deviations(ctx, &spexv1.ListDeviationsRequest{
		Namespace: namespace, Spec: spec, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: api.MaxDeviations,
	})
	if err != nil || len(resp.GetFailures()) > 0 || resp.GetTruncated() {
		return nil, false
	}
	standing := map[machine.SpecKey]int{}
	for _, d := range resp.GetDeviations() {
		if d.GetRejection() == nil {
			standing[machine.SpecKey{Namespace: namespace, Name: d.GetSpec(), Version: d.GetSpecVersion()}]++
		}
	}
	return standing, true
}

// countBySteps counts the deviating transitions of each version that have a step and are not rejected, from two numbers for each
// transition and shard. An empty spec matches all. It returns false if a shard does not respond.
func (n *Service) countBySteps(ctx context.Context, namespace, spec string) (map[machine.SpecKey]int, bool) {
	parts, complete := n.DeviatingSteps(ctx, namespace, spec)
	if !complete {
		return nil, false
	}
	sums := map[machine.SpecKey]map[uint64]int64{}
	for _, part := range parts {
		key := machine.SpecKey{Namespace: namespace, Name: part.GetSpec(), Version: part.GetSpecVersion()}
		if sums[key] == nil {
			sums[key] = make(map[uint64]int64, len(part.GetTransitions()))
		}
		for i, transition := range part.GetTransitions() {
			sums[key][transition] += part.GetSteps()[i]
		}
	}
	standing := map[machine.SpecKey]int{}
	for key, steps := range sums {
		for _, t := range n.rejected(key) {
			delete(steps, hashOf(t))
		}
		for _, sum := range steps {
			if sum > 0 {
				standing[key]++
			}
		}
	}
	return standing, true
}

// rejected returns the transitions that are rejected in a version, as far as the history of its model names them.
func (n *Service) rejected(key machine.SpecKey) (list []model.Transition) {
	events, _, _ := n.Catalog.ModelHistory(key)
	for _, e := range events {
		for _, t := range api.ModelTransitions(e.GetTransitions()) {
			if review, ok := n.Catalog.Review(key, t); ok && !review.Accepted {
				list = append(list, t)
			}
		}
	}
	return list
}

// DeviatingSteps counts the steps of each deviating transition that a shard has in a namespace. An empty spec matches all.
func DeviatingSteps(shard *fsm.Shard, namespace, spec string) (list []*peerv1.DeviatingSteps) {
	most := shard.CountDeviations(namespace, spec)
	transitions, steps := make([]uint64, 0, most), make([]int64, 0, most)
	var version machine.SpecKey
	begin := 0
	shard.SelectDeviations(fsm.DeviationSelection{
		Namespace: namespace, Spec: spec,
		Wants: func(machine.SpecKey, model.Transition) bool { return false },
		LeftOut: func(d fsm.DeviationCount) {
			if d.Spec != version {
				version, begin = d.Spec, len(steps)
				list = append(list, &peerv1.DeviatingSteps{Spec: version.Name, SpecVersion: version.Version})
			}
			transitions = append(transitions, hashOf(d.Transition))
			steps = append(steps, int64(d.Steps)-int64(d.Withdrawn))
			part := list[len(list)-1]
			part.Transitions, part.Steps = transitions[begin:], steps[begin:]
		},
	})
	return list
}

// hashOf returns the number that stands for a transition between nodes, so it must stay the same in all releases.
func hashOf(t model.Transition) uint64 {
	var parts [24]byte
	for i, name := range [...]string{t.From, t.Action, t.To} {
		binary.BigEndian.PutUint64(parts[8*i:], xxhash.Sum64String(name))
	}
	return xxhash.Sum64(parts[:])
}

// ListSpecifications lists the specifications of a namespace that the caller may see. It asks no shard if the request leaves out the
// numbers of deviations.
func (n *Service) ListSpecifications(ctx context.Context, req *spexv1.ListSpecificationsRequest) *spexv1.ListSpecificationsResponse {
	versions := n.Catalog.Specs(req.GetNamespace())
	if !req.GetWithoutDeviations() {
		versions = n.recount(ctx, versions)
	}
	return api.ListSpecificationsOf(n.Catalog, versions, req, callctx.LimitsFrom(ctx))
}

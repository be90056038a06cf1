package transport

import (
	"context"
	"slices"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/api/graph"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxGraphs bounds how many graphs a node draws at a time: a large one takes a processor for some tenths of a second.
const maxGraphs = 2

// GetGraph places the states and transitions of a model.
func (s *apiServer) GetGraph(ctx context.Context, req *spexv1.GetGraphRequest) (*spexv1.GetGraphResponse, error) {
	if err := api.CheckGraph(req); err != nil {
		return nil, err
	}
	if req.Instance != "" {
		return s.graphOfInstance(ctx, req)
	}
	model, err := s.backend.ReadModel(ctx, &spexv1.GetModelRequest{Namespace: req.Namespace, Spec: req.Spec, SpecVersion: req.SpecVersion})
	if err != nil {
		return nil, err
	}
	deviations, err := s.backend.ListDeviations(ctx, &spexv1.ListDeviationsRequest{
		Namespace: req.Namespace, Spec: req.Spec, SpecVersion: model.GetInfo().GetSpecVersion(), Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: api.MaxDeviations,
	})
	if err != nil {
		return nil, err
	}
	if def, _, err := s.backend.GetSpecification(ctx, req.Namespace, req.Spec, model.GetInfo().GetSpecVersion()); err == nil { // a deleted one has a graph too
		model = graph.WithoutUnusedStays(model, def)
	}
	return s.draw(ctx, req, model, deviations.GetDeviations())
}

// graphOfInstance draws the steps of one instance.
func (s *apiServer) graphOfInstance(ctx context.Context, req *spexv1.GetGraphRequest) (*spexv1.GetGraphResponse, error) {
	ask := &spexv1.GetHistoryRequest{Namespace: req.Namespace, Id: req.Instance, NewestFirst: true}
	if err := api.CheckHistory(ask); err != nil {
		return nil, err
	}
	history, err := s.backend.GetHistory(ctx, ask)
	if err != nil {
		return nil, err
	}
	if history.GetInstance().GetSpec() != req.Spec { // the caller may read only what the request names
		return nil, api.NoInstance(req.Namespace, req.Instance, nil)
	}
	model, deviations := graph.Way(history)
	return s.draw(ctx, req, model, deviations)
}

// draw computes a graph when it is its turn.
func (s *apiServer) draw(ctx context.Context, req *spexv1.GetGraphRequest, model *spexv1.GetModelResponse, deviations []*spexv1.DeviationInfo) (*spexv1.GetGraphResponse, error) {
	select {
	case s.graphs <- struct{}{}:
		defer func() { <-s.graphs }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	resp, fits, err := graph.Of(ctx, req, model, deviations)
	if err == nil && !fits {
		err = refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "the model has more than %d states or %d transitions: ask for the view MAIN or DEVIATIONS", graph.MaxStates, graph.MaxMoves)
	}
	return resp, err
}

// countPending completes the answer to a dry run of AcceptDeviations: how many steps deviated by the transitions, and
// how many instances are where one of them begins. It leaves a number out that takes too long.
func (s *apiServer) countPending(ctx context.Context, req *spexv1.AcceptDeviationsRequest, resp *spexv1.AcceptDeviationsResponse) {
	states := map[string]bool{}
	version := resp.GetModel().GetSpecVersion()
	for _, t := range req.Transitions {
		states[t.GetFrom()] = t.GetFrom() != ""
		found, err := s.backend.ListDeviations(ctx, &spexv1.ListDeviationsRequest{
			Namespace: req.Namespace, Spec: req.Spec, SpecVersion: version, Transition: t, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: 1,
		})
		if err != nil {
			return
		}
		for _, d := range found.GetDeviations() {
			resp.Steps += d.GetCount()
		}
	}
	if sum, ok := s.instancesIn(ctx, req.Namespace, req.Spec, states); ok {
		resp.Instances = &sum
	}
}

// instancesIn returns how many instances of a specification are in the states that are set. Where the counts of the
// shards cannot tell, it has the instances looked at.
func (s *apiServer) instancesIn(ctx context.Context, namespace, spec string, states map[string]bool) (sum uint64, ok bool) {
	counts, err := s.backend.CountInstances(ctx, &spexv1.CountInstancesRequest{
		Namespace: namespace, Spec: spec, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE, Limit: api.MaxStateCounts,
	})
	if err == nil && len(counts.Failures) == 0 && !counts.Truncated && !slices.ContainsFunc(counts.States, (*spexv1.StateCount).GetOther) {
		for _, c := range counts.States {
			if states[c.State] {
				sum += c.Instances
			}
		}
		return sum, true
	}
	for state, named := range states {
		for token, more := "", named; more; more = token != "" {
			page, err := s.backend.DeleteMatching(ctx, &spexv1.DeleteMatchingRequest{
				Namespace: namespace, Spec: spec, State: state, Where: "true", DryRun: true, PageToken: token,
			})
			if err != nil || len(page.GetFailures()) > 0 {
				return 0, false
			}
			sum += page.GetMatched()
			token = page.GetNextPageToken()
		}
	}
	return sum, true
}

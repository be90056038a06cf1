package cluster

import (
	"context"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TrySpecification goes through the shards in order, and has their histories judged by s, the compiled document of the request. It
// returns when it has finished all shards, or has done enough for one call. It changes nothing.
func (n *Node) TrySpecification(ctx context.Context, req *spexv1.TrySpecificationRequest, s *typesv1.Specification) (*spexv1.TrySpecificationResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	if err := api.CheckFeatures(n.catalog.machine.Cluster(), s); err != nil {
		return nil, err
	}
	current, ok := n.catalog.machine.Spec(req.GetNamespace(), s.GetName(), 0)
	resp := &spexv1.TrySpecificationResponse{CurrentVersion: current.Key.Version}
	if !ok {
		return resp, nil
	}
	s, err := api.ChooseModel(current, s)
	if err != nil {
		return nil, err
	}
	request := func(after string) *peerv1.ForwardRequest {
		page := &peerv1.TrialRequest{Namespace: req.GetNamespace(), Specification: s, After: after, Limit: req.GetPageSize() - uint32(resp.Instances)}
		return &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Trial{Trial: page}}
	}
	resp.NextPageToken, resp.Failures, err = n.walkShards(ctx, req.GetPageToken(), request, func(got *peerv1.ForwardResponse) (string, bool) {
		if page := got.GetTrial(); page != nil {
			protocol.AddTrial(resp, page)
		}
		return got.GetTrial().GetNextPageToken(), resp.Instances >= uint64(req.GetPageSize())
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// serveTrial judges a page of the instances of this shard. It begins no instance after an eighth of its time, and gives up on one
// after half.
func (r *replica) serveTrial(ctx context.Context, req *peerv1.TrialRequest) (*spexv1.TrySpecificationResponse, error) {
	if _, err := r.prepareRead(ctx, spexv1.Consistency_CONSISTENCY_LINEARIZABLE, 0); err != nil {
		return nil, err
	}
	catalog, s := r.node.catalog.machine, req.GetSpecification()
	current, err := r.node.catalog.newestSpec(ctx, req.GetNamespace(), s.GetName(), 0)
	if err != nil {
		return nil, err
	}
	trial, err := fsm.NewDryRun(catalog, req.GetNamespace(), api.Introduction(catalog, current, req.GetNamespace(), s))
	if err != nil {
		return nil, err
	}
	early, cancel := callctx.WithShare(ctx, 1, 8)
	defer cancel()
	late, cancel := callctx.WithShare(ctx, 1, 2)
	defer cancel()
	trial.Judge, trial.Stop = trialJudge(), func() bool { return late.Err() != nil }
	resp := &spexv1.TrySpecificationResponse{ModelMode: trial.Mode}
	resp.NextPageToken, err = trial.Run(r.machine, req.GetAfter(), int(req.GetLimit()), r.node.clock.Now(), func(t fsm.Tried) bool {
		protocol.AddTrial(resp, triedPage(t))
		return early.Err() == nil
	})
	return resp, err
}

// trialJudge returns the judge of one trial. It leaves out the pending deviations, which change no verdict.
func trialJudge() func(*fsm.Shard, fsm.Case) (*typesv1.Judgement, error) {
	cache := model.NewCache[int, int](model.CacheLimits{})
	return func(s *fsm.Shard, c fsm.Case) (*typesv1.Judgement, error) {
		j, err := cache.Judge(0, 0, c.Transition, func() (model.Versions, error) {
			return api.Evidence(s, fsm.Case{Spec: c.Spec, ModelVersion: c.ModelVersion})
		})
		return api.RecordVerdict(c, j).GetRecordVerdict().GetJudgement(), err
	}
}

// triedPage returns the result for one instance as a page.
func triedPage(t fsm.Tried) *spexv1.TrySpecificationResponse {
	page := &spexv1.TrySpecificationResponse{
		Instances: 1, Steps: uint64(t.Steps), UndecidedSteps: uint64(t.Undecided), CutHistories: oneIf(t.Cut), StrandedInstances: oneIf(t.Stranded),
		ExpiredInstances: oneIf(t.Expired), ExpiryExamined: oneIf(t.ExpiryKnown), ChangedSteps: map[string]uint64{},
	}
	last := map[string]uint64{}
	for _, d := range t.Differences {
		page.ChangedSteps[d.Kind] += oneIf(last[d.Kind] != d.Seq)
		last[d.Kind] = d.Seq
		c := &spexv1.StepChange{Kind: d.Kind, Rule: d.Rule, State: d.State, Steps: 1, Examples: []*spexv1.ChangedStep{{Instance: t.ID, Seq: d.Seq, Explanation: d.Why}}}
		if step := d.Transition; step.Action != "" {
			c.Transition = &typesv1.Transition{From: step.From, Action: step.Action, To: step.To}
		}
		page.Changes = append(page.Changes, c)
	}
	return page
}

func oneIf(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

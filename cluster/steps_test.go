package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// changingLeaders fails a step on the node "old", and refuses it on the next leader.
type changingLeaders struct {
	Peers
	inDoubt bool // the old leader may have applied the step
	whole   bool // the new leader refuses the request, not the step in it
}

func (p changingLeaders) Forward(_ context.Context, to string, _ *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	if to == "old" {
		return nil, &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, LeaderID: "new", NotApplied: !p.inDoubt}
	}
	refusal := refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "full")
	if p.whole {
		return nil, refusal
	}
	results := []*spexv1.TransitionResult{{Outcome: &spexv1.TransitionResult_Error{Error: refusal.Detail()}}}
	return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Steps{Steps: &peerv1.StepBatchResult{Results: results}}}, nil
}

func TestNotAppliedCoversEveryAttempt(t *testing.T) {
	for _, peers := range []changingLeaders{{}, {whole: true}, {inDoubt: true}, {inDoubt: true, whole: true}} {
		n := newNode(NodeConfig{Self: &statev1.Node{Id: "a"}, Peers: peers, RouteBudget: time.Minute, background: onlyThis{},
			groups: reachGroups{group: &reachGroup{leader: "old"}}})
		defer n.stop()
		steps := batch.Of(&spexv1.TransitionRequest{Id: "x", RequestId: "r"})
		n.routeSteps(t.Context(), 1, steps, false, batch.Ignore)
		if got := steps[0].Err; got.GetReason() != typesv1.Reason_REASON_LIMIT_EXCEEDED || got.GetNotApplied() == peers.inDoubt {
			t.Errorf("%+v: %v", peers, got)
		}
	}
}

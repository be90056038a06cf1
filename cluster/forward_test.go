package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cluster/internal/route"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// cannedPeers returns one response to every forwarded request. Its nodes behave as their names say.
type cannedPeers struct {
	Peers
	response *peerv1.ForwardResponse
	began    time.Time
}

func (p cannedPeers) Forward(context.Context, string, *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	return p.response, nil
}

func (p cannedPeers) Status(ctx context.Context, to string, _ *peerv1.StatusRequest) (*peerv1.StatusResponse, error) {
	index := uint64(9)
	switch {
	case to == "silent":
		<-ctx.Done()
		return nil, ctx.Err()
	case to == "refusing":
		return nil, errors.New("connection refused")
	case to == "stuck", to == "slow" && time.Since(p.began) < 200*time.Millisecond:
		index--
	}
	return &peerv1.StatusResponse{Groups: []*peerv1.GroupStatus{{Group: 1, AppliedIndex: 100}, {AppliedIndex: index}}}, nil
}

func TestResponsesOfOlderNodesGetConformance(t *testing.T) {
	const v = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	begun, stepped, step := &spexv1.StepResponse{Verdict: v}, &spexv1.StepResponse{Verdict: v}, &spexv1.Step{Verdict: v}
	got, listed := &spexv1.Instance{RunViolation: &typesv1.RunViolation{}}, &spexv1.Instance{RunViolation: &typesv1.RunViolation{}}
	deviation, report := &spexv1.DeviationInfo{Verdict: v}, &spexv1.Report{Judgement: &typesv1.Judgement{Verdict: v}}
	result := &spexv1.TransitionResult{Outcome: &spexv1.TransitionResult_Response{Response: stepped}}
	for m, response := range map[interface{ GetConformance() string }]*peerv1.ForwardResponse{
		begun:     {Response: &peerv1.ForwardResponse_Init{Init: begun}},
		stepped:   {Response: &peerv1.ForwardResponse_Steps{Steps: &peerv1.StepBatchResult{Results: []*spexv1.TransitionResult{result}}}},
		step:      {Response: &peerv1.ForwardResponse_History{History: &spexv1.GetHistoryResponse{Steps: []*spexv1.Step{step}}}},
		got:       {Response: &peerv1.ForwardResponse_Get{Get: &spexv1.GetInstanceResponse{Instance: got}}},
		listed:    {Response: &peerv1.ForwardResponse_List{List: &spexv1.ListInstancesResponse{Instances: []*spexv1.Instance{listed}}}},
		deviation: {Response: &peerv1.ForwardResponse_Deviations{Deviations: &spexv1.ListDeviationsResponse{Deviations: []*spexv1.DeviationInfo{deviation}}}},
		report:    {Response: &peerv1.ForwardResponse_Reports{Reports: &peerv1.ReadReportsResponse{Reports: []*spexv1.Report{report}}}},
	} {
		n := &Node{cfg: NodeConfig{Peers: cannedPeers{response: response}}}
		if _, err := n.askPeer(t.Context(), "old", nil); err != nil || m.GetConformance() != "forbidden" {
			t.Errorf("%v, %v", response, err)
		}
	}
}

func TestAChangeWaitsBrieflyForLiveNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			node           string
			status         gossip.MemberStatus
			deadline, want time.Duration
		}{
			{"current", gossip.StatusAlive, time.Minute, 0},
			{"slow", gossip.StatusAlive, time.Minute, 200 * time.Millisecond},
			{"stuck", gossip.StatusAlive, time.Minute, time.Second},
			{"refusing", gossip.StatusAlive, time.Minute, 0},
			{"silent", gossip.StatusAlive, time.Minute, time.Second},
			{"silent", gossip.StatusAlive, time.Second, time.Second / 2},
			{"silent", gossip.StatusDead, time.Minute, 0},
		} {
			began := time.Now()
			n := &Node{cfg: NodeConfig{Peers: cannedPeers{began: began}, Members: func() []gossip.Member { return []gossip.Member{{ID: c.node, Status: c.status}} }}}
			n.asker = &route.Surveyor{Remote: n.cfg.Peers.Status}
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			n.awaitSpread(ctx, 9)
			cancel()
			if took := time.Since(began); took < c.want || took > c.want+50*time.Millisecond {
				t.Errorf("a %s node that is %s: waited %v, want %v", c.node, c.status, took, c.want)
			}
		}
	})
}

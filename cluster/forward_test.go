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

package cluster

import (
	"context"

	"github.com/spexio/spex/internal/wire/protocol"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// askPeer forwards a request about a shard. The other node may run a release without the field conformance, so askPeer
// completes the response before anything merges, filters or shows it.
func (n *Node) askPeer(ctx context.Context, to string, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	resp, err := n.cfg.Peers.Forward(ctx, to, req)
	if err != nil {
		return nil, err
	}
	for _, m := range []any{resp.GetInit(), resp.GetGet(), resp.GetHistory(), resp.GetList(), resp.GetDeviations()} {
		protocol.FillConformance(m)
	}
	for _, r := range resp.GetSteps().GetResults() {
		protocol.FillConformance(r)
	}
	for _, r := range resp.GetReports().GetReports() {
		protocol.FillConformance(r)
	}
	return resp, nil
}

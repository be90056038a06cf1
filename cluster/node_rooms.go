package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/spexio/spex/cluster/internal/clock"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// This file gives each room what it needs of its node.

func (n *Node) newClock() *clock.Clock {
	return clock.New(clock.Node{
		Wall: n.cfg.Now, Log: n.log,
		Peers: func() (list []string, known bool) {
			for _, node := range n.catalog.machine.Nodes() {
				if id := node.GetId(); id != n.cfg.Self.GetId() {
					list = append(list, id)
				}
			}
			return list, n.ClusterID() != ""
		},
		Ask: func(ctx context.Context, node string) (time.Time, error) {
			resp, err := n.cfg.Peers.Status(ctx, node, &peerv1.StatusRequest{TimeOnly: true})
			if err == nil && resp.GetTimeUnixNano() == 0 {
				err = fmt.Errorf("node %s did not report its time", node)
			}
			return time.Unix(0, resp.GetTimeUnixNano()), err
		},
	})
}

package cluster

import (
	"context"

	"github.com/spexio/spex/internal/node/memwatch"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// memoryNode describes this node to the watch over its memory.
func (n *Node) memoryNode() memwatch.Node {
	return memwatch.Node{
		ID: n.cfg.Self.GetId(), Log: n.log,
		Groups: func() []memwatch.Group {
			open := n.host.Groups()
			list := make([]memwatch.Group, len(open))
			for i, g := range open {
				list[i] = g
			}
			return list
		},
		AskMemory: func(ctx context.Context, id string) { _, _ = n.askRoom(ctx, id) },
	}
}

// askRoom asks another node about its disk and its memory. It returns the space on the disk, and passes the
// memory to the watch.
func (n *Node) askRoom(ctx context.Context, id string) (*typesv1.Space, error) {
	resp, err := n.cfg.Peers.Status(ctx, id, &peerv1.StatusRequest{SpaceOnly: true})
	if err != nil {
		return nil, err
	}
	n.ram.Heard(id, resp.GetMemory())
	return resp.GetSpace(), nil
}

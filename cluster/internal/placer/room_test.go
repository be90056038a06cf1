package placer

import (
	"testing"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/cluster/internal/route"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// TestRoomForReplicas: a small disk gets as many replicas as fit, and a silent one or one that nobody
// watches has no limit here.
func TestRoomForReplicas(t *testing.T) {
	const mib = 1 << 20
	shards := func(on ...string) (groups []plan.Group) {
		for i, id := range on {
			g := plan.Group{ID: uint32(i + 1), Leader: "n1", Placed: []string{"n1", id}, Replicas: []plan.Replica{{Node: "n1", Voter: true}}}
			groups = append(groups, g)
		}
		return groups
	}
	big := route.Replicas{{Node: "n1", Group: 1}: {Instances: 1_600_000}}
	tests := []struct {
		name    string
		answer  *peerv1.StatusResponse
		groups  []plan.Group
		facts   route.Replicas
		crowded bool
		most    int
	}{
		{"48 MiB, empty", &peerv1.StatusResponse{RoomBytes: 33 * mib, CapacityBytes: 41 * mib}, shards("n3"), nil, false, 1},
		{"48 MiB, a copy on its way", &peerv1.StatusResponse{RoomBytes: 33 * mib, CapacityBytes: 41 * mib}, shards("n2"), nil, true, 0},
		{"full", &peerv1.StatusResponse{RoomBytes: 1, CapacityBytes: 1000 * mib}, nil, nil, true, 0},
		{"too small for a large shard", &peerv1.StatusResponse{RoomBytes: 3000 * mib, CapacityBytes: 9000 * mib}, shards("n3"), big, true, 0},
		{"large", &peerv1.StatusResponse{RoomBytes: 9000 * mib, CapacityBytes: 9000 * mib}, shards("n3"), big, false, 2},
		{"too small for large instances", &peerv1.StatusResponse{RoomBytes: 9000 * mib, CapacityBytes: 9000 * mib}, shards("n3"),
			route.Replicas{{Node: "n1", Group: 1}: {Instances: 1000, StateBytes: 3000 * mib}}, true, 0},
		{"not watched", &peerv1.StatusResponse{}, nil, nil, false, 0},
		{"silent", nil, nil, nil, false, 0},
	}
	for _, tt := range tests {
		v := &clusterView{after: newMemory(), facts: tt.facts}
		nodes := []plan.Node{{ID: "n2"}}
		v.measureRoom(nodes, tt.groups, []*peerv1.StatusResponse{tt.answer})
		if n := nodes[0]; n.Crowded != tt.crowded || n.MaxNew != tt.most {
			t.Errorf("%s: crowded %v, room for %d, want %v, %d", tt.name, n.Crowded, n.MaxNew, tt.crowded, tt.most)
		}
	}
}

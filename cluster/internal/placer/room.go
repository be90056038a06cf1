package placer

import (
	"slices"
	"time"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/internal/sys/filesys"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

const (
	// logBytes is the room that a replica uses in the end although its shard is small: so much log
	// stays behind its last snapshot.
	logBytes = shard.DefaultTrailingBytes
	// replicaBytes is the room that a disk must have for a new replica of an empty shard: its log
	// grows to this size before it is cut.
	replicaBytes = logBytes + shard.DefaultSnapshotBytes
	// instanceBytes estimates what an instance adds to a replica, with the copy from which it is loaded. It counts for
	// instances that are not on the leader's disk yet.
	instanceBytes = 2560
	// fullPatience is how long a node may be without room for its shards before its replicas are
	// replaced. Old snapshots and the work of an operator often make room sooner.
	fullPatience = time.Minute
)

// needsBytes returns how much disk space a new replica of a shard needs.
func needsBytes(leader *peerv1.GroupStatus) uint64 {
	return replicaBytes + max(leader.GetInstances()*instanceBytes, shard.RoomForCopy(leader.GetStateBytes()-leader.GetUnsweptBytes()))
}

// measureRoom sets how many more replicas the disk of each node can take. The largest shard counts,
// since any shard may come. A disk must also have room for the logs of the replicas that the node
// holds already, and for those that are still being copied to it.
func (v *clusterView) measureRoom(nodes []plan.Node, groups []plan.Group, answers []*peerv1.StatusResponse) {
	most := uint64(replicaBytes)
	held, coming := map[string]uint64{}, map[string]uint64{}
	for _, g := range groups {
		if g.ID == store.CatalogGroup {
			continue
		}
		most = max(most, needsBytes(v.facts.Of(g.Leader, g.ID)))
		for _, id := range g.Placed {
			held[id]++
			if !slices.ContainsFunc(g.Replicas, func(r plan.Replica) bool { return r.Node == id && r.Voter }) {
				coming[id]++
			}
		}
	}
	for i, answer := range answers {
		n := &nodes[i]
		if limit := answer.GetOpenFiles(); limit > 0 {
			v.after.files[n.ID] = filesys.Limit(limit)
		}
		if answer.GetCapacityBytes() == 0 {
			continue // the node does not watch its disk, or did not answer
		}
		v.after.room[n.ID] = answer.GetRoomBytes()
		free := int(answer.GetRoomBytes()/most) - int(coming[n.ID])
		logs := int(answer.GetCapacityBytes()/logBytes) - int(held[n.ID])
		n.MaxNew = max(min(free, logs), 0)
		n.Crowded = n.MaxNew == 0
	}
}

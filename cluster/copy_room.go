package cluster

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/internal/route"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// reservationPatience is how long room stays reserved for a replica that neither receives a copy nor loads one.
const reservationPatience = 10 * time.Second

// reservations has the disk space that this node has promised to copies. A node that returns after a long time needs copies of
// all its shards, from several leaders: each would fit, but not all at once.
type reservations struct {
	mu sync.Mutex // guards by
	by map[uint32]reservation
}

// reservation is the room for the copy of one shard. seen is when it was made, or last found in use.
type reservation struct {
	bytes uint64
	seen  time.Time
}

// ask returns how much of the free bytes other copies leave to that of a shard. If that is enough, it reserves need. copying reports
// whether a replica is at work on a copy. What a copy has written counts twice, which errs on the side of waiting.
func (r *reservations) ask(shard uint32, need, free uint64, copying func(shard uint32) bool) (left uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.by, shard)
	for other, held := range r.by {
		if copying(other) {
			r.by[other] = reservation{held.bytes, time.Now()}
		} else if time.Since(held.seen) > reservationPatience {
			delete(r.by, other)
			continue
		}
		free -= min(held.bytes, free)
	}
	if need <= free {
		r.by[shard] = reservation{need, time.Now()}
	}
	return free
}

// reserveForCopy responds to a leader that is about to send this node a copy of a shard.
func (set *replicaSet) reserveForCopy(shard uint32, need uint64) (left uint64) {
	return set.reserved.ask(shard, need, set.spare(set.node.space.Message()), func(id uint32) bool {
		r, _ := set.get(id)
		if r == nil {
			return false
		}
		status := r.group.Status()
		return status.Activity != "" && !status.Leading // a leader sends copies, which needs no room here
	})
}

// roomForCopy is shard.Config.Room for one shard.
func (set *replicaSet) roomForCopy(ctx context.Context, node string, id uint32, need uint64) (free uint64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, route.SurveyPatience)
	defer cancel()
	resp := set.node.asker.Node(ctx, node, &peerv1.StatusRequest{Groups: []uint32{id}, CopyBytes: need})
	if len(resp.GetGroups()) == 0 || !route.TakesPart(resp.GetGroups()[0]) {
		return 0, false
	}
	return resp.GetCopyRoomBytes(), true
}

// spare returns how many bytes may be written to a disk before its node stops its shards. A disk that is not watched has
// no limit.
func (set *replicaSet) spare(disk *typesv1.Space) uint64 {
	if disk.GetTotalBytes() == 0 {
		return math.MaxUint64
	}
	return set.node.cfg.Space.Limits.Spare(disk.GetFreeBytes(), disk.GetTotalBytes())
}

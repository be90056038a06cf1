package route

import (
	"context"
)

// successor waits until a node other than the one asked leads a shard, and returns this new
// leader. It learns of the new leader from a hint whose term is later than heard, or from the answer of the new leader
// itself. It returns "" if ctx ends first. Without a replica of the shard, a router has no
// other way to learn that the former leader hangs or was cut off.
func (r *Router) successor(ctx context.Context, shard uint32, asked string, heard uint64) string {
	pause := r.node.Budget / 10
	for waited := usualAnswer; ; waited = 0 {
		if leader := r.awaitLeader(ctx, shard, asked, heard, pause-waited); leader != "" || ctx.Err() != nil {
			return leader
		}
		replicas := r.replicasOf(shard)
		round, cancel := context.WithTimeout(ctx, pause)
		said := r.node.Asker.Members(round, shard, replicas, func(Replicas) bool { return false })
		cancel()
		if leader, _ := NewestLeader(shard, replicas, said); leader != "" && leader != asked {
			return leader
		}
	}
}

package plan

import (
	"slices"

	"github.com/spexio/spex/ring"
)

// ShardAdvice says that a cluster has too few shards to give all its nodes an even share of the work.
type ShardAdvice struct {
	// Shards is how many the cluster should have, and 0 if it has enough.
	Shards int
	// Why is a sentence for the operator.
	Why string
}

// AdviseShards finds out whether the cluster needs more shards: because nodes have none to lead, or because some must
// hold twice as many replicas as others. Only nodes that answer and stay count. It advises at least two shards for each
// node, so that the cluster can double before it needs more. The number is a multiple of the present one, which
// keeps shards of equal size equal.
func AdviseShards(s State) ShardAdvice {
	p := newPlanner(s)
	nodes := 0
	for _, id := range p.eligible {
		if p.alive(id) {
			nodes++
		}
	}
	shards := len(p.shards)
	if nodes == 0 || shards == 0 || shards >= ring.MaxShards {
		return ShardAdvice{}
	}
	why := "with " + count(shards, "shard") + " for " + count(nodes, "node") + ", "
	switch replicas := shards * min(p.asked, nodes); {
	case replicas < nodes:
		why += count(nodes-shards, "node") + " cannot lead a shard, and " + count(nodes-replicas, "") + " cannot hold one"
	case shards < nodes:
		why += count(nodes-shards, "node") + " cannot lead a shard"
	case replicas < 2*nodes && replicas%nodes != 0:
		why += count(replicas%nodes, "node") + " must hold twice as much as the others"
	default:
		return ShardAdvice{}
	}
	want := (2*nodes + shards - 1) / shards * shards
	return ShardAdvice{Shards: min(want, ring.MaxShards), Why: why}
}

// Unrest returns why the cluster should not split shards by itself now, and "" if nothing speaks against it. While a node
// is lost or leaves, a new node may only be there to take its place.
func Unrest(s State) string {
	p := newPlanner(s)
	if s.Settings.Paused {
		return "the placement is paused"
	}
	var troubled []string
	for id := range p.nodes {
		if p.condition(id) != "" {
			troubled = append(troubled, id)
		}
	}
	if len(troubled) > 0 {
		id := slices.Min(troubled)
		return p.label(id) + " " + p.condition(id)
	}
	for _, g := range p.shards {
		if p.blocked(g) != "" || len(g.unreachable()) > 0 {
			return groupName(g.ID) + " lacks its leader or a replica"
		}
	}
	return ""
}

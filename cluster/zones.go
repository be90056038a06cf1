package cluster

import (
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cluster/internal/placer"
	"github.com/spexio/spex/cluster/internal/plan"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// listing returns this node as the catalog should list it.
func (n *Node) listing() *statev1.Node {
	node := proto.CloneOf(n.cfg.Self)
	node.Zone = n.cfg.Zone
	return node
}

// assess adds to a status what the planner finds in it: the zones that the cluster cannot lose, and whether it needs
// more shards.
func (n *Node) assess(status *spexv1.GetStatusResponse) {
	state := plan.State{Settings: plan.Settings{Replicas: int(status.GetReplicasAsked()), Paused: status.GetPlacementPaused()}}
	for _, node := range status.GetNodes() {
		state.Nodes = append(state.Nodes, plan.Node{
			ID: node.GetId(), Name: node.GetName(), Zone: node.GetZone(), State: placer.NodeState(n.catalog.machine.NodeState(node.GetId())),
			Alive: node.GetReachable(), Short: placer.ShortOfSpace(node.GetSpace()),
		})
	}
	for _, shard := range append([]*spexv1.ShardStatus{status.GetCatalog()}, status.GetShards()...) {
		g := plan.Group{ID: shard.GetId()}
		for _, r := range shard.GetReplicas() {
			g.Replicas = append(g.Replicas, plan.Replica{Node: r.GetNodeId(), Voter: r.GetVoter()})
		}
		state.Groups = append(state.Groups, g)
	}
	for _, r := range plan.ZoneRisks(state) {
		status.ZoneRisks = append(status.ZoneRisks, &spexv1.ZoneRisk{Zone: r.Zone, Shards: r.Groups, Avoidable: r.Avoidable, Why: r.Why})
	}
	status.ShardAdvice = placer.AdviseShards(n.catalog.machine, state)
}

package bootstrap

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

// NewCluster returns the first content of a new cluster's catalog, based on the proposal to which
// the members pledged: the slots, and the first placement of every shard. The placement of a shard
// does not change until the shard is formed.
func NewCluster(clusterName string, o Outcome) (*statev1.FormCluster, error) {
	form := &statev1.FormCluster{ClusterId: o.ClusterID, ClusterName: clusterName, Shards: o.Shards, Replicas: o.Replicas, FeatureLevel: feature.Newest}
	for _, m := range o.Members {
		node := m.Node()
		node.Zone = m.Zone
		form.Nodes = append(form.Nodes, node)
		form.FeatureLevel = min(form.FeatureLevel, max(m.FeatureLevel, feature.Oldest)) // gossip may not know the member yet
	}
	placement, err := plan.FirstShards(planNodes(o.Members), int(o.Shards), int(o.Replicas))
	if err != nil {
		return nil, fmt.Errorf("assign the shards to the nodes: %w", err)
	}
	slots, err := ring.NewSlotTable(int(o.Shards))
	if err != nil {
		return nil, fmt.Errorf("assign the slots to the shards: %w", err)
	}
	for _, r := range slots.Ranges() {
		form.Slots = append(form.Slots, &statev1.SlotRange{First: uint32(r.First), Last: uint32(r.Last), Shard: r.Shard})
	}
	for id := uint32(1); id <= o.Shards; id++ {
		form.Placements = append(form.Placements, &statev1.ShardPlacement{Shard: id, Replicas: placement[id-1]})
	}
	return form, nil
}

// CatalogVoters splits the first members into the voters of the catalog and the rest; see plan.FirstVoters.
func CatalogVoters(members []gossip.Member) (voters, nonvoters []string) {
	chosen := plan.FirstVoters(planNodes(members))
	for _, m := range members {
		if slices.Contains(chosen, m.ID) {
			voters = append(voters, m.ID)
		} else {
			nonvoters = append(nonvoters, m.ID)
		}
	}
	return voters, nonvoters
}

func planNodes(members []gossip.Member) []plan.Node {
	nodes := make([]plan.Node, len(members))
	for i, m := range members {
		nodes[i] = plan.Node{ID: m.ID, Zone: m.Zone}
	}
	return nodes
}

package cluster

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestWhoRaisesTheFeatureLevel: groups write entries that the oldest node can read, and the
// level may be raised only when all nodes know the new one.
func TestWhoRaisesTheFeatureLevel(t *testing.T) {
	c := &catalogReplica{machine: catalog.New()}
	index := uint64(0)
	do := func(cmd *statev1.Command) {
		t.Helper()
		index++
		data, err := proto.Marshal(&statev1.Entry{FeatureLevel: c.writeLevel(), Commands: []*statev1.Command{cmd}})
		if err != nil {
			t.Fatal(err)
		}
		if res, err := c.machine.Apply(index, data); err != nil || res[0].Err != nil {
			t.Fatal(res, err)
		}
	}
	check := func(when string, may bool, level uint32) {
		t.Helper()
		if got := c.mayRaise(c.machine.Cluster()); got != may || c.writeLevel() != level {
			t.Errorf("%s: may be raised %t, entries have level %d", when, got, c.writeLevel())
		}
	}
	check("before there is a cluster", false, 1)
	node := func(id string, level uint32) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_RegisterNode{RegisterNode: &statev1.RegisterNode{Node: &statev1.Node{Id: id, FeatureLevel: level}}}}
	}
	do(&statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: &statev1.FormCluster{
		ClusterId: "c", Shards: 1, FeatureLevel: 1, Nodes: []*statev1.Node{{Id: "a", FeatureLevel: 1}, {Id: "b", FeatureLevel: 1}},
		Placements: []*statev1.ShardPlacement{{Shard: 1, Replicas: []string{"a"}}}, Slots: []*statev1.SlotRange{{Last: 16383, Shard: 1}},
	}}})
	check("of the release before", false, 1)
	do(node("a", feature.Newest))
	check("one node is upgraded", false, 1)
	// This catalog has no group, so the refusal must come without a proposal, at which node b would halt.
	if _, err := c.raise(t.Context(), ""); refusal.ReasonOf(err) != typesv1.Reason_REASON_FEATURE_LEVEL {
		t.Errorf("raised beside an old node: %v", err)
	}
	do(node("b", feature.Newest))
	check("all nodes are upgraded", true, 1)
	do(&statev1.Command{Kind: &statev1.Command_RaiseFeatureLevel{RaiseFeatureLevel: &statev1.RaiseFeatureLevel{Level: feature.Newest}}})
	check("raised", false, feature.Newest)
}

// Package catalogtest fills catalogs for the tests of package cluster and its parts.
package catalogtest

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

// Form gives a catalog one shard, placed on the given nodes.
func Form(t *testing.T, catalog *catalog.Catalog, replicas ...string) {
	t.Helper()
	form := &statev1.FormCluster{ClusterId: "x", ClusterName: "x", Shards: 1, Replicas: uint32(len(replicas)), FeatureLevel: feature.Newest,
		Slots: []*statev1.SlotRange{{Shard: 1, Last: ring.Slots - 1}}, Placements: []*statev1.ShardPlacement{{Shard: 1, Replicas: replicas}}}
	for _, id := range replicas {
		form.Nodes = append(form.Nodes, &statev1.Node{Id: id, Name: id})
	}
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: 1, Commands: []*statev1.Command{{Kind: &statev1.Command_FormCluster{FormCluster: form}}}})
	if err != nil {
		t.Fatal(err)
	}
	results, err := catalog.Apply(1, data)
	if err != nil || results[0].Err != nil {
		t.Fatal(err, results)
	}
}

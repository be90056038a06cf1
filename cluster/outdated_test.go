package cluster

import (
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// nodeAtLevel returns a node without groups, whose catalog has the nodes a to d at a feature level, and a function that applies a command.
func nodeAtLevel(t *testing.T, level uint32) (*Node, func(*statev1.Command) *refusal.Error) {
	n := &Node{log: slog.New(slog.DiscardHandler)}
	n.catalog = &catalogReplica{node: n, machine: catalog.New()}
	apply := func(cmd *statev1.Command) *refusal.Error {
		t.Helper()
		data, err := proto.Marshal(&statev1.Entry{FeatureLevel: n.catalog.writeLevel(), Commands: []*statev1.Command{cmd}})
		if err != nil {
			t.Fatal(err)
		}
		results, err := n.catalog.machine.Apply(n.catalog.machine.Applied()+1, data)
		if err != nil {
			t.Fatal(err)
		}
		return results[0].Err
	}
	form := &statev1.FormCluster{
		ClusterId: "c", ClusterName: "spex", Shards: 1, FeatureLevel: level,
		Placements: []*statev1.ShardPlacement{{Shard: 1, Replicas: []string{"a"}}}, Slots: []*statev1.SlotRange{{Last: 16383, Shard: 1}},
	}
	for _, id := range []string{"a", "b", "c", "d"} {
		form.Nodes = append(form.Nodes, &statev1.Node{Id: id, Name: id, FeatureLevel: level})
	}
	if err := apply(&statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: form}}); err != nil {
		t.Fatal(err)
	}
	return n, apply
}

func TestAMajorityOfTheVotersOpensOldData(t *testing.T) {
	for level := uint32(1); level < feature.Oldest; level++ {
		n, apply := nodeAtLevel(t, level)
		start := func(id string) {
			t.Helper()
			registration := registrationOf(&statev1.Node{Id: id, FeatureLevel: feature.Newest})
			if err := apply(registration); err != nil {
				t.Fatal(err)
			}
			for _, cmd := range commandsForOldestLevel(n.catalog.machine.Nodes(), []string{"a", "b", "c"}) {
				if err := apply(cmd); err != nil {
					t.Fatal(err)
				}
			}
		}
		start("a")
		start("d") // has no vote
		if err := n.CheckLevel(); refusal.ReasonOf(err) != typesv1.Reason_REASON_UNAVAILABLE || !strings.Contains(err.Error(), "start b, c,") {
			t.Errorf("level %d, with one of three voters: %v", level, err)
		}
		start("b")
		if err := n.CheckLevel(); err != nil || n.catalog.writeLevel() != feature.Oldest {
			t.Errorf("level %d, with two of three voters: %v, and entries have level %d", level, err, n.catalog.writeLevel())
		}
		if apply(registrationOf(&statev1.Node{Id: "c", FeatureLevel: level})) == nil {
			t.Errorf("level %d: the third voter has returned with its old release", level)
		}
		if apply(raiseCommand("", feature.Newest)) == nil {
			t.Errorf("level %d: the upgrade was finished without the third voter", level)
		}
	}
}

// Nodes of the last release know the oldest level, but may hold the upgrade to it.
func TestNodesOfTheLastReleaseDoNotOpenOldData(t *testing.T) {
	nodes := []*statev1.Node{{Id: "a", FeatureLevel: feature.Newest}, {Id: "b", FeatureLevel: feature.Oldest}, {Id: "c", FeatureLevel: feature.Oldest}}
	if cmds := commandsForOldestLevel(nodes, []string{"a", "b", "c"}); len(cmds) > 0 {
		t.Errorf("one node of this release proposes %v", cmds)
	}
}

func TestANodeWithOldDataStopsBesideAnOlderPeer(t *testing.T) {
	older := []gossip.Member{{ID: "b", Version: "v0.7.0", FeatureLevel: feature.Oldest - 1, Status: gossip.StatusAlive}}
	for level, stops := range map[uint32]bool{feature.Oldest - 1: true, feature.Oldest: false} {
		n, _ := nodeAtLevel(t, level)
		var why string
		n.cfg.Members, n.cfg.OnStuck = func() []gossip.Member { return older }, func(err error) { why = err.Error() }
		if goesOn := n.catalog.reachOldestLevel(t.Context()); goesOn == stops || strings.Contains(why, "stop all nodes") != stops {
			t.Errorf("level %d: goes on %t, because of %q", level, goesOn, why)
		}
	}
}

func TestAnOlderNodeCannotJoin(t *testing.T) {
	n, _ := nodeAtLevel(t, feature.Oldest)
	_, err := n.Join(t.Context(), &peerv1.JoinRequest{ClusterName: "spex", Node: &statev1.Node{Id: "e", FeatureLevel: feature.Oldest - 1}})
	if refusal.ReasonOf(err) != typesv1.Reason_REASON_FEATURE_LEVEL {
		t.Error(err)
	}
}

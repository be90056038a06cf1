package main

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// fakeCluster shows what a single server cannot: the status and the placement of several nodes, some of them broken or
// old. It has no specifications and no instances.
type fakeCluster struct {
	spexv1.UnimplementedClusterServiceServer
	address

	// mu guards everything below.
	mu sync.Mutex
	// upgraded is set when somebody has finished an upgrade.
	upgraded bool
	// statusAnswer replaces the answer of GetStatus.
	statusAnswer *spexv1.GetStatusResponse
	// placing is nil until a test uses the placement.
	placing *fakePlacement
}

// startFake serves a new fake on its own port until the test ends.
func startFake(t *testing.T) *fakeCluster {
	t.Helper()
	f, srv := &fakeCluster{}, grpc.NewServer()
	spexv1.RegisterClusterServiceServer(srv, f)
	f.address = listen(t, srv)
	return f
}

func (f *fakeCluster) GetStatus(_ context.Context, req *spexv1.GetStatusRequest) (*spexv1.GetStatusResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := proto.CloneOf(f.statusAnswer)
	if out == nil {
		out = healthyStatus()
	}
	if f.upgraded {
		out.FeatureLevel = fakeLevel
	}
	f.moveLocked()
	if !req.GetStateHash() {
		for _, g := range append(out.GetShards(), out.GetCatalog()) {
			for _, r := range g.GetReplicas() {
				r.StateHash, r.StateHashIndex = "", 0
			}
		}
	}
	return out, nil
}

// fakeLevel is the feature level that the nodes know.
const fakeLevel = 3

func (f *fakeCluster) GetVersion(context.Context, *spexv1.GetVersionRequest) (*spexv1.GetVersionResponse, error) {
	return &spexv1.GetVersionResponse{ClusterId: "c0ffee", Version: "v9.8.7", FeatureLevel: fakeLevel, GoVersion: "go1.26.0"}, nil
}

// healthyStatus is a cluster of three nodes and two shards.
func healthyStatus() *spexv1.GetStatusResponse {
	out := &spexv1.GetStatusResponse{ClusterId: "c0ffee", ClusterName: "demo", NodeId: "n1-0001", FeatureLevel: 1, ReplicasAsked: 3}
	names := []string{"n1", "n2", "n3"}
	for i, name := range names {
		out.Nodes = append(out.Nodes, &spexv1.NodeStatus{
			Id: name + "-0001", Name: name, ClientAddress: "127.0.0.1:730" + name[1:], PeerAddress: "127.0.0.1:750" + name[1:],
			Gossip: "alive", Reachable: true, Version: "v1.0.0", FeatureLevel: fakeLevel, Replicas: 2, Leaders: uint32(i % 2), CatalogVoter: true,
		})
	}
	group := func(id uint32, leader int, term, applied uint64) *spexv1.ShardStatus {
		g := &spexv1.ShardStatus{Id: id, Leader: names[leader] + "-0001", LeaderName: names[leader], Term: term, Formed: true, Instances: uint64(id) * 10, FailureTolerance: proto.Int32(1)}
		for i, name := range names {
			r := &spexv1.ReplicaStatus{NodeId: name + "-0001", NodeName: name, State: "follower", Voter: true, AppliedIndex: applied, CommitIndex: applied,
				StateHash: "5f2a", StateHashIndex: applied}
			if i == leader {
				r.State = "leader"
			}
			g.Replicas = append(g.Replicas, r)
		}
		return g
	}
	out.Catalog = group(0, 0, 2, 17)
	out.Shards = []*spexv1.ShardStatus{group(1, 1, 3, 120), group(2, 2, 2, 98)}
	return out
}

// command puts the fake into the situation that a scenario is about.
func (f *fakeCluster) command(t *testing.T, name string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	switch name {
	case "healthy":
		f.statusAnswer = healthyStatus()
	case "lose-n3":
		s := healthyStatus()
		s.Nodes[2].Gossip, s.Nodes[2].Reachable = "dead", false
		s.Shards[1].Leader, s.Shards[1].LeaderName, s.Shards[1].NoLeader = "", "", "n3 does not respond"
		for _, g := range []*spexv1.ShardStatus{s.Catalog, s.Shards[0], s.Shards[1]} {
			g.Replicas[2].State, g.Replicas[2].Error, g.Replicas[2].Lag = "unreachable", "connection refused", 4
		}
		f.statusAnswer = s
	case "wrong-clock":
		f.statusAnswer = healthyStatus()
		n3 := f.statusAnswer.Nodes[2]
		n3.ClockOffset, n3.Alarms = durationpb.New(time.Hour), []string{"its clock is 1h0m0s ahead of the median of the cluster"}
	case "three-zones":
		f.statusAnswer = healthyStatus()
		for i, n := range f.statusAnswer.Nodes {
			n.Zone = string(rune('a' + i))
		}
	case "two-zones":
		f.statusAnswer.Nodes[2].Zone = "a"
		f.statusAnswer.ZoneRisks = []*spexv1.ZoneRisk{{Zone: "a", Shards: []uint32{0, 1, 2}, Why: "without zone a, the catalog and shards 1, 2 would have no majority"}}
	case "few-shards":
		f.statusAnswer.ShardAdvice = &spexv1.ShardAdvice{
			Shards: 8, Why: "with 2 shards for 3 nodes, 1 node cannot lead a shard", Command: "spex cluster shards 8",
		}
	case "auto-split":
		f.statusAnswer.ShardAdvice.Automatic = true
	case "diverge":
		f.statusAnswer = healthyStatus()
		f.statusAnswer.Shards[0].Replicas[2].StateHash = "dead"
	case "move":
		f.placingLocked().moves = true
	case "spread":
		// With four nodes, one may leave.
		f.statusAnswer = healthyStatus()
		f.statusAnswer.Nodes = append(f.statusAnswer.Nodes, &spexv1.NodeStatus{
			Id: "n4-0001", Name: "n4", ClientAddress: "127.0.0.1:7304", PeerAddress: "127.0.0.1:7504", Gossip: "alive", Reachable: true, Version: "v1.0.0",
		})
	case "fragile":
		f.statusAnswer = healthyStatus()
		f.statusAnswer.PlacementPaused = true
		f.statusAnswer.Nodes[1].State = spexv1.NodeState_NODE_STATE_DRAINING
		f.statusAnswer.Shards[1].FailureTolerance = proto.Int32(0)
		f.statusAnswer.Shards[1].Replicas[2].Voter = false
	default:
		t.Fatalf("unknown situation %q", name)
	}
}

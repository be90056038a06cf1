package cluster

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"runtime"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/feature"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard/store"
)

// Version returns the release of this node.
func (n *Node) Version() *spexv1.GetVersionResponse {
	cluster := n.catalog.machine.Cluster()
	v := &spexv1.GetVersionResponse{
		Version: n.cfg.Version, FeatureLevel: feature.Newest, GoVersion: runtime.Version(), ClusterId: cluster.ID,
		ClusterFeatureLevel: cluster.FeatureLevel, Recovered: lastRecovery(n.catalog.machine), Time: timestamppb.New(n.clock.Now()),
	}
	if restore := n.catalog.machine.Restored(); restore.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_COMPLETE {
		v.Restored, v.RestoredTo = true, restore.GetTimeUnixNano()
	}
	return v
}

// Status asks every node about its groups and merges the answers. It needs no quorum: it
// shows nodes that do not answer as unreachable.
func (n *Node) Status(ctx context.Context, req *spexv1.GetStatusRequest) (*spexv1.GetStatusResponse, error) {
	nodes, answers, lacks := n.catalog.survey(ctx, req.GetStateHash())
	cluster := n.catalog.machine.Cluster()
	resp := &spexv1.GetStatusResponse{
		ClusterId: cluster.ID, ClusterName: cluster.Name, NodeId: n.cfg.Self.GetId(), FeatureLevel: cluster.FeatureLevel, ReplicasAsked: cluster.Replicas,
		PlacementPaused: n.catalog.machine.Placing().Paused, AwaitingRestore: n.AwaitsRestore(), Time: timestamppb.New(n.clock.Now()),
	}
	// The catalog refuses to list the level of a node that is too old, so what a node says in gossip comes first.
	gossip, levels := map[string]string{}, map[string]uint32{}
	for _, m := range n.cfg.Members() {
		gossip[m.ID], levels[m.ID] = m.Status.String(), m.FeatureLevel
	}
	byNode := map[string]*spexv1.NodeStatus{}
	for i, node := range nodes {
		st := &spexv1.NodeStatus{
			Id: node.GetId(), Name: node.GetName(), ClientAddress: node.GetClientAddress(), PeerAddress: node.GetPeerAddress(),
			Gossip: gossip[node.GetId()], Reachable: answers[i] != nil, Version: answers[i].GetVersion(), Zone: node.GetZone(),
			FeatureLevel: cmp.Or(levels[node.GetId()], node.GetFeatureLevel()),
			Space:        answers[i].GetSpace(), Memory: answers[i].GetMemory(), Notifications: answers[i].GetNotifications(), Alarms: answers[i].GetAlarms(), HttpAddress: answers[i].GetHttpAddress(), State: nodeStates[n.catalog.machine.NodeState(node.GetId())],
		}
		if answers[i] != nil && answers[i].ClockOffsetNanos != nil {
			st.ClockOffset = durationpb.New(time.Duration(answers[i].GetClockOffsetNanos()))
		}
		st.CallsOut = !st.Reachable && n.links.OnlyCalls(node.GetId())
		if st.Gossip == "" {
			st.Gossip = "unknown"
			if node.GetId() == n.cfg.Self.GetId() {
				st.Gossip = "alive"
			}
		}
		resp.SplitWait = cmp.Or(resp.SplitWait, answers[i].GetSplitWait())
		byNode[node.GetId()] = st
		resp.Nodes = append(resp.Nodes, st)
	}
	reports := route.ReportsOf(nodes, answers)
	if s := n.catalog.machine.Splitting(); s != nil {
		if why := reports.About(s.GetChild(), n.catalog.machine).WhyNoLeader(); why != "" {
			resp.SplitWait = fmt.Sprintf("the split of shard %d is under way, and the new shard %d has no leader yet: %s", s.GetParent(), s.GetChild(), why)
		}
	}
	resp.Catalog = shardStatus(reports.About(store.CatalogGroup, n.catalog.machine))
	resp.Catalog.Formed = cluster.ID != ""
	if self := byNode[resp.NodeId]; self != nil && lacks > 0 {
		self.Alarms = append(self.Alarms, fmt.Sprintf("it gave this response, but its catalog lags by %d, so it may be wrong about nodes and shards: ask again, or another node", lacks))
	}
	for _, v := range n.catalog.group.Status().Voters {
		if st := byNode[v]; st != nil {
			st.CatalogVoter = true
		}
	}
	for _, p := range n.catalog.machine.Placements() {
		st := shardStatus(route.GroupReports{Reports: reports, ID: p.GetShard(), Placed: p.GetReplicas()})
		st.Formed = p.GetFormed()
		resp.Shards = append(resp.Shards, st)
		for _, id := range p.GetReplicas() {
			if node := byNode[id]; node != nil {
				node.Replicas++
				if st.Leader == id {
					node.Leaders++
				}
			}
		}
	}
	n.assess(resp)
	return resp, nil
}

// survey asks the nodes that the catalog lists about their groups. If the responses show that this node's catalog is old, it gives
// the catalog a moment to catch up. lacks is how many entries it still lacks then.
func (c *catalogReplica) survey(ctx context.Context, hash bool) (nodes []*statev1.Node, answers []*peerv1.StatusResponse, lacks uint64) {
	nodes = c.machine.Nodes()
	answers = c.node.asker.All(ctx, nodes, hash)
	var newest uint64
	for key, st := range route.ReportsOf(nodes, answers).Said {
		if key.Group == store.CatalogGroup {
			newest = max(newest, st.GetAppliedIndex())
		}
	}
	wait, cancel := context.WithTimeout(ctx, route.SurveyPatience)
	defer cancel()
	if c.group.WaitApplied(wait, newest) != nil {
		return nodes, answers, newest - min(newest, c.group.Status().Applied)
	}
	if now := c.machine.Nodes(); !slices.EqualFunc(now, nodes, func(a, b *statev1.Node) bool { return a.GetId() == b.GetId() }) {
		return now, c.node.asker.All(ctx, now, hash), 0
	}
	return nodes, answers, 0
}

// shardStatus merges the reports of the replicas of a group.
func shardStatus(reports route.GroupReports) *spexv1.ShardStatus {
	id, replicas, groups, names := reports.ID, reports.Placed, reports.Said, reports.Names
	st := &spexv1.ShardStatus{Id: id, NoLeader: reports.WhyNoLeader()}
	leader, lead := route.NewestLeader(id, replicas, groups)
	st.Leader = leader
	for _, node := range replicas {
		st.Term = max(st.Term, groups.Of(node, id).GetTerm())
	}
	st.LeaderName = names[st.Leader]
	st.Instances, st.Awaiting = lead.GetInstances(), lead.GetAwaiting()
	st.FailureTolerance = tolerance(lead, groups)
	for _, node := range replicas {
		g := groups.Of(node, id)
		r := &spexv1.ReplicaStatus{
			NodeId: node, NodeName: names[node], State: g.GetState(), AppliedIndex: g.GetAppliedIndex(), CommitIndex: g.GetCommitIndex(),
			StateHash: hex.EncodeToString(g.GetStateHash()), StateHashIndex: g.GetStateHashIndex(), Error: g.GetError(), Activity: g.GetActivity(),
			Voter: slices.Contains(lead.GetVoters(), node), Behind: route.WhyBehind(lead, g, node),
		}
		if g == nil {
			r.State = "unreachable"
			if reports.Responded(node) {
				r.State = "missing"
			}
		}
		if applied := g.GetAppliedIndex(); g != nil && lead.GetAppliedIndex() > applied {
			r.Lag = lead.GetAppliedIndex() - applied
		}
		st.Replicas = append(st.Replicas, r)
	}
	return st
}

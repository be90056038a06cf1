package inproc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// quickPlacement lets the planner move replicas as fast as the machine can.
func quickPlacement(_ int, cfg *server.Config) {
	cfg.Placement = cluster.PlacementTiming{Every: 100 * time.Millisecond, Stabilise: 200 * time.Millisecond}
}

// steppers write while replicas move. Each steps its own instance, and records the acknowledged
// steps.
type steppers struct {
	c    *Cluster
	cl   *client.Client
	stop context.CancelFunc
	done sync.WaitGroup

	mu    sync.Mutex // guards acked
	acked map[string]uint64
}

// newSteppers begins an instance on each shard, and steps all of them until stopAndCheck. The
// client uses the given nodes, or all running nodes if none is given.
func newSteppers(t *testing.T, c *Cluster, nodes ...int) *steppers {
	t.Helper()
	s := &steppers{c: c, cl: c.Client(nodes...), acked: map[string]uint64{}}
	apply(t, s.cl, pingPong("steady"))
	ctx, cancel := context.WithCancel(context.Background())
	s.stop = cancel
	t.Cleanup(func() { cancel(); s.done.Wait() })
	for shard := uint32(1); shard <= uint32(c.opts.Shards); shard++ {
		id := inShard(t, c.opts.Shards, shard, "steady", 0)
		mustInit(t, s.cl, "steady", id)
		s.done.Go(func() { s.run(ctx, id) })
	}
	return s
}

// run takes one step after the other. If an answer is lost, run repeats the step with the same
// request id until it gets an answer.
func (s *steppers) run(ctx context.Context, id string) {
	for n := uint64(2); ctx.Err() == nil; n++ {
		action, state := "ping", "right"
		if n%2 == 1 {
			action, state = "pong", "left"
		}
		request := client.WithRequestID(requestID())
		for {
			call, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			resp, err := s.cl.Transition(call, id, action, state, request)
			cancel()
			if err == nil {
				s.mu.Lock()
				s.acked[id] = resp.GetSeq()
				s.mu.Unlock()
				if resp.GetSeq() != n {
					s.c.t.Errorf("step %d of %s got seq %d", n, id, resp.GetSeq())
					return
				}
				break
			}
			var e *client.Error
			if errors.As(err, &e) && isDeviation(err) {
				s.c.t.Errorf("step %d of %s: %v", n, id, err)
				return
			}
			if ctx.Err() != nil {
				return // the cluster may have applied the step: stopAndCheck allows for that
			}
		}
		time.Sleep(5 * pause) // leaves time for the moves
	}
}

// stopAndCheck stops the steppers. It checks that the history of each instance has every
// acknowledged step once, in order, and at most one more, whose answer was lost.
func (s *steppers) stopAndCheck(t *testing.T, ask int) {
	t.Helper()
	s.stop()
	s.done.Wait()
	cl := s.c.Client(ask)
	for id, acked := range s.acked {
		list := history(t, cl, id)
		last := list[len(list)-1].GetSeq()
		if last != acked && last != acked+1 {
			t.Errorf("%s: %d steps were acknowledged, the history ends at %d", id, acked, last)
		}
		for _, st := range list {
			if want := map[bool]string{true: "right", false: "left"}[st.GetSeq()%2 == 0]; st.GetState() != want {
				t.Errorf("%s: step %d leads to %q", id, st.GetSeq(), st.GetState())
			}
		}
		if acked < 3 {
			t.Errorf("%s took only %d steps", id, acked)
		}
	}
}

// awaitSettled waits until the leader of the catalog has nothing left to move, and cond holds for
// the status. It is more patient than the other helpers, since a move needs several elections and
// looks of the planner.
func awaitSettled(t *testing.T, c *Cluster, ask int, what string, cond func(*spexv1.GetStatusResponse) bool) {
	t.Helper()
	deadline := time.Now().Add(3 * Patience)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		p, err := c.Server(ask).Node().GetPlan(ctx, nil)
		cancel()
		if err == nil && len(p.GetSteps()) == 0 && len(p.GetRunning()) == 0 && cond(c.Status(ask)) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waited %v in vain for: %s: %v, plan %v, status %v", 3*Patience, what, err, p, c.Status(ask))
		}
		time.Sleep(250 * time.Millisecond)
	}
}

// setNodeState changes the state of a node through the API of another node.
func setNodeState(ctx context.Context, n *cluster.Node, node string, state spexv1.NodeState) error {
	_, err := n.SetNodeState(ctx, &spexv1.SetNodeStateRequest{Node: node, State: state})
	return err
}

// evenlySpread reports whether the cluster has this many nodes, each holds its share of the
// replicas, the active nodes lead equally many shards, and no other node leads or holds any.
func evenlySpread(st *spexv1.GetStatusResponse, nodes, replicas int) bool {
	if len(st.GetNodes()) != nodes {
		return false
	}
	listed := map[string]bool{}
	leading := &spexv1.GetStatusResponse{Shards: st.GetShards()}
	for _, n := range st.GetNodes() {
		listed[n.GetId()] = true
		want := len(st.GetShards()) * replicas / nodes
		if held := int(n.GetReplicas()); held < want || held > want+1 {
			return false
		}
		if n.GetState() == spexv1.NodeState_NODE_STATE_ACTIVE {
			leading.Nodes = append(leading.Nodes, n)
		} else if n.GetLeaders() > 0 {
			return false
		}
	}
	for _, s := range st.GetShards() {
		if len(s.GetReplicas()) != replicas || s.GetLeader() == "" {
			return false
		}
		for _, r := range s.GetReplicas() {
			if !listed[r.GetNodeId()] || r.GetState() != "leader" && r.GetState() != "follower" {
				return false
			}
		}
	}
	return leadersEven(leading)
}

// groupsOnDisk lists the directories of Raft groups in the data directory of a node.
func groupsOnDisk(t *testing.T, c *Cluster, node int) []string {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(c.dirs[node], "raft", "groups"))
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

// TestReplicasFollowTheNodes: a cluster grows from three nodes to five, and shrinks to three again,
// without two of the first nodes. Meanwhile clients write. Every acknowledged step is stored
// exactly once. The removed nodes keep no shard, and cannot join again (H12).
func TestReplicasFollowTheNodes(t *testing.T) {
	long.Only(t)
	inBubble(t, testReplicasFollowTheNodes)
}

func testReplicasFollowTheNodes(t *testing.T) {
	c := Start(t, Options{Shards: 5, Configure: quickPlacement})
	s := newSteppers(t, c)
	for range 2 {
		c.Launch(c.Grow())
	}
	c.AwaitReady(3)
	c.AwaitReady(4)
	awaitSettled(t, c, 0, "five nodes to hold 3 replicas each", func(st *spexv1.GetStatusResponse) bool { return evenlySpread(st, 5, 3) })
	for _, n := range c.Status(0).GetNodes() {
		if !n.GetCatalogVoter() {
			t.Errorf("%s has no vote in the catalog, want five voters", n.GetId())
		}
	}
	ctx := testContext(t)
	for _, leaving := range []string{"n1", "n2"} {
		if err := setNodeState(ctx, c.Server(0).Node(), leaving, spexv1.NodeState_NODE_STATE_DECOMMISSIONING); err != nil {
			t.Fatal(err)
		}
	}
	awaitSettled(t, c, 0, "three nodes to hold everything", func(st *spexv1.GetStatusResponse) bool { return evenlySpread(st, 3, 3) })
	for _, node := range []int{1, 2} {
		Eventually(t, "the decommissioned node to hold only the catalog", func() bool {
			return strings.Join(groupsOnDisk(t, c, node), " ") == "0000"
		})
		c.MustStop(node)
		srv := c.Launch(node)
		select {
		case <-srv.Failed():
		case <-ctx.Done():
			t.Fatalf("the server of the removed node %d does not end", node)
		}
		if err := srv.Ready(ctx); err == nil || !strings.Contains(err.Error(), "was removed from the cluster") {
			t.Errorf("the removed node %d ended with: %v", node, err)
		}
		c.MustStop(node)
	}
	s.stopAndCheck(t, 0)
	awaitAgreement(t, c, 0)
}

// TestDeadNodeIsReplaced: a node is silent for longer than DeadAfter, and the cluster replaces its
// replicas on other nodes while clients write. When the node returns, it deletes its old replicas
// and gets its share again.
func TestDeadNodeIsReplaced(t *testing.T) {
	long.Only(t)
	inBubble(t, testDeadNodeIsReplaced)
}

func testDeadNodeIsReplaced(t *testing.T) {
	c := Start(t, Options{Nodes: 4, Shards: 4, Configure: func(node int, cfg *server.Config) {
		quickPlacement(node, cfg)
		cfg.DeadAfter = 6 * time.Second
	}})
	awaitSettled(t, c, 0, "four nodes to hold 3 replicas each", func(st *spexv1.GetStatusResponse) bool { return evenlySpread(st, 4, 3) })
	s := newSteppers(t, c, 0, 1, 2)
	dead := c.Server(3).NodeID()
	c.Kill(3)
	awaitSettled(t, c, 0, "three nodes to hold what the dead one held", func(st *spexv1.GetStatusResponse) bool {
		for _, sh := range st.GetShards() {
			for _, r := range sh.GetReplicas() {
				if r.GetNodeId() == dead || len(sh.GetReplicas()) != 3 {
					return false
				}
			}
		}
		return true
	})
	c.Launch(3)
	c.AwaitReady(3)
	awaitSettled(t, c, 0, "the returned node to hold its share", func(st *spexv1.GetStatusResponse) bool { return evenlySpread(st, 4, 3) })
	s.stopAndCheck(t, 3)
	awaitAgreement(t, c, 0)
}

// TestLostInGossipStaysAVoter: a node that gossip reports as dead keeps its replicas and votes,
// even if another node could take them. Only a silence of more than DeadAfter moves them.
func TestLostInGossipStaysAVoter(t *testing.T) {
	long.Only(t)
	inBubble(t, testLostInGossipStaysAVoter)
}

func testLostInGossipStaysAVoter(t *testing.T) {
	c := Start(t, Options{Nodes: 4, Shards: 2, Configure: func(node int, cfg *server.Config) {
		quickPlacement(node, cfg)
		cfg.DeadAfter = 10 * time.Minute
	}})
	awaitSettled(t, c, 0, "nothing to be left to move", func(*spexv1.GetStatusResponse) bool { return true })
	dead := c.Leader(0, 1)
	id, ask := c.Server(dead).NodeID(), (dead+1)%4
	before := members(c.Status(ask))
	c.Kill(dead)
	Eventually(t, "gossip to have lost the node", func() bool {
		for _, n := range c.Status(ask).GetNodes() {
			if n.GetId() == id {
				return n.GetGossip() == "dead" || n.GetGossip() == "left"
			}
		}
		return false
	})
	Eventually(t, "each group to have a leader again", func() bool { return members(c.Status(ask)) != "" })
	for look := range 50 { // enough time for 50 looks of the planner
		if now := members(c.Status(ask)); now != before && now != "" {
			t.Fatalf("look %d: the members of the groups are\n%swant\n%s", look, now, before)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// members lists the members of every group, and whether they have a vote. It returns "" while a
// group has no leader, because only the leader knows the members.
func members(st *spexv1.GetStatusResponse) string {
	var list []string
	for _, g := range append([]*spexv1.ShardStatus{st.GetCatalog()}, st.GetShards()...) {
		if g.GetLeader() == "" {
			return ""
		}
		for _, r := range g.GetReplicas() {
			list = append(list, fmt.Sprintf("group %d on %s: voter %t\n", g.GetId(), r.GetNodeId(), r.GetVoter()))
		}
	}
	slices.Sort(list)
	return strings.Join(list, "")
}

// TestRemovedNodeIsTold: a node is cut off, and an operator removes it. The cluster replaces its
// replicas at once. When the node can reach the others again, it learns that it was removed, and
// ends.
func TestRemovedNodeIsTold(t *testing.T) {
	long.Only(t)
	inBubble(t, testRemovedNodeIsTold)
}

func testRemovedNodeIsTold(t *testing.T) {
	c := Start(t, Options{Nodes: 4, Shards: 4, Configure: quickPlacement})
	awaitSettled(t, c, 0, "four nodes to hold 3 replicas each", func(st *spexv1.GetStatusResponse) bool { return evenlySpread(st, 4, 3) })
	s := newSteppers(t, c, 0, 1, 2)
	ctx := testContext(t)
	if err := setNodeState(ctx, c.Server(0).Node(), "n3", spexv1.NodeState_NODE_STATE_REMOVED); err == nil || !strings.Contains(err.Error(), "answers") {
		t.Fatalf("remove a node that answers: %v", err)
	}
	c.Partition([]int{0, 1, 2})
	if err := setNodeState(ctx, c.Server(0).Node(), "n3", spexv1.NodeState_NODE_STATE_REMOVED); err != nil {
		t.Fatal(err)
	}
	awaitSettled(t, c, 0, "three nodes to hold everything, and no other to be listed", func(st *spexv1.GetStatusResponse) bool { return evenlySpread(st, 3, 3) })
	c.Heal()
	select {
	case <-c.Server(3).Failed():
	case <-ctx.Done():
		t.Fatal("the node does not find out that it was removed")
	}
	if err := c.Server(3).Err(); err == nil || !strings.Contains(err.Error(), "was removed from the cluster") {
		t.Errorf("it failed with: %v", err)
	}
	s.stopAndCheck(t, 0)
	awaitAgreement(t, c, 0)
}

// TestDrainedNodeLeadsNothing: a draining node keeps its replicas, but leads neither shards nor the
// catalog until it is active again.
func TestDrainedNodeLeadsNothing(t *testing.T) {
	long.Only(t)
	inBubble(t, testDrainedNodeLeadsNothing)
}

func testDrainedNodeLeadsNothing(t *testing.T) {
	c := Start(t, Options{Shards: 6, Configure: quickPlacement})
	s := newSteppers(t, c)
	leads := func(st *spexv1.GetStatusResponse, name string) (leaders, replicas uint32) {
		for _, n := range st.GetNodes() {
			if n.GetName() == name {
				leaders, replicas = n.GetLeaders(), n.GetReplicas()
			}
		}
		return leaders, replicas
	}
	ctx := testContext(t)
	node := fmt.Sprintf("n%d", c.Leader(0, 0))
	ask := c.Server(0).Node()
	if err := setNodeState(ctx, ask, node, spexv1.NodeState_NODE_STATE_DRAINING); err != nil {
		t.Fatal(err)
	}
	awaitSettled(t, c, 0, "the node to lead nothing", func(st *spexv1.GetStatusResponse) bool {
		leaders, replicas := leads(st, node)
		return leaders == 0 && replicas == 6 && st.GetCatalog().GetLeaderName() != node && evenlySpread(st, 3, 3)
	})
	if err := setNodeState(ctx, ask, node, spexv1.NodeState_NODE_STATE_REMOVED); err == nil {
		t.Error("a node that answers was removed")
	}
	if err := setNodeState(ctx, ask, "n7", spexv1.NodeState_NODE_STATE_DRAINING); err == nil || !strings.Contains(err.Error(), "n7") {
		t.Errorf("drain an unknown node: %v", err)
	}
	if err := setNodeState(ctx, ask, node, spexv1.NodeState_NODE_STATE_ACTIVE); err != nil {
		t.Fatal(err)
	}
	awaitSettled(t, c, 0, "the node to lead its share", func(st *spexv1.GetStatusResponse) bool {
		leaders, _ := leads(st, node)
		return leaders == 2
	})
	pause := func(yes bool) {
		t.Helper()
		if _, err := ask.SetPlacement(ctx, &spexv1.SetPlacementRequest{Paused: &yes}); err != nil {
			t.Fatal(err)
		}
	}
	pause(true)
	if err := ask.TransferLeadership(ctx, 1, node); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "the chosen node to lead shard 1", func() bool { return c.Status(0).GetShards()[0].GetLeaderName() == node })
	pause(false)
	s.stopAndCheck(t, 0)
}

// TestNodesRestartWhileReplicasMove: while replicas move, the joining node, the leader of the
// catalog and another node are killed and restarted, one after the other. Afterwards all replicas
// are in place.
func TestNodesRestartWhileReplicasMove(t *testing.T) {
	long.Only(t)
	inBubble(t, testNodesRestartWhileReplicasMove)
}

func testNodesRestartWhileReplicasMove(t *testing.T) {
	c := Start(t, Options{Shards: 6, Configure: func(node int, cfg *server.Config) {
		quickPlacement(node, cfg)
		cfg.Placement.Stabilise = time.Second
		cfg.Placement.Concurrent = 2
	}})
	s := newSteppers(t, c)
	joins := c.Grow()
	c.Launch(joins)
	c.AwaitReady(joins)
	holds := func() (n uint32) {
		for _, nd := range c.Status(0).GetNodes() {
			if nd.GetName() == fmt.Sprintf("n%d", joins) {
				n = nd.GetReplicas()
			}
		}
		return n
	}
	Eventually(t, "a first replica to move", func() bool { return holds() > 0 })
	restart := func(node int) {
		c.Kill(node)
		c.Relaunch(node)
		c.AwaitReady(node)
	}
	restart(joins)
	if lead := c.Leader(0, 0); lead != 0 {
		restart(lead)
	} else {
		restart(1)
	}
	restart(2)
	awaitSettled(t, c, 0, "four nodes to hold their share", func(st *spexv1.GetStatusResponse) bool { return evenlySpread(st, 4, 3) })
	s.stopAndCheck(t, joins)
	awaitAgreement(t, c, 0)
}

package inproc

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestCutOffNodeRefuses: a node that is cut off refuses each call within its route budget, and names the shard. It serves again when
// it can reach the others. Nodes that can elect a leader wait for it instead.
func TestCutOffNodeRefuses(t *testing.T) { inBubble(t, testCutOffNodeRefuses) }

func testCutOffNodeRefuses(t *testing.T) {
	const budget = 10 * time.Second
	c := Start(t, Options{Shards: 2, Configure: func(_ int, cfg *server.Config) { cfg.RouteBudget = budget }})
	cl := c.Client()
	apply(t, cl, pingPong("cut"))
	mustInit(t, cl, "cut", "cut-a")
	alone := c.Leader(0, 1) // it leads shard 1, and perhaps shard 2
	c.Partition([]int{(alone + 1) % 3, (alone + 2) % 3})

	api := spexv1.NewInstanceServiceClient(dialNode(t, c, alone))
	call := func(id string) (time.Duration, *typesv1.ErrorDetail) {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		start := time.Now()
		_, err := api.GetInstance(ctx, &spexv1.GetInstanceRequest{Id: id})
		return time.Since(start), errorDetail(err)
	}
	for i, id := range []string{"cut-a", "cut-a", "cut-b", "cut-c", "cut-d", "cut-a"}[:long.Pick(3, 6)] {
		took, d := call(id)
		t.Logf("call %d: %v: %s", i, took, d.GetMessage())
		if !d.GetNotApplied() || d.GetReason() != typesv1.Reason_REASON_NO_LEADER || !strings.Contains(d.GetMessage(), "no leader of shard") {
			t.Errorf("call %d: %v", i, d)
		}
		if took > budget+pause {
			t.Errorf("call %d took %v, want at most %v", i, took, budget)
		}
	}
	// The majority elects new leaders while calls wait for them.
	within(t, budget, "a write at the majority", func() {
		step(t, c.Client((alone+1)%3), "cut-a", "ping", "right")
	})
	c.Heal()
	Eventually(t, "the node to serve again", func() bool {
		_, d := call("cut-a")
		return d == nil
	})
}

// TestALeaderHintComesInTime: a node without a replica has forwarded a request to a leader that
// then falls silent. The node sends the request to the new leader as soon as gossip names it. With
// this route budget, the node would ask the replicas for their leader only after a minute.
func TestALeaderHintComesInTime(t *testing.T) {
	long.InGate(t)
	inBubble(t, testALeaderHintComesInTime)
}

func testALeaderHintComesInTime(t *testing.T) {
	c := Start(t, Options{Nodes: 4, Shards: 4, Configure: func(_ int, cfg *server.Config) { cfg.RouteBudget = 10 * time.Minute }})
	const ask = 3
	cl := c.Client(ask)
	apply(t, cl, pingPong("hint"))
	self := c.Server(ask).NodeID()
	var elsewhere *spexv1.ShardStatus
	for _, sh := range c.Status(ask).GetShards() {
		if !slices.ContainsFunc(sh.GetReplicas(), func(r *spexv1.ReplicaStatus) bool { return r.GetNodeId() == self }) {
			elsewhere = sh
		}
	}
	if elsewhere == nil {
		t.Fatalf("node %d has a replica of every shard", ask)
	}
	id := inShard(t, 4, elsewhere.GetId(), "hint", 0)
	mustInit(t, cl, "hint", id)
	leader := c.Leader(ask, elsewhere.GetId())
	c.Silence(leader)
	// This call has no client that retries: there is one request, which waits for its answer.
	answered := make(chan error, 1)
	go func() {
		_, err := spexv1.NewInstanceServiceClient(dialNode(t, c, ask)).GetInstance(testContext(t), &spexv1.GetInstanceRequest{Id: id})
		answered <- err
	}()
	Eventually(t, "another leader", func() bool { return c.Leader((leader+1)%3, elsewhere.GetId()) != leader })
	elected := time.Now()
	if err := <-answered; err != nil {
		t.Fatal(err)
	}
	// The node would close the connection to the old leader only after more than ten seconds.
	if took := time.Since(elected); took > 5*time.Second {
		t.Errorf("the answer came %v after the election of the new leader, want at most 5s", took)
	}
}

// Two of five nodes lose the others. They leave the load balancer, even if they lead a shard. Only the one with the option is not ready,
// and sends its clients away.
func TestAMinorityLeavesTheLoadBalancer(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 5, Shards: 2, Configure: func(node int, cfg *server.Config) {
			withHTTP(cfg)
			cfg.ReadyNeedsMajority = node != 1
		}})
		want := func(path string, failing ...int) {
			t.Helper()
			for node := range 5 {
				if got := passes(t, c, node, path); got == slices.Contains(failing, node) {
					t.Errorf("node %d passes %s: %v", node, path, got)
				}
			}
		}
		var conns []*grpc.ClientConn
		for node := range 3 {
			conns = append(conns, dialNode(t, c, node))
			conns[node].Connect()
		}
		c.Partition([]int{0, 1}, []int{2, 3, 4})
		time.Sleep(25 * time.Second)
		for node, conn := range conns {
			if connected := conn.GetState() == connectivity.Ready; connected != (node > 0) {
				t.Errorf("the client of node %d is connected: %v", node, connected)
			}
		}
		want("/servingz", 0, 1)
		want("/readyz", 0)
		c.Heal()
		time.Sleep(adapt)
		want("/servingz")
		want("/readyz")
	})
}

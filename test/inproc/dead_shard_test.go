package inproc

import (
	"context"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// wideShards is the number of shards of a wide cluster, and doomedShard the one that loses its majority. It also keeps the counts
// that belong to no instance.
const wideShards, doomedShard = 5, 1

// wide is a cluster of five nodes with three replicas, and with the specification walk.
type wide struct {
	*Cluster
	// victims are two of the nodes with doomedShard, and survivor is the third.
	victims  []int
	survivor int
	// healthy is a shard that keeps its majority without the victims, and outsider another node, which has no replica of it.
	healthy  uint32
	outsider int
	hook     receiver
}

// strictWalk is a specification that needs no learning.
func strictWalk() *typesv1.Specification {
	def := pingPong("walk")
	def.FirstModel = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
	return def
}

func withHTTP(cfg *server.Config) {
	cfg.HTTPListen = "127.0.0.1:0"
	cfg.Hooks.ListenHTTP = cfg.Hooks.Listen
}

func startWide(t *testing.T) *wide {
	w := &wide{}
	w.Cluster = Start(t, Options{Nodes: 5, Shards: wideShards, Configure: func(node int, cfg *server.Config) {
		w.hook.configure(node, cfg)
		withHTTP(cfg)
		cfg.RouteBudget = 0 // the default
	}})
	apply(t, w.Client(), strictWalk())
	holders := map[uint32][]int{}
	for _, s := range w.Status(0).GetShards() {
		for _, r := range s.GetReplicas() {
			holders[s.GetId()] = append(holders[s.GetId()], w.Node(r.GetNodeId()))
		}
	}
	for i, survivor := range holders[doomedShard] {
		victims := slices.Delete(slices.Clone(holders[doomedShard]), i, i+1)
		for shard, nodes := range holders {
			dies := slices.Contains(nodes, victims[0]) && slices.Contains(nodes, victims[1])
			for node := range 5 {
				if !dies && !slices.Contains(nodes, node) && !slices.Contains(victims, node) {
					w.victims, w.survivor, w.healthy, w.outsider = victims, survivor, shard, node
					return w
				}
			}
		}
	}
	t.Fatalf("no shard outlives shard %d: %v", doomedShard, holders)
	return nil
}

// killShard takes the majority of doomedShard, and waits for the elections of the other groups.
func (w *wide) killShard() {
	for _, node := range w.victims {
		w.Kill(node)
	}
	Eventually(w.t, "the shard to lose its leader", func() bool { return w.Status(w.outsider).GetShards()[doomedShard-1].GetLeader() == "" })
	w.Leader(w.outsider, 0)
	w.Leader(w.outsider, w.healthy)
}

// hop has a new instance take a forbidden step.
func hop(t *testing.T, cl *client.Client, id string) {
	t.Helper()
	mustInit(t, cl, "walk", id)
	step(t, cl, id, "hop", "right")
}

func listOf(t *testing.T, c *Cluster, node int) *spexv1.ListDeviationsResponse {
	t.Helper()
	list, err := spexv1.NewModelServiceClient(dialNode(t, c, node)).ListDeviations(testContext(t), &spexv1.ListDeviationsRequest{OnlyList: true})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func onlyDeviation(t *testing.T, c *Cluster, node int) *spexv1.DeviationInfo {
	t.Helper()
	list := listOf(t, c, node).GetList()
	if len(list) != 1 {
		t.Fatalf("the deviations are %v, want one", list)
	}
	return list[0]
}

// passes reports whether a node passes the health check with a path.
func passes(t *testing.T, c *Cluster, node int, path string) bool {
	t.Helper()
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return c.net.dial(ctx, address) }
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	resp, err := web.Get("http://" + c.Server(node).HTTPAddr() + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// The last node of a dead shard restarts, and so is not ready. It still serves, and notifies when it leads the catalog.
func TestARestartBesideADeadShard(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		w := startWide(t)
		w.killShard()
		w.MustStop(w.survivor)
		id := w.Launch(w.survivor).NodeID()
		time.Sleep(adapt)
		for node := range 5 {
			if w.Server(node) != nil && !passes(t, w.Cluster, node, "/servingz") {
				t.Errorf("a load balancer drops node %d", node)
			}
		}
		cl := w.Client(w.survivor)
		if _, err := cl.TransferLeadership(testContext(t), 0, id); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		hop(t, cl, inShard(t, wideShards, w.healthy, "w", 0))
		Eventually(t, "a notification", func() bool { return len(w.hook.received()) > 0 })
		if from := w.hook.received()[0].node; from != w.survivor || passes(t, w.Cluster, from, "/readyz") {
			t.Errorf("node %d has sent it, want node %d while it is not ready", from, w.survivor)
		}
	})
}

// What a dead shard had found before a mark does not bring the deviation back. What happens afterwards does.
func TestAMarkBesideADeadShard(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		w := startWide(t)
		cl := w.Client(w.outsider)
		hop(t, cl, inShard(t, wideShards, w.healthy, "w", 0))
		time.Sleep(time.Second)
		hop(t, cl, inShard(t, wideShards, doomedShard, "w", 0))
		time.Sleep(time.Second)
		w.killShard()
		mark := &spexv1.MarkDeviationsRequest{Ids: []string{onlyDeviation(t, w.Cluster, w.outsider).GetId()}, State: "fixed"}
		if _, err := cl.MarkDeviations(testContext(t), mark); err != nil {
			t.Fatal(err)
		}
		w.Launch(w.victims[0])
		w.AwaitReady(w.victims[0])
		if d := onlyDeviation(t, w.Cluster, w.outsider); d.GetState() != "fixed" || d.GetCount() != 2 {
			t.Errorf("with the shard back, the deviation is %s, with %d steps", d.GetState(), d.GetCount())
		}
		hop(t, cl, inShard(t, wideShards, doomedShard, "w", 1))
		if d := onlyDeviation(t, w.Cluster, w.outsider); d.GetState() != "back" {
			t.Errorf("after another step, the deviation is %s", d.GetState())
		}
	})
}

// The attempts of commands are shorter than the route budget.
func TestAShortAttemptHearsOfTheDeadShard(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		w := startWide(t)
		w.killShard()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		req := &spexv1.InitInstanceRequest{Spec: "walk", Id: inShard(t, wideShards, doomedShard, "w", 0)}
		_, err := spexv1.NewInstanceServiceClient(dialNode(t, w.Cluster, w.outsider)).InitInstance(ctx, req)
		if d := errorDetail(err); d.GetShard() != doomedShard || !d.GetNotApplied() || ctx.Err() != nil {
			t.Errorf("%v, with the detail %v", err, d)
		}
	})
}

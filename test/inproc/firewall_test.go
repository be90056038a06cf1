package inproc

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
)

// adapt is how long a cluster gets to adapt to a firewall.
const adapt = 30 * time.Second

// walled is a cluster with an instance in each shard, and with a firewall between its nodes.
type walled struct {
	*Cluster
	t   *testing.T
	ids []string
	// conns has a connection to each node, on which no call is repeated or sent elsewhere.
	conns []*grpc.ClientConn
	specs int
}

func startWalled(t *testing.T, opts Options) *walled {
	w := &walled{Cluster: Start(t, opts), t: t}
	cl := w.Client()
	apply(t, cl, pingPong("walled"))
	for shard := range uint32(opts.Shards) {
		id := inShard(t, opts.Shards, shard+1, "walled", 0)
		mustInit(t, cl, "walled", id)
		w.ids = append(w.ids, id)
	}
	for node := range w.dirs {
		w.conns = append(w.conns, dialNode(t, w.Cluster, node))
	}
	awaitSettled(t, w.Cluster, 0, "even leaders", func(*spexv1.GetStatusResponse) bool { return true })
	return w
}

// block makes the firewall refuse the connections of these links, or drop their packets. The other direction stays open.
func (w *walled) block(drop bool, links ...link) {
	set := map[link]bool{}
	for _, l := range links {
		set[l] = true
	}
	if drop {
		w.net.block(nil, set)
	} else {
		w.net.block(set, nil)
	}
}

// ready returns the result of a node's health check, and its explanation.
func (w *walled) ready(node int) (bool, string) {
	w.t.Helper()
	var trailer metadata.MD
	resp, err := healthpb.NewHealthClient(w.conns[node]).Check(testContext(w.t), &healthpb.HealthCheckRequest{}, grpc.Trailer(&trailer))
	if err != nil {
		w.t.Fatal(err)
	}
	return resp.GetStatus() == healthpb.HealthCheckResponse_SERVING, strings.Join(trailer.Get(transport.StateTrailer), "")
}

// pass lets time pass, in which all nodes but one must stay ready. With -1 all must.
func (w *walled) pass(d time.Duration, except int) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		for node := range w.conns {
			if ready, why := w.ready(node); !ready && node != except {
				w.t.Fatalf("node %d is not ready: %s", node, why)
			}
		}
	}
}

// mustServe checks that a node takes a step in each shard at the first attempt, and a new specification.
func (w *walled) mustServe(node int) {
	w.t.Helper()
	for _, id := range w.ids {
		req := &spexv1.TransitionRequest{Id: id, Action: "ping", ToState: "right", RequestId: requestID()}
		if _, err := spexv1.NewInstanceServiceClient(w.conns[node]).Transition(testContext(w.t), req); err != nil {
			w.t.Fatalf("a step of %s through node %d: %v", id, node, err)
		}
	}
	w.specs++
	apply(w.t, w.Client(node), pingPong(fmt.Sprintf("walled-%d", w.specs)))
}

// terms returns the sum of the terms of all groups, as a node sees them.
func (w *walled) terms(ask int) uint64 {
	st := w.Status(ask)
	sum := st.GetCatalog().GetTerm()
	for _, sh := range st.GetShards() {
		sum += sh.GetTerm()
	}
	return sum
}

// mustBeCalm checks that there is no election for a while.
func (w *walled) mustBeCalm(ask, except int) {
	w.t.Helper()
	before := w.terms(ask)
	w.pass(adapt/2, except)
	if after := w.terms(ask); after != before {
		w.t.Fatalf("%d new terms, although the firewall has not changed", after-before)
	}
}

func (w *walled) alarms(ask int) (all []string) {
	for _, n := range w.Status(ask).GetNodes() {
		all = append(all, n.GetAlarms()...)
	}
	return all
}

// open removes the firewall, and checks that nothing of it remains.
func (w *walled) open() {
	w.t.Helper()
	w.block(false)
	for node := range w.conns {
		Eventually(w.t, fmt.Sprintf("node %d to be ready", node), func() bool {
			ready, _ := w.ready(node)
			return ready
		})
	}
	Eventually(w.t, "the alarms to end", func() bool { return len(w.alarms(0)) == 0 })
	awaitAgreement(w.t, w.Cluster, 0)
}

// bothFirewalls runs a test with a firewall that refuses connections, and with one that drops their packets. If only is
// not empty, it names the one firewall to run.
func bothFirewalls(t *testing.T, only string, test func(t *testing.T, drop bool)) {
	t.Parallel()
	for name, drop := range map[string]bool{"refuse": false, "drop": true} {
		if only == "" || only == name {
			t.Run(name, func(t *testing.T) { inBubble(t, func(t *testing.T) { test(t, drop) }) })
		}
	}
}

// Raft has no reason to replace a leader that still connects to its followers.
func TestALeaderThatNobodyCanCallStepsDown(t *testing.T) {
	long.InGate(t)
	bothFirewalls(t, long.Pick("drop", ""), func(t *testing.T, drop bool) {
		w := startWalled(t, Options{Shards: 3})
		deaf := w.Leader(0, 0) // it leads a shard too
		a, b := (deaf+1)%3, (deaf+2)%3
		w.block(drop, link{a, deaf}, link{b, deaf})
		w.pass(adapt, deaf)
		w.mustServe(a)
		w.mustServe(b)
		if ready, why := w.ready(deaf); ready || !strings.Contains(why, "cannot call it") {
			t.Errorf("the node that nobody can call is ready: %t, and says %q", ready, why)
		}
		want := fmt.Sprintf("n%d runs and calls it, but cannot be called", deaf)
		if alarms := w.alarms(a); len(alarms) != 2 || !strings.Contains(alarms[0], want) {
			t.Errorf("the alarms are %q, want two with %q", alarms, want)
		}
		for _, n := range w.Status(a).GetNodes() {
			if n.GetCallsOut() != (n.GetId() == w.Server(deaf).NodeID()) {
				t.Errorf("the status says of %s that it only calls out: %t", n.GetName(), n.GetCallsOut())
			}
		}
		w.mustBeCalm(a, deaf)
		w.open()
	})
}

func TestANodeThatCannotCallGetsNoLeadership(t *testing.T) {
	long.InGate(t)
	bothFirewalls(t, long.Pick("refuse", ""), func(t *testing.T, drop bool) {
		w := startWalled(t, Options{Shards: 3})
		a := w.Leader(0, 0)
		mute, b := (a+1)%3, (a+2)%3
		w.block(drop, link{mute, a}, link{mute, b})
		w.pass(adapt, mute)
		if ready, why := w.ready(mute); ready || !strings.Contains(why, "it cannot call") {
			t.Errorf("the node that can call nobody is ready: %t, and says %q", ready, why)
		}
		before := w.terms(a)
		if _, err := w.Client(a).TransferLeadership(testContext(t), 1, w.Server(mute).NodeID()); err == nil || w.terms(a) != before {
			t.Errorf("a transfer by hand returned %v, and caused %d terms", err, w.terms(a)-before)
		}
		w.mustBeCalm(a, mute)
		w.mustServe(a)
		w.mustServe(b)
		w.open()
		awaitSettled(t, w.Cluster, a, "the node to lead again", func(st *spexv1.GetStatusResponse) bool {
			for _, sh := range st.GetShards() {
				if sh.GetLeader() == w.Server(mute).NodeID() {
					return true
				}
			}
			return false
		})
	})
}

func TestTwoNodesThatCannotTalkUseTheThird(t *testing.T) {
	long.InGate(t)
	bothFirewalls(t, long.Pick("drop", ""), func(t *testing.T, drop bool) {
		w := startWalled(t, Options{Shards: 3})
		a := w.Leader(0, 0)
		b, third := (a+1)%3, (a+2)%3
		w.block(drop, link{a, b}, link{b, a})
		w.pass(adapt, -1)
		for node := range 3 {
			w.mustServe(node)
		}
		awaitAgreement(t, w.Cluster, a) // Raft takes the relay too
		want := fmt.Sprintf("it reaches n%d only through n%d", b, third)
		if alarms := w.alarms(a); len(alarms) != 2 || !strings.Contains(strings.Join(alarms, "\n"), want) {
			t.Errorf("the alarms are %q, want two, and one with %q", alarms, want)
		}
		w.mustBeCalm(a, -1)
		w.open()
	})
}

func TestARelayWorksWithTLS(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		files, _ := newSecrets(t)
		c := Start(t, Options{Shards: 1, Configure: func(_ int, cfg *server.Config) { cfg.TLS = files.server(server.UpgradeDone) }})
		c.net.block(map[link]bool{{0, 1}: true, {1, 0}: true}, nil)
		time.Sleep(adapt / 2)
		for node := range 2 {
			st, err := c.ClientWith(files.client(), node).Status(testContext(t), false)
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range st.GetNodes() {
				if !n.GetReachable() {
					t.Errorf("node %d does not reach %s", node, n.GetName())
				}
			}
		}
	})
}

// A seed chooses a node, and which connections from and to it are blocked. The other nodes stay ready. In the end every node
// that is ready serves, the leaders stay, and no acknowledged step is lost.
func TestFirewalls(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for seed := range seed.Range(long.Pick(1, 6)) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T) { playFirewalls(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func playFirewalls(t *testing.T, rng *rand.Rand) {
	nodes := 3 + 2*rng.IntN(2)
	w := startWalled(t, Options{Nodes: nodes, Shards: 3})
	victim, drop := w.Leader(0, uint32(rng.IntN(4))), rng.IntN(2) == 0
	allIn, allOut := rng.IntN(3) == 0, rng.IntN(3) == 0
	var blocked []link
	for step := 1; step < nodes; step++ {
		other := (victim + step) % nodes
		if rng.IntN(2) == 0 || allIn {
			blocked = append(blocked, link{other, victim})
		}
		if rng.IntN(2) == 0 || allOut {
			blocked = append(blocked, link{victim, other})
		}
	}
	t.Logf("%d nodes; the firewall blocks %v, and drops packets: %t", nodes, blocked, drop)
	writers := newSteppers(t, w.Cluster)
	time.Sleep(time.Second)
	w.block(drop, blocked...)
	w.pass(adapt/2, victim)
	healthy := (victim + 1) % nodes
	writers.stop()
	w.pass(adapt, victim)
	for node := range nodes {
		// A node without any link cannot tell that the others run. It stays ready, and says that it has no leader.
		if ready, why := w.ready(node); node != victim || ready && why == "" {
			w.mustServe(node)
		}
	}
	w.mustBeCalm(healthy, victim)
	w.open()
	writers.stopAndCheck(t, victim)
}

// Losing nodes is no firewall: the nodes that are left stay ready, also the last one, and report no blocked connection.
func TestLostNodesCostNoReadiness(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		log := newRecorder()
		w := startWalled(t, Options{Shards: 1, Configure: log.configure})
		first := w.Leader(0, 0)
		w.Silence(first)
		w.pass(adapt/2, -1)
		w.Silence(w.Leader((first+1)%3, 0))
		w.pass(adapt/2, -1)
		if log.has("are blocked") || log.has("cannot call this node") {
			t.Errorf("the nodes blame a firewall:\n%s", strings.Join(log.level("WARN"), ""))
		}
	})
}

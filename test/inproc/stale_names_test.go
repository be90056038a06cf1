package inproc

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
)

// nodeNames is the DNS of three nodes that advertise names to their peers. An open connection stays where it is when a name changes.
type nodeNames struct {
	mu sync.Mutex // guards leadsTo
	// leadsTo has, for each node, the node at whose address its name points.
	leadsTo [3]int
}

var (
	peerNames  = []string{"n0.test:7500", "n1.test:7500", "n2.test:7500"}
	rightNames = [3]int{0, 1, 2}
)

func peerAddressOf(node int) string { return fmt.Sprintf("127.0.0.%d:7500", node+1) }

func (n *nodeNames) set(leadsTo [3]int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.leadsTo = leadsTo
}

func (n *nodeNames) resolve(name string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return peerAddressOf(n.leadsTo[slices.Index(peerNames, name)])
}

func (n *nodeNames) configure(node int, cfg *server.Config) {
	cfg.PeerListen = peerAddressOf(node)
	cfg.PeerAdvertise = peerNames[node]
	dial := cfg.Hooks.Dial
	cfg.Hooks.Dial = func(ctx context.Context, name string) (net.Conn, error) { return dial(ctx, n.resolve(name)) }
}

// All nodes restart, and for a while their names lead to other nodes. Once the names are right, the cluster is healthy again.
func TestNodesTradeAddressesUnderStaleNames(t *testing.T) {
	long.InGate(t)
	for name, c := range map[string]struct {
		stale [3]int
		tls   bool
	}{
		"all nodes trade":               {stale: [3]int{1, 2, 0}},
		"all nodes trade, with TLS":     {stale: [3]int{1, 2, 0}, tls: true},
		"one name leads to a neighbour": {stale: [3]int{1, 1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "all nodes trade" {
				long.Only(t)
			}
			inBubble(t, func(t *testing.T) { testStaleNames(t, c.stale, c.tls) })
		})
	}
}

func testStaleNames(t *testing.T, stale [3]int, tls bool) {
	names := &nodeNames{leadsTo: rightNames}
	files, _ := newSecrets(t)
	c := Start(t, Options{Shards: 1, Configure: func(node int, cfg *server.Config) {
		names.configure(node, cfg)
		if tls {
			cfg.TLS = files.server(server.UpgradeClients)
		}
	}})
	apply(t, c.Client(), pingPong("ping"))

	for node := range stale {
		c.MustStop(node)
	}
	names.set(stale)
	for node := range stale {
		c.Launch(node)
	}
	time.Sleep(15 * time.Second)
	names.set(rightNames)
	time.Sleep(15 * time.Second)

	for node := range stale {
		c.AwaitReady(node)
		mustInit(t, c.Client(node), "ping", fmt.Sprint("after-", node))
	}
	for _, n := range c.Status(0).GetNodes() {
		if !n.GetReachable() || len(n.GetAlarms()) > 0 {
			t.Errorf("node %s: reachable %t, alarms %q", n.GetName(), n.GetReachable(), n.GetAlarms())
		}
	}
}

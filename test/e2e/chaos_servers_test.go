//go:build e2e && linux

package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill/drillkit"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// arena is a cluster on its own network, in which every kind of fault can be caused. It has TLS and tokens.
type arena struct {
	*servers
	net   *network
	hosts map[*node]*host
	// expect is the number of servers that form the cluster.
	expect int
	admin  *client.Client
	// servesHTTP makes the nodes listen on httpPort.
	servesHTTP bool
	// revoked is nil until admitCallers has run.
	revoked *drillkit.RevokedCaller
}

// newArena starts n nodes that form a cluster, and waits until all serve.
func newArena(t *testing.T, n int, extra ...string) *arena {
	t.Helper()
	a := prepareArena(t, n, extra...)
	a.form()
	return a
}

// form starts the prepared nodes, and waits until all serve.
func (a *arena) form() {
	a.t.Helper()
	for _, nd := range a.nodes {
		a.address(nd)
		a.start(nd)
	}
	for _, nd := range a.nodes {
		a.awaitReady(nd, 60*time.Second)
	}
	a.admitCallers()
}

// prepareArena prepares n nodes that will form a cluster.
func prepareArena(t *testing.T, n int, extra ...string) *arena {
	t.Helper()
	dir, err := os.MkdirTemp("", "spex-chaos-")
	if err != nil {
		t.Fatal(err)
	}
	net, err := newNetwork()
	if err != nil {
		t.Fatal(err)
	}
	a := &arena{servers: &servers{t: t, dir: dir, extra: extra}, net: net, hosts: map[*node]*host{}, expect: n}
	t.Cleanup(func() {
		a.nodes = slices.Collect(maps.Keys(a.hosts)) // including nodes that have left the cluster
		a.cleanup()
		if err := net.close(); err != nil {
			t.Error(err)
		}
	})
	a.secure()
	for range n {
		a.addNode()
	}
	return a
}

// addNode prepares one more node, on its own host.
func (a *arena) addNode() *node {
	a.t.Helper()
	h, err := a.net.add()
	if err != nil {
		a.t.Fatal(err)
	}
	name := fmt.Sprintf("n%d", len(a.net.hosts))
	nd := &node{name: name, dir: filepath.Join(a.dir, name)}
	a.hosts[nd] = h
	a.nodes = append(a.nodes, nd)
	a.address(nd)
	return nd
}

// join returns the gossip addresses that a starting node gets. They are the current ones, as a DNS
// name would give them.
func (a *arena) join() string {
	var addrs []string
	for _, nd := range a.nodes {
		addrs = append(addrs, a.hosts[nd].at(a.hosts[nd].gossip))
	}
	return strings.Join(addrs, ",")
}

// address sets the arguments of a node for the current address of its host.
func (a *arena) address(nd *node) {
	nd.args = append(append([]string{"server", "--name", nd.name, "--data-dir", nd.dir}, a.hosts[nd].settle(nd)...),
		"--expect", fmt.Sprint(a.expect), "--join", a.join(),
		// The free space on this machine must not affect the tests.
		"--space-low", "0", "--space-stop", "0")
	if !slices.Contains(a.extra, "--instance-cache") {
		// Far less than the instances of any test take, so that all faults meet checkpoints and reads from disk.
		nd.args = append(nd.args, "--instance-cache", "512KiB")
	}
	nd.args = append(nd.args, a.secrets.Flags()...)
	if a.servesHTTP {
		nd.args = append(nd.args, "--http-listen", a.hosts[nd].at(httpPort))
	}
	nd.args = append(nd.args, a.extra...)
	a.sendRevoked(nd)
}

// connect returns a client that soon tries another node if one does not answer.
func (s *servers) connect(nodes ...*node) *client.Client {
	s.t.Helper()
	return s.connectAs(s.token, nodes...)
}

// connectAs is connect with another token.
func (s *servers) connectAs(token string, nodes ...*node) *client.Client {
	s.t.Helper()
	return s.connectWith(token, 500*time.Millisecond, nodes...)
}

// connectWith is connectAs with another timeout for each attempt.
func (s *servers) connectWith(token string, attempt time.Duration, nodes ...*node) *client.Client {
	s.t.Helper()
	var addrs []string
	for _, nd := range nodes {
		addrs = append(addrs, nd.client)
	}
	c, err := client.Dial(context.Background(), s.identifiedAs(token, client.Options{
		Addresses: addrs, AttemptTimeout: attempt, BackoffBase: 10 * time.Millisecond, BackoffMax: 100 * time.Millisecond,
	}))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// clusterStatus returns the status of the cluster, from any node that answers.
func (a *arena) clusterStatus() *spexv1.GetStatusResponse {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	st, err := a.admin.Status(ctx, false)
	if err != nil {
		a.t.Fatalf("no node returned the status: %v", err)
	}
	return st
}

// leading returns all nodes, sorted by the number of shards that they lead, highest first.
func (a *arena) leading() []*node {
	count := map[*node]int{}
	for _, sh := range a.clusterStatus().GetShards() {
		if id := sh.GetLeader(); id != "" {
			count[a.byID(id)]++
		}
	}
	order := make([]*node, 0, len(a.nodes))
	for len(order) < len(a.nodes) {
		var best *node
		for _, nd := range a.nodes {
			if !contains(order, nd) && (best == nil || count[nd] > count[best]) {
				best = nd
			}
		}
		order = append(order, best)
	}
	return order
}

func contains(list []*node, nd *node) bool {
	for _, other := range list {
		if other == nd {
			return true
		}
	}
	return false
}

// without returns the nodes that are not in the list.
func (a *arena) without(list ...*node) []*node {
	var rest []*node
	for _, nd := range a.nodes {
		if !contains(list, nd) {
			rest = append(rest, nd)
		}
	}
	return rest
}

// at returns the hosts of nodes.
func (a *arena) at(nodes ...*node) []*host {
	var hosts []*host
	for _, nd := range nodes {
		hosts = append(hosts, a.hosts[nd])
	}
	return hosts
}

// cut replaces all cuts of the network.
func (a *arena) cut(cuts ...cut) {
	a.t.Helper()
	if err := a.net.setCuts(cuts...); err != nil {
		a.t.Fatal(err)
	}
}

func (a *arena) signal(nd *node, sig syscall.Signal) {
	a.t.Helper()
	if err := nd.Signal(sig); err != nil {
		a.t.Fatalf("%s to %s: %v", sig, nd.name, err)
	}
}

// revive starts every node that does not run, and waits until these nodes serve.
func (a *arena) revive() {
	a.t.Helper()
	var started []*node
	for _, nd := range a.nodes {
		if !nd.Running() {
			a.address(nd)
			a.start(nd)
			started = append(started, nd)
		}
	}
	for _, nd := range started {
		a.awaitReady(nd, 90*time.Second)
	}
}

// checkAlive checks that no process has ended unexpectedly.
func (a *arena) checkAlive() {
	a.t.Helper()
	for _, nd := range a.nodes {
		if !nd.Running() {
			a.t.Fatalf("%s ended unexpectedly: %v", nd.name, nd.Err())
		}
	}
}

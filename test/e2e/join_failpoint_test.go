//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// joinWindows are the failpoints at which a node dies while another node joins, in the order in
// which a join reaches them.
var joinWindows = []struct {
	name string
	// joiner is set if the joining node reaches the failpoint. Otherwise the leader of the catalog
	// does.
	joiner bool
	// short is set for the selection that runs with -short.
	short bool
}{
	{name: "cluster/join-before-asked", joiner: true},
	{name: "cluster/join-admitted"},
	{name: "cluster/join-listed", short: true},
	{name: "cluster/before-cluster-id", joiner: true},
	{name: "cluster/join-bound", joiner: true},
	{name: "cluster/before-registered", joiner: true},
}

// TestFailpointJoining kills the joining node, or the leader of the catalog that admits it, at each
// step of a join, while clients write. After a restart, or through the next leader, the node
// becomes a member exactly once, with the same id, and no acknowledged step is lost (H7). If the
// leader dies, another round also kills the joining node, so that the node must continue a join
// that is half done.
func TestFailpointJoining(t *testing.T) {
	t.Parallel()
	n := roundsOr(t, 1)
	for _, w := range joinWindows {
		t.Run(w.name, func(t *testing.T) {
			t.Parallel()
			if !w.short {
				skipIfShort(t)
			}
			for round := range n {
				joinRound(t, w.name, round, w.joiner, w.joiner)
			}
		})
		if !w.joiner {
			t.Run(w.name+" (both)", func(t *testing.T) {
				t.Parallel()
				skipIfShort(t)
				for round := range n {
					joinRound(t, w.name, round, false, true)
				}
			})
		}
	}
}

// joinRound runs one round. armed is set if the joining node reaches the failpoint, and dies if the
// joining node dies. If it does not die, it must become a member before the leader returns.
func joinRound(t *testing.T, window string, round int, armed, dies bool) {
	m := &moving{servers: startServers(t, 3, "--shards", "3", "--stabilise", "500ms"), window: window, replicas: 9}
	applyText(t, m.servers, walkSpec(0))
	load := startWalkers(m.dial(), 6, runSeed+uint64(round))
	defer load.stop()
	load.await(t, 200, 30*time.Second)
	m.spex(sealWalk...)
	v := m.nodes[round%len(m.nodes)]
	joins := m.grow(t)
	if armed {
		v = joins
		m.arm(t, v)
	} else {
		m.armPaused(t, v)
		m.handTo(t, v, 0)
		m.spex("cluster", "resume")
	}
	m.start(joins)
	m.awaitDeath(t, v)
	id := identity(t, joins).NodeID
	if dies && !armed {
		m.kill(joins)
	}
	t.Logf("%s joins", id)
	load.await(t, 200, 60*time.Second) // the other nodes continue to serve
	switch {
	case armed:
		m.restartPlain(t, v)
	case dies:
		m.start(joins)
		fallthrough
	default:
		m.awaitReady(joins, 60*time.Second)
		m.checkJoined(t, joins, id)
		m.restartPlain(t, v)
	}
	m.awaitDone(t, "the join", func() string { return m.unfinished(t, 4) })
	m.checkJoined(t, joins, id)
	load.await(t, 200, 60*time.Second)
	load.end(t)
	load.check(t)
	m.awaitAgreement(30 * time.Second)
	if !t.Failed() {
		m.cleanup()
	}
}

// checkJoined checks that the node is listed once, with its id, has one replica of the catalog, and
// has stored the id of the cluster.
func (m *moving) checkJoined(t *testing.T, joins *node, id string) {
	t.Helper()
	st := m.status()
	seen := map[string]int{}
	for _, nd := range st.Nodes {
		seen[nd.ID]++
		seen[nd.Name]++
	}
	if seen[id] != 1 || seen[joins.name] != 1 || len(st.Nodes) != len(m.nodes) {
		t.Errorf("%s is not listed once: %+v", id, st.Nodes)
	}
	for _, r := range st.Catalog.Replicas {
		seen[r.NodeID]++
	}
	if seen[id] != 2 || len(st.Catalog.Replicas) != len(m.nodes) {
		t.Errorf("%s does not have the catalog once: %+v", id, st.Catalog)
	}
	want := identity(t, m.nodes[0]).ClusterID
	if now := identity(t, joins); now.NodeID != id || now.ClusterID != want {
		t.Errorf("%s joined the cluster %s and is now %+v", id, want, now)
	}
}

// nodeRecord is the identity of a node in its data directory.
type nodeRecord struct {
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id"`
}

func identity(t *testing.T, nd *node) nodeRecord {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(nd.dir, "node.json"))
	if err != nil {
		t.Fatal(err)
	}
	return decode[nodeRecord](t, string(text))
}

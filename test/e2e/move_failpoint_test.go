//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/testkit/longlived"
)

// moveWindows are the failpoints at which nodes die while replicas move, first because a node
// joins, and then because one is decommissioned. The test cannot know which nodes reach a
// failpoint. So all nodes have it, and each one that reaches it dies.
var moveWindows = []struct {
	name string
	// short is set for the selection that runs with -short.
	short bool
}{
	{name: "cluster/replica-placed"},
	{name: "cluster/replica-added"},
	{name: "cluster/replica-promoted", short: true},
	{name: "cluster/replica-removed"},
	{name: "cluster/replica-before-unplace"},
	{name: "cluster/replica-before-delete"},
	{name: "cluster/replica-closed"},
	{name: "store/group-removing"},
}

// moving is a cluster whose nodes die at a failpoint while replicas move.
type moving struct {
	*servers
	window string
	// replicas is the number of replicas of all shards when nothing is left to move.
	replicas int
	deaths   int
}

// TestFailpointMoving kills nodes at each step of the move of a replica, during a join and a
// decommissioning, while clients write. The next leader finishes what was begun, and no
// acknowledged step is lost (H7, H12).
func TestFailpointMoving(t *testing.T) {
	t.Parallel()
	for _, w := range moveWindows {
		t.Run(w.name, func(t *testing.T) {
			t.Parallel()
			if !w.short {
				skipIfShort(t)
			}
			m := &moving{servers: newServers(t, 3, "--shards", "3", "--stabilise", "500ms"), window: w.name, replicas: 9}
			m.arm(t, m.nodes...)
			for _, nd := range m.nodes {
				m.start(nd)
			}
			for _, nd := range m.nodes {
				m.awaitReady(nd, 60*time.Second)
			}
			applyText(t, m.servers, walkSpec(0))
			diaries := startDiaries(t, m.dial())
			load := startWalkers(m.dial(), 6, runSeed)
			defer load.stop()

			// Seal early, because on a fast machine the model would soon know every transition.
			load.await(t, 200, 30*time.Second)
			m.spexUntil(t, sealWalk...)
			joins := m.grow(t)
			m.arm(t, joins)
			m.start(joins)
			m.awaitSettled(t, "the join", 4)
			load.await(t, 200, 30*time.Second)

			m.deaths = 0
			inPieces := 0
			for _, nd := range m.nodes { // restarted, because a process counts the hits of its failpoint
				m.arm(t, nd)
				if nd.Running() {
					m.terminate(nd, 20*time.Second)
				}
				inPieces += diaries.InPieces(t, nd.dir)
				m.start(nd)
				m.awaitReady(nd, 60*time.Second)
			}
			if inPieces < longlived.Count {
				t.Errorf("before the decommissioning, only %d replicas of long instances have pieces", inPieces)
			}
			m.spexUntil(t, "cluster", "decommission", "n2")
			m.awaitSettled(t, "the decommissioning", 3)
			load.await(t, 400, 60*time.Second)
			load.end(t)
			load.check(t)
			diaries.end()
			diaries.Check(t, load.c)
			// A node may still reach the failpoint: n2 leaves the catalog's group only after the status has ceased to list it.
			m.tendUntilAgreement(30*time.Second, func() { m.reviveDead(t) })
			if !t.Failed() {
				m.cleanup()
			}
		})
	}
}

// grow prepares a node that will join the cluster.
func (s *servers) grow(t *testing.T) *node {
	t.Helper()
	ports := freePorts(t, 3)
	name := fmt.Sprintf("n%d", len(s.nodes)+1)
	nd := &node{name: name, dir: filepath.Join(s.dir, name), client: ports[0], peer: ports[1], gossip: ports[2]}
	var join []string
	for _, other := range s.nodes {
		join = append(join, other.gossip)
	}
	nd.args = append([]string{
		"server", "--name", name, "--data-dir", nd.dir, "--listen", nd.client, "--peer-listen", nd.peer, "--gossip", nd.gossip, "--join", strings.Join(join, ","),
	}, s.extra...)
	s.nodes = append(s.nodes, nd)
	return nd
}

func (m *moving) markers(nd *node) string { return filepath.Join(m.dir, "markers-"+nd.name) }

// arm gives the nodes the failpoint for their next start.
func (m *moving) arm(t *testing.T, nodes ...*node) {
	t.Helper()
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	for _, nd := range nodes {
		if err := os.RemoveAll(m.markers(nd)); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(m.markers(nd), 0o755); err != nil {
			t.Fatal(err)
		}
		nd.binary, nd.env = path, []string{failpoint.EnvPoints + "=" + m.window + "=kill@1", failpoint.EnvDir + "=" + m.markers(nd)}
	}
}

// reviveDead starts the nodes that died at the failpoint, without failpoints. Only the
// decommissioned node may have ended for another reason: its removal from the cluster.
func (m *moving) reviveDead(t *testing.T) {
	t.Helper()
	for _, nd := range m.nodes {
		if nd.Running() {
			continue
		}
		v := &victim{node: nd, window: window{name: m.window, action: "kill"}, markers: m.markers(nd)}
		text, _ := os.ReadFile(filepath.Join(v.markers, failpoint.MarkerFile(m.window)))
		if hit := nd.binary != "" && len(text) > 0; !hit && nd.name == "n2" {
			m.checkRemoved(nd)
			continue
		}
		t.Logf("%s died at %s", nd.name, m.window)
		m.deaths++
		v.checkDeath(t)
		nd.binary, nd.env = "", nil
		m.start(nd)
	}
}

// awaitSettled waits until this many nodes are listed, nothing is left to move, all nodes run, and
// at least one node has died at the failpoint.
func (m *moving) awaitSettled(t *testing.T, what string, nodes int) {
	t.Helper()
	deadline := time.Now().Add(3 * time.Minute)
	for {
		m.reviveDead(t)
		left := m.unfinished(t, nodes)
		if left == "" && m.deaths > 0 {
			return
		}
		if left == "" { // keep waiting: a node deletes a lost replica only after the move
			left = "no node reached the failpoint " + m.window
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s is not done after 3 minutes: %s", what, left)
		}
		wait(200 * time.Millisecond)
	}
}

// unfinished describes what is left to do, or returns "".
func (m *moving) unfinished(t *testing.T, nodes int) string {
	t.Helper()
	r := m.startSpex("cluster", "status", "-o", "json").wait()
	if r.code != 0 {
		return r.stderr
	}
	st := decode[status](t, r.stdout)
	if len(st.Nodes) != nodes {
		return fmt.Sprintf("%d nodes are listed", len(st.Nodes))
	}
	held := 0
	for _, sh := range st.Shards {
		for _, rep := range sh.Replicas {
			if rep.State != "leader" && rep.State != "follower" {
				return fmt.Sprintf("shard %d: %+v", sh.ID, sh)
			}
			held++
		}
	}
	if held != m.replicas {
		return fmt.Sprintf("there are %d replicas", held)
	}
	r = m.startSpex("cluster", "plan", "-o", "json").wait()
	if r.code != 0 {
		return r.stderr
	}
	p := decode[struct {
		Steps   []any `json:"steps"`
		Running []any `json:"running"`
	}](t, r.stdout)
	if len(p.Steps)+len(p.Running) > 0 {
		return r.stdout
	}
	return ""
}

// spexUntil repeats a client command until it succeeds, since nodes may die meanwhile.
func (m *moving) spexUntil(t *testing.T, args ...string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; wait(200 * time.Millisecond) {
		r := m.startSpex(args...).wait()
		if r.code == 0 {
			return
		}
		m.reviveDead(t)
		if time.Now().After(deadline) {
			t.Fatalf("spex %s: exit status %d: %s", strings.Join(args, " "), r.code, r.stderr)
		}
	}
}

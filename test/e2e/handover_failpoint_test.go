//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// role is the role of the node that dies during a transfer of leadership.
type role int

const (
	// itDecides: the node leads the catalog, and no group whose leadership moves.
	itDecides role = iota + 1
	// itLeads: the node must hand over leaderships.
	itLeads
	// itInherits: the node must receive a leadership.
	itInherits
)

// handOverWindows are the failpoints at which a node dies during a transfer of leadership, in the
// order in which a transfer reaches them.
var handOverWindows = []struct {
	name string
	role role
	// short is set for the selection that runs with -short.
	short bool
}{
	{name: "cluster/leadership-before-move", role: itDecides},
	{name: "cluster/transfer-received", role: itLeads},
	{name: "shard/transfer-asked", role: itLeads},
	{name: "transport/timeout-now-arriving", role: itInherits},
	{name: "cluster/transfer-done", role: itLeads},
	{name: "cluster/leadership-moved", role: itDecides, short: true},
}

// TestFailpointHandOver kills a node at each step of a transfer of leadership, while clients write.
// A drained node or a command causes the transfer. The other nodes finish a drain, a client can
// repeat a transfer, and no acknowledged step is lost (H7).
func TestFailpointHandOver(t *testing.T) {
	t.Parallel()
	n := roundsOr(t, 1)
	for _, w := range handOverWindows {
		t.Run(w.name+" (drain)", func(t *testing.T) {
			t.Parallel()
			if !w.short {
				skipIfShort(t)
			}
			for round := range n {
				handOver(t, w.name, round, func(m *moving, v *node) { m.drain(t, v, w.role) })
			}
		})
		if w.role == itDecides {
			continue // the leader of the group handles this command, and not the leader of the catalog
		}
		t.Run(w.name+" (transfer)", func(t *testing.T) {
			t.Parallel()
			skipIfShort(t)
			for round := range n {
				handOver(t, w.name, round, func(m *moving, v *node) { m.transfer(t, v, w.role) })
			}
		})
	}
}

// handOver runs one round. how makes the node reach the window and die.
func handOver(t *testing.T, window string, round int, how func(*moving, *node)) {
	m := &moving{servers: startServers(t, 3, "--shards", "6"), window: window, replicas: 18}
	applyText(t, m.servers, walkSpec(0))
	load := startWalkers(m.dial(), 6, runSeed+uint64(round))
	defer load.stop()
	load.await(t, 200, 30*time.Second)
	m.spex(sealWalk...)
	v := m.nodes[round%len(m.nodes)]
	m.armPaused(t, v)
	how(m, v)
	load.await(t, 400, 60*time.Second)
	load.end(t)
	load.check(t)
	m.checkOneCluster(t)
	m.awaitAgreement(30 * time.Second)
	if !t.Failed() {
		m.cleanup()
	}
}

// armPaused restarts a node with the failpoint. It pauses the placement first. Otherwise the
// planner would balance the leaders, and the node would reach the window too early.
func (m *moving) armPaused(t *testing.T, v *node) {
	t.Helper()
	m.spex("cluster", "pause")
	m.terminate(v, 20*time.Second)
	m.arm(t, v)
	m.start(v)
	m.awaitReady(v, 60*time.Second)
}

// drain drains a node. The catalog stores the new state before any leadership moves, so the command
// is not repeated. If another node dies, the drain finishes without that node.
func (m *moving) drain(t *testing.T, v *node, as role) {
	nd := m.busiest() // not v, which leads nothing after its restart
	switch as {
	case itDecides:
		m.handTo(t, v, 0)
	case itLeads:
		led := m.groupsLedBy(t, nd)
		nd = v
		m.handTo(t, v, led[len(led)-2:]...)
	}
	before := m.groupsLedBy(t, nd)
	if len(before) < 2 {
		t.Fatalf("%s leads only %v, want at least two groups to move", nd.name, before)
	}
	m.spex("cluster", "drain", nd.name)
	m.spex("cluster", "resume")
	m.awaitDeath(t, v)
	m.awaitDone(t, "the drain", func() string {
		if now := m.groupsLedBy(t, nd); len(now) > 0 {
			return fmt.Sprintf("%s leads %v, at first %v", nd.name, now, before)
		}
		return ""
	})
	m.restartPlain(t, v)
	m.awaitDone(t, "the end of the drain", func() string { return m.unfinished(t, 3) })
	if now := m.groupsLedBy(t, nd); len(now) > 0 {
		t.Errorf("%s drains and leads %v", nd.name, now)
	}
	m.spex("cluster", "activate", nd.name)
	m.awaitDone(t, "the balancing after the drain", func() string { return m.unfinished(t, 3) })
	if now := m.groupsLedBy(t, nd); len(now) == 0 {
		t.Errorf("%s is active again and leads nothing", nd.name)
	}
}

// transfer moves the leadership of a shard. The result of the first command does not matter, since
// a node dies. The command can be repeated when the node has returned.
func (m *moving) transfer(t *testing.T, v *node, as role) {
	from := m.busiest()
	led := m.groupsLedBy(t, from)
	shard, to := led[len(led)-1], v
	if as == itLeads {
		m.handTo(t, v, shard)
		to = from
	}
	first := m.startSpex("cluster", "transfer", fmt.Sprint(shard), to.name).wait()
	m.awaitDeath(t, v)
	t.Logf("transfer of %d to %s: exit status %d: %s", shard, to.name, first.code, strings.TrimSpace(first.stdout+first.stderr))
	m.awaitDone(t, "the shard has a leader", func() string {
		for _, nd := range m.nodes {
			if nd != v && slices.Contains(m.groupsLedBy(t, nd), shard) {
				return ""
			}
		}
		return "no node leads it"
	})
	m.restartPlain(t, v)
	m.handTo(t, to, shard)
	m.spex("cluster", "resume")
	m.awaitDone(t, "the balancing after the transfer", func() string { return m.unfinished(t, 3) })
}

// handTo transfers the leadership of groups to a node.
func (m *moving) handTo(t *testing.T, nd *node, groups ...int) {
	t.Helper()
	for _, id := range groups {
		name := fmt.Sprint(id)
		if id == 0 {
			name = "catalog"
		}
		m.awaitDone(t, fmt.Sprintf("%s is given %s", nd.name, name), func() string {
			if r := m.startSpex("cluster", "transfer", name, nd.name).wait(); r.code != 0 {
				return r.stderr
			}
			return ""
		})
	}
	m.awaitDone(t, nd.name+" is given leaderships", func() string {
		led := m.groupsLedBy(t, nd)
		for _, id := range groups {
			if !slices.Contains(led, id) {
				return fmt.Sprintf("it leads %v, want %v", led, groups)
			}
		}
		return ""
	})
}

// groupsLedBy returns the groups that a node leads. 0 is the catalog.
func (m *moving) groupsLedBy(t *testing.T, nd *node) (groups []int) {
	t.Helper()
	st := m.status()
	for _, g := range append([]shardStatus{st.Catalog}, st.Shards...) {
		if g.Leader != "" && m.byID(g.Leader) == nd {
			groups = append(groups, g.ID)
		}
	}
	return groups
}

// awaitDeath waits until the node has died in the window.
func (m *moving) awaitDeath(t *testing.T, v *node) {
	t.Helper()
	select {
	case <-v.Done():
	case <-time.After(60 * time.Second):
		t.Fatalf("%s has not reached the failpoint %s", v.name, m.window)
	}
	dead := &victim{node: v, window: window{name: m.window, action: "kill"}, markers: m.markers(v)}
	dead.checkDeath(t)
	t.Logf("%s died at %s", v.name, m.window)
}

// restartPlain starts the dead node without failpoints, and waits until it is ready.
func (m *moving) restartPlain(t *testing.T, v *node) {
	t.Helper()
	v.binary, v.env = "", nil
	m.start(v)
	m.awaitReady(v, 60*time.Second)
}

// awaitDone waits until "left" returns "", which means that nothing is left to do.
func (m *moving) awaitDone(t *testing.T, what string, left func() string) {
	t.Helper()
	for deadline := time.Now().Add(60 * time.Second); ; wait(100 * time.Millisecond) {
		why := left()
		if why == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: not done after 60 s: %s", what, why)
		}
	}
}

//go:build e2e && linux

package e2e

import (
	"math/rand/v2"
	"syscall"
	"time"
)

// fault is a kind of fault. The seed determines its times. A fault chooses its nodes by their role,
// such as the node that leads most shards, because a test cannot control which node leads.
type fault struct {
	name string
	// what describes the fault in the table of a record.
	what string
	// least is the number of nodes that the fault needs, and copies the number of replicas of each
	// shard.
	least, copies int
	// inject causes the fault, and returns a function that ends it. hold is how long the fault will
	// last.
	inject func(r *round, hold time.Duration) (heal func())
	// min and max are the limits of that time.
	min, max time.Duration
	// frozen is set for a fault of a minority: the other nodes must continue to serve, however long it
	// lasts.
	frozen bool
	// moves is set for a fault that probably changes leaders.
	moves bool
	// delay is set if the network must be able to delay packets.
	delay bool
	// quorumless is set if no shard accepts writes during the fault.
	quorumless bool
	// everywhere is set if that is true only when each shard has a replica on every node.
	everywhere bool
}

const second = time.Second

var faults = []fault{
	{name: "kill-leader", what: "SIGKILL of the node that leads most shards", inject: killLeader, min: second, max: 3 * second, frozen: true, moves: true},
	{name: "kill-one", what: "SIGKILL of any node", inject: killOne, min: second / 2, max: 2 * second},
	{name: "kill-minority", what: "SIGKILL of two nodes of five, five replicas", copies: 5, inject: killMinority, min: second, max: 3 * second, frozen: true, moves: true},
	{name: "kill-majority", what: "SIGKILL of a majority", inject: killMajority, min: second / 2, max: second, quorumless: true, everywhere: true},
	{name: "kill-all", what: "SIGKILL of all nodes at once", inject: killAll, min: 0, max: second / 2, quorumless: true},
	{name: "restart-loop", what: "one node killed and started again five times", inject: restartLoop, max: second / 2},
	{name: "stop-leader", what: "SIGTERM of the node that leads most shards", inject: stopLeader, min: second, max: 2 * second, moves: true},
	{name: "pause-leader", what: "SIGSTOP of the node that leads most shards, then SIGCONT", inject: pauseLeader, min: 2 * second, max: 5 * second, frozen: true, moves: true},
	{name: "pause-all", what: "SIGSTOP of all nodes one after the other, then SIGCONT", inject: pauseAll, min: second, max: 3 * second, quorumless: true},
	{name: "isolate-leader", what: "the node that leads most shards is cut off from the others", inject: isolateLeader, min: 2 * second, max: 5 * second, frozen: true, moves: true},
	{name: "split", what: "a minority is cut off from the majority", inject: split, min: 2 * second, max: 4 * second, frozen: true, moves: true},
	{name: "deaf-leader", what: "the leading node hears no other node, they hear it", inject: deafLeader, min: 2 * second, max: 5 * second, frozen: true, moves: true},
	{name: "mute-leader", what: "no other node hears the leading one, it hears them", inject: muteLeader, min: 2 * second, max: 5 * second, frozen: true, moves: true},
	{name: "firewall-in", what: "no node can connect to the leading one, which can connect to them", inject: firewallIn, min: 2 * second, max: 5 * second, frozen: true},
	{name: "firewall-out", what: "the leading node can connect to no other, they can connect to it", inject: firewallOut, min: 2 * second, max: 5 * second, frozen: true, moves: true},
	{name: "firewall-pair", what: "the leading node and one other cannot connect to each other", inject: firewallPair, min: 4 * second, max: 7 * second, frozen: true},
	{name: "bridge", what: "two halves see each other only over one node between them", inject: bridge, min: 2 * second, max: 4 * second},
	{name: "ring", what: "every node sees only its two neighbours", least: 5, inject: ringOnly, min: 2 * second, max: 4 * second},
	{name: "flap", what: "the leading node is cut off and back five times", inject: flap, max: second / 2},
	{name: "udp-loss", what: "no UDP between the nodes: gossip fails, Raft does not", inject: udpLoss, min: 2 * second, max: 5 * second},
	{name: "tcp-loss", what: "no TCP to and from the leading node: Raft fails, gossip does not", inject: tcpLoss, min: 2 * second, max: 5 * second, frozen: true, moves: true},
	{name: "packet-loss", what: "one of five packets between the nodes is lost", inject: packetLoss, min: 2 * second, max: 4 * second},
	{name: "slow-leader", what: "what the leading node sends takes 50 to 150 ms", inject: slowLeader, min: 2 * second, max: 4 * second, delay: true},
	{name: "kill-in-split", what: "a node cut off and another killed, so that nobody has a majority", inject: killInSplit, min: second, max: 2 * second, quorumless: true, everywhere: true},
	{name: "new-address", what: "a node comes back with another address", inject: newAddress, min: second / 2, max: second},
	{name: "kill-in-seal", what: "SIGKILL of the leading node while a model is being sealed", inject: killInSeal, min: second / 2, max: second, moves: true},
	{name: "kill-in-drain", what: "SIGKILL of a node while the leading one is drained", inject: killInDrain, min: second / 2, max: 2 * second, moves: true},
	{name: "kill-in-transfer", what: "SIGKILL of the leading node while it hands all its shards over", inject: killInTransfer, min: second / 2, max: second, moves: true},
	{name: "other-name", what: "a node of another cluster name tries to join", inject: otherName, min: 2 * second, max: 3 * second},
	{name: "other-cluster", what: "a node of another cluster of the same name tries to join", inject: otherCluster, min: second, max: 2 * second},
}

// able reports whether a cluster with this many nodes and replicas can have the fault.
func (f *fault) able(nodes, copies int) bool {
	return f.least <= nodes && f.copies <= copies && (copies == nodes || !f.everywhere) && (canDelay() || !f.delay)
}

func faultNamed(name string) (fault, bool) {
	for _, f := range faults {
		if f.name == name {
			return f, true
		}
	}
	return fault{}, false
}

func faultNames() []string {
	var names []string
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}

// pick draws n different nodes at random.
func (r *round) pick(n int) []*node {
	var list []*node
	for _, i := range r.rng.Perm(len(r.a.nodes))[:n] {
		list = append(list, r.a.nodes[i])
	}
	return list
}

// minority returns how many nodes may fail while every shard keeps its majority.
func (r *round) minority() int { return (r.copies - 1) / 2 }

func (r *round) leader() *node { return r.a.leading()[0] }

// killNodes kills nodes at nearly the same time, and returns a function that starts them again.
func (r *round) killNodes(nodes ...*node) func() {
	for _, nd := range nodes {
		r.a.signal(nd, syscall.SIGKILL)
	}
	for _, nd := range nodes {
		<-nd.Done()
	}
	r.note("killed %s", names(nodes))
	return r.a.revive
}

// applyCuts applies cuts to the network, and returns a function that removes them.
func (r *round) applyCuts(cuts ...cut) func() {
	r.a.cut(cuts...)
	return func() { r.a.cut() }
}

func killLeader(r *round, _ time.Duration) func() { return r.killNodes(r.leader()) }

func killOne(r *round, _ time.Duration) func() { return r.killNodes(r.pick(1)...) }

func killMinority(r *round, _ time.Duration) func() {
	return r.killNodes(r.a.leading()[:r.minority()]...)
}

func killMajority(r *round, _ time.Duration) func() {
	return r.killNodes(r.pick(len(r.a.nodes)/2 + 1)...)
}

func killAll(r *round, _ time.Duration) func() { return r.killNodes(r.a.nodes...) }

// restartLoop kills a node each time before its start is complete.
func restartLoop(r *round, _ time.Duration) func() {
	nd := r.pick(1)[0]
	for range 5 {
		r.killNodes(nd)
		r.a.start(nd)
		wait(time.Duration(50+r.rng.IntN(600)) * time.Millisecond)
	}
	r.killNodes(nd)
	return r.a.revive
}

func stopLeader(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("stopping %s", nd.name)
	if code := r.a.terminate(nd, 15*time.Second); code != 0 {
		r.a.t.Fatalf("%s: exit status %d after SIGTERM", nd.name, code)
	}
	return r.a.revive
}

// pauseNodes pauses nodes, and returns a function that resumes them.
func (r *round) pauseNodes(nodes ...*node) func() {
	for _, nd := range nodes {
		r.a.signal(nd, syscall.SIGSTOP)
	}
	r.note("paused %s", names(nodes))
	return func() {
		for _, nd := range nodes {
			r.a.signal(nd, syscall.SIGCONT)
			wait(time.Duration(r.rng.IntN(200)) * time.Millisecond)
		}
	}
}

func pauseLeader(r *round, _ time.Duration) func() { return r.pauseNodes(r.leader()) }

func pauseAll(r *round, _ time.Duration) func() { return r.pauseNodes(r.pick(len(r.a.nodes))...) }

func isolateLeader(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("isolated %s", nd.name)
	return r.applyCuts(cutsBetween(r.a.at(nd), r.a.at(r.a.without(nd)...), "")...)
}

func split(r *round, _ time.Duration) func() {
	some := r.pick(r.minority())
	r.note("split off %s", names(some))
	return r.applyCuts(cutsBetween(r.a.at(some...), r.a.at(r.a.without(some...)...), "")...)
}

func deafLeader(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("%s receives nothing from other nodes", nd.name)
	return r.applyCuts(cutsInto(r.a.at(nd), r.a.at(r.a.without(nd)...), "")...)
}

func muteLeader(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("no node receives anything from %s", nd.name)
	return r.applyCuts(cutsInto(r.a.at(r.a.without(nd)...), r.a.at(nd), "")...)
}

func firewallIn(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("no node can connect to %s", nd.name)
	return r.applyCuts(firewall(r.a.at(nd), r.a.at(r.a.without(nd)...))...)
}

func firewallOut(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("%s can connect to no node", nd.name)
	return r.applyCuts(firewall(r.a.at(r.a.without(nd)...), r.a.at(nd))...)
}

func firewallPair(r *round, _ time.Duration) func() {
	nd := r.leader()
	others := r.a.without(nd)
	pair := []*node{nd, others[r.rng.IntN(len(others))]}
	r.note("%s cannot connect to each other", names(pair))
	return r.applyCuts(firewall(r.a.at(pair...), r.a.at(pair...))...)
}

func bridge(r *round, _ time.Duration) func() {
	all := r.pick(len(r.a.nodes))
	half := len(all) / 2
	left, right := all[1:1+half], all[1+half:]
	r.note("%s and %s see only %s both", names(left), names(right), all[0].name)
	return r.applyCuts(cutsBetween(r.a.at(left...), r.a.at(right...), "")...)
}

func ringOnly(r *round, _ time.Duration) func() {
	all := r.a.at(r.pick(len(r.a.nodes))...)
	var cuts []cut
	for i, h := range all {
		for j, other := range all {
			if d := (j - i + len(all)) % len(all); d > 1 && d < len(all)-1 {
				cuts = append(cuts, cut{to: h, from: other})
			}
		}
	}
	return r.applyCuts(cuts...)
}

func flap(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("%s flaps", nd.name)
	for range 5 {
		heal := r.applyCuts(cutsBetween(r.a.at(nd), r.a.at(r.a.without(nd)...), "")...)
		wait(time.Duration(100+r.rng.IntN(900)) * time.Millisecond)
		heal()
		wait(time.Duration(50+r.rng.IntN(400)) * time.Millisecond)
	}
	return func() {}
}

func udpLoss(r *round, _ time.Duration) func() {
	all := r.a.at(r.a.nodes...)
	return r.applyCuts(cutsInto(all, all, "udp")...)
}

func tcpLoss(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("no TCP for %s", nd.name)
	return r.applyCuts(cutsBetween(r.a.at(nd), r.a.at(r.a.without(nd)...), "tcp")...)
}

func packetLoss(r *round, _ time.Duration) func() {
	all := r.a.at(r.a.nodes...)
	cuts := cutsInto(all, all, "")
	for i := range cuts {
		cuts[i].loss = 20
	}
	return r.applyCuts(cuts...)
}

func slowLeader(r *round, _ time.Duration) func() {
	nd := r.leader()
	r.note("%s sends slowly", nd.name)
	slow := func(d time.Duration) {
		if err := r.a.net.setDelay(r.a.hosts[nd], d); err != nil {
			r.a.t.Fatal(err)
		}
	}
	slow(100 * time.Millisecond)
	return func() { slow(0) }
}

func killInSplit(r *round, _ time.Duration) func() {
	all := r.pick(len(r.a.nodes))
	away, dead := all[:1], all[1:1+r.minority()]
	heal := r.applyCuts(cutsBetween(r.a.at(away...), r.a.at(all[1:]...), "")...)
	wait(time.Duration(r.rng.IntN(1500)) * time.Millisecond)
	back := r.killNodes(dead...)
	r.note("%s is alone", names(away))
	return func() { heal(); back() }
}

// newAddress moves a node to another address with the same data, as happens to a pod. Only the node
// itself announces the new address.
func newAddress(r *round, _ time.Duration) func() {
	nd := r.pick(1)[0]
	back := r.killNodes(nd)
	if err := r.a.hosts[nd].move(); err != nil {
		r.a.t.Fatal(err)
	}
	r.a.address(nd)
	r.note("%s moved to %s", nd.name, r.a.hosts[nd].address)
	return back
}

func names(nodes []*node) string {
	text := ""
	for i, nd := range nodes {
		if i > 0 {
			text += ", "
		}
		text += nd.name
	}
	return text
}

// strike is a fault with its times in a schedule.
type strike struct {
	fault fault
	hold  time.Duration
	pause time.Duration // before it
	// splits is how many splits of shards begin just before the fault or, if the fault stays, while it lasts.
	splits int
}

// schedule draws different faults for a round, at least one of which changes leaders.
func schedule(rng *rand.Rand, nodes, copies, length int) []strike {
	var able []fault
	for _, f := range faults {
		if f.able(nodes, copies) {
			able = append(able, f)
		}
	}
	for {
		var list []strike
		moves := false
		for _, i := range rng.Perm(len(able))[:length] {
			list = append(list, newStrike(rng, able[i]))
			moves = moves || able[i].moves
		}
		if moves {
			return list
		}
	}
}

func newStrike(rng *rand.Rand, f fault) strike {
	return strike{
		fault: f, hold: f.min + time.Duration(rng.Int64N(int64(f.max-f.min)+1)),
		pause: time.Duration(200+rng.IntN(800)) * time.Millisecond,
	}
}

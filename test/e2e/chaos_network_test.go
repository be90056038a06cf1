//go:build e2e && linux

package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// network connects the hosts of the nodes. It is either a bridge that connects one network
// namespace per host and the test, or the loopback interface with proxies between the nodes.
type network struct {
	prefix string // of all addresses
	moved  int    // how often a host has changed its address

	mu      sync.Mutex // guards the fields below, which the proxies read
	hosts   []*host
	cuts    []cut
	delays  map[*host]time.Duration
	over    bool          // the network is closing, and all cuts have ended
	changed chan struct{} // closed when a rule changes
}

// host is the place of one node in the network. It has either a namespace or a proxy.
type host struct {
	*space
	proxy                *proxy
	net                  *network
	index                int
	address              string
	client, peer, gossip int // ports
}

// behind is the distance from a port of a proxy to the node's own port behind it.
const behind = 1000

// startProcess starts a process on the host.
func (h *host) startProcess(cmd *exec.Cmd) error {
	if h.space != nil {
		return h.space.startProcess(cmd)
	}
	// No thread of this process ends before the process, so Pdeathsig is safe here.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := h.proxy.listenFor(cmd.Process.Pid); err != nil {
		return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	return nil
}

// processEnded must be called after the process has ended.
func (h *host) processEnded() {
	if h.proxy != nil {
		h.proxy.stopListening()
	}
}

func (h *host) at(port int) string { return net.JoinHostPort(h.address, fmt.Sprint(port)) }

// settle puts a node on the host: it sets the addresses of the node, and returns the flags for
// them.
func (h *host) settle(nd *node) []string {
	nd.startProcess, nd.processEnded = h.startProcess, h.processEnded
	nd.client, nd.peer, nd.gossip = h.at(h.client), h.at(h.peer), h.at(h.gossip)
	if h.proxy == nil {
		return []string{"--listen", nd.client, "--peer-listen", nd.peer, "--gossip", nd.gossip}
	}
	return []string{
		"--listen", nd.client, "--peer-listen", h.at(h.peer + behind), "--gossip", h.at(h.gossip + behind),
		"--peer-advertise", nd.peer, "--gossip-advertise", nd.gossip,
	}
}

// newNetwork creates the network. A process can have only one at a time.
func newNetwork() (*network, error) {
	w := &network{prefix: "10.77.0.", delays: map[*host]time.Duration{}, changed: make(chan struct{})}
	if !inNamespaces() {
		// A random prefix, because other processes may do the same.
		w.prefix = fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
		return w, nil
	}
	return w, (*space)(nil).run(`link set lo up
link add spx type bridge
addr add `+w.prefix+`250/24 dev spx
link set spx up
`, "ip", "-batch", "-")
}

// add adds a host to the network.
func (w *network) add() (*host, error) {
	n := len(w.hosts) + 1
	h := &host{net: w, index: n - 1, address: fmt.Sprintf("%s%d", w.prefix, n), client: 7301, peer: 7501, gossip: 7401}
	if !inNamespaces() {
		h.proxy = &proxy{w: w, host: h, conns: map[net.Conn]bool{}}
	} else {
		s, err := newSpace()
		if err != nil {
			return nil, err
		}
		h.space = s
	}
	w.change(func() { w.hosts = append(w.hosts, h) })
	if !inNamespaces() {
		return h, nil
	}
	err := (*space)(nil).run(fmt.Sprintf("link add spx%d type veth peer name eth0 netns %d\nlink set spx%d master spx up\n", n, h.tid, n), "ip", "-batch", "-")
	if err != nil {
		return nil, err
	}
	return h, h.run("link set lo up\naddr add "+h.address+"/24 dev eth0\nlink set eth0 up\n", "ip", "-batch", "-")
}

// move gives a host an address that no host has had before. No process may run on the host.
func (h *host) move() error {
	old := h.address
	h.net.moved++
	h.net.change(func() { h.address = fmt.Sprintf("%s%d", h.net.prefix, 100+h.net.moved) })
	if h.space == nil {
		return nil
	}
	// Delete the old address first: deleting the first address of a subnet also removes the others.
	return h.run(fmt.Sprintf("addr del %s/24 dev eth0\naddr add %s/24 dev eth0\n", old, h.address), "ip", "-batch", "-")
}

// close removes the network.
func (w *network) close() error {
	w.change(func() { w.over = true })
	if !inNamespaces() {
		for _, h := range w.hosts {
			h.proxy.close()
		}
		return nil
	}
	// Deleting one end of a link also deletes the other end at once. The namespaces end later.
	script := "link del spx\n"
	for _, h := range w.hosts {
		script += fmt.Sprintf("link del spx%d\n", h.index+1)
	}
	err := (*space)(nil).run(script, "ip", "-batch", "-")
	for _, h := range w.hosts {
		h.space.close()
	}
	w.hosts = nil
	return err
}

// cut is traffic from one host to another that is dropped.
type cut struct {
	to, from *host
	// protocol is "tcp", "udp", or "" for all.
	protocol string
	// loss is the percentage of packets that are lost; 0 means all.
	loss int
	// calls limits the cut to the connections that "from" opens to the peer port, as a firewall does.
	calls bool
}

// setCuts replaces all cuts of the network. Packets are dropped silently, on existing connections
// too. Clients always reach every node.
func (w *network) setCuts(cuts ...cut) error {
	if !inNamespaces() {
		w.change(func() { w.cuts = cuts })
		return nil
	}
	var errs []error
	for _, h := range w.hosts {
		var b strings.Builder
		b.WriteString("add table inet chaos\nflush table inet chaos\ntable inet chaos {\n chain in {\n  type filter hook input priority 0;\n")
		for _, c := range cuts {
			if c.to != h {
				continue
			}
			fmt.Fprintf(&b, "  ip saddr %s", c.from.address)
			if c.protocol != "" {
				fmt.Fprintf(&b, " meta l4proto %s", c.protocol)
			}
			if c.calls {
				fmt.Fprintf(&b, " tcp dport %d", h.peer)
			}
			if c.loss > 0 {
				fmt.Fprintf(&b, " numgen random mod 100 < %d", c.loss)
			}
			b.WriteString(" drop\n")
		}
		b.WriteString(" }\n}\n")
		errs = append(errs, h.run(b.String(), "nft", "-f", "-"))
	}
	return errors.Join(errs...)
}

// setDelay delays everything that a host sends by about d, from half of it to 1.5 times as much; 0
// removes the delay. With network namespaces, clients notice the delay too.
func (w *network) setDelay(h *host, d time.Duration) error {
	if !inNamespaces() {
		w.change(func() { w.delays[h] = d })
		return nil
	}
	if d == 0 {
		return h.run("", "tc", "qdisc", "del", "dev", "eth0", "root")
	}
	ms := func(d time.Duration) string { return fmt.Sprintf("%dms", d.Milliseconds()) }
	return h.run("", "tc", "qdisc", "replace", "dev", "eth0", "root", "netem", "delay", ms(d), ms(d/2))
}

// cutsBetween returns the cuts that separate two groups of hosts.
func cutsBetween(a, b []*host, protocol string) []cut {
	return append(cutsInto(a, b, protocol), cutsInto(b, a, protocol)...)
}

// firewall returns the cuts that block the connections which one group of hosts opens to the peer ports of another.
func firewall(to, from []*host) []cut {
	cuts := cutsInto(to, from, "")
	for i := range cuts {
		cuts[i].calls = true
	}
	return cuts
}

// cutsInto returns the cuts that drop everything from one group of hosts to another.
func cutsInto(to, from []*host, protocol string) []cut {
	var cuts []cut
	for _, t := range to {
		for _, f := range from {
			if t != f {
				cuts = append(cuts, cut{to: t, from: f, protocol: protocol})
			}
		}
	}
	return cuts
}

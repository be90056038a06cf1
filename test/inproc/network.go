package inproc

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/memnet"
)

// errCut is the error of a connection between nodes that are cut off from each other.
var errCut = errors.New("the network between the nodes is cut")

// network knows every connection between nodes, and breaks those that a partition separates. Gossip
// bypasses it, since gossip decides nothing.
type network struct {
	// received counts the bytes of the responses that nodes have read from each other.
	received atomic.Int64

	mu sync.Mutex // guards the fields below
	// owner maps a peer address to the node that listens there.
	owner map[string]int
	// cut holds the ordered pairs of nodes that cannot connect.
	cut map[link]bool
	// dropped holds the ordered pairs of nodes whose connections carry nothing and do not break.
	dropped map[link]bool
	// silent holds the nodes whose connections carry nothing and do not break.
	silent map[int]bool
	conns  map[*peerConn]struct{}
	// mem connects the nodes with each other and with clients; nil means the sockets of the machine.
	mem *memnet.Network
}

type link struct{ from, to int }

// peerConn is a connection that the node from opened to the node to.
type peerConn struct {
	net.Conn
	link
	net *network
}

func newNetwork(mem *memnet.Network) *network {
	return &network{owner: map[string]int{}, cut: map[link]bool{}, silent: map[int]bool{}, conns: map[*peerConn]struct{}{}, mem: mem}
}

// listens records the address at which a node accepts connections from its peers.
func (n *network) listens(node int, address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.owner[address] = node
}

// hooks returns the hooks that connect a node with the others. Call it before the node starts.
func (n *network) hooks(node int) server.Hooks {
	listen := func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	if n.mem != nil {
		listen = n.mem.Listen
	}
	h := server.Hooks{Dial: n.dialer(node), Listen: func(address string) (net.Listener, error) {
		l, err := listen(address)
		if err == nil {
			n.listens(node, l.Addr().String()) // before a peer can connect
		}
		return l, err
	}}
	if n.mem != nil {
		h.Gossip = func(cfg *gossip.Config) { cfg.Transport = n.mem.Gossip() }
	}
	return h
}

// dial connects a client to a node. Partitions do not affect clients.
func (n *network) dial(ctx context.Context, address string) (net.Conn, error) {
	if n.mem != nil {
		return n.mem.Dial(ctx, address)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// dialer returns the function with which a node connects to its peers.
func (n *network) dialer(from int) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		n.mu.Lock()
		to, known := n.owner[address]
		refused, silent := known && n.cut[link{from, to}], known && n.silentLocked(link{from, to})
		n.mu.Unlock()
		if silent {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		if refused {
			return nil, errCut
		}
		conn, err := n.dial(ctx, address)
		if err != nil || !known {
			return conn, err
		}
		c := &peerConn{Conn: conn, link: link{from, to}, net: n}
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.cut[c.link] {
			_ = conn.Close()
			return nil, errCut
		}
		n.conns[c] = struct{}{}
		return c, nil
	}
}

// silence makes all connections of a node, existing and new ones, carry nothing from now on, as if
// its cable had been pulled. Such connections end only by deadlines.
func (n *network) silence(node int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silent[node] = true
}

func (c *peerConn) silenced() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return c.net.silentLocked(c.link)
}

func (n *network) silentLocked(l link) bool {
	return n.silent[l.from] || n.silent[l.to] || n.dropped[l]
}

// Read drops what arrives on a silenced connection.
func (c *peerConn) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if err != nil || !c.silenced() {
			c.net.received.Add(int64(n))
			return n, err
		}
	}
}

// Write drops what is written to a silenced connection.
func (c *peerConn) Write(b []byte) (int, error) {
	if c.silenced() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// Close closes the connection and removes it from the network.
func (c *peerConn) Close() error {
	c.net.mu.Lock()
	delete(c.net.conns, c)
	c.net.mu.Unlock()
	return c.Conn.Close()
}

// divide restricts connections to nodes of the same group. A node in no group is alone. It breaks
// existing connections between groups.
func (n *network) divide(nodes int, groups [][]int) {
	group := map[int]int{}
	for g, members := range groups {
		for _, i := range members {
			group[i] = g + 1
		}
	}
	cut := map[link]bool{}
	for from := range nodes {
		for to := range nodes {
			if from != to && (group[from] == 0 || group[from] != group[to]) {
				cut[link{from, to}] = true
			}
		}
	}
	n.block(cut, nil)
}

// block replaces the links on which connections are refused, and those on which they carry nothing. It breaks the existing
// connections of the first kind, and those that may have lost data.
func (n *network) block(cut, dropped map[link]bool) {
	n.mu.Lock()
	var broken []*peerConn
	for c := range n.conns {
		if cut[c.link] || n.dropped[c.link] {
			broken = append(broken, c)
		}
	}
	n.cut = cut
	n.mu.Unlock()
	for _, c := range broken {
		_ = c.Close()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dropped = dropped
}

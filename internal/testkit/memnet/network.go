package memnet

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"
)

// buffer is how many bytes can be under way in one direction of a connection.
const buffer = 64 << 10

// Network connects clients with listeners, and the gossip of nodes with each other. It is safe for
// concurrent use.
type Network struct {
	mu        sync.Mutex // guards the fields below and those of every GossipEnd
	lastPort  int
	listeners map[string]*listener // by address
	ends      map[string]*GossipEnd
}

// New returns a network without listeners.
func New() *Network {
	return &Network{lastPort: 10_000, listeners: map[string]*listener{}, ends: map[string]*GossipEnd{}}
}

type listener struct {
	*Pipes
	net     *Network
	address *net.TCPAddr
}

// Listen is net.Listen for TCP. Port 0 stands for a port that was never used before.
func (n *Network) Listen(address string) (net.Listener, error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	port, err := strconv.Atoi(text)
	ip := net.ParseIP(host)
	if err != nil || ip == nil {
		return nil, fmt.Errorf("listen on %q: want an IP address and a port", address)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == 0 {
		port = n.newPortLocked()
	}
	l := &listener{NewPipes(buffer), n, &net.TCPAddr{IP: ip, Port: port}}
	if n.listeners[l.address.String()] != nil {
		return nil, fmt.Errorf("listen on %s: %w", l.address, syscall.EADDRINUSE)
	}
	n.listeners[l.address.String()] = l
	return l, nil
}

func (n *Network) newPortLocked() int {
	n.lastPort++
	return n.lastPort
}

// Addr returns the address of the listener.
func (l *listener) Addr() net.Addr { return l.address }

// Close frees the address. Accepted connections stay open.
func (l *listener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.net.listeners[l.address.String()] == l {
		delete(l.net.listeners, l.address.String())
	}
	return l.Pipes.Close()
}

// Dial connects to a listener. If there is none, the connection is refused, as on a machine
// on which no process listens on the port.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l == nil {
		return nil, fmt.Errorf("connect to %s: %w", address, syscall.ECONNREFUSED)
	}
	return l.Dial(ctx)
}

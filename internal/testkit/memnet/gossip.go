package memnet

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

var errCutOff = errors.New("cut off")

// GossipEnd is a node's connection to the network for gossip: a memberlist.Transport.
// Like a real transport, and unlike memberlist's mock, it never makes a sender wait for a
// receiver that has stopped.
type GossipEnd struct {
	net     *Network
	address *net.UDPAddr
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  bool
	cut     bool       // the node is cut off from all others
	lossy   bool       // all datagrams from and to it are lost, streams work
	open    []net.Conn // its ends of all streams, closed ones included
}

// Gossip connects a node under a new address.
func (n *Network) Gossip() *GossipEnd {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := &GossipEnd{
		net: n, address: &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: n.newPortLocked()},
		packets: make(chan *memberlist.Packet, 256), streams: make(chan net.Conn, 16),
	}
	n.ends[e.address.String()] = e
	return e
}

// Address returns the address at which other nodes reach the node.
func (e *GossipEnd) Address() string { return e.address.String() }

// EndOf returns the connection of the node with this address, or nil if there is no such node.
func (n *Network) EndOf(address string) *GossipEnd {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ends[address]
}

// SetCut cuts a node off from all others, or connects it again.
func (e *GossipEnd) SetCut(cut bool) {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	e.cut = cut
}

// SetLossy makes the network lose all datagrams from and to a node, or deliver them again.
func (e *GossipEnd) SetLossy(lossy bool) {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	e.lossy = lossy
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (e *GossipEnd) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return e.address.IP, e.address.Port, nil
}

// WriteTo drops a packet that no node can receive, as UDP does.
func (e *GossipEnd) WriteTo(b []byte, addr string) (time.Time, error) {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	now := time.Now()
	to := e.net.ends[addr]
	if to == nil || to.closed || e.closed || to.cut || e.cut || to.lossy || e.lossy {
		return now, nil
	}
	select {
	case to.packets <- &memberlist.Packet{Buf: slices.Clone(b), From: e.address, Timestamp: now}:
	default:
	}
	return now, nil
}

// PacketCh implements memberlist.Transport.
func (e *GossipEnd) PacketCh() <-chan *memberlist.Packet { return e.packets }

// DialTimeout waits for the whole timeout if one of the two nodes is cut off, and fails at once if
// no node listens on the address.
func (e *GossipEnd) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	conn, err := e.dial(addr)
	if errors.Is(err, errCutOff) {
		time.Sleep(timeout)
	}
	return conn, err
}

func (e *GossipEnd) dial(addr string) (net.Conn, error) {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	to := e.net.ends[addr]
	switch {
	case e.cut || to != nil && to.cut:
		return nil, errCutOff
	case to == nil || to.closed || e.closed || len(to.streams) == cap(to.streams):
		return nil, fmt.Errorf("connect to %s: %w", addr, syscall.ECONNREFUSED)
	}
	here, there := net.Pipe()
	e.open, to.open = append(e.open, here), append(to.open, there)
	to.streams <- there // does not block: the channel has room, and only dial sends to it
	return here, nil
}

// StreamCh implements memberlist.Transport.
func (e *GossipEnd) StreamCh() <-chan net.Conn { return e.streams }

// Shutdown also closes all streams, including those that no node has accepted.
func (e *GossipEnd) Shutdown() error {
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	e.closed = true
	for _, c := range e.open {
		_ = c.Close() // closing a pipe cannot fail
	}
	return nil
}

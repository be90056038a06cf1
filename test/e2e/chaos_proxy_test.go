//go:build e2e && linux

package e2e

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Proxies stand between nodes that share the loopback interface, for machines without network
// namespaces. Each node announces the addresses of its proxy to the others. The proxy knows which
// node sends, and drops, holds back or delays the traffic as the rules for this pair say. Clients
// reach the nodes directly. Two things differ from a real network: a new connection over a cut link
// seems to succeed, and lost parts of a stream arrive later, as if TCP had sent them again.

// resend is the delay of a part of a stream that was lost once.
const resend = 200 * time.Millisecond

// peerCalls stands in the place of a protocol for the TCP traffic that goes to a peer port.
const peerCalls = "calls"

// proxy receives the traffic for one node.
type proxy struct {
	w    *network
	host *host
	work sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	pid    int        // of the node, 0 while it does not run
	open   []io.Closer
	conns  map[net.Conn]bool
	closed bool // no connection is accepted until listenFor
	udp    *net.UDPConn
}

// listenFor listens at the addresses that the host announces, for the node with this process id.
// The process must be running.
func (p *proxy) listenFor(pid int) error {
	peer, err := net.Listen("tcp", p.host.at(p.host.peer))
	if err != nil {
		return err
	}
	gossip, err := net.Listen("tcp", p.host.at(p.host.gossip))
	if err != nil {
		_ = peer.Close()
		return err
	}
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(p.host.at(p.host.gossip))))
	if err != nil {
		_, _ = peer.Close(), gossip.Close()
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pid, p.udp, p.closed = pid, udp, false
	p.open = []io.Closer{peer, gossip, udp}
	p.work.Go(func() { p.accept(peer, p.host.at(p.host.peer+behind)) })
	p.work.Go(func() { p.accept(gossip, p.host.at(p.host.gossip+behind)) })
	p.work.Go(func() { p.packets(udp) })
	return nil
}

// stopListening must be called when the process has ended: from then on the proxy accepts nothing.
// Existing connections end when one of their ends closes them. It may be called twice.
func (p *proxy) stopListening() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.open {
		_ = c.Close()
	}
	p.pid, p.open, p.udp, p.closed = 0, nil, nil, true
}

// close closes everything, and waits for the goroutines.
func (p *proxy) close() {
	p.stopListening()
	p.mu.Lock()
	for c := range p.conns {
		_ = c.Close()
	}
	p.mu.Unlock()
	p.work.Wait()
}

// keep records a connection that close must close. It returns false if the proxy no longer listens.
func (p *proxy) keep(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	p.conns[c] = true
	return true
}

func (p *proxy) forget(c net.Conn) {
	_ = c.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
}

func (p *proxy) accept(l net.Listener, to string) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		if !p.keep(c) {
			_ = c.Close()
			return
		}
		p.work.Go(func() {
			defer p.forget(c)
			p.connect(c, to)
		})
	}
}

// connect connects a client connection with the node behind the proxy.
func (p *proxy) connect(c net.Conn, to string) {
	from := p.w.owner(c)
	if from == nil {
		return // the calling node has ended
	}
	inward := "tcp"
	if c.LocalAddr().(*net.TCPAddr).Port == p.host.peer {
		inward = peerCalls
	}
	p.w.awaitOpen(from, p.host, inward)
	p.w.awaitOpen(p.host, from, "tcp")
	up, err := net.Dial("tcp", to)
	if err != nil || !p.keep(up) {
		reset(c)
		return
	}
	defer p.forget(up)
	back := make(chan struct{})
	go func() {
		defer close(back)
		p.w.copyStream(up, c, from, p.host, inward)
	}()
	p.w.copyStream(c, up, p.host, from, "tcp")
	<-back
}

// reset closes a connection as the system does when a process is killed.
func reset(c net.Conn) {
	_ = c.(*net.TCPConn).SetLinger(0)
	_ = c.Close()
}

// copyStream copies from src to dst until src ends, as the rules say.
func (w *network) copyStream(dst, src net.Conn, from, to *host, traffic string) {
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		// Wait after the read, since the link may have been cut meanwhile. Then dst does not learn of the
		// end of src either.
		w.awaitOpen(from, to, traffic)
		r := w.link(from, to, "tcp")
		if lost(r.loss) {
			r.delay += resend
		}
		if r.delay > 0 {
			wait(r.delay)
		}
		if _, werr := dst.Write(buf[:n]); werr != nil {
			reset(src)
			reset(dst)
			return
		}
		switch {
		case errors.Is(err, io.EOF):
			_ = dst.(*net.TCPConn).CloseWrite()
			return
		case err != nil:
			reset(dst)
			return
		}
	}
}

// packets forwards UDP packets. It sends them from the address of the sender's proxy, to which the
// answer must go.
func (p *proxy) packets(udp *net.UDPConn) {
	to := netip.MustParseAddrPort(p.host.at(p.host.gossip + behind))
	buf := make([]byte, 64<<10)
	for {
		n, source, err := udp.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		from := p.w.sender(source)
		if from == nil {
			continue
		}
		r := p.w.link(from, p.host, "udp")
		if r.cut || lost(r.loss) {
			continue
		}
		packet := append([]byte(nil), buf[:n]...)
		send := func() {
			from.proxy.mu.Lock()
			defer from.proxy.mu.Unlock()
			if from.proxy.udp != nil {
				_, _ = from.proxy.udp.WriteToUDPAddrPort(packet, to)
			}
		}
		if r.delay > 0 {
			time.AfterFunc(r.delay, send)
			continue
		}
		send()
	}
}

func lost(percent int) bool { return rand.IntN(100) < percent }

// rule describes how the traffic from one host to another is treated.
type rule struct {
	cut   bool
	loss  int // percent
	delay time.Duration
}

// link returns the current rule for a pair of hosts and a protocol.
func (w *network) link(from, to *host, protocol string) rule {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.linkLocked(from, to, protocol)
}

func (w *network) linkLocked(from, to *host, protocol string) rule {
	calls := protocol == peerCalls
	if calls {
		protocol = "tcp"
	}
	var r rule
	for _, c := range w.cuts {
		if c.calls && !calls {
			continue
		}
		if c.from != from || c.to != to || c.protocol != "" && c.protocol != protocol {
			continue
		}
		if c.loss == 0 {
			r.cut = true
		}
		r.loss = max(r.loss, c.loss)
	}
	if d := w.delays[from]; d > 0 {
		r.delay = d/2 + rand.N(d)
	}
	return r
}

// awaitOpen waits until TCP traffic can pass from one host to the other. traffic is "tcp" or peerCalls.
func (w *network) awaitOpen(from, to *host, traffic string) {
	for {
		w.mu.Lock()
		changed, cut := w.changed, !w.over && w.linkLocked(from, to, traffic).cut
		w.mu.Unlock()
		if !cut {
			return
		}
		<-changed
	}
}

// change runs f, which changes the rules, and wakes everything that waits for a change.
func (w *network) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	close(w.changed)
	w.changed = make(chan struct{})
}

// proxied returns the hosts, all of which have proxies.
func (w *network) proxied() []*host {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]*host(nil), w.hosts...)
}

// sender returns the host that sent a packet. Nodes send gossip from the port on which they listen.
func (w *network) sender(source netip.AddrPort) *host {
	w.mu.Lock() // a host may move
	defer w.mu.Unlock()
	for _, h := range w.hosts {
		if h.at(h.gossip+behind) == source.String() {
			return h
		}
	}
	return nil
}

// owner returns the host whose node opened a connection to a proxy. All nodes connect from the same
// address, so the system must tell which process has the other end.
func (w *network) owner(c net.Conn) *host {
	inode, err := inodeOf(c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr))
	if err != nil {
		return nil
	}
	for _, h := range w.proxied() {
		h.proxy.mu.Lock()
		pid := h.proxy.pid
		h.proxy.mu.Unlock()
		if pid == 0 {
			continue
		}
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		for _, file := range files {
			if target, err := os.Readlink(file); err == nil && target == "socket:["+inode+"]" {
				return h
			}
		}
	}
	return nil
}

package transport

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"
)

const (
	// probeTimeout bounds one probe of a peer. A refusal arrives within a round trip.
	probeTimeout = 250 * time.Millisecond
	// probeFresh is how long Gone reuses the result of a probe. When a node stops, many groups lose
	// their leader at the same time, and each of them calls Gone.
	probeFresh = 100 * time.Millisecond
)

// probe is the newest attempt to find out whether a peer refuses connections.
type probe struct {
	done chan struct{} // closed when the fields below are written
	at   time.Time
	gone bool
}

// Gone reports whether the process of a peer is certain not to run: its machine answers, and
// refuses connections to the peer's address. Gone opens its own connection, since requests on the
// existing one may hang. It returns false for a process that hangs, a machine that is off and a
// network that drops packets, because in these cases the process may still run.
func (n *PeerNet) Gone(ctx context.Context, nodeID string) bool {
	n.mu.Lock()
	p := n.probes[nodeID]
	mine := p == nil || p.ended() && n.cfg.Now().Sub(p.at) > probeFresh
	if mine {
		p = &probe{done: make(chan struct{})}
		n.probes[nodeID] = p
	}
	n.mu.Unlock()
	if mine {
		// Other callers wait for this probe, so it does not end with this caller's context.
		defer close(p.done) // also after a panic
		p.gone = n.refusesConnection(nodeID)
		p.at = n.cfg.Now()
		return p.gone
	}
	select {
	case <-p.done:
		return p.gone
	case <-ctx.Done():
		return false
	}
}

func (p *probe) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// refusesConnection opens a connection to a peer, and reports whether the peer's machine refused
// it.
func (n *PeerNet) refusesConnection(nodeID string) bool {
	address, ok := n.address(nodeID)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(n.ctx, probeTimeout)
	defer cancel()
	dial := n.cfg.Dial
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	conn, err := dial(ctx, address)
	if err != nil {
		return errors.Is(err, syscall.ECONNREFUSED)
	}
	_ = conn.Close() // nothing was sent
	return false
}

package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// lifeAfter is how long an attempt may be without an answer before the client asks its node
	// for a sign of life. It is also the interval at which the client asks again.
	lifeAfter = 500 * time.Millisecond
	// lifeWithin is how long a node may take to give the sign of life, which costs the node
	// nothing. After lifeAfter and lifeWithin, a call with a deadline of two seconds still has time
	// for another node.
	lifeWithin = time.Second
	// lifeAgain is how long the client waits before it asks a node again that gave no sign of life.
	lifeAgain = time.Second
)

// errHung ends an attempt at a node that gives no sign of life.
var errHung = errors.New("client: the node gives no sign of life")

// probe asks one endpoint for a sign of life, until the endpoint gives one.
type probe struct {
	// first is closed after the first request for a sign of life. From then on, alive has the
	// result of that request.
	first chan struct{}
	alive bool
}

// watch calls the function end when ep gives no sign of life during an attempt, so that the call has
// time left for another node. ctx is the context of the attempt. watch does not end an attempt at a
// node that is only slow. It does nothing when there is no other node to ask. After the attempt, the
// caller ends ctx and then calls stop, which waits until the goroutine of watch has ended.
func (p *pool) watch(ctx context.Context, ep *endpoint, end func()) (stop func()) {
	if !p.replaceable(ep) {
		return func() {}
	}
	done := make(chan struct{})
	timer := time.AfterFunc(lifeAfter, func() {
		defer close(done)
		for p.alive(ctx, ep) {
			if _ = signal.Sleep(ctx, lifeAfter); ctx.Err() != nil {
				return
			}
		}
		end()
	})
	return func() {
		if !timer.Stop() {
			<-done
		}
	}
}

// leaveUnanswered records that an attempt at ep ran out of time without an answer: later calls
// go to another endpoint, and do not return to ep while it hangs.
func (p *pool) leaveUnanswered(ep *endpoint) {
	p.leave(ep)
	if p.replaceable(ep) {
		p.startProbe(ep)
	}
}

// replaceable reports whether the client can ask another endpoint instead of ep.
func (p *pool) replaceable(ep *endpoint) bool {
	return len(p.configured) > 1 || p.isLearned(ep)
}

// alive reports whether ep gives a sign of life. Concurrent callers share one probe. When ctx
// ends before the result is known, alive returns true.
func (p *pool) alive(ctx context.Context, ep *endpoint) bool {
	l := p.startProbe(ep)
	if l == nil {
		return true
	}
	select {
	case <-l.first:
		return l.alive
	case <-ctx.Done():
		return true
	}
}

// startProbe starts a probe of ep, unless one is running, and returns the running one. It
// returns nil once the pool is closed.
func (p *pool) startProbe(ep *endpoint) *probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	if ep.probing == nil {
		l := &probe{first: make(chan struct{})}
		ep.probing = l
		p.tasks.Go(func() { p.runProbe(ep, l) })
	}
	return ep.probing
}

// runProbe asks ep until it gives a sign of life, or the pool is closed.
func (p *pool) runProbe(ep *endpoint, l *probe) {
	l.alive = p.checkHealth(ep, true)
	for alive := l.alive; ; alive = p.checkHealth(ep, false) {
		p.mu.Lock()
		if ep.hung = !alive; alive {
			ep.probing = nil
		}
		p.mu.Unlock()
		select {
		case <-l.first:
		default:
			close(l.first)
		}
		if alive {
			return
		}
		if _ = signal.Sleep(p.ctx, lifeAgain); p.ctx.Err() != nil {
			return
		}
	}
}

// checkHealth asks ep once for a sign of life. Any answer counts as a sign of life, whatever its
// status. Without a connection, checkHealth returns the parameter before: the node may have closed
// its listener and still be about to answer the requests that it has accepted.
func (p *pool) checkHealth(ep *endpoint, before bool) bool {
	ctx, cancel := context.WithTimeout(p.ctx, lifeWithin)
	defer cancel()
	_, err := healthpb.NewHealthClient(ep.conn).Check(ctx, &healthpb.HealthCheckRequest{})
	switch status.Code(err) {
	case codes.DeadlineExceeded, codes.Canceled:
		return false
	case codes.Unavailable:
		return before
	}
	return true
}

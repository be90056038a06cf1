package transport

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// Forward hands a request to the leader of a shard. Concurrent requests to one node share the messages
// of a link. A large request is a call of its own.
func (p *Peers) Forward(ctx context.Context, to string, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	resp, err := p.forwardOnLink(ctx, to, req)
	if err != errNotOnLink {
		return resp, err
	}
	return peerCall(ctx, p, to, req, peerv1.PeerServiceClient.Forward)
}

// forwardOnLink returns errNotOnLink if the peer has certainly not received the request.
func (p *Peers) forwardOnLink(ctx context.Context, to string, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	if ctx.Err() != nil || proto.Size(req) > maxLinkRequest {
		return nil, errNotOnLink
	}
	link, err := p.net.link(to, forwardedCalls)
	if err != nil {
		return nil, errNotOnLink
	}
	trace := callctx.TraceFrom(ctx)
	timeout := p.net.timing.Request
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	forward := &peerv1.LinkForward{Request: req, TraceParent: trace.Parent, TraceState: trace.State}
	answer, err := link.call(ctx.Done(), &peerv1.LinkCall{Group: req.GetTarget().GetGroup(), Request: &peerv1.LinkCall_Forward{Forward: forward}}, timeout)
	var own *refusal.Error
	switch {
	case err == nil:
		return answer.GetForward(), nil
	case errors.As(err, &own): // the peer's handler returned it
		return nil, own
	case err == errNotOnLink || !link.wasOpen():
		return nil, errNotOnLink
	}
	return nil, peerError(to, err, true)
}

// wasOpen reports whether the peer may have received calls.
func (l *peerLink) wasOpen() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

// forwardContext returns the context for a request of another node's caller.
func forwardContext(ctx context.Context, req *peerv1.ForwardRequest) context.Context {
	ctx = callctx.WithDeferrable(ctx, req.GetDeferrable())
	return callctx.WithCaller(callctx.WithPrincipal(ctx, req.GetPrincipal()), cmp.Or(req.GetCaller(), req.GetPrincipal()))
}

// forwarded answers a request that a peer has forwarded on a link.
func (l *linkServer) forwarded(ctx context.Context, target *peerv1.Target, m *peerv1.LinkForward) (*peerv1.ForwardResponse, error) {
	req := m.GetRequest()
	if req == nil {
		return nil, linkRefusal("a forwarded request is empty")
	}
	req.Target = target
	if m.TraceParent != "" {
		ctx = callctx.WithTrace(ctx, callctx.Trace{Parent: m.TraceParent, State: m.TraceState})
	}
	resp, err := l.handler.Forward(forwardContext(ctx, req), req)
	return resp, l.net.named(err)
}

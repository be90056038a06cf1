package cluster

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// worldPeers sends the calls of one process to other nodes.
type worldPeers struct {
	w    *world
	proc *worldProc
}

var errUnanswered = &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: "the peer did not answer"}

// target returns the process of another node, if it can be reached.
func (p *worldPeers) target(to string) *worldProc {
	n := p.w.nodes[to]
	if n == nil || n.proc == nil || !p.w.linked(p.proc.id, to) || p.proc.dead {
		return nil
	}
	if p.w.blocked[[2]string{p.proc.id, to}] {
		return nil
	}
	return n.proc
}

// worldCall makes a call. The call or its answer may be lost, and the call may arrive twice or
// late.
func worldCall[Req proto.Message, Resp any](ctx context.Context, p *worldPeers, to string, req Req, f func(*Node, context.Context, Req) (Resp, error)) (resp Resp, err error) {
	w := p.w
	w.interleave()
	target := p.target(to)
	if target == nil || ctx.Err() != nil {
		return resp, errUnanswered
	}
	do := func(target *worldProc) (Resp, error) {
		call, cancel := context.WithTimeout(target.node.ctx, callTime)
		defer cancel()
		return f(target.node, call, proto.Clone(req).(Req))
	}
	switch {
	case w.fault(40):
		w.trace("a call from %s to %s is lost", p.proc.id, to)
		return resp, errUnanswered
	case w.fault(lateness(req)):
		w.trace("a call from %s to %s will be late", p.proc.id, to)
		w.doubtful(req)
		w.late = append(w.late, func() {
			if n := w.nodes[to]; n.proc != nil {
				_, _ = do(n.proc)
			}
		})
		return resp, errUnanswered
	case w.fault(60):
		w.trace("a call from %s to %s comes twice", p.proc.id, to)
		w.doubtful(req)
		_, _ = do(target)
		if target.dead {
			return resp, errUnanswered
		}
	}
	resp, err = do(target)
	if target.dead || p.proc.dead || !w.linked(p.proc.id, to) || w.fault(40) {
		var none Resp
		return none, errUnanswered
	}
	return resp, err
}

// lateness returns n if one in n such calls arrives after its caller has given up. That matters
// most for changes of members, since another node may have decided by then.
func lateness(req proto.Message) int {
	if _, ok := req.(*peerv1.ChangeMembershipRequest); ok {
		return 8
	}
	return 60
}

// doubtful records that a client's request may be applied after the client had an answer.
func (w *world) doubtful(req proto.Message) {
	f, ok := req.(*peerv1.ForwardRequest)
	if !ok {
		return
	}
	w.doubt[f.GetInit().GetRequestId()] = true
	w.doubt[f.GetDelete().GetRequestId()] = true
	for _, s := range f.GetSteps().GetSteps() {
		w.doubt[s.GetRequestId()] = true
	}
}

func (p *worldPeers) Forward(ctx context.Context, to string, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	if by, again := ctx.Value(forwardedBy{}).(string); again {
		p.w.fail("%s forwards to %s what %s has forwarded to it (I9)", p.proc.id, to, by)
		return nil, errUnanswered // otherwise nodes could forward it forever
	}
	p.w.counts["forwards"]++
	return worldCall(ctx, p, to, p.w.astray(req), func(n *Node, ctx context.Context, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
		return p.w.forwarded(context.WithValue(ctx, forwardedBy{}, p.proc.id), n, req)
	})
}

// forwardedBy is the context key for the node that has forwarded a request. A node that does
// not lead must return an error, and not forward the request again.
type forwardedBy struct{}

func (p *worldPeers) Propose(ctx context.Context, to string, req *peerv1.ProposeRequest) (*peerv1.ProposeResponse, error) {
	return worldCall(ctx, p, to, req, (*Node).Propose)
}

func (p *worldPeers) ReadIndex(ctx context.Context, to string, req *peerv1.ReadIndexRequest) (*peerv1.ReadIndexResponse, error) {
	return worldCall(ctx, p, to, req, (*Node).ReadIndex)
}

func (p *worldPeers) Join(ctx context.Context, to string, req *peerv1.JoinRequest) (*peerv1.JoinResponse, error) {
	return worldCall(ctx, p, to, req, (*Node).Join)
}

func (p *worldPeers) ChangeMembership(ctx context.Context, to string, req *peerv1.ChangeMembershipRequest) (*peerv1.ChangeMembershipResponse, error) {
	return worldCall(ctx, p, to, req, (*Node).ChangeMembership)
}

// Status lets nothing else happen first, since nodes call it concurrently for many peers.
func (p *worldPeers) Status(ctx context.Context, to string, req *peerv1.StatusRequest) (*peerv1.StatusResponse, error) {
	if target := p.target(to); target != nil {
		resp, err := target.node.PeerStatus(ctx, req)
		if p.w.breaks == plansUnsettled && len(req.GetGroups()) == 0 { // only placement asks for all groups
			for _, g := range resp.GetGroups() {
				g.Settled = g.GetLeading()
			}
		}
		return resp, err
	}
	return nil, errUnanswered
}

func (p *worldPeers) Confirm(context.Context, string, *peerv1.ConfirmRequest) (*peerv1.ConfirmResponse, error) {
	return nil, errUnanswered
}

func (p *worldPeers) Pledge(context.Context, string, *peerv1.PledgeRequest) (*peerv1.PledgeResponse, error) {
	return nil, errUnanswered
}

func (p *worldPeers) ReadState(context.Context, string, *peerv1.ReadStateRequest, func([]byte) error) error {
	return errUnanswered
}

func (p *worldPeers) Placement(ctx context.Context, to string, req *peerv1.PlacementRequest) (*peerv1.PlacementResponse, error) {
	return worldCall(ctx, p, to, req, (*Node).PeerPlacement)
}

package transport

import (
	"context"
	"errors"
	"io"
	"maps"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// relayKey is the metadata of a call that is to be passed on. Its value is the id of the receiver.
const relayKey = "spex-relay-to"

// SetRelays sets, by the id of the receiver, the node through which all calls to that receiver go from now on. Calls to
// other nodes are direct. Calls that are under way continue on their connection.
func (n *PeerNet) SetRelays(relays map[string]string) {
	own := maps.Clone(relays)
	n.relays.Store(&own)
}

// relayFor returns the node that passes on the calls to a peer, and "" if the calls are direct.
func (n *PeerNet) relayFor(to string) string {
	if relays := n.relays.Load(); relays != nil {
		return (*relays)[to]
	}
	return ""
}

// Probe asks a peer which nodes it can call. The call is direct, also if the peer has a relay.
// ctx must have a deadline.
func (n *PeerNet) Probe(ctx context.Context, to string) (*peerv1.Links, error) {
	c, err := n.connect(to, "")
	if err != nil {
		return nil, err
	}
	req := &peerv1.StatusRequest{Target: n.Target(0, to), TimeOnly: true}
	resp, err := peerv1.NewPeerServiceClient(c.conn).Status(ctx, req)
	if err != nil {
		return nil, peerError(to, err, true)
	}
	return resp.GetLinks(), nil
}

// relayTo adds relayKey to every call of a connection. gRPC offers that only for credentials.
type relayTo string

func (r relayTo) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{relayKey: string(r)}, nil
}

func (relayTo) RequireTransportSecurity() bool { return false }

// receiverOf returns the node to which an incoming call is to be passed on, and "" if the call is for this node.
func receiverOf(ctx context.Context) string {
	if to := metadata.ValueFromIncomingContext(ctx, relayKey); len(to) > 0 {
		return to[0]
	}
	return ""
}

// relayCall passes a unary call on. The call keeps its Target, so the receiver checks it like a direct call. The
// connection is direct and the call loses relayKey, so no call passes two relays.
func (n *PeerNet) relayCall(ctx context.Context, to, method string, req any) (any, error) {
	c, err := n.connect(to, "")
	if err != nil {
		return nil, err
	}
	var reached peer.Peer
	resp := &frames.Raw{}
	ctx = OutgoingTrace(IncomingTrace(ctx))
	err = c.conn.Invoke(ctx, method, req, resp, grpc.ForceCodecV2(frames.Codec), grpc.Peer(&reached))
	if hasDetail(err) {
		return nil, err
	}
	if err != nil {
		return nil, peerError(to, err, reached.Addr != nil)
	}
	return resp, nil
}

// relayStream is relayCall for a stream.
func (n *PeerNet) relayStream(to, method string, caller grpc.ServerStream) error {
	c, err := n.connect(to, "")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(OutgoingTrace(IncomingTrace(caller.Context())))
	defer cancel()
	bothWays := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	receiver, err := c.conn.NewStream(ctx, bothWays, method, grpc.ForceCodecV2(frames.Codec))
	if err != nil {
		return err
	}
	// passRequests ends at the latest with the caller's stream, which ends right after this function.
	pass := func() {
		defer panics.Recover(func(p *panics.Panic) {
			p.Log(n.log, "method", method)
			cancel()
		})
		passRequests(caller, receiver, cancel)
	}
	if !n.spawn(pass) {
		return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "node %s is stopping", n.cfg.NodeID)
	}
	for {
		m := &frames.Raw{}
		err := receiver.RecvMsg(m)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := caller.SendMsg(m); err != nil {
			return err
		}
	}
}

// passRequests copies the caller's messages to the receiver. If the caller's stream breaks, passRequests cancels the
// receiver's stream: after a regular end, the receiver would take half a snapshot for a whole one.
func passRequests(caller grpc.ServerStream, receiver grpc.ClientStream, cancel context.CancelFunc) {
	for {
		m := &frames.Raw{}
		err := caller.RecvMsg(m)
		if errors.Is(err, io.EOF) {
			_ = receiver.CloseSend() // it never fails
			return
		}
		if err != nil {
			cancel()
			return
		}
		if err := receiver.SendMsg(m); err != nil {
			return // RecvMsg has the reason
		}
	}
}

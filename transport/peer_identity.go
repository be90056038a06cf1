package transport

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// identityCheck closes a connection that leads to the wrong node, so that the next call resolves the address and dials again.
// Such a connection comes from a stale name in DNS, and gRPC would keep it for as long as the wrong node runs.
//
// A failed call is only the occasion for a check. Its error proves nothing: the right node also says WRONG_TARGET if it lacks a
// group, and a relay passes on the errors of others.
type identityCheck struct {
	net  *PeerNet
	key  connKey
	conn *peerConn
	// node is the id of the node to which the connection should lead: the receiver, or its relay.
	node    string
	running atomic.Bool
}

// callEnded starts a check after a failed call, unless a check is running. gRPC calls it at the end of every call and stream.
func (c *identityCheck) callEnded(err error) {
	if err != nil && c.running.CompareAndSwap(false, true) {
		c.net.spawn(c.run)
	}
}

// run makes one check. Its pause limits how often a node asks, and how often it dials while a name stays wrong.
func (c *identityCheck) run() {
	defer c.running.Store(false)
	select {
	case <-time.After(c.net.timing.ConnectBackoff):
	case <-c.net.ctx.Done():
		return
	}
	err := c.ask()
	if !isFromWrongNode(err) {
		return
	}
	if c.net.mayWarn(c.conn.address) {
		c.net.log.Warn("the address of a peer leads to another node, so this node dials again: if that lasts, check DNS and the peer's --peer-advertise",
			"peer", c.node, "address", c.conn.address, "problem", ErrorFromStatus(err).Message)
	}
	c.net.disconnect(c.key, c.conn)
}

// ask sends a request that needs neither a group nor a cluster, and that no relay passes on. Every release knows the request.
func (c *identityCheck) ask() error {
	ctx, cancel := context.WithTimeout(c.net.ctx, c.net.timing.Request)
	defer cancel()
	req := &peerv1.StatusRequest{Target: c.net.Target(0, c.node), TimeOnly: true}
	withoutRelayKey := grpc.PerRPCCredentials(nil)
	_, err := peerv1.NewPeerServiceClient(c.conn.conn).Status(ctx, req, withoutRelayKey)
	return err
}

// isFromWrongNode reports whether a result of ask comes from another node, another cluster, or a server that is no node.
func isFromWrongNode(err error) bool {
	if err == nil {
		return false
	}
	switch ErrorFromStatus(err).Reason {
	case typesv1.Reason_REASON_WRONG_TARGET, typesv1.Reason_REASON_WRONG_CLUSTER:
		return true
	}
	return status.Code(err) == codes.Unimplemented
}

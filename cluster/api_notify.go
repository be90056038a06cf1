package cluster

import (
	"cmp"
	"context"

	"github.com/spexio/spex/internal/sys/panics"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Notifier tells a receiver about deviations and timeouts; see package webhook.
type Notifier interface {
	// Status returns nil if the node has no receiver.
	Status() *typesv1.Notifications
	// Test sends a test message, and returns the host of the receiver, "" if there is none.
	Test(ctx context.Context, clusterID string) (receiver string, err error)
}

// SendTestNotification has one node, or all of them, send a test message.
func (n *Node) SendTestNotification(ctx context.Context, req *spexv1.SendTestNotificationRequest) (*spexv1.SendTestNotificationResponse, error) {
	nodes := n.catalog.machine.Nodes()
	if req.GetNode() != "" {
		node, err := n.findNode(ctx, req.GetNode())
		if err != nil {
			return nil, err
		}
		nodes = []*statev1.Node{node}
	}
	resp := &spexv1.SendTestNotificationResponse{Tests: make([]*spexv1.NotificationTest, len(nodes))}
	var work panics.Group
	for i, node := range nodes {
		work.Go(func() { resp.Tests[i] = n.testFrom(ctx, node) })
	}
	work.Wait()
	return resp, nil
}

func (n *Node) testFrom(ctx context.Context, node *statev1.Node) *spexv1.NotificationTest {
	test := &spexv1.NotificationTest{}
	if node.GetId() == n.cfg.Self.GetId() {
		test = n.testHere(ctx)
	} else if resp, err := n.cfg.Peers.Forward(ctx, node.GetId(), &peerv1.ForwardRequest{
		Target: &peerv1.Target{}, Request: &peerv1.ForwardRequest_Notify{Notify: &spexv1.SendTestNotificationRequest{}},
	}); err != nil {
		test.Error = err.Error()
	} else {
		test = cmp.Or(resp.GetNotify(), test)
	}
	test.NodeId, test.NodeName = node.GetId(), node.GetName()
	return test
}

func (n *Node) testHere(ctx context.Context) *spexv1.NotificationTest {
	test := &spexv1.NotificationTest{}
	if n.cfg.Notifier == nil {
		return test
	}
	receiver, err := n.cfg.Notifier.Test(ctx, n.ClusterID())
	if test.Receiver = receiver; err != nil {
		test.Error = err.Error()
	}
	return test
}

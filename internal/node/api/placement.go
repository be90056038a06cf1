package api

import (
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// maxNodeName bounds the id or name of a node in a request.
const maxNodeName = 256

// checkNode checks the id or name of a node.
func checkNode(node string) error {
	switch {
	case node == "":
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "node is missing: give the id of a node, or a name that only one node has")
	case len(node) > maxNodeName:
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "node is %d bytes long: the limit is %d", len(node), maxNodeName)
	}
	return nil
}

// CheckNodeState checks a request for a change of the state of a node.
func CheckNodeState(req *spexv1.SetNodeStateRequest) error {
	if err := checkNode(req.GetNode()); err != nil {
		return err
	}
	switch req.GetState() {
	case spexv1.NodeState_NODE_STATE_ACTIVE, spexv1.NodeState_NODE_STATE_DRAINING, spexv1.NodeState_NODE_STATE_DECOMMISSIONING, spexv1.NodeState_NODE_STATE_REMOVED:
		return nil
	}
	return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "state is %v: use NODE_STATE_ACTIVE, NODE_STATE_DRAINING, NODE_STATE_DECOMMISSIONING or NODE_STATE_REMOVED", req.GetState())
}

// CheckSendTestNotification checks a request for test messages.
func CheckSendTestNotification(req *spexv1.SendTestNotificationRequest) error {
	if req.GetNode() == "" {
		return nil
	}
	return checkNode(req.GetNode())
}

// CheckPlacement checks a request for a change of the placement's settings. The request
// must change something, and everything must be within its bounds.
func CheckPlacement(req *spexv1.SetPlacementRequest) error {
	if req.Paused == nil && req.DeadAfter == nil && req.Replicas == nil {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the request changes nothing: give paused, dead_after or replicas")
	}
	var deadAfter *time.Duration
	if d := req.DeadAfter; d != nil {
		if err := d.CheckValid(); err != nil {
			return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "dead_after: %v", err)
		}
		v := d.AsDuration()
		deadAfter = &v
	}
	if err := catalog.CheckPlacing(deadAfter, req.Replicas); err != nil {
		return err
	}
	return nil
}

// CheckTransfer checks a request for a transfer of leadership.
func CheckTransfer(req *spexv1.TransferLeadershipRequest) error {
	if req.GetShard() > ring.MaxShards {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "shard is %d: the highest possible number is %d", req.GetShard(), ring.MaxShards)
	}
	if req.GetNode() == "" {
		return nil
	}
	return checkNode(req.GetNode())
}

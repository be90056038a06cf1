package api

import (
	"fmt"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MaxUnreadActions bounds the actions that a loss of commits names.
const MaxUnreadActions = 256

// CheckMarkLostCommits checks a MarkLostCommits request in the same way as CheckInit.
func CheckMarkLostCommits(r *spexv1.MarkLostCommitsRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.add(spec.CheckSource("loss.source", r.Loss.GetSource()))
	actions := r.Loss.GetUnread().GetActions()
	if len(actions) > MaxUnreadActions {
		c.add(OverLimit("loss.unread.actions", fmt.Sprintf("are %d, the limit is %d", len(actions), MaxUnreadActions), "send the empty action, which stands for any"))
	}
	for _, action := range actions {
		if action != "" && action != spec.Initialisation {
			c.add(spec.CheckAction("loss.unread.actions", action))
		}
	}
	if len(r.Kept) > spec.MaxBatch {
		c.add(OverLimit("kept", fmt.Sprintf("has %d rows, the limit is %d", len(r.Kept), spec.MaxBatch), "send several requests"))
	}
	for _, row := range r.Kept {
		c.add(spec.CheckIdentifier("kept.id", row.GetId()))
		c.add(spec.CheckRequestID("kept.request_id", row.GetRequestId()))
		if row.GetRequestId() == "" {
			c.add(Malformed("kept.request_id", "is empty", "name the request id with which the row was sent"))
		}
	}
	if r.PageToken != "" {
		c.add(spec.CheckIdentifier("page_token", r.PageToken))
	}
	return c.err
}

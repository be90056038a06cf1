package cluster

import (
	"fmt"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const invalidArgument = typesv1.Reason_REASON_INVALID_ARGUMENT

// inDoubt turns a group's OUTCOME_UNKNOWN into UNAVAILABLE without NotApplied. A client
// would take OUTCOME_UNKNOWN to mean that a retry is of no use, but in this case the client
// may send the same request again at once.
func inDoubt(err error) error {
	if refusal.ReasonOf(err) != typesv1.Reason_REASON_OUTCOME_UNKNOWN {
		return err
	}
	return &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: fmt.Sprintf("the request may or may not have been applied (%v)"+api.SendAgain, err)}
}

// inEffect returns the error for a command that was applied, but whose effect this
// node did not see in time.
func (n *Node) inEffect(err error) error {
	e := unavailable("the command was applied, but not yet by this node's replica of the catalog: %v", err)
	e.NotApplied = false
	return e
}

func unavailable(format string, args ...any) *refusal.Error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, format, args...)
}

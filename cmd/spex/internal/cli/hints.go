package cli

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// whereToLook has, for the reason of a failure, the place that shows more about it.
var whereToLook = map[typesv1.Reason]string{
	typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND:       "'spex spec apply' and --namespace",
	typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND: "'spex instance list' and --namespace",
	typesv1.Reason_REASON_SEQUENCE_MISMATCH:             "the steps of other writers in 'spex instance get ID'",
	typesv1.Reason_REASON_OUTCOME_UNKNOWN:               "'spex instance get ID'",
	typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND:          "'spex model --help'",
	typesv1.Reason_REASON_MODEL_LIMIT:                   "the names of the states in 'spex model get SPEC'",
	typesv1.Reason_REASON_MODEL_MODE:                    "the mode in 'spex model list'",
	typesv1.Reason_REASON_NO_LEADER:                     "'spex cluster status'",
	typesv1.Reason_REASON_NOT_LEADER:                    "'spex cluster status'",
	typesv1.Reason_REASON_FEATURE_LEVEL:                 "'spex cluster upgrade'",
	typesv1.Reason_REASON_GROUP_HALTED:                  "the log of that server",
}

// hintFor returns what the command adds to the message of err, or "".
//
// An error advises once. A message with a reason is Spex's own, and the remedy is its part: one reason has many causes, and
// only the sender knows which applies. To such a message, the command adds at most where to look.
func hintFor(err error) string {
	failure, fromAPI := errors.AsType[*client.Error](err)
	hasReason := fromAPI && failure.Reason != typesv1.Reason_REASON_UNSPECIFIED
	timedOut := errors.Is(err, context.DeadlineExceeded)
	switch {
	case hasReason && whereToLook[failure.Reason] != "":
		return "see " + whereToLook[failure.Reason]
	case hasReason && timedOut:
		return "see --timeout"
	case hasReason:
		return ""
	case fromAPI && failure.Code == codes.Unimplemented:
		return "the server is older than this command, or the address is not a client listener: check --addr"
	case timedOut:
		return "is a shard down or behind? See 'spex cluster status', or raise --timeout"
	}
	return ""
}

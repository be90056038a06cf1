package api

import (
	"errors"

	"google.golang.org/grpc/codes"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// codeOf is the only mapping from the reasons of errors to gRPC codes. Unavailable is only for
// errors after which another node, or the same node later, may answer: generic retry policies
// repeat a request after this code. Aborted asks the caller to read the state again before it
// continues.
var codeOf = map[typesv1.Reason]codes.Code{
	typesv1.Reason_REASON_INVALID_ARGUMENT:                   codes.InvalidArgument,
	typesv1.Reason_REASON_LIMIT_EXCEEDED:                     codes.InvalidArgument,
	typesv1.Reason_REASON_RESERVED_NAME:                      codes.InvalidArgument,
	typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND:            codes.NotFound,
	typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND:               codes.NotFound,
	typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE: codes.AlreadyExists,
	typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND:      codes.NotFound,
	typesv1.Reason_REASON_SEQUENCE_MISMATCH:                  codes.Aborted,
	typesv1.Reason_REASON_REQUEST_ID_REUSED:                  codes.FailedPrecondition,
	typesv1.Reason_REASON_OUTCOME_UNKNOWN:                    codes.Aborted,
	typesv1.Reason_REASON_NOT_LEADER:                         codes.Unavailable,
	typesv1.Reason_REASON_NO_LEADER:                          codes.Unavailable,
	typesv1.Reason_REASON_QUEUE_FULL:                         codes.ResourceExhausted,
	typesv1.Reason_REASON_MODEL_LIMIT:                        codes.ResourceExhausted,
	typesv1.Reason_REASON_HELD_LIMIT:                         codes.ResourceExhausted,
	typesv1.Reason_REASON_MODEL_MODE:                         codes.FailedPrecondition,
	typesv1.Reason_REASON_SEAL_ABORTED:                       codes.Aborted,
	typesv1.Reason_REASON_WRONG_CLUSTER:                      codes.FailedPrecondition,
	typesv1.Reason_REASON_WRONG_TARGET:                       codes.FailedPrecondition,
	typesv1.Reason_REASON_GROUP_HALTED:                       codes.Unavailable,
	typesv1.Reason_REASON_UNAVAILABLE:                        codes.Unavailable,
	typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED:        codes.Unavailable,
	typesv1.Reason_REASON_FEATURE_LEVEL:                      codes.FailedPrecondition,
	typesv1.Reason_REASON_NODE_CONFLICT:                      codes.AlreadyExists,
	typesv1.Reason_REASON_DESERIALISATION_FAILED:             codes.InvalidArgument,
	typesv1.Reason_REASON_INTERNAL:                           codes.Internal,
	typesv1.Reason_REASON_UPLOAD_INCOMPLETE:                  codes.Aborted,
	typesv1.Reason_REASON_DEVIATION_NOT_FOUND:                codes.NotFound,
	typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT:               codes.FailedPrecondition,
	typesv1.Reason_REASON_MODEL_CHANGED:                      codes.Aborted,
	typesv1.Reason_REASON_NODE_NOT_FOUND:                     codes.NotFound,
	typesv1.Reason_REASON_NODE_REMOVED:                       codes.FailedPrecondition,
	typesv1.Reason_REASON_PLACEMENT_CHANGED:                  codes.Aborted,
	typesv1.Reason_REASON_DISK_SPACE:                         codes.ResourceExhausted,
	typesv1.Reason_REASON_MEMORY:                             codes.ResourceExhausted,
	typesv1.Reason_REASON_UNAUTHENTICATED:                    codes.Unauthenticated,
	typesv1.Reason_REASON_PERMISSION_DENIED:                  codes.PermissionDenied,
}

// CodeOf returns the gRPC code of errors with the reason, and codes.Internal for a reason that this
// release does not know.
func CodeOf(reason typesv1.Reason) codes.Code {
	if c, ok := codeOf[reason]; ok {
		return c
	}
	return codes.Internal
}

// ErrorOf returns the first *refusal.Error in err's chain, and nil when there is none.
func ErrorOf(err error) *refusal.Error {
	var e *refusal.Error
	if errors.As(err, &e) {
		return e
	}
	return nil
}

// ErrorDetail returns the message that describes any error to a client. An error without a reason
// gets REASON_INTERNAL.
func ErrorDetail(err error) *typesv1.ErrorDetail {
	if e := ErrorOf(err); e != nil {
		return e.Detail()
	}
	return &typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_INTERNAL, Message: err.Error()}
}

// RetryElsewhere reports whether the request may succeed on another node, or later on the same node.
func RetryElsewhere(e *refusal.Error) bool {
	if e.MovedTo != 0 { // no replica of this shard takes the request again
		return false
	}
	switch e.Reason {
	case typesv1.Reason_REASON_NOT_LEADER, typesv1.Reason_REASON_NO_LEADER, typesv1.Reason_REASON_UNAVAILABLE,
		typesv1.Reason_REASON_WRONG_TARGET, typesv1.Reason_REASON_GROUP_HALTED,
		// A node that is joining may not know its cluster yet.
		typesv1.Reason_REASON_WRONG_CLUSTER:
		return true
	}
	return false
}

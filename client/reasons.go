package client

import (
	"errors"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// fate is what the client does with a request that was refused. The zero value is undecided.
type fate int

const (
	// retryElsewhere: the failure passes by itself, and another node may take the request at once. A call repeats the
	// request until its deadline; an asynchronous one waits after that.
	retryElsewhere fate = iota + 1
	// retryHere is retryElsewhere when another node would respond the same.
	retryHere
	// awaitOperator: nothing is wrong with the request, but somebody has to act. A call fails; an asynchronous one waits.
	awaitOperator
	// refuse: the request, or what it names, is wrong. An asynchronous call goes to the file of refused steps. If it
	// waited, the mistakes of a program would fill the queue.
	refuse
)

// reasons decides every value of typesv1.Reason. Tests check this, and that docs/cli/errors.md says the same.
var reasons = map[typesv1.Reason]struct {
	sentinel error
	fate     fate
}{
	typesv1.Reason_REASON_NOT_LEADER:   {ErrNotLeader, retryElsewhere},
	typesv1.Reason_REASON_NO_LEADER:    {ErrNoLeader, retryElsewhere},
	typesv1.Reason_REASON_WRONG_TARGET: {ErrWrongTarget, retryElsewhere},
	typesv1.Reason_REASON_GROUP_HALTED: {ErrGroupHalted, retryElsewhere},
	typesv1.Reason_REASON_UNAVAILABLE:  {ErrUnavailable, retryElsewhere},

	typesv1.Reason_REASON_QUEUE_FULL:                  {ErrQueueFull, retryHere},
	typesv1.Reason_REASON_HELD_LIMIT:                  {ErrHeldLimit, retryHere},
	typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED: {ErrSpecificationNotInstalled, retryHere},
	typesv1.Reason_REASON_UPLOAD_INCOMPLETE:           {ErrUploadIncomplete, retryHere},
	typesv1.Reason_REASON_MODEL_CHANGED:               {ErrModelChanged, retryHere},
	typesv1.Reason_REASON_PLACEMENT_CHANGED:           {ErrPlacementChanged, retryHere},

	typesv1.Reason_REASON_UNSPECIFIED:       {ErrUnspecified, awaitOperator},
	typesv1.Reason_REASON_MODEL_MODE:        {ErrModelMode, awaitOperator},
	typesv1.Reason_REASON_SEAL_ABORTED:      {ErrSealAborted, awaitOperator},
	typesv1.Reason_REASON_WRONG_CLUSTER:     {ErrWrongCluster, awaitOperator},
	typesv1.Reason_REASON_FEATURE_LEVEL:     {ErrFeatureLevel, awaitOperator},
	typesv1.Reason_REASON_NODE_CONFLICT:     {ErrNodeConflict, awaitOperator},
	typesv1.Reason_REASON_INTERNAL:          {ErrInternal, awaitOperator},
	typesv1.Reason_REASON_NODE_NOT_FOUND:    {ErrNodeNotFound, awaitOperator},
	typesv1.Reason_REASON_NODE_REMOVED:      {ErrNodeRemoved, awaitOperator},
	typesv1.Reason_REASON_DISK_SPACE:        {ErrDiskSpace, awaitOperator},
	typesv1.Reason_REASON_MEMORY:            {ErrMemory, awaitOperator},
	typesv1.Reason_REASON_UNAUTHENTICATED:   {ErrUnauthenticated, awaitOperator},
	typesv1.Reason_REASON_PERMISSION_DENIED: {ErrPermissionDenied, awaitOperator},

	typesv1.Reason_REASON_INVALID_ARGUMENT:                   {ErrInvalidArgument, refuse},
	typesv1.Reason_REASON_LIMIT_EXCEEDED:                     {ErrLimitExceeded, refuse},
	typesv1.Reason_REASON_RESERVED_NAME:                      {ErrReservedName, refuse},
	typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND:            {ErrSpecificationNotFound, refuse},
	typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND:               {ErrImplModelNotFound, refuse},
	typesv1.Reason_REASON_INSTANCE_IDENTIFIER_ALREADY_IN_USE: {ErrInstanceInUse, refuse},
	typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND:      {ErrInstanceNotFound, refuse},
	typesv1.Reason_REASON_SEQUENCE_MISMATCH:                  {ErrSequenceMismatch, refuse},
	typesv1.Reason_REASON_REQUEST_ID_REUSED:                  {ErrRequestIDReused, refuse},
	typesv1.Reason_REASON_OUTCOME_UNKNOWN:                    {ErrOutcomeUnknown, refuse},
	typesv1.Reason_REASON_MODEL_LIMIT:                        {ErrModelLimit, refuse},
	typesv1.Reason_REASON_DESERIALISATION_FAILED:             {ErrDeserialisationFailed, refuse},
	typesv1.Reason_REASON_DEVIATION_NOT_FOUND:                {ErrDeviationNotFound, refuse},
	typesv1.Reason_REASON_MODEL_NOT_EQUIVALENT:               {ErrModelNotEquivalent, refuse},
}

// needsRetry reports whether an asynchronous call must wait after err. It does for the reasons of later releases too.
func needsRetry(err error) bool {
	if err == nil {
		return false
	}
	var e *Error
	if errors.Is(err, ErrClosed) || !errors.As(err, &e) {
		return !isDeviation(err)
	}
	return reasons[e.Reason].fate != refuse
}

package machine

import (
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Result is the outcome of one command of a log entry: a value, whose type the Apply method of the machine documents, or the reason why the
// machine refused the command. A refused command changed nothing, with one exception: if its payload was uploaded in chunks and has a wrong
// checksum, the machine discards the chunks.
type Result struct {
	Value any
	Err   *refusal.Error
}

// Refuse returns the result of a command that the machine refuses, and that changed nothing. format and args make the error's message.
func Refuse(reason typesv1.Reason, format string, args ...any) Result {
	return Result{Err: refusal.Errorf(reason, format, args...)}
}

// ErrLoading returns the error for a command that has to wait until the cluster is restored from a backup.
func ErrLoading() *refusal.Error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the cluster is being restored from a backup: try again when `spex restore` has finished")
}

// RefuseEarlyRecovery returns the refusal of a command that recovers a shard or the catalog after the loss of its quorum, for a log that
// has not yet reached the feature level which such recoveries need (feature.Recovery). The sender should try again.
func RefuseEarlyRecovery() Result {
	return Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the group has not reached feature level %d yet: try again", feature.Recovery)
}

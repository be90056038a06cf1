package feature

import (
	"errors"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// ErrNewer ends the error about stored data that only a newer release can read. Such data is not damaged.
var ErrNewer = errors.New("upgrade the node")

// ErrNewerBackup ends the error about a backup that only a newer release can restore. No damage was found in the backup.
var ErrNewerBackup = errors.New("use a later release")

// UpgradeAll is the usual remedy in a Refusal.
const UpgradeAll = "upgrade all nodes first"

// Refusal returns the error of a request that needs a higher level than the cluster has. needs begins the sentence, as in
// "a restore needs".
func Refusal(needs string, level, has uint32, remedy string) *refusal.Error {
	return refusal.Errorf(typesv1.Reason_REASON_FEATURE_LEVEL, "%s feature level %d, and the cluster has level %d: %s", needs, level, has, remedy)
}

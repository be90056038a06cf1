// Package backup takes backups of a running cluster, checks them, and restores them into another cluster. A backup is a
// folder with a snapshot of each shard, one of the catalog, which is taken last, and a manifest, which is written last.
// The snapshots have each slot exactly once, also if shards were split meanwhile. Memory does not grow with the instances.
// A partial backup names the slots that it lacks, and a restore takes them from an older backup (backup.standIn).
//
// # How a restore works
//
// A restore goes through the logs of a running cluster, not into its files. So the number of nodes and shards may differ,
// all replicas get the same, and nothing needs a second way to start a node. It is slower than copying files.
//
//   - The catalog says that a restore has begun, and the leader of each shard proposes that to its shard. From then on the
//     shard itself refuses programs. A node with an old catalog cannot open it too early.
//   - --await-restore stores nothing. A node refuses programs, before it looks at their tokens, while its catalog has
//     neither a specification nor a completed restore. So it applies from the first call, and ends by itself. --start-empty
//     restores an empty backup.
//   - Each part of a backup replaces what it finds. So parts may arrive twice and in any order, and an interrupted restore
//     is simply repeated. A shard takes no part once the restore has ended: the revision of the restore says so.
//   - This package merges what is counted for each shard, before it sends anything. The state machines only store records
//     that snapshots have too.
//   - Before the cluster opens, the command reads all shards again, and compares the sum of the hashes of all instances. A
//     sum does not depend on their order or shard.
//   - The index has restored instances by their last step, like all others. Timers count from the end of the restore if that
//     is later, so no index key changes.
//   - A restore aborts a seal that was under way, so the model learns again. Steps that awaited a verdict are judged again.
//   - In the backups of servers up to v0.8.0, an empty ModelRecord precedes some records, and protobuf drops it. The digest of an
//     earlier command stays right while new fields of an instance get the highest numbers.
//   - The command reads the backup twice. Its check for room uses the default limit at which a node refuses data.
//   - The time of a log never goes back, but a restore can begin a new log at an earlier time (backup.timeReset).
//   - Log indexes begin anew in the new cluster, so incarnations get an offset, and remembered requests the index of the
//     restore.
package backup

import (
	"context"
	"io"
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Cluster is the part of a client that backups need.
type Cluster interface {
	Status(ctx context.Context, hash bool) (*spexv1.GetStatusResponse, error)
	// ReadState writes the state of the catalog, shard 0, to what begin returns. It calls begin again for each new attempt.
	ReadState(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error
	// ReadShard is ReadState for the slots that a shard has now.
	ReadShard(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error
	RecordBackup(ctx context.Context, began time.Time, instances, bytes uint64) (*spexv1.RecordBackupResponse, error)
	Restore(ctx context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error)
}

// Progress is told about the bytes of a state that were read or sent. It is called from several goroutines.
type Progress func(bytes int)

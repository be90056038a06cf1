// Package backup takes backups of a running cluster, checks them, and restores them into another cluster. A backup is a
// folder with a snapshot of each shard, one of the catalog, which is taken last, and a manifest, which is written last.
// The snapshots have each slot exactly once, also if shards were split meanwhile. Memory does not grow with the instances.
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
	// ReadState writes the state of a shard to what begin returns. It calls begin again for each new attempt.
	ReadState(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error
	RecordBackup(ctx context.Context, began time.Time, instances, bytes uint64) (*spexv1.RecordBackupResponse, error)
	Restore(ctx context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error)
}

// ShardReader is a Cluster that can read a shard without those that were split off it, as a client can. Then a backup has a
// file for each shard, instead of one for each that the cluster began with.
type ShardReader interface {
	// ReadShard is ReadState for the slots that the shard has now.
	ReadShard(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error
}

// Progress is told about the bytes of a state that were read or sent. It is called from several goroutines.
type Progress func(bytes int)

// Package bare lets a test form, back up and restore a cluster that has only state machines: no nodes, no Raft and no network.
package bare

import (
	"context"
	"io"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/states"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// Node is the id of the only node.
const Node = "n1"

// Form returns the first command of a catalog.
func Form(clusterID string, shards int, level uint32) (*statev1.Command, error) {
	slots, err := ring.NewSlotTable(shards)
	if err != nil {
		return nil, err
	}
	form := &statev1.FormCluster{
		ClusterId: clusterID, ClusterName: "test", Shards: uint32(shards), FeatureLevel: level, Nodes: []*statev1.Node{{Id: Node}},
	}
	for _, r := range slots.Ranges() {
		form.Slots = append(form.Slots, &statev1.SlotRange{First: uint32(r.First), Last: uint32(r.Last), Shard: r.Shard})
		form.Placements = append(form.Placements, &statev1.ShardPlacement{Shard: r.Shard, Replicas: []string{Node}})
	}
	return &statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: form}}, nil
}

// Cluster is the backup.Cluster of state machines. It calls its functions one at a time.
type Cluster struct {
	Catalog *catalog.Catalog
	Shards  int
	Now     time.Time
	// Leader returns the machine of a shard. Their ids begin at 1.
	Leader func(shard uint32) *fsm.Shard
	// Propose has all replicas of a shard apply a command. Shard 0 is the catalog.
	Propose func(shard uint32, cmd *statev1.Command) machine.Result

	mu sync.Mutex // a restore loads the shards at the same time
}

// Status returns what a backup needs to know of the cluster.
func (c *Cluster) Status(context.Context, bool) (*spexv1.GetStatusResponse, error) {
	return &spexv1.GetStatusResponse{
		ClusterId: c.Catalog.Cluster().ID, ClusterName: "test", Shards: make([]*spexv1.ShardStatus, c.Shards), Time: timestamppb.New(c.Now),
	}, nil
}

// ReadState writes the state of a shard or of the catalog.
func (c *Cluster) ReadState(_ context.Context, shard uint32, begin func() (io.Writer, error)) error {
	w, err := begin()
	if err != nil {
		return err
	}
	send := func(part []byte) error {
		_, err := w.Write(part)
		return err
	}
	if shard == 0 {
		return states.Write(c.Catalog, send)
	}
	c.mu.Lock()
	leader := c.Leader(shard)
	c.mu.Unlock()
	return states.Write(leader, send)
}

// ReadShard is ReadState, since no shard is split.
func (c *Cluster) ReadShard(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	return c.ReadState(ctx, shard, begin)
}

// RecordBackup notes a backup in the catalog.
func (c *Cluster) RecordBackup(_ context.Context, began time.Time, instances, bytes uint64) (*spexv1.RecordBackupResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	note := &statev1.Backup{TimeUnixNano: began.UnixNano(), Instances: instances, Bytes: bytes}
	res := c.Propose(0, &statev1.Command{Kind: &statev1.Command_RecordBackup{RecordBackup: note}})
	if res.Err != nil {
		return nil, res.Err
	}
	return &spexv1.RecordBackupResponse{}, nil
}

// Restore applies one request of a restore, and has the shards follow the catalog.
func (c *Cluster) Restore(_ context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	shard, cmd, err := states.Command(c.Catalog.Cluster(), req)
	if err != nil {
		return nil, err
	}
	res := c.Propose(shard, cmd)
	if res.Err != nil {
		return nil, res.Err
	}
	resp := &spexv1.RestoreResponse{}
	if done, ok := res.Value.(*catalog.Result); ok {
		resp.Revision = done.Version
	}
	restore := c.Catalog.Restored()
	for i, slots := range c.Catalog.Layout().Slots {
		id := uint32(i + 1)
		resp.Ranges = append(resp.Ranges, &spexv1.SlotRange{FirstSlot: slots.First, Shard: id})
		if restore.GetRevision() <= c.Leader(id).Restored().GetRevision() {
			continue
		}
		res := c.Propose(id, &statev1.Command{Kind: &statev1.Command_FollowRestore{FollowRestore: restore}})
		if res.Err != nil {
			return nil, res.Err
		}
	}
	return resp, nil
}

package order

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/backup"
	"github.com/spexio/spex/cluster/states"
	"github.com/spexio/spex/fsm"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

func (m *machines) copyOf(s *fsm.Shard) *fsm.Shard {
	replica := fsm.NewShard()
	m.must(replica.Restore(bytes.NewReader(m.snapshotOf(s))))
	return replica
}

// failOver replaces each leader by a replica that has started from the snapshot of the follower.
func (m *machines) failOver() {
	for _, g := range m.groups {
		g.leader = m.copyOf(g.follower)
		m.compareReplicas(g)
	}
}

// split gives the instance of the last message to a new shard, so that its earlier counts stay behind.
func (m *machines) split() {
	parent, at := m.groupOf(m.lastID), uint32(ring.SlotOf(namespace, m.lastID))
	if at == parent.slots.First {
		return
	}
	split := &statev1.Split{
		Parent: uint32(slices.Index(m.groups, parent) + 1), Child: uint32(len(m.groups) + 1), ParentFirst: parent.slots.First, First: at, End: parent.slots.End,
	}
	m.value(m.propose(parent, &statev1.Command{Kind: &statev1.Command_SplitShard{SplitShard: split}})[0])
	child := &group{leader: m.copyOf(parent.leader), follower: m.copyOf(parent.follower), index: parent.index, slots: fsm.ChildSlots(split)}
	child.follower.SetCacheBytes(0)
	m.must(parent.leader.Divide(split.Parent))
	m.must(parent.follower.Divide(split.Parent))
	m.must(child.leader.Divide(split.Child))
	m.must(child.follower.Divide(split.Child))
	parent.slots.End, child.read = at, child.leader.LastReport()
	m.groups = append(m.groups, child)
}

func (m *machines) migrate(spec string) {
	for _, g := range m.groups {
		_, cmd, _, err := g.leader.PlanMigration(m.install(g, spec), 1, "")
		m.must(err)
		if cmd != nil {
			m.value(m.propose(g, cmd)[0])
		}
	}
}

func (m *machines) erase(id string) {
	m.erased = append(m.erased, id)
	erasure := &statev1.Erasure{Number: uint64(len(m.erased)), Namespace: namespace, Instances: []*statev1.ErasedInstance{{Id: id}}}
	for _, g := range m.groups {
		m.value(m.propose(g, &statev1.Command{Kind: &statev1.Command_Erase{Erase: erasure}})[0])
	}
}

func (m *machines) restore() {
	dir := backup.Dir(m.TempDir())
	manifest, err := backup.Create(m.Context(), &backupAccess{machines: m}, dir, m.now, func(int) {})
	m.must(err)
	m.form(m.dice.between(1, 3))
	m.restoring = true
	defer func() { m.restoring = false }()
	_, err = backup.Restore(m.Context(), &backupAccess{machines: m}, dir, manifest.Name, backup.RestoreOptions{Progress: func(int) {}})
	m.must(err)
}

// backupAccess is the backup.Cluster of machines.
type backupAccess struct {
	mu       sync.Mutex // guards machines during a restore, which loads the shards at the same time
	machines *machines
}

func (b *backupAccess) Status(context.Context, bool) (*spexv1.GetStatusResponse, error) {
	m := b.machines
	return &spexv1.GetStatusResponse{
		ClusterId: m.catalog.Cluster().ID, ClusterName: "test", Shards: make([]*spexv1.ShardStatus, len(m.groups)), Time: timestamppb.New(m.clock),
	}, nil
}

func (b *backupAccess) ReadState(_ context.Context, shard uint32, begin func() (io.Writer, error)) error {
	w, err := begin()
	if err != nil {
		return err
	}
	send := func(part []byte) error {
		_, err := w.Write(part)
		return err
	}
	if shard == 0 {
		return states.Write(b.machines.catalog, send)
	}
	return states.Write(b.machines.groups[shard-1].leader, send)
}

func (b *backupAccess) RecordBackup(context.Context, time.Time, uint64, uint64) (*spexv1.RecordBackupResponse, error) {
	return &spexv1.RecordBackupResponse{}, nil
}

func (b *backupAccess) Restore(_ context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.machines
	shard, cmd, err := states.Command(m.catalog.Cluster(), req)
	if err != nil {
		return nil, err
	}
	var res fsm.Result
	if shard == 0 {
		res = m.toCatalog(cmd)
	} else {
		res = m.propose(m.groups[shard-1], cmd)[0]
	}
	if res.Err != nil {
		return nil, res.Err
	}
	resp := &spexv1.RestoreResponse{}
	if done, ok := res.Value.(*fsm.CatalogResult); ok {
		resp.Revision = done.Version
	}
	for i, g := range m.groups {
		resp.Ranges = append(resp.Ranges, &spexv1.SlotRange{FirstSlot: g.slots.First, Shard: uint32(i + 1)})
		if r := m.catalog.Restored(); r.GetRevision() > g.leader.Restored().GetRevision() {
			m.propose(g, &statev1.Command{Kind: &statev1.Command_FollowRestore{FollowRestore: r}})
		}
	}
	return resp, nil
}

package order

import (
	"bytes"
	"slices"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/testkit/bare"
	"github.com/spexio/spex/internal/verdict/sieve"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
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
	child := &group{leader: m.copyOf(parent.leader), follower: m.copyOf(parent.follower), index: parent.index, slots: machine.ChildSlots(split)}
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
		_, cmd, _, err := g.leader.PlanMigration(m.install(g, spec), 1, "", &sieve.Migration{})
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

func (m *machines) restore() { m.restoreFrom(true) }

// restoreFrom is restore. Unless the backup is whole, steps may have been lost since.
func (m *machines) restoreFrom(whole bool) {
	dir := backup.Dir(m.TempDir())
	manifest, err := backup.CreateWith(m.Context(), m.forBackups(), dir, backup.CreateOptions{Now: m.now, Progress: func(int) {}})
	m.must(err)
	m.form(m.dice.between(1, 3))
	m.restoring = true
	defer func() { m.restoring = false }()
	_, err = backup.Restore(m.Context(), m.forBackups(), dir, manifest.Name, backup.RestoreOptions{NothingLost: whole, Progress: func(int) {}})
	m.must(err)
}

func (m *machines) forBackups() *bare.Cluster {
	return &bare.Cluster{
		Catalog: m.catalog, Shards: len(m.groups), Now: m.clock,
		Leader: func(shard uint32) *fsm.Shard { return m.groups[shard-1].leader },
		Propose: func(shard uint32, cmd *statev1.Command) machine.Result {
			if shard == 0 {
				return m.toCatalog(cmd)
			}
			return m.propose(m.groups[shard-1], cmd)[0]
		},
	}
}

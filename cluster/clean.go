package cluster

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/node/diskstate"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// logPurgeTimeout bounds the compaction of the log store.
const logPurgeTimeout = 10 * time.Minute

// cleaning is the work of clearing the files of one replica of what it has removed. The purger has it done for erasures, and the
// reclaimer for the space.
type cleaning struct {
	id    uint32
	group *shard.Group
	files *store.Group
	// state is nil for the catalog, which is in memory.
	state *diskstate.Machine
	// through is the index up to which the log is cut, or 0.
	through uint64
	// err is the result.
	err error
}

// cleaningOf returns the work for a replica, or nil if it is not open.
func (set *replicaSet) cleaningOf(id uint32) *cleaning {
	open, _ := set.node.host.Get(id)
	g, _ := open.(*shard.Group)
	set.mu.Lock()
	defer set.mu.Unlock()
	job := &cleaning{id: id, group: g, files: set.stores[id], state: set.machines[id]}
	if g == nil || job.files == nil || job.state == nil && id != store.CatalogGroup {
		return nil
	}
	return job
}

// cleanFiles does the jobs, and returns the result for the store of all logs. One that fails does not hold up the others.
//
// The logs come first, since they need the least room, and give room for the states. On a short disk the states take turns, the
// one with the least to rewrite first.
func cleanFiles(ctx context.Context, logs *store.Store, jobs []*cleaning, short bool) error {
	var work sync.WaitGroup
	for _, job := range jobs {
		work.Go(func() { job.err = job.cutLog(ctx) })
	}
	work.Wait()
	// While no log can be cut, for example without a leader, each try would rewrite the store of the logs in vain.
	if len(jobs) > 0 && !slices.ContainsFunc(jobs, func(job *cleaning) bool { return job.err == nil }) {
		return fmt.Errorf("clean the files of group %d: %w", jobs[0].id, jobs[0].err)
	}
	call, cancel := context.WithTimeout(ctx, logPurgeTimeout)
	defer cancel()
	err := logs.Purge(call)
	left := map[*cleaning]int64{}
	for _, job := range jobs {
		if job.state != nil {
			left[job] = job.state.Bytes() - job.state.Removed()
		}
	}
	for _, job := range slices.SortedFunc(slices.Values(jobs), func(a, b *cleaning) int { return cmp.Compare(left[a], left[b]) }) {
		if job.state == nil {
			continue
		}
		// Without a deadline: it may have to rewrite a large shard.
		work.Go(func() { job.err = cmp.Or(job.state.Purge(ctx), job.err) })
		if short {
			work.Wait()
		}
	}
	work.Wait()
	return err
}

func (c *cleaning) cutLog(ctx context.Context) error {
	if c.through == 0 {
		return nil
	}
	if err := c.group.CutLog(ctx, c.through); err != nil {
		return err
	}
	return c.files.Purge(c.through)
}

func (n *Node) spaceLevel() typesv1.SpaceLevel { return n.space.Message().GetLevel() }

// reclaimNode describes this node to its reclaimer.
func (n *Node) reclaimNode() reclaimNode {
	return reclaimNode{
		log: n.log, level: n.spaceLevel,
		states: func() map[uint32]reclaimable {
			states := map[uint32]reclaimable{}
			for id, m := range n.replicas.openMachines() {
				states[id] = m
			}
			return states
		},
		cleanAll: n.cleanForRoom,
	}
}

// cleanForRoom cleans the files of shards, and cuts their logs as far as no other replica needs them.
func (n *Node) cleanForRoom(ctx context.Context, shards []uint32) error {
	var jobs []*cleaning
	var work sync.WaitGroup
	kept := make([]error, len(shards))
	for i, id := range shards {
		job := n.replicas.cleaningOf(id)
		if job == nil {
			continue
		}
		jobs = append(jobs, job)
		if job.state.Marker() == nil { // a cut would write a full snapshot
			continue
		}
		work.Go(func() {
			var err error
			if job.through, err = n.prepareCut(ctx, job.group); err != nil {
				kept[i] = fmt.Errorf("the log of shard %d cannot be cut: %w", id, err)
			}
		})
	}
	work.Wait()
	err := cleanFiles(ctx, n.cfg.Store, jobs, true)
	for _, job := range jobs {
		if job.err != nil {
			return fmt.Errorf("shard %d: %w", job.id, job.err)
		}
	}
	return cmp.Or(err, cmp.Or(kept...))
}

// prepareCut returns the last entry that all members of a shard have applied, and has the leader write the entries that must follow a
// cut there. A member without the entries before a cut would need a copy, for which a short disk has no room.
func (n *Node) prepareCut(ctx context.Context, g *shard.Group) (through uint64, err error) {
	members := slices.Concat(g.Members())
	call, cancel := context.WithTimeout(ctx, route.SurveyPatience)
	defer cancel()
	said := n.asker.Members(call, g.ID(), members, func(route.Replicas) bool { return false })
	through = math.MaxUint64
	for _, member := range members {
		status := said.Of(member, g.ID())
		if !route.TakesPart(status) {
			return 0, fmt.Errorf("the replica on node %s is away, and may need it", member)
		}
		through = min(through, status.GetAppliedIndex())
	}
	applied := g.Status().Applied
	through = min(through, applied)
	for ; applied < through+diskstate.TrailingEntries; applied++ {
		if err := n.pad(ctx, g.ID()); err != nil {
			return 0, fmt.Errorf("its leader does not extend it: %w", err)
		}
	}
	return through, nil
}

// pad has the leader of a shard write an entry without effect.
func (n *Node) pad(ctx context.Context, id uint32) error {
	return n.router.ToLeader(ctx, id, route.Writes, func(ctx context.Context, target string) error {
		if target == n.cfg.Self.GetId() {
			return n.padHere(ctx, id)
		}
		lead := &statev1.Command{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{}}}
		_, err := n.cfg.Peers.Propose(ctx, target, &peerv1.ProposeRequest{Target: &peerv1.Target{Group: id}, Command: lead})
		return err
	})
}

func (n *Node) padHere(ctx context.Context, id uint32) error {
	r, err := n.replicas.get(id)
	if r == nil {
		return route.NotHere(id, err)
	}
	term, leading := r.group.Leading()
	if !leading {
		return cmp.Or[error](r.leads(), unavailable("the shard has just got its leader: try again"))
	}
	_, err = r.group.Propose(ctx, &statev1.Command{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{Term: term, NodeId: n.cfg.Self.GetId()}}})
	return err
}

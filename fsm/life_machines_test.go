package fsm_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/backup"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/testkit/bare"
	"github.com/spexio/spex/internal/verdict/triage"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/ring"
)

// This file has the replicas of a life, their logs, and what happens to their disks.

// machines are the replicas of one cluster. A restore replaces them all.
type machines struct {
	// catalog never restarts. Its twin is replaced by snapshots.
	catalog, twin *fsm.Catalog
	// shards has the shard with the id 1 first.
	shards []*group
	// entries counts those of all logs.
	entries int
}

// A group is a shard. One replica keeps all in memory and never restarts, and the others have stores with tiny pieces.
type group struct {
	id     uint32
	memory *fsm.Shard
	stored []*fsm.StoredCopy
	// leads is the place of the leader among the replicas, and watched the last report that the books have.
	leads   int
	watched uint64
}

func (g *group) replicas() []*fsm.Shard {
	list := []*fsm.Shard{g.memory}
	for _, c := range g.stored {
		list = append(list, c.Shard)
	}
	return list
}

func (g *group) leader() *fsm.Shard { return g.replicas()[g.leads] }

func (l *life) someShard() *group { return pick(l, l.shards...) }

func (l *life) level() uint32 { return l.catalog.Cluster().FeatureLevel }

// owner returns the shard of an identifier, also before the catalog has published a split.
func (l *life) owner(key fsm.Key) *group {
	g := l.shards[l.catalog.ShardOf(int(ring.SlotOf(key.Namespace, key.ID)))-1]
	if err := g.memory.CheckOwned(key); err != nil {
		return l.shards[err.MovedTo-1]
	}
	return g
}

// form makes an empty cluster.
func (l *life) form(level uint32) {
	l.machines = machines{catalog: fsm.NewCatalog(), twin: fsm.NewCatalog()}
	shards := pick(l, 1, 1, 2)
	cmd, err := bare.Form(fmt.Sprint("c", l.dice.Uint32()), shards, level)
	l.must(err)
	l.accepted(l.toCatalog(cmd))
	for id := uint32(1); int(id) <= shards; id++ {
		g := &group{id: id, memory: fsm.NewShardWithoutPieces(), leads: l.dice.IntN(3)}
		for _, cacheBytes := range []int64{0, pick[int64](l, 4000, 1<<20)} {
			c, err := fsm.NewStoredCopy(id, cacheBytes)
			l.must(err)
			g.stored = append(g.stored, c)
		}
		g.stored[1].KeepAllClasses()
		l.shards = append(l.shards, g)
		l.accepted(l.toCatalog(&statev1.Command{Kind: &statev1.Command_MarkShardFormed{MarkShardFormed: &statev1.MarkShardFormed{Shard: id}}}))
	}
}

func (l *life) accepted(res fsm.Result) any {
	if res.Err != nil {
		l.failf("refused: %v", res.Err)
	}
	return res.Value
}

type replica interface {
	Apply(index uint64, data []byte) ([]fsm.Result, error)
	Applied() uint64
}

// commit applies one entry to replicas, which must give the same responses.
func (l *life) commit(shard uint32, cmds []*statev1.Command, first replica, others ...replica) []fsm.Result {
	l.entries++
	entry := &statev1.Entry{FeatureLevel: l.level(), TimeUnixNano: l.now.UnixNano(), Commands: cmds}
	data, err := proto.Marshal(entry)
	l.must(err)
	index := first.Applied() + 1
	for _, cmd := range cmds {
		l.trace("shard %d, entry %d: %.700v", shard, index, cmd)
	}
	results, err := first.Apply(index, data)
	l.must(err)
	want := l.responses(results)
	l.trace("    %s", want)
	for _, r := range others {
		again, err := r.Apply(index, data)
		l.must(err)
		if got := l.responses(again); got != want {
			l.failf("replicas of shard %d respond to entry %d differently:\n   got %s\n  want %s", shard, index, got, want)
		}
	}
	for i, kind := range kindsIn(entry) {
		if err := results[i].Err; err != nil && cmds[i].GetRefuseStep() == nil {
			kind = strings.TrimPrefix(err.Reason.String(), "REASON_")
		}
		l.seen[kind]++
	}
	return results
}

func (l *life) toCatalog(cmd *statev1.Command) fsm.Result {
	return l.commit(0, []*statev1.Command{cmd}, l.catalog, l.twin)[0]
}

func (l *life) toShard(g *group, cmds ...*statev1.Command) []fsm.Result {
	results := l.commit(g.id, cmds, g.memory, g.stored[0], g.stored[1])
	l.enter(g, cmds, results)
	return results
}

func (l *life) bytesOf(snapshot fsm.Snapshot) *bytes.Buffer {
	defer snapshot.Release()
	var b bytes.Buffer
	_, err := snapshot.WriteTo(&b)
	l.must(err)
	return &b
}

func (l *life) disturbDisk() {
	g, which, event := l.someShard(), l.dice.IntN(2), l.dice.IntN(fsm.Disturbances)
	l.trace("shard %d, replica %d: disturbance %d", g.id, which+1, event)
	l.must(g.stored[which].Disturb(event))
}

func (l *life) installSnapshot() {
	if l.oneIn(3) {
		l.must(l.twin.Restore(l.bytesOf(l.twin.Snapshot())))
		return
	}
	g := l.someShard()
	l.must(pick(l, g.stored...).Restore(l.bytesOf(g.leader().Snapshot())))
}

func (l *life) failOver() {
	g := l.someShard()
	g.leads = l.dice.IntN(len(g.replicas()))
	l.accepted(l.toShard(g, machinetest.LeadCommand(g.leader().LedTerm()+1))[0])
}

// recoverShard is the recovery of a shard that has lost no entry.
func (l *life) recoverShard() {
	g := l.someShard()
	cmd := &statev1.Command{Kind: &statev1.Command_Recover{Recover: &statev1.Recover{Id: l.now.UnixNano()}}}
	for more := l.level() >= feature.Recovery; more; more = g.memory.CheckLoaded() != nil {
		l.accepted(l.toShard(g, cmd)[0])
	}
}

// divide logs a split, and makes the replicas of the child.
func (l *life) divide(parent *group, split *statev1.Split) {
	split = proto.CloneOf(split)
	split.Voters = []string{bare.Node}
	l.accepted(l.toShard(parent, machinetest.SplitCommand(split))[0])
	before := l.holdings(namespaces...)
	child := &group{id: split.GetChild(), memory: fsm.NewShardWithoutPieces(), leads: parent.leads}
	l.must(child.memory.Restore(l.bytesOf(parent.memory.Snapshot())))
	l.must(child.memory.Divide(child.id))
	l.must(parent.memory.Divide(parent.id))
	for _, c := range parent.stored {
		half, err := c.SplitOff()
		l.must(err)
		child.stored = append(child.stored, half)
	}
	l.shards = append(l.shards, child)
	if diff := differences(l.holdings(namespaces...), before); diff != "" {
		l.failf("a split has changed%s", diff)
	}
}

// restore goes on with a new cluster, from a backup. The disks are disturbed while it loads.
func (l *life) restore() {
	for l.catalog.Splitting() != nil { // a backup waits for a split
		l.followSplit(l.shards[l.catalog.Splitting().GetParent()-1])
	}
	l.finishErasures()
	resetsTime, compared := l.level() >= feature.ResetTime && l.oneIn(4), namespaces
	// A restore judges the steps that wait for a seal. After a reset, nothing tells whether a finding came before a deletion.
	if resetsTime || slices.ContainsFunc(l.shards, func(g *group) bool { return g.memory.Stats().Awaiting > 0 }) {
		compared = []string{audited.namespace}
	}
	before, dir := l.holdings(compared...), backup.Dir(l.t.TempDir())
	manifest, err := backup.Create(l.t.Context(), l.forBackups(), dir, func() time.Time { return l.now }, func(int) {})
	l.must(err)
	l.wait()
	opts := backup.RestoreOptions{Tokens: true, Progress: func(int) {}}
	if resetsTime {
		l.now = l.now.Add(-time.Hour)
		opts.ResetTime, opts.Force = true, true
	}
	l.form(pick(l, l.level(), fsm.FeatureLevel))
	_, err = backup.Restore(l.t.Context(), l.forBackups(), dir, manifest.Name, opts)
	l.must(err)
	after := l.holdings(compared...)
	if resetsTime { // nothing tells any more whether pruning can be the cause, so such a line may end with its instances
		for _, b := range l.list(l.deviations(0), audited.namespace).GetMarkedBlindSpots() {
			if name := triage.RuleUnchecked + " " + b.GetId(); before[name] != "" {
				after[name] = fmt.Sprint(b.GetCount())
			}
		}
	}
	if diff := differences(after, before); diff != "" {
		l.failf("a restore has changed%s", diff)
	}
}

func (l *life) forBackups() *bare.Cluster {
	disturbances := l.dice.Perm(fsm.Disturbances) // the shards load in any order, so they throw no dice
	propose := func(shard uint32, cmd *statev1.Command) fsm.Result {
		if shard == 0 {
			return l.toCatalog(cmd)
		}
		g := l.shards[shard-1]
		l.must(g.stored[0].Disturb(disturbances[g.memory.Applied()%fsm.Disturbances]))
		return l.toShard(g, cmd)[0]
	}
	return &bare.Cluster{
		Catalog: l.catalog, Shards: len(l.shards), Now: l.now,
		Leader: func(shard uint32) *fsm.Shard { return l.shards[shard-1].leader() },
		Propose: func(shard uint32, cmd *statev1.Command) fsm.Result {
			res := fsm.Result{Err: fsm.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the life has failed")}
			l.notePanic(panics.Catch(func() { res = propose(shard, cmd) })) // this may be another goroutine
			return res
		},
	}
}

// mentioned reports whether the state of any shard or of the catalog has a text.
func (l *life) mentioned(text string) bool {
	has := func(s fsm.Snapshot) bool { return bytes.Contains(l.bytesOf(s).Bytes(), []byte(text)) }
	return has(l.catalog.Snapshot()) || slices.ContainsFunc(l.shards, func(g *group) bool { return has(g.memory.Snapshot()) })
}

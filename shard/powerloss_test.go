package shard

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/testkit/crashfs"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

// powerCluster is a testCluster whose nodes can lose power. The disk under a node's log
// then loses what was not synced.
type powerCluster struct {
	*testCluster
	dir   string
	rnd   *rand.Rand
	disks map[string]*powerDisk
	// logs, if set, wraps the log store that Raft gets.
	logs func(asyncLog) asyncLog
	// onlySynced makes a disk lose all that it has not synced, and not a random part.
	onlySynced bool
}

// powerDisk is the disk of a node.
type powerDisk struct {
	fs    *crashfs.FS
	store *store.Store
	// sync is how long a sync of the log takes at least. The clock is fake.
	sync atomic.Int64
	life *life
}

// life is the time from the start of a node to its power loss.
type life struct {
	// over is set first: from then on the node sends and answers nothing.
	over atomic.Bool
	// imaged is set when the disk under the log has lost its data. From then on the node
	// writes no term and no vote either. Before that it may, as the log must never be newer
	// than the term.
	imaged atomic.Bool
}

var errNoPower = errors.New("the node has lost power")

func newPowerCluster(t *testing.T, seed uint64, logs func(asyncLog) asyncLog, ids ...string) *powerCluster {
	p := &powerCluster{dir: t.TempDir(), rnd: rand.New(rand.NewPCG(seed, 0)), disks: map[string]*powerDisk{}, logs: logs}
	p.testCluster = emptyCluster(t, func(cfg *Config) {
		life := p.disks[cfg.NodeID].life
		cfg.Failover = testFailover{c: p.testCluster, from: cfg.NodeID}
		cfg.Stores.Stable = mortalStable{cfg.Stores.Stable, life}
		cfg.Transport = mortalTransport{cfg.Transport.(testTransport), p, life}
	}, ids...)
	t.Cleanup(func() {
		for _, d := range p.disks {
			if err := d.store.Close(); err != nil {
				t.Error(err)
			}
		}
	})
	for _, id := range ids {
		p.nodes[id] = &testNode{id: id}
		p.disks[id] = &powerDisk{fs: crashfs.New()}
		p.power(id)
	}
	return p
}

// power starts a node on its disk.
func (p *powerCluster) power(id string) {
	p.t.Helper()
	d := p.disks[id]
	slow := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if filepath.Ext(op.Path) == ".log" && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			time.Sleep(time.Duration(d.sync.Load()))
		}
		return nil
	})
	st, err := store.Open(filepath.Join(p.dir, id), store.Options{
		NodeID: id, ClusterID: "cluster", FS: errorfs.Wrap(d.fs, slow), CacheBytes: 1 << 20, WriteDeadline: time.Minute,
		OnFatal: func(err error) { p.t.Errorf("store of %s: %v", id, err) },
	})
	if err != nil {
		p.t.Fatal(err)
	}
	group, err := st.Group(testGroup)
	if err != nil {
		p.t.Fatal(err)
	}
	log := group.Logs().(asyncLog)
	if p.logs != nil {
		log = p.logs(log)
	}
	d.store = st
	p.mu.Lock()
	d.life = &life{}
	p.mu.Unlock()
	p.nodes[id].stores = Stores{Logs: log, Stable: group.Stable(), Snapshots: group.Snapshots()}
	p.start(id)
}

// lose cuts the power of nodes at the same moment. A random part of what the disks had not
// synced is lost. The nodes stay off until power is called.
func (p *powerCluster) lose(ids ...string) {
	p.t.Helper()
	for _, id := range ids {
		p.disks[id].life.over.Store(true)
	}
	for _, id := range ids {
		d := p.disks[id]
		kept := vfs.CrashCloneCfg{UnsyncedDataPercent: p.rnd.IntN(3) * 50, RNG: p.rnd}
		if p.onlySynced {
			kept.UnsyncedDataPercent = 0
		}
		image := d.fs.CrashClone(kept)
		d.life.imaged.Store(true)
		p.crash(id) // what the process does from here on reaches neither the disk nor another node
		if err := d.store.Close(); err != nil {
			p.t.Fatal(err)
		}
		d.fs = image
	}
}

// copies returns on how many disks of the nodes an entry is, without what is not synced.
func (p *powerCluster) copies(index uint64, ids ...string) (n int) {
	p.t.Helper()
	key := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32([]byte{'l'}, testGroup), index) // see shard/store/doc.go
	for _, id := range ids {
		db, err := pebble.Open(filepath.Join(p.dir, id, "log"), &pebble.Options{
			FS: p.disks[id].fs.CrashClone(vfs.CrashCloneCfg{}), FormatMajorVersion: pebble.FormatValueSeparation, Logger: quiet{},
		})
		if err != nil {
			p.t.Fatal(err)
		}
		_, closer, err := db.Get(key)
		if err == nil {
			n++
			err = closer.Close()
		}
		if err = errors.Join(err, db.Close()); err != nil && !errors.Is(err, pebble.ErrNotFound) {
			p.t.Fatal(err)
		}
	}
	return n
}

type quiet struct{}

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}
func (quiet) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf(format, args...))
}

// mortalStable writes nothing after the node has lost power.
type mortalStable struct {
	raft.StableStore
	*life
}

func (s mortalStable) Set(key, val []byte) error {
	if s.imaged.Load() {
		return nil
	}
	return s.StableStore.Set(key, val)
}

func (s mortalStable) SetUint64(key []byte, val uint64) error {
	if s.imaged.Load() {
		return nil
	}
	return s.StableStore.SetUint64(key, val)
}

// mortalTransport sends nothing after the node has lost power, and drops an answer that a
// node gave after it had lost power.
type mortalTransport struct {
	testTransport
	p *powerCluster
	*life
}

func (t mortalTransport) call(to raft.ServerID, send func() error) error {
	t.p.mu.Lock()
	there := t.p.disks[string(to)].life
	t.p.mu.Unlock()
	if t.over.Load() {
		return errNoPower
	}
	if err := send(); err != nil {
		return err
	}
	if there.over.Load() {
		return errNoPower
	}
	return nil
}

func (t mortalTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return t.call(id, func() error { return t.testTransport.AppendEntries(id, addr, req, resp) })
}

func (t mortalTransport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.call(id, func() error { return t.testTransport.RequestVote(id, addr, req, resp) })
}

func (t mortalTransport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.call(id, func() error { return t.testTransport.RequestPreVote(id, addr, req, resp) })
}

func (t mortalTransport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.call(id, func() error { return t.testTransport.InstallSnapshot(id, addr, req, resp, data) })
}

// impatientLog reports entries as synced that may not be on disk yet.
type impatientLog struct{ asyncLog }

func (impatientLog) AwaitSynced(uint64) error { return nil }

// A command is answered only when its entry is on the disks of a majority, however long
// the syncs of the nodes take. The check fails if the leader does not wait for its own
// disk before Raft counts a follower.
func TestAnswersAreOnTheDisksOfAMajority(t *testing.T) {
	run := func(t *testing.T, logs func(asyncLog) asyncLog) (early int) {
		bubble(t, func(t *testing.T) {
			p := newPowerCluster(t, 1, logs, "a", "b", "c")
			p.bootstrap(p.ids, nil)
			leader := p.leader()
			for i := range 20 {
				for _, d := range p.disks {
					d.sync.Store(int64(time.Duration(1+p.rnd.IntN(50)) * time.Millisecond))
				}
				applied := p.put(leader, fmt.Sprint(i))
				if p.copies(applied.Index, p.ids...) < 2 {
					early++
				}
			}
		})
		return early
	}
	if early := run(t, nil); early > 0 {
		t.Errorf("%d answers came before their entries were on the disks of a majority", early)
	}
	if early := run(t, func(log asyncLog) asyncLog { return impatientLog{log} }); early == 0 {
		t.Error("the check does not notice a leader that does not wait for its own disk")
	}
}

// The sync of a leader's log hangs, although the append has returned. The leader stops its
// heartbeats and is replaced. When the sync succeeds after all, the node still works.
func TestLeaderWithAHungSyncIsReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newPowerCluster(t, 1, nil, "a", "b", "c")
		p.bootstrap(p.ids, nil)
		old := p.leader()
		p.put(old, "x")
		p.agree([]string{"x"}, p.ids...)
		p.disks[old.id].sync.Store(int64(40 * time.Second)) // less than the store's deadline
		start := time.Now()
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := old.group.Propose(context.Background(), put("hung"))
			wantError(t, err, typesv1.Reason_REASON_OUTCOME_UNKNOWN, false)
		})
		next := p.leader(p.others(old.id)...)
		if took := time.Since(start); took < diskPatience || took > 20*time.Second {
			t.Errorf("the new leader took %v", took)
		}
		p.disks[old.id].sync.Store(0)
		p.put(next, "y")
		wg.Wait()
		values := next.machine.values()
		p.agree(values, p.ids...)
	})
}

// hastyLog returns from every append before the entries are on disk.
type hastyLog struct{ asyncLog }

func (l hastyLog) StoreLogs(logs []*raft.Log) error { return l.StoreLogsAsync(logs, func() {}) }

// The same while a group grows from one voter to three and shrinks again. The check fails
// if a leader that is the only voter does not wait for its disk.
func TestAnswersAreOnDiskWhileMembersChange(t *testing.T) {
	run := func(t *testing.T, logs func(asyncLog) asyncLog) (early int) {
		bubble(t, func(t *testing.T) {
			p := newPowerCluster(t, 1, logs, "a", "b", "c")
			p.bootstrap([]string{"a"}, nil)
			leader := p.leader("a")
			for _, d := range p.disks {
				d.sync.Store(int64(20 * time.Millisecond))
			}
			step := func(kind MemberChangeKind, node string) {
				t.Helper()
				voters, nonvoters := leader.group.Members()
				if kind != 0 {
					change := MemberChange{Kind: kind, Node: node, Voters: voters, Nonvoters: nonvoters}
					if err := leader.group.Change(context.Background(), change); err != nil {
						t.Fatal(err)
					}
					voters, _ = leader.group.Members()
				}
				for i := range 3 {
					applied := p.put(leader, fmt.Sprint(kind, node, i))
					if p.copies(applied.Index, voters...) < len(voters)/2+1 {
						early++
					}
				}
			}
			step(0, "")
			step(AddNonvoterChange, "b")
			step(PromoteChange, "b")
			step(AddNonvoterChange, "c")
			step(PromoteChange, "c")
			step(DemoteChange, "b")
			step(RemoveChange, "b")
			step(DemoteChange, "c")
			step(RemoveChange, "c")
		})
		return early
	}
	if early := run(t, nil); early > 0 {
		t.Errorf("%d answers came before their entries were on the disks of a majority", early)
	}
	if early := run(t, func(log asyncLog) asyncLog { return hastyLog{log} }); early == 0 {
		t.Error("the check does not notice a single voter that does not wait for its disk")
	}
}

var powerSeeds = flag.Int("power-seeds", 4, "seeds of the test of power losses")

// Nodes lose power at random moments, alone or together, while others are cut off and
// disks are slow. No acknowledged command is lost, and none takes effect twice.
func TestPowerLossLosesNoAnswer(t *testing.T) {
	long.Only(t)
	for seed := range seed.Range(*powerSeeds) {
		if faults := loseAtRandom(t, seed, false); len(faults) > 0 {
			t.Errorf("seed %d: %v", seed, faults)
		}
	}
	for seed := range uint64(100) {
		if faults := loseAtRandom(t, seed, true); len(faults) > 0 {
			return
		}
	}
	t.Error("the check does not notice a leader that does not wait for its own disk")
}

// The check for lost commands notices a log that answers before its disk. The voter is alone, so that no other node can
// disagree with what it has left.
func TestPowerLossCheckNoticesALoss(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newPowerCluster(t, 1, func(log asyncLog) asyncLog { return hastyLog{log} }, "a")
		p.bootstrap(p.ids, nil)
		p.put(p.leader(), "synced")
		time.Sleep(time.Second)
		p.disks["a"].sync.Store(int64(time.Second))
		p.put(p.leader(), "waiting")
		p.onlySynced = true
		p.lose("a")
		p.disks["a"].sync.Store(0)
		p.power("a")
		if faults := p.lostOrDoubled([]string{"synced", "waiting"}); !slices.Equal(faults, []string{"waiting is lost on a"}) {
			t.Errorf("the check found %q", faults)
		}
	})
}

// lostOrDoubled lets all nodes catch up, and returns the acknowledged commands that they lack, and those that they have twice.
func (p *powerCluster) lostOrDoubled(acked []string) (faults []string) {
	p.t.Helper()
	attempts, end := 0, ""
	p.eventually("a last command", func() bool { // the first leader may be one that is about to be deposed
		attempts++
		end = fmt.Sprint("end-", attempts)
		applied, err := p.leader().group.Propose(context.Background(), put(end))
		return err == nil && applied.Result.Err == nil
	})
	for _, id := range p.ids {
		p.eventually("the end on "+id, func() bool { return slices.Contains(p.nodes[id].machine.values(), end) })
		count := map[string]int{}
		for _, v := range p.nodes[id].machine.values() {
			if count[v]++; count[v] > 1 {
				faults = append(faults, v+" took effect twice on "+id)
			}
		}
		for _, v := range acked {
			if count[v] == 0 {
				faults = append(faults, v+" is lost on "+id)
			}
		}
	}
	return faults
}

// loseAtRandom returns the acknowledged commands that were not on the disks of a majority, or are lost or doubled at the end.
//
// In the control, leaders do not wait for their own disks, and so the power stays on: once a committed entry is lost, Raft
// promises nothing, and the group may stall or panic.
func loseAtRandom(t *testing.T, seed uint64, control bool) (faults []string) {
	var logs func(asyncLog) asyncLog
	if control {
		logs = func(log asyncLog) asyncLog { return impatientLog{log} }
	}
	bubble(t, func(t *testing.T) {
		p := newPowerCluster(t, seed, logs, "a", "b", "c")
		p.bootstrap(p.ids, nil)
		var acked []string
		var newest atomic.Uint64 // index of the newest acknowledged entry
		for round := range 8 {
			for _, d := range p.disks {
				longest := []int{1, 300, 4000}[p.rnd.IntN(3)]
				d.sync.Store(int64(time.Duration(1+p.rnd.IntN(longest)) * time.Millisecond))
			}
			ctx, cancel := context.WithCancel(context.Background())
			var writer sync.WaitGroup
			groups, lives := map[string]*Group{}, map[string]*life{}
			for _, id := range p.ids {
				groups[id], lives[id] = p.nodes[id].group, p.disks[id].life
			}
			writer.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					value := fmt.Sprintf("%d-%d", round, i)
					for _, id := range p.ids {
						if _, leads := groups[id].Leading(); !leads {
							continue
						}
						if applied, err := groups[id].Propose(ctx, put(value)); err == nil && applied.Result.Err == nil && !lives[id].over.Load() {
							acked = append(acked, value)
							newest.Store(applied.Index)
						}
						break
					}
					time.Sleep(time.Millisecond)
				}
			})
			pause := func(most int) { time.Sleep(time.Duration(p.rnd.IntN(most)) * time.Millisecond) }
			pause(1000)
			order := slices.Clone(p.ids)
			p.rnd.Shuffle(3, func(i, j int) { order[i], order[j] = order[j], order[i] })
			if p.rnd.IntN(3) == 0 {
				p.isolate(order[0])
				pause(4000)
			}
			if index := newest.Load(); index > 0 && p.copies(index, p.ids...) < 2 {
				faults = append(faults, fmt.Sprintf("entry %d was acknowledged before it was on two disks", index))
			}
			off := order[:1+p.rnd.IntN(3)]
			if control {
				off = nil
			}
			p.lose(off...)
			if len(off) == 1 {
				pause(4000) // the other two go on
			}
			cancel()
			writer.Wait()
			p.heal()
			for i, id := range off {
				if i == 2 {
					pause(8000) // the first two may elect a leader without the third
				}
				p.power(id)
				p.heal()
			}
		}
		for _, d := range p.disks {
			d.sync.Store(0)
		}
		faults = append(faults, p.lostOrDoubled(acked)...)
		t.Logf("seed %d: %d acknowledged, %d faults", seed, len(acked), len(faults))
	})
	return faults
}

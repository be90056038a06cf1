package shard

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/testkit/long"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestRestartSkipsWhatTheStateHas(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var applied atomic.Int32
		c := newStateCluster(t, feature.Disk, func(cfg *Config) {
			cfg.OnApply = func(uint64, []byte, []machine.Result) { applied.Add(1) }
		}, "a")
		n := c.form()
		c.write(n, 2)
		c.snapshot(n)
		c.write(n, 2)
		for _, tc := range []struct {
			how   string
			stop  func(string)
			again int32
		}{{"a kill", c.kill, 2}, {"a graceful stop", c.stop, 0}} {
			tc.stop("a")
			applied.Store(0)
			c.start("a")
			c.leader()
			if got, instances := applied.Load()-1, c.disks["a"].shard.Stats().Instances; got != tc.again || instances != 4 { // without Lead
				t.Errorf("after %s %d entries were applied again, want %d; there are %d orders", tc.how, got, tc.again, instances)
			}
		}
	})
}

// The end of the log is lost, but the state has these entries. New ones must not be skipped in their place.
func TestTheOnlyVoterContinuesAfterItsState(t *testing.T) {
	for _, level := range []uint32{feature.Disk - 1, feature.Disk} {
		bubble(t, func(t *testing.T) {
			c := newStateCluster(t, level, nil, "a")
			n := c.form()
			c.write(n, 5)
			c.stop("a")
			if err := n.stores.Logs.DeleteRange(c.orders[1], c.orders[4]); err != nil {
				t.Fatal(err)
			}
			c.start("a")
			c.write(c.leader(), 2)
			c.kill("a")
			c.start("a")
			c.leader()
			if got := c.disks["a"].shard.Stats().Instances; got != 7 {
				t.Errorf("level %d: %d orders, want 7", level, got)
			}
		})
	}
}

// The old release goes on with the same log, and deletes an order. The new one then has its state, not its own old one.
func TestBackToTheOldReleaseAndForwardAgain(t *testing.T) {
	long.Only(t)
	for _, oldCuts := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			c := newStateCluster(t, feature.Disk-1, nil, "a", "b")
			c.write(c.form(), 12)
			c.awaitSame(c.ids...)
			c.cutLog(c.nodes["a"])
			restart := func(inMemory bool) {
				c.stop("a")
				c.inMemory = inMemory
				c.start("a")
				c.heal()
				time.Sleep(10 * time.Second)
				c.write(c.leader(), 1)
				c.awaitSame(c.ids...)
			}
			restart(true)
			c.mustPropose(c.leader(), &statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{Key: orderKey(0).Proto()}}})
			c.awaitSame(c.ids...)
			if oldCuts {
				c.cutLog(c.nodes["a"])
			}
			restart(false)
			if _, ok := c.disks["a"].shard.Instance(orderKey(0)); ok {
				t.Error("the deleted order is back")
			}
		})
	}
}

// risingSnapshots calls rise when a snapshot begins.
type risingSnapshots struct {
	raft.SnapshotStore
	rise func()
}

func (s risingSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	s.rise()
	return s.SnapshotStore.Create(v, index, term, c, at, t)
}

func TestAFullSnapshotIsAbandonedWhenTheLevelRises(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newStateCluster(t, feature.Disk-1, nil, "a")
		n := c.nodes["a"]
		n.stores.Snapshots = risingSnapshots{n.stores.Snapshots, func() {
			n.group.SetFeatureLevel(feature.Disk)
			time.Sleep(time.Second)
		}}
		c.snapshot(c.form())
		if kind, _ := newest(t, n.stores); kind != "marker" {
			t.Errorf("the group has written a %s", kind)
		}
	})
}

// slowCopies holds each copy up until the test lets it pass.
type slowCopies struct {
	testTransport
	begun *atomic.Int32
	pass  chan struct{}
}

func (t slowCopies) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	t.begun.Add(1)
	<-t.pass
	return t.testTransport.InstallSnapshot(id, addr, req, resp, data)
}

func TestACopyWaitsForRoomAndSucceedsWhileWritesGoOn(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var begun atomic.Int32
		var free atomic.Uint64
		pass := make(chan struct{})
		c := newStateCluster(t, feature.Disk, func(cfg *Config) {
			cfg.TrailingBytes, cfg.Transport = 1, slowCopies{cfg.Transport.(testTransport), &begun, pass}
			cfg.Room = func(context.Context, string, uint64) (uint64, bool) { return free.Load(), true }
			cfg.Machine.(*diskstate.Machine).SetCacheBytes(1 << 20)
		}, "a", "b", "c")
		leader := c.form()
		away := c.others(leader.id)[0]
		c.isolate(away)
		c.write(leader, 3)
		c.cutLog(leader)
		c.heal()
		behind := func(why string, stuck bool) func() bool {
			return func() bool {
				list := leader.group.Status().Laggards
				return len(list) == 1 && list[0].Node == away && strings.Contains(list[0].Why, why) && list[0].Stuck == stuck
			}
		}
		c.eventually("the wait for room", behind("of disk space for a copy", true))
		if begun.Load() != 0 {
			t.Fatal("a copy was sent to a full disk")
		}
		free.Store(1 << 30)
		c.eventually("the copy", func() bool { return begun.Load() == 1 })
		if got := leader.group.Status().Activity; !strings.HasPrefix(got, "sends a copy: 0 B of about ") {
			t.Errorf("the activity is %q", got)
		}
		c.eventually("the follower to count as behind during its copy", behind("it gets a copy", false))
		c.write(leader, minTrailingLogs+10)
		c.snapshot(leader)
		close(pass)
		c.awaitSame(c.ids...)
		if kind, _ := newest(t, c.nodes[away].stores); begun.Load() != 1 || kind != "marker" {
			t.Errorf("the follower got %d copies, and keeps a %s", begun.Load(), kind)
		}
		c.eventually("the cut that was held back", func() bool {
			first, _ := leader.stores.Logs.FirstIndex()
			return first > c.orders[5] && leader.group.Status().Activity == "" && len(leader.group.Status().Laggards) == 0
		})
	})
}

func TestTheLogIsHeldWithinBounds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newStateCluster(t, feature.Disk, nil, "a")
		r := c.start("a").group.adapter
		r.mu.Lock()
		r.applied, r.entryBytes = 10_000, holdBytes/5000
		r.mu.Unlock()
		h := &holds{adapter: r, by: map[raft.ServerID]hold{}}
		want := func(what string, through uint64) {
			t.Helper()
			if got := h.spare(9000); got != through {
				t.Errorf("%s: the log is cut through %d, want %d", what, got, through)
			}
		}
		h.begin("b", 4000)
		want("too far behind", 9000)
		h.begin("b", 6000)
		time.Sleep(time.Hour)
		want("a long copy", 5999)
		h.end("b", true)
		h.advance("b", 7000)
		want("catching up", 6999)
		time.Sleep(holdPatience + 1)
		want("silent", 9000)
		h.begin("b", 6000)
		h.end("b", false)
		want("a failed copy", 9000)
	})
}

// A disk that hangs, as under a compaction that does not end, or that is full, holds entries back. The cache stays bounded,
// another node takes over, and the group closes.
func TestAStalledStateSlowsCallers(t *testing.T) {
	for name, full := range map[string]bool{"hangs": false, "full": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := newStateCluster(t, feature.Disk, nil, "a", "b", "c")
				leader := c.form()
				c.snapshot(leader)
				disk, well := c.disks[leader.id], make(chan struct{})
				disk.setHook(func(op errorfs.Op) error {
					select {
					case <-well:
					default:
						if full && op.Kind == errorfs.OpCreate {
							return syscall.ENOSPC
						} else if !full {
							<-well
						}
					}
					return nil
				})
				var err error
				for i := 1000; err == nil && i < 1100; i++ {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					_, err = leader.group.Propose(ctx, beginOrder(i))
					cancel()
				}
				if unwritten := disk.shard.Unwritten(); err == nil || unwritten > 2*testCache {
					t.Errorf("the last proposal returned %v, and %d bytes are not written", err, unwritten)
				}
				c.write(c.leader(c.others(leader.id)...), 1)
				if halted := leader.group.Status().Halted; halted != nil {
					t.Errorf("the replica has halted: %v", halted)
				}
				if !full {
					go func() { _ = leader.group.Snapshot(context.Background()) }()
					c.crash(leader.id)
					close(well)
					return
				}
				close(well)
				c.awaitSame(c.ids...)
			})
		})
	}
}

// failingState is a state that the test declares damaged.
type failingState struct {
	DiskState
	err atomic.Pointer[error]
}

func (s *failingState) Err() error {
	if err := s.err.Load(); err != nil {
		return *err
	}
	return nil
}

// The command may rest on a read that failed, so the other replicas must not get it.
func TestNothingIsProposedAfterAFailedRead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newStateCluster(t, feature.Disk, func(cfg *Config) { cfg.Stores.State = &failingState{DiskState: cfg.Stores.State} }, "a", "b", "c")
		leader := c.form()
		leader.group.cfg.Stores.State.(*failingState).err.Store(&diskstate.ErrDamaged)
		if _, err := leader.group.Propose(t.Context(), beginOrder(0)); err == nil || !errors.Is(leader.group.Status().Halted, diskstate.ErrDamaged) {
			t.Errorf("the proposal returned %v, and the replica is %+v", err, leader.group.Status())
		}
		c.write(c.leader(c.others(leader.id)...), 1) // the same order
	})
}

func TestTheLogToReplayIsBoundedForTheHost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		turns := newTurns()
		turns.replay.limit = 10 * (commandBytes + 300)
		shared := func(cfg *Config) { cfg.turns = turns }
		idle, busy := newStateCluster(t, feature.Disk, shared, "a"), newStateCluster(t, feature.Disk, shared, "a")
		idle.write(idle.form(), 5)
		n := busy.form()
		for range 20 {
			busy.write(n, 1)
			time.Sleep(time.Second)
			behind := uint64(0)
			for _, c := range []*stateCluster{idle, busy} {
				_, index := newest(t, c.nodes["a"].stores)
				behind += c.disks["a"].shard.Applied() - max(index, c.orders[0]-1)
			}
			if behind > 10 {
				t.Fatalf("%d orders follow the snapshots", behind)
			}
		}
		if kind, _ := newest(t, idle.nodes["a"].stores); kind != "marker" {
			t.Errorf("the idle group with the longest log has %s", kind)
		}
	})
}

// fullSnapshots is a state below feature.Disk.
type fullSnapshots struct{ DiskState }

func (fullSnapshots) Marker() []byte { return nil }

// Earlier releases read full snapshots too, and skip no entries.
func TestAFullSnapshotIsNeverAheadOfItsIndex(t *testing.T) {
	r := &fsmAdapter{stall: newStall(), machine: fsm.NewShard(), state: fullSnapshots{}, applied: 1000, at: position{index: 950}}
	if _, err := r.Snapshot(); !errors.Is(err, errAheadOfRaft) || r.haltCause() != nil {
		t.Errorf("at entry 950, a state of entry 1000: %v; halted: %v", err, r.haltCause())
	}
	r.at.index = 1000
	view, err := r.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	view.Release()
}

package store

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/testkit/crashfs"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

// heldDisk is a disk whose syncs of Pebble's log wait while it is held.
type heldDisk struct {
	fs   *crashfs.FS
	gate atomic.Pointer[chan struct{}]
}

func newHeldDisk(o *Options) *heldDisk {
	d := &heldDisk{fs: crashfs.New()}
	o.FS = errorfs.Wrap(d.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if gate := d.gate.Load(); gate != nil && filepath.Ext(op.Path) == ".log" &&
			(op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
			<-*gate
		}
		return nil
	}))
	return d
}

func (d *heldDisk) hold() (release func()) {
	gate := make(chan struct{})
	d.gate.Store(&gate)
	return func() {
		d.gate.Store(nil)
		close(gate)
	}
}

// While an asynchronous append is on its way to the disk, its entries are readable, and
// every other write of the group waits. If the power fails then, the entries are lost, and
// the group opens without them.
func TestWritesWaitForAnAsynchronousAppend(t *testing.T) {
	for name, write := range map[string]func(*Group) error{
		"append":       func(g *Group) error { return g.Logs().StoreLog(entry(8, 1)) },
		"append async": func(g *Group) error { return g.logs.StoreLogsAsync(entries(8, 8, 1), func() {}) },
		"truncate":     func(g *Group) error { return g.Logs().DeleteRange(7, 7) },
		"compact":      func(g *Group) error { return g.Logs().DeleteRange(1, 2) },
		"term":         func(g *Group) error { return g.Stable().SetUint64(raftTermKey, 2) },
		"vote":         func(g *Group) error { return g.Stable().Set([]byte("LastVoteCand"), []byte("n2")) },
		"close":        func(g *Group) error { return g.Close() },
		"await":        func(g *Group) error { return g.logs.AwaitSynced(6) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir, o := t.TempDir(), opts(t)
				o.markStep = 1
				disk := newHeldDisk(&o)
				s := mustOpen(t, dir, o)
				g := mustGroup(t, s, 7)
				setTerm(t, g, 1)
				must(t, g.Logs().StoreLogs(entries(1, 5, 1)))
				release := disk.hold()
				var synced atomic.Bool
				must(t, g.logs.StoreLogsAsync(entries(6, 7, 1), func() { synced.Store(true) }))
				var got raft.Log
				must(t, g.Logs().GetLog(7, &got))
				wantBounds(t, g.Logs(), 1, 7)
				must(t, g.logs.AwaitSynced(5))

				var written atomic.Bool
				result := make(chan error, 1)
				go func() {
					err := write(g)
					written.Store(true)
					result <- err
				}()
				s.marks.advance()
				synctest.Wait()
				if written.Load() || synced.Load() {
					t.Fatalf("the write has returned: %t; the append is reported as synced: %t", written.Load(), synced.Load())
				}
				image := disk.fs.CrashClone(vfs.CrashCloneCfg{})
				release()
				must(t, <-result)
				if !synced.Load() {
					t.Error("the write returned before the entries were on disk")
				}
				must(t, s.Close())

				o = opts(t)
				o.FS = image
				wantBounds(t, mustGroup(t, mustOpen(t, dir, o), 7).Logs(), 1, 5)
			})
		})
	}
}

// A sync that hangs ends the process at its deadline, like any other write. If it succeeds
// after all, the entries still do not count.
func TestHungSyncOfAnAsynchronousAppendIsFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, dead := opts(t), &fatals{}
		o.OnFatal = dead.on
		disk := newHeldDisk(&o)
		g := mustGroup(t, mustOpen(t, t.TempDir(), o), 7)
		release := disk.hold()
		must(t, g.logs.StoreLogsAsync(entries(1, 1, 1), func() { t.Error("a late sync counts") }))
		time.Sleep(DefaultWriteDeadline - 1)
		synctest.Wait()
		if got := dead.all(); len(got) != 0 {
			t.Fatalf("fatal before the deadline: %v", got)
		}
		time.Sleep(1 * time.Nanosecond)
		synctest.Wait()
		if got := dead.all(); len(got) != 1 || !errors.Is(got[0], ErrWriteDeadline) {
			t.Fatalf("OnFatal was told %v", got)
		}
		release()
		if err := g.logs.AwaitSynced(1); !errors.Is(err, ErrWriteDeadline) {
			t.Fatalf("waiting for the late entry: %v", err)
		}
		if err := g.Logs().StoreLog(entry(2, 1)); !errors.Is(err, ErrFailed) {
			t.Fatalf("a write after the late one: %v", err)
		}
	})
}

// Asynchronous appends survive a power loss as far as they were reported as synced.
func TestPowerLossKeepsAsynchronousAppends(t *testing.T) {
	long.Only(t)
	for seed := range seed.Range(4) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		dir, o, fs := t.TempDir(), opts(t), crashfs.New()
		o.FS, o.markStep = fs, 100
		s, err := Open(dir, o)
		must(t, err)
		g := mustGroup(t, s, 7)
		setTerm(t, g, 1)
		type moment struct {
			image       *crashfs.FS
			synced, end uint64
		}
		var moments []moment
		var synced atomic.Uint64
		for end := uint64(0); end < 200; {
			n := uint64(1 + rnd.IntN(20))
			to := end + n
			must(t, g.logs.StoreLogsAsync(entries(end+1, to, 1), func() { synced.Store(to) }))
			end = to
			m := moment{synced: synced.Load(), end: end}
			m.image = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rnd.IntN(101), RNG: rnd})
			moments = append(moments, m)
		}
		must(t, s.Close())
		for _, m := range moments {
			o.FS = m.image
			s, err := Open(dir, o)
			must(t, err)
			if last, _ := mustGroup(t, s, 7).Logs().LastIndex(); last < m.synced || last > m.end {
				t.Fatalf("seed %d: the log ends at %d, %d was synced, %d was appended", seed, last, m.synced, m.end)
			}
			must(t, s.Close())
		}
	}
}

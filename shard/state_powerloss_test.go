package shard

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/testkit/crashfs"
	"github.com/spexio/spex/internal/testkit/long"
)

// outages records what a power loss would leave of a node: before each sync of its state, around each snapshot, and
// after each cut of its log. The stores of Raft are in memory, and count as durable when a call returns. The tests of
// shard/store show that for the real ones.
type outages struct {
	disk   *stateDisk
	stores Stores
	// unsynced has the percentages of what was not synced that survive, one for each image.
	unsynced []int

	mu  sync.Mutex // guards the fields below, and is held while the stores of Raft change
	rnd *rand.Rand
	// promised is the last entry that the node has acknowledged.
	promised uint64
	images   []image
	over     bool
}

// image is what one power loss has left.
type image struct {
	fs       *crashfs.FS
	log      []*raft.Log
	snapshot *raft.SnapshotMeta
	data     []byte
	promised uint64
}

// watchOutages records the outages of a node that does not run, from its next start on.
func (c *stateCluster) watchOutages(id string, unsynced []int) *outages {
	n := c.nodes[id]
	o := &outages{disk: c.disks[id], stores: n.stores, unsynced: unsynced, rnd: rand.New(rand.NewPCG(1, 2))}
	o.promised, _ = n.stores.Logs.LastIndex()
	n.stores.Logs, n.stores.Snapshots = outageLog{n.stores.Logs.(memoryLog), o}, outageSnapshots{n.stores.Snapshots, o}
	o.disk.setHook(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
			o.now()
		}
		return nil
	})
	return o
}

// now takes images.
func (o *outages) now() { _ = o.after(func() error { return nil }) }

// after makes a change, and then takes images.
func (o *outages) after(change func() error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err := change(); err != nil || o.over {
		return err
	}
	snapshots := o.stores.Snapshots.(*memorySnapshots)
	now := image{snapshot: snapshots.newest, data: snapshots.data, promised: o.promised}
	first, _ := o.stores.Logs.FirstIndex()
	for l := new(raft.Log); o.stores.Logs.GetLog(first+uint64(len(now.log)), l) == nil; l = new(raft.Log) {
		now.log = append(now.log, l)
	}
	for _, percent := range o.unsynced {
		now.fs = o.disk.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: o.rnd})
		o.images = append(o.images, now)
	}
	return nil
}

type outageLog struct {
	memoryLog
	*outages
}

func (l outageLog) StoreLogs(logs []*raft.Log) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.promised = max(l.promised, logs[len(logs)-1].Index)
	return l.memoryLog.StoreLogs(logs)
}

func (l outageLog) DeleteRange(from, to uint64) error {
	return l.after(func() error { return l.memoryLog.DeleteRange(from, to) })
}

type outageSnapshots struct {
	raft.SnapshotStore
	*outages
}

func (s outageSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, at, t)
	return outageSink{sink, s.outages, index}, err
}

type outageSink struct {
	raft.SnapshotSink
	*outages
	index uint64
}

func (s outageSink) Close() error {
	s.now()
	return s.after(func() error {
		s.promised = max(s.promised, s.index)
		return s.SnapshotSink.Close()
	})
}

// check starts a node on each image, and returns what is wrong. seen counts the images by what they have.
func (o *outages) check(c *stateCluster) (seen map[string]int, wrong []error) {
	o.mu.Lock()
	o.over = true
	o.mu.Unlock()
	seen = map[string]int{}
	for i, im := range o.images {
		window, err := im.start(c, false)
		if err == nil && c.level < feature.Disk && (im.snapshot == nil || !isMarker(im.snapshot)) {
			_, err = im.start(c, true) // the way back
		}
		if seen[window]++; err != nil {
			wrong = append(wrong, fmt.Errorf("image %d (%s): %w", i, window, err))
		}
	}
	return seen, wrong
}

// alone returns the stores of an image, as `spex recover` leaves them: the node is the only voter.
func (im image) alone() (Stores, error) {
	const term = 1000
	s := memoryStores()
	s.Snapshots = &memorySnapshots{newest: im.snapshot, data: im.data}
	last, log := uint64(0), im.log
	if len(log) > 0 {
		last = log[len(log)-1].Index
	}
	if im.snapshot != nil && im.snapshot.Index > last { // shard/store empties such a log
		last, log = im.snapshot.Index, nil
	}
	self := raft.Configuration{Servers: []raft.Server{{ID: "alone", Address: "alone"}}}
	return s, errors.Join(s.Logs.StoreLogs(log), s.Stable.SetUint64(currentTermKey, term),
		s.Logs.StoreLog(&raft.Log{Index: last + 1, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(self)}))
}

// start runs a node on the image, and looks for the orders that it had acknowledged. window describes the image.
func (im image) start(c *stateCluster, inMemory bool) (window string, err error) {
	cfg, disk := Config{NodeID: "alone", FeatureLevel: c.level}, &stateDisk{fs: im.fs}
	_, cfg.Transport = raft.NewInmemTransport("alone")
	if cfg.Stores, err = im.alone(); err != nil {
		return "", err
	}
	if err := disk.open(c.t, c.dir, inMemory, &cfg); err != nil {
		return "", err
	}
	kind, index := newest(c.t, cfg.Stores)
	switch applied := disk.shard.Applied(); {
	case applied < index:
		window = kind + ", older state"
	case applied > index:
		window = kind + ", newer state"
	default:
		window = kind + ", same state"
	}
	g, err := Open(cfg)
	if err != nil {
		return window, err
	}
	defer c.stopGroup(g)
	for begin := time.Now(); !g.LeaderState().Leading; time.Sleep(time.Second) {
		if time.Since(begin) > time.Minute {
			return window, fmt.Errorf("the node does not lead: %+v", g.Status())
		}
	}
	indexed, _, _ := disk.shard.Later(orderKey(0).Namespace, "", "", "", false, time.Unix(1, 0), len(c.orders))
	found := 0
	for i, at := range c.orders {
		v, ok := disk.shard.Instance(orderKey(i))
		switch listed := slices.ContainsFunc(indexed, func(o fsm.Candidate) bool { return o.Key == orderKey(i) }); {
		case !ok && at <= im.promised:
			return window, fmt.Errorf("the order of entry %d is lost", at)
		case ok && (v.Incarnation != at || v.Seq != 1 || !listed):
			return window, fmt.Errorf("the order of entry %d is %+v; listed: %t", at, v, listed)
		case ok:
			found++
		}
	}
	if counted := disk.shard.Stats().Instances; counted != found || len(indexed) != found {
		return window, fmt.Errorf("of %d orders, the shard counts %d and lists %d", found, counted, len(indexed))
	}
	return window, nil
}

func wantNoLoss(c *stateCluster, o *outages, windows ...string) {
	c.t.Helper()
	seen, wrong := o.check(c)
	if len(wrong) > 0 {
		c.t.Errorf("%d of %d images are wrong, first %v", len(wrong), len(o.images), wrong[0])
	}
	for _, w := range windows {
		if seen[w] == 0 {
			c.t.Errorf("no power loss has left %q, only %v", w, seen)
		}
	}
}

// cutLog takes a snapshot and cuts all of the log before it, as if it were long.
func (c *stateCluster) cutLog(n *testNode) {
	c.t.Helper()
	c.snapshot(n)
	_, index := newest(c.t, n.stores)
	first, _ := n.stores.Logs.FirstIndex()
	if err := n.stores.Logs.DeleteRange(first, index-1); err != nil {
		c.t.Fatal(err)
	}
}

// hastyState reports checkpoints as durable that were never taken.
type hastyState struct{ DiskState }

func (hastyState) Checkpoint(context.Context) error { return nil }

// The check fails for a group that cuts its log before the checkpoint is durable.
func TestPowerLossDuringCheckpoints(t *testing.T) {
	unsynced, rounds := long.Pick([]int{0}, []int{0, 50, 100}), long.Pick(1, 4)
	run := func(t *testing.T, configure func(*Config)) (*stateCluster, *outages) {
		c := newStateCluster(t, feature.Disk, configure, "a")
		o := c.watchOutages("a", unsynced)
		leader := c.form()
		for range rounds {
			c.write(leader, 3)
			c.cutLog(leader)
			c.write(leader, 8) // enough for a checkpoint without Raft
		}
		c.stop("a")
		return c, o
	}
	bubble(t, func(t *testing.T) {
		c, o := run(t, nil)
		wantNoLoss(c, o, "no snapshot, same state", "no snapshot, newer state", "marker, same state", "marker, newer state")
	})
	unsynced, rounds = unsynced[:1], 1
	bubble(t, func(t *testing.T) {
		c, o := run(t, func(cfg *Config) { cfg.Stores.State = hastyState{cfg.Stores.State} })
		if _, wrong := o.check(c); !errors.Is(errors.Join(wrong...), diskstate.ErrDamaged) {
			t.Errorf("the check does not notice a log that is cut too early: %v", wrong)
		}
	})
}

func TestPowerLossDuringACopy(t *testing.T) {
	unsynced := long.Pick([]int{0}, []int{0, 50, 100})
	bubble(t, func(t *testing.T) {
		c := newStateCluster(t, feature.Disk, nil, "a", "b", "c")
		leader := c.form()
		away := c.others(leader.id)[0]
		c.write(leader, 2)
		c.awaitSame(c.ids...)
		c.stop(away)
		c.write(leader, 4)
		c.cutLog(leader)
		c.write(leader, 1)
		o := c.watchOutages(away, unsynced)
		c.start(away)
		c.heal()
		c.awaitSame(c.ids...)
		c.write(leader, 1)
		c.awaitSame(c.ids...)
		wantNoLoss(c, o, "full snapshot, older state", "full snapshot, same state", "marker, same state")
	})
}

// Until the level has risen, a release that keeps its state in memory starts on each image too.
func TestPowerLossDuringTheConversion(t *testing.T) {
	unsynced := long.Pick([]int{0}, []int{0, 50, 100})
	bubble(t, func(t *testing.T) {
		c := newStateCluster(t, feature.Disk-1, nil, "a")
		c.inMemory = true
		n := c.form()
		c.write(n, 4)
		c.cutLog(n)
		c.write(n, 2)
		c.stop("a")

		c.inMemory = false
		raw := n.stores
		o := c.watchOutages("a", unsynced)
		c.start("a")
		c.write(c.leader(), 2)
		c.cutLog(n)
		wantNoLoss(c, o, "full snapshot, older state", "full snapshot, same state")
		c.stop("a")

		n.stores = raw
		o = c.watchOutages("a", unsynced)
		c.start("a")
		c.level = feature.Disk
		c.leader().group.SetFeatureLevel(c.level)
		c.eventually("a marker in the idle group", func() bool { kind, _ := newest(t, n.stores); return kind == "marker" })
		wantNoLoss(c, o, "full snapshot, newer state", "marker, same state")
	})
}

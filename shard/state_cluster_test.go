package shard

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/testkit/crashfs"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// testCache is a cache of records for about ten orders.
const testCache = 4 << 10

// stateCluster is a testCluster whose machines are shards with their state on disk.
type stateCluster struct {
	*testCluster
	dir   string
	disks map[string]*stateDisk
	level uint32
	// inMemory makes the nodes that start keep their state as earlier releases did.
	inMemory bool
	// orders has the log index of each order that was acknowledged.
	orders []uint64
}

// stateDisk is the disk of a node, and the machine that runs on it.
type stateDisk struct {
	fs *crashfs.FS
	// hook, if set, is called before each change of a file. An error fails the change.
	hook    atomic.Pointer[func(errorfs.Op) error]
	machine *diskstate.Machine
	shard   *fsm.Shard
}

// newStateCluster returns a cluster whose nodes do not run yet. configure may be nil.
func newStateCluster(t testing.TB, level uint32, configure func(*Config), ids ...string) *stateCluster {
	c := &stateCluster{dir: filepath.Join(t.TempDir(), "state"), disks: map[string]*stateDisk{}, level: level}
	c.testCluster = emptyCluster(t, func(cfg *Config) {
		cfg.FeatureLevel = c.level
		if err := c.disks[cfg.NodeID].open(t, c.dir, c.inMemory, cfg); err != nil {
			t.Fatal(err)
		}
		if configure != nil {
			configure(cfg)
		}
	}, ids...)
	for _, id := range ids {
		c.nodes[id], c.disks[id] = &testNode{id: id, stores: memoryStores()}, &stateDisk{fs: crashfs.New()}
	}
	return c
}

// open gives a group a machine on this disk, until the end of the test.
func (d *stateDisk) open(t testing.TB, dir string, inMemory bool, cfg *Config) error {
	if inMemory {
		d.machine, d.shard = nil, fsm.NewShard()
		cfg.Machine = d.shard
		return nil
	}
	stores := pebblekv.NewShared(pebblekv.Options{CacheBytes: 1 << 20, FS: errorfs.Wrap(d.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if hook := d.hook.Load(); hook != nil && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileClose {
			return (*hook)(op)
		}
		return nil
	}))})
	t.Cleanup(stores.Close)
	m, err := diskstate.Open(diskstate.Options{Stores: stores, Dir: dir, CacheBytes: testCache})
	if err != nil {
		return err
	}
	t.Cleanup(func() {
		if err := m.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	d.machine, d.shard = m, m.Shard()
	cfg.Machine, cfg.Stores.State = m, m
	return nil
}

func (d *stateDisk) setHook(hook func(errorfs.Op) error) { d.hook.Store(&hook) }

// form starts all nodes as voters, and installs the specification of the orders. It returns the leader.
func (c *stateCluster) form() *testNode {
	c.t.Helper()
	for _, id := range c.ids {
		c.start(id)
	}
	c.bootstrap(c.ids, nil)
	payload, _, err := machine.NewPayload(&statev1.SpecificationContent{Model: &statev1.ModelContent{}, Specification: &typesv1.Specification{
		Name: "order", InitialState: "new", Transitions: []*typesv1.Transition{{From: "new", Action: "pay", To: "paid"}},
	}})
	if err != nil {
		c.t.Fatal(err)
	}
	leader := c.leader()
	c.mustPropose(leader, &statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
		Spec: machine.SpecKey{Namespace: "default", Name: "order", Version: 1}.Proto(), Payload: payload, Mode: typesv1.ModelMode_MODEL_MODE_LEARNING, ModeRevision: 1,
	}}})
	return leader
}

func (c *stateCluster) mustPropose(n *testNode, cmd *statev1.Command) uint64 {
	c.t.Helper()
	applied, err := n.group.Propose(context.Background(), cmd)
	if err != nil || applied.Result.Err != nil {
		c.t.Fatalf("propose on %s: %v, %v", n.id, err, applied.Result.Err)
	}
	return applied.Index
}

func orderKey(i int) machine.Key {
	return machine.Key{Namespace: "default", ID: fmt.Sprint("order-", i)}
}

func beginOrder(i int) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: &statev1.InitInstance{
		Key: orderKey(i).Proto(), Spec: "order", SpecVersion: 1, Meta: map[string]string{"note": strings.Repeat("x", 200)},
	}}}
}

// write begins some more orders, each in an entry of its own.
func (c *stateCluster) write(n *testNode, count int) {
	c.t.Helper()
	for range count {
		c.orders = append(c.orders, c.mustPropose(n, beginOrder(len(c.orders))))
	}
}

func (c *stateCluster) snapshot(n *testNode) {
	c.t.Helper()
	if err := n.group.Snapshot(context.Background()); err != nil {
		c.t.Fatal(err)
	}
}

// stop stops a node gracefully.
func (c *stateCluster) stop(id string) {
	c.t.Helper()
	c.crash(id)
	if m := c.disks[id].machine; m != nil {
		if err := m.Close(context.Background()); err != nil {
			c.t.Fatal(err)
		}
	}
}

// kill stops a node without a last checkpoint.
func (c *stateCluster) kill(id string) {
	c.t.Helper()
	left := c.disks[id].fs.CrashClone(vfs.CrashCloneCfg{})
	c.stop(id)
	c.disks[id] = &stateDisk{fs: left}
}

// newest returns the kind of a node's newest snapshot, and its index.
func newest(t testing.TB, s Stores) (kind string, index uint64) {
	t.Helper()
	list, err := s.Snapshots.List()
	switch {
	case err != nil:
		t.Fatal(err)
	case len(list) == 0:
		return "no snapshot", 0
	case isMarker(list[0]):
		return "marker", list[0].Index
	}
	return "full snapshot", list[0].Index
}

// awaitSame waits until the nodes have all orders, and the same state.
func (c *stateCluster) awaitSame(ids ...string) {
	c.t.Helper()
	c.eventually("the same state", func() bool {
		hashes := map[[32]byte]bool{}
		for _, id := range ids {
			s := c.disks[id].shard
			if s.Applied() < c.orders[len(c.orders)-1] {
				return false
			}
			_, sum, err := s.StateHash()
			if err != nil {
				c.t.Fatal(err)
			}
			hashes[sum] = true
		}
		return len(hashes) == 1
	})
}

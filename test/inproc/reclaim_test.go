package inproc

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

const (
	// Each of the specifications "kept" and "gone" has loadInstances, which take about loadBytes.
	loadInstances, loadBytes = 400, 3 << 20
	// filledBytes is the size that the disks claim to have. A node is short of space below 3 MiB, until it has 3.6 MiB.
	filledBytes = 20 << 20
)

// filledCluster has disks whose free space follows the files of the nodes.
type filledCluster struct {
	*Cluster
	t      *testing.T
	cl     *client.Client
	limits diskspace.Limits
	log    *recorder
	// room is what the files of a node may take, or 0 if its disk is half empty.
	room [3]atomic.Int64
}

// bytesIn returns the size of the files below a directory whose paths have a part.
func bytesIn(dir, part string) (sum int64) {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error { // files come and go
		if err == nil && !d.IsDir() && d.Name() != "reserve" && strings.Contains(path[len(dir):], part) {
			if info, err := d.Info(); err == nil {
				sum += info.Size()
			}
		}
		return nil
	})
	return sum
}

// startFilled starts a cluster with one shard, and stores the instances of "kept" and "gone" with alternating ids.
func startFilled(t *testing.T, nodes int, prune time.Duration) *filledCluster {
	c := &filledCluster{t: t, limits: diskspace.DefaultLimits(), log: newRecorder()}
	c.Cluster = Start(t, Options{Nodes: nodes, Replicas: nodes, Shards: 1, Configure: func(node int, cfg *server.Config) {
		cfg.Space, cfg.InstanceCacheBytes = c.limits, 8<<20
		cfg.Memory.TotalBytes = 0 // the size of the write-ahead logs changes how much space comes back
		c.log.configure(node, cfg)
		dir := cfg.DataDir
		cfg.Hooks.Space = func() (store.Usage, error) {
			free := int64(filledBytes / 2)
			if room := c.room[node].Load(); room > 0 {
				free = min(max(room-bytesIn(dir, ""), 0), filledBytes)
			}
			return store.Usage{FreeBytes: uint64(free), TotalBytes: filledBytes}, nil
		}
	}})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(strings.Join(c.log.level("WARN"), ""))
		}
	})
	c.cl = c.Client()
	gone := pingPong("gone")
	if prune > 0 {
		gone.PruneTimeout, gone.PrunableStates = durationpb.New(prune), &typesv1.PrunableStates{Kind: typesv1.PrunableStates_KIND_ALL}
	}
	apply(t, c.cl, gone)
	apply(t, c.cl, pingPong("kept"))
	var work sync.WaitGroup
	for i := range 2 * loadInstances {
		work.Go(func() {
			noise := make([]byte, 5900)
			_, _ = rand.Read(noise)
			meta := client.WithMeta(map[string]string{"x": base64.StdEncoding.EncodeToString(noise)})
			if _, err := c.cl.Init(testContext(t), []string{"kept", "gone"}[i%2], fmt.Sprint("i", i), meta); err != nil {
				t.Error(err)
			}
		})
		if i%50 == 49 { // few large entries, all of which a log would keep
			work.Wait()
		}
	}
	time.Sleep(2 * time.Second)
	return c
}

// leaveFree gives a node the room that its files take now, and a percentage of its disk.
func (c *filledCluster) leaveFree(percent int64, node int) {
	c.room[node].Store(bytesIn(c.dirs[node], "") + filledBytes*percent/100)
}

// fill leaves a percentage of the disks of nodes free, and waits until they have noticed.
func (c *filledCluster) fill(percent int64, nodes ...int) {
	for _, n := range nodes {
		c.leaveFree(percent, n)
	}
	time.Sleep(3 * time.Second)
	for _, n := range nodes {
		if c.level(n) == typesv1.SpaceLevel_SPACE_LEVEL_OK {
			c.t.Fatalf("node %d is not short of space", n)
		}
	}
}

func (c *filledCluster) level(node int) typesv1.SpaceLevel {
	return spaceOf(c.Status(node), c.Server(node).NodeID()).GetLevel()
}

func (c *filledCluster) delete() {
	c.t.Helper()
	if done, err := c.cl.DeleteMatching(testContext(c.t), client.DeleteFilter{Spec: "gone", Where: "true"}); err != nil || done.Deleted != loadInstances {
		c.t.Fatalf("the deletion: %+v, %v", done, err)
	}
}

func (c *filledCluster) restart(node int) {
	c.MustStop(node)
	c.Relaunch(node)
	c.AwaitReady(node)
}

// shrinking returns the part of the paths of the files that must shrink. A compaction of Pebble's own may end the shortage before a node
// has begun. Its logs then keep their usual size.
func (c *filledCluster) shrinking() string {
	log := strings.Join(c.log.level("INFO"), "")
	if before, _, _ := strings.Cut(log, "has given back the space"); strings.Contains(before, "there is room on the disk again") {
		return "state"
	}
	return ""
}

// awaitEmptied waits until nodes have room, and hold little more than the instances of "kept", and checks that the cluster takes data.
func (c *filledCluster) awaitEmptied(nodes ...int) {
	c.t.Helper()
	for _, n := range nodes {
		Eventually(c.t, fmt.Sprintf("node %d to give the space back", n), func() bool {
			time.Sleep(time.Second)
			return bytesIn(c.dirs[n], c.shrinking()) < loadBytes*3/2 && c.level(n) == typesv1.SpaceLevel_SPACE_LEVEL_OK
		})
	}
	time.Sleep(2 * time.Second)
	mustInit(c.t, c.cl, "kept", "new")
	if got, err := c.cl.Count(testContext(c.t), client.CountFilter{Spec: "kept"}); err != nil || got.GetInstances() != loadInstances+1 {
		c.t.Fatalf("the instances that were not removed: %v, %v", got, err)
	}
}

func TestRemovingInstancesEndsAShortageOfSpace(t *testing.T) {
	long.InGate(t)
	for name, remove := range map[string]func(*filledCluster){
		"delete": (*filledCluster).delete,
		"prune":  func(*filledCluster) { time.Sleep(time.Minute) },
		"erase": func(c *filledCluster) {
			erase(c.t, c.cl, client.EraseFilter{Where: `spec == "gone"`}, loadInstances, 0)
		},
		"delete and restart": func(c *filledCluster) {
			c.delete()
			c.restart(0)
		},
		"stopped shards": func(c *filledCluster) {
			c.fill(4, 0)
			if _, err := c.cl.Delete(testContext(c.t), "i1"); err == nil || !strings.Contains(fmt.Sprint(replicasOf(c.Status(0), c.Server(0).NodeID())), "lower --space-stop") {
				c.t.Fatalf("the shard runs, or the status does not say what to do: %v", err)
			}
			c.limits.Stop = 0
			c.restart(0)
			c.delete()
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "delete and restart" {
				long.Only(t)
			}
			inBubble(t, func(t *testing.T) {
				c := startFilled(t, 1, map[string]time.Duration{"prune": time.Minute}[name])
				c.fill(12, 0)
				if _, err := c.cl.Init(testContext(t), "kept", "refused"); !errors.Is(err, client.ErrDiskSpace) {
					t.Fatalf("a new instance on a full disk: %v", err)
				}
				remove(c)
				c.awaitEmptied(0)
			})
		})
	}
}

func TestShortNodesOfAClusterGiveSpaceBack(t *testing.T) {
	long.InGate(t)
	for name, places := range map[string][]int{"the leader": {0}, "a follower": {1}, "both followers": {1, 2}, "all": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			if name != "a follower" {
				long.Only(t)
			}
			inBubble(t, func(t *testing.T) {
				c := startFilled(t, 3, 0)
				var short []int
				for _, place := range places {
					short = append(short, (c.Leader(0, 1)+place)%3)
				}
				c.fill(12, short...)
				c.delete()
				c.awaitEmptied(short...)
				awaitAgreement(t, c.Cluster, 0)
			})
		})
	}
}

// A replica that was away gets the deletions from the log. For a copy its disk has no room.
func TestShortNodesKeepTheLogForAReplicaThatIsAway(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		c := startFilled(t, 3, 0)
		c.fill(12, 0, 1, 2)
		c.MustStop(2)
		c.leaveFree(12, 2) // its last checkpoint may have taken so much that it could not start its shards
		c.delete()
		time.Sleep(30 * time.Second)
		c.Relaunch(2)
		c.AwaitReady(2)
		c.awaitEmptied(2)
		if c.log.has("loaded a copy") {
			t.Error("the replica has needed a copy")
		}
		awaitAgreement(t, c.Cluster, 0)
	})
}

// Nothing is rewritten on a disk that is full of live data. On one with room, a large deletion shrinks the state.
func TestOnlyRemovalsMakeANodeRewriteItsFiles(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		c := startFilled(t, 1, 0)
		c.restart(0) // with a checkpoint
		c.fill(12, 0)
		stats, size := c.Server(0).Node().StorageStats().Stores, bytesIn(c.dirs[0], "")
		time.Sleep(2 * time.Minute)
		if now := c.Server(0).Node().StorageStats().Stores; now.WrittenBytes+now.CompactedBytes != stats.WrittenBytes+stats.CompactedBytes || bytesIn(c.dirs[0], "") != size {
			t.Fatalf("the files have changed: %+v, before %+v", now, stats)
		}
		c.room[0].Store(0)
		time.Sleep(2 * time.Second)
		state := bytesIn(c.dirs[0], "state")
		c.delete()
		Eventually(t, "the state to shrink", func() bool {
			time.Sleep(time.Second)
			return bytesIn(c.dirs[0], "state") < state*6/10
		})
	})
}

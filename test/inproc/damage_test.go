package inproc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/longlived"
	"github.com/spexio/spex/shard"
)

const damageOrders = 40

// smallStates makes shards cut their logs soon, and keep few instances in memory.
func smallStates(cfg *server.Config) {
	cfg.InstanceCacheBytes = 48 << 10
	cfg.Hooks.Group = func(g *shard.Config) {
		if g.ID != 0 {
			g.SnapshotBytes, g.TrailingBytes = 16<<10, 1
		}
	}
}

// startWithOrders starts a cluster with one shard, most of whose orders are only in its state on disk.
func startWithOrders(t *testing.T, nodes int, log *recorder) *Cluster {
	c := Start(t, Options{Nodes: nodes, Replicas: nodes, Shards: 1, Configure: func(node int, cfg *server.Config) {
		log.configure(node, cfg)
		smallStates(cfg)
	}})
	cl := c.Client()
	apply(t, cl, pingPong("order"))
	for i := range damageOrders {
		mustInit(t, cl, "order", fmt.Sprint("order-", i), client.WithMeta(map[string]string{"note": strings.Repeat(requestID(), 20)}))
	}
	awaitAgreement(t, c, 0)
	return c
}

func (c *Cluster) stateDir(node int) string {
	return filepath.Join(c.dirs[node], "raft", "groups", "0001", "state")
}

// damageTable changes a byte among the records of the largest table.
func damageTable(t testing.TB, dir string) {
	tables, _ := filepath.Glob(filepath.Join(dir, "db", "*", "*.sst"))
	var path string
	var content []byte
	for _, table := range tables {
		if data, _ := os.ReadFile(table); len(data) > len(content) && strings.Contains(string(data), "order-") && strings.Contains(string(data), "note") {
			path, content = table, data
		}
	}
	if path == "" {
		t.Fatalf("no table of %q has orders", tables)
	}
	content[len(content)/8] ^= 0x40
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// readOrders reads each order from a node's own replica if it can. None may be absent.
func readOrders(t testing.TB, c *Cluster, node int) (served bool) {
	t.Helper()
	cl := c.Client(node)
	for i := range damageOrders {
		if _, err := cl.Get(testContext(t), fmt.Sprint("order-", i), client.Stale()); errors.Is(err, client.ErrInstanceNotFound) {
			t.Fatalf("order %d: %v", i, err)
		} else if err != nil {
			return false
		}
	}
	return true
}

func TestADamagedStateIsRebuilt(t *testing.T) {
	long.InGate(t)
	inBubble(t, testADamagedStateIsRebuilt)
}

func testADamagedStateIsRebuilt(t *testing.T) {
	log := newRecorder()
	c := startWithOrders(t, 3, log)
	for i, damage := range []struct {
		says string
		do   func(t testing.TB, dir string)
	}{
		{"checksum", damageTable},
		{"it was deleted, or replaced by an older copy", func(t testing.TB, dir string) {
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
		}},
		{"it belongs to the replica", func(t testing.TB, dir string) {
			if err := os.WriteFile(filepath.Join(dir, "OWNER"), []byte("another"), 0o600); err != nil {
				t.Fatal(err)
			}
		}},
	}[:long.Pick(1, 3)] {
		c.MustStop(i)
		damage.do(t, c.stateDir(i))
		c.Relaunch(i)
		c.AwaitReady(i)
		Eventually(t, "the node to delete its replica", func() bool {
			c.Status((i + 1) % 3) // the hashes read all records
			return strings.Count(log.text(), "rebuilds it from the other replicas") == i+1
		})
		if !log.has(damage.says) {
			t.Errorf("the log does not say %q:\n%s", damage.says, log.level("ERROR"))
		}
		step(t, c.Client(), fmt.Sprint("order-", i), "ping", "right")
		awaitAgreement(t, c, i)
		if !readOrders(t, c, i) {
			t.Errorf("node %d does not serve after the rebuild", i)
		}
	}
}

// A replica that lacks a piece serves no shorter history, and takes no retry for a new step.
func TestAMissingPieceIsDamage(t *testing.T) {
	long.InGate(t)
	t.Run("steps", func(t *testing.T) {
		withoutPiece(t, "dear-note-0-50.", func(t *testing.T, diaries *longlived.Set, cl *client.Client) error {
			return diaries.Compare(t.Context(), cl, client.Stale())
		})
	})
	t.Run("request ids", func(t *testing.T) {
		withoutPiece(t, "dear-request-0-148.", func(t *testing.T, diaries *longlived.Set, cl *client.Client) error {
			return diaries.Retry(t.Context(), cl)
		})
	})
}

// withoutPiece deletes the piece with a text from one replica. The calls of need alone must lead to its rebuild.
func withoutPiece(t *testing.T, text string, need func(*testing.T, *longlived.Set, *client.Client) error) {
	inBubble(t, func(t *testing.T) {
		log := newRecorder()
		c := startWithOrders(t, 3, log)
		diaries := longlived.Begin(t, c.Client(), longlived.Options{Name: "diary", Mark: "dear"})
		awaitAgreement(t, c, 0)
		c.MustStop(0)
		diaries.DeletePiece(t, c.dirs[0], text)
		c.Relaunch(0)
		c.AwaitReady(0)
		cl := c.Client(0)
		if err := need(t, diaries, cl); errors.Is(err, longlived.ErrWrong) {
			t.Fatal(err)
		}
		Eventually(t, "the node to delete its replica", func() bool { return log.has("rebuilds it from the other replicas") })
		diaries.Step(t, c.Client(), 20)
		awaitAgreement(t, c, 0)
		if err := need(t, diaries, cl); err != nil {
			t.Errorf("after the rebuild: %v", err)
		}
		diaries.Check(t, cl)
	})
}

// Nothing is deleted while no other replica has the data, and `spex recover` does not make a damaged replica the only one.
func TestADamagedStateStaysWithoutAMajority(t *testing.T) {
	inBubble(t, testADamagedStateStaysWithoutAMajority)
}

func testADamagedStateStaysWithoutAMajority(t *testing.T) {
	long.Only(t)
	log := newRecorder()
	c := startWithOrders(t, 2, log)
	c.MustStop(0)
	damageTable(t, c.stateDir(0))
	_, done, err := cluster.RecoverGroups(cluster.RecoverOptions{Dir: c.dirs[0], Dry: true})
	if !errors.Is(err, diskstate.ErrDamaged) || len(done) != 1 || done[0].Group != 0 {
		t.Errorf("recover: %v, %v", done, err)
	}
	c.Relaunch(0)
	Eventually(t, "the replica to halt, and the remedy", func() bool {
		readOrders(t, c, 0)
		return strings.Contains(fmt.Sprint(c.Status(1).GetShards()), "restore a backup") && log.has("cannot be rebuilt yet")
	})
	if _, err := os.Stat(filepath.Join(c.stateDir(0), "OWNER")); err != nil || log.has("the node deletes") {
		t.Errorf("the only other replica is no majority, but the state is gone: %v", err)
	}
}

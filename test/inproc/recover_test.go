package inproc

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard/store"
)

// Three of five disks are lost. As the manual and spex recover say, the groups are recovered on one node, and the other remaining
// node starts with its old data.
func TestTheRemainingNodesRejoinAfterARecovery(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 5, Shards: 1, Replicas: 5})
		r := newRally(t, c.Client())
		r.play(t, c.Client())
		awaitAgreement(t, c, 0)
		var lost []string
		for _, n := range c.Status(0).GetNodes() {
			if c.Node(n.GetId()) >= 2 {
				lost = append(lost, n.GetId())
			}
		}
		c.Partition()
		for node := range 5 {
			c.MustStop(node)
		}
		c.Heal()
		if _, done, err := cluster.RecoverGroups(cluster.RecoverOptions{Dir: c.dirs[0]}); err != nil || len(done) != 2 {
			t.Fatalf("%d groups are recovered: %v", len(done), err)
		}
		c.Launch(1)
		c.Launch(0)
		c.AwaitReady(0)
		for _, id := range lost {
			if _, err := c.Client(0).SetNodeState(testContext(t), id, spexv1.NodeState_NODE_STATE_REMOVED); err != nil {
				t.Fatal(err)
			}
		}
		c.AwaitReady(1)
		r.play(t, c.Client(0))
		r.play(t, c.Client(1))
		r.checkHistories(t, c.Client(0))
		r.checkHistories(t, c.Client(1))
	})
}

// Node 0 misses a step, some reports and a notification, and is then the only node left.
func TestARecoveryHidesNothingAndAccusesNobody(t *testing.T) {
	inBubble(t, testARecoveryHidesNothingAndAccusesNobody)
}

func testARecoveryHidesNothingAndAccusesNobody(t *testing.T) {
	var hook receiver
	c := Start(t, Options{Shards: 1, Configure: hook.configure})
	cl := c.Client(1, 2)
	apply(t, cl, strictWalk())
	apply(t, cl, pingPong("unused"))
	mustInit(t, cl, "walk", "correct")
	Eventually(t, "the sender's cursor", func() bool { return c.Server(0).Node().Note("notifications") != nil })
	awaitAgreement(t, c, 0)
	c.MustStop(0)

	step(t, cl, "correct", "ping", "right")
	for i := range 10 {
		hop(t, cl, fmt.Sprint("lost-", i))
	}
	cursor, _ := watchUntil(t, cl, client.WatchOptions{Oldest: true}, "lost-9")
	Eventually(t, "a message", func() bool { return len(hook.received()) > 0 })
	c.Kill(1)
	c.Kill(2)
	if _, _, err := cluster.RecoverGroups(cluster.RecoverOptions{Dir: c.dirs[0]}); err != nil {
		t.Fatal(err)
	}
	c.Launch(0)
	c.AwaitReady(0)

	cl = c.Client(0)
	step(t, cl, "correct", "pong", "left")
	mustInit(t, cl, "walk", "faulty")
	c.MustStop(0) // a restart is no further recovery
	c.Launch(0)
	c.AwaitReady(0)
	cl = c.Client(0)
	step(t, cl, "faulty", "pong", "left")
	if d := onlyDeviation(t, c, 0); d.GetCount() != 1 || d.GetFirstInstance() != "faulty" {
		t.Errorf("the deviation is %v", d)
	}
	var lines []string
	for _, b := range listOf(t, c, 0).GetBlindSpots() {
		if strings.Contains(b.GetText(), "recover") {
			lines = append(lines, fmt.Sprint(b.GetKind(), " ", b.GetSpec(), " ", b.GetCount()))
		}
	}
	slices.Sort(lines)
	if want := []string{"restored walk 1", "shard_lost unused 1", "shard_lost walk 1"}; !slices.Equal(lines, want) {
		t.Errorf("the list has %q, want %q", lines, want)
	}
	if _, gaps := watchUntil(t, cl, client.WatchOptions{Cursor: cursor}, "faulty"); !slices.Contains(gaps, 1) {
		t.Errorf("the watch has gaps in the groups %v", gaps)
	}
	for _, err := range cl.Watch(testContext(t), client.WatchOptions{Cursor: cursor}) {
		var gap *client.GapError
		if err != nil && !errors.As(err, &gap) {
			t.Fatalf("no gap of the catalog: %v", err)
		}
		if gap != nil && slices.ContainsFunc(gap.Gaps, func(g *spexv1.ReportGap) bool { return g.GetShard() == store.CatalogGroup }) {
			break
		}
	}
	Eventually(t, "the new message", func() bool {
		return slices.ContainsFunc(hook.received(), func(e receivedEvent) bool { return e.Data.Instance == "faulty" })
	})
	about := map[string]string{}
	for _, e := range hook.received() {
		if other, seen := about[e.ID]; seen && other != e.Data.Instance {
			t.Errorf("the messages about %s and %s share the id %s", other, e.Data.Instance, e.ID)
		}
		about[e.ID] = e.Data.Instance
	}
}

// watchUntil returns the cursor after the first report about an instance, and the groups that had gaps until then.
func watchUntil(t *testing.T, cl *client.Client, opts client.WatchOptions, id string) (cursor string, gaps []uint32) {
	t.Helper()
	for r, err := range cl.Watch(testContext(t), opts) {
		var gap *client.GapError
		switch {
		case errors.As(err, &gap):
			for _, g := range gap.Gaps {
				gaps = append(gaps, g.GetShard())
			}
		case err != nil:
			t.Fatalf("no report about %s: %v", id, err)
		case r.GetInstance() == id:
			return r.Cursor, gaps
		}
	}
	return "", gaps
}

func TestARecoveryThatChangesNothingWritesNothing(t *testing.T) {
	long.InGate(t)
	scratch := t.TempDir()
	t.Setenv("TMPDIR", scratch)
	alone(t, func(t *testing.T) {
		c := startWithOrders(t, 2, newRecorder())
		c.MustStop(0)
		for _, run := range []struct {
			name    string
			opts    cluster.RecoverOptions
			groups  int
			err     error
			changes bool
		}{
			{name: "a dry run", opts: cluster.RecoverOptions{Dry: true}, groups: 2},
			{name: "an unknown group", opts: cluster.RecoverOptions{Groups: []uint32{7}}, err: store.ErrNothingToRecover},
			{name: "the recovery", groups: 2, changes: true},
			{name: "a repetition"},
		} {
			run.opts.Dir = c.dirs[0]
			before := describeFiles(t, c.dirs[0])
			_, done, err := cluster.RecoverGroups(run.opts)
			if len(done) != run.groups || !errors.Is(err, run.err) {
				t.Fatalf("%s: %d groups, %v", run.name, len(done), err)
			}
			if changed := !slices.Equal(before, describeFiles(t, c.dirs[0])); changed != run.changes {
				t.Errorf("%s has changed files: %v", run.name, changed)
			}
		}
	})
	if left, _ := filepath.Glob(filepath.Join(scratch, "spex-recover-*")); len(left) > 0 {
		t.Errorf("copies are left: %v", left)
	}
}

func TestARecoveryNeedsNoTemporaryDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	alone(t, func(t *testing.T) {
		c := startWithOrders(t, 2, newRecorder())
		c.MustStop(0)
		if err := os.CopyFS(dir, os.DirFS(c.dirs[0])); err != nil {
			t.Fatal(err)
		}
	})
	t.Setenv("TMPDIR", filepath.Join(dir, "none"))
	for _, dry := range []bool{true, false} {
		if _, done, err := cluster.RecoverGroups(cluster.RecoverOptions{Dir: dir, Dry: dry}); err != nil || len(done) != 2 {
			t.Errorf("dry %v: %d groups, %v", dry, len(done), err)
		}
	}
}

// describeFiles returns the name, time and checksum of all that is below a directory.
func describeFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		var content []byte
		if !info.IsDir() && info.Name() != "reserve" {
			content, err = os.ReadFile(path)
		}
		files = append(files, fmt.Sprint(path, info.ModTime().Format(time.RFC3339Nano), sha256.Sum256(content)))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

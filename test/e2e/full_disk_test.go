//go:build e2e && linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// diskMiB is the size of the disks in these tests. They are small, but the preallocated log of an
// idle node fills less than half of one.
const diskMiB = 160

// smallDisk puts the data directory of a node on its own tmpfs.
func smallDisk(t *testing.T, nd *node) {
	t.Helper()
	if err := os.MkdirAll(nd.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	err := syscall.Mount("tmpfs", nd.dir, "tmpfs", 0, fmt.Sprintf("size=%dm", diskMiB))
	if errors.Is(err, syscall.EPERM) {
		t.Skip("NOT TESTED: a small disk, which needs root, and a container that allows it")
	}
	if err != nil {
		t.Fatalf("mount a tmpfs: %v", err)
	}
}

// fillDisk writes a file that leaves about this percentage of a node's disk free.
func fillDisk(t *testing.T, nd *node, percent int64) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(nd.dir, "balloon"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	// The stores of a running node reserve whole files at once. If that happens after the free space
	// was measured, the allocation fails. Then measure it again.
	for range 100 {
		if err = inflate(f, percent); !errors.Is(err, syscall.ENOSPC) {
			break
		}
	}
	if err != nil {
		t.Fatalf("fill the disk of %s: %v", nd.name, err)
	}
}

// whileFilled wraps a condition. Before each check it fills the disks again up to this free
// percentage, because a running node also deletes files.
func whileFilled(t *testing.T, percent int64, cond func() bool, nodes ...*node) func() bool {
	return func() bool {
		t.Helper()
		for _, nd := range nodes {
			fillDisk(t, nd, percent)
		}
		return cond()
	}
}

// inflate changes the size of f so that this percentage of its disk is free.
func inflate(f *os.File, percent int64) error {
	var disk syscall.Statfs_t
	if err := syscall.Fstatfs(int(f.Fd()), &disk); err != nil {
		return err
	}
	has, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	size := has + (int64(disk.Bavail)-int64(disk.Blocks)*percent/100)*disk.Bsize
	if size <= has {
		return f.Truncate(max(size, 0))
	}
	return syscall.Fallocate(int(f.Fd()), 0, has, size-has)
}

// freeDisk deletes the file of fillDisk.
func freeDisk(t *testing.T, nd *node) {
	t.Helper()
	if err := os.Remove(filepath.Join(nd.dir, "balloon")); err != nil {
		t.Fatal(err)
	}
}

// spaceStatus is the part of the status about disks.
type spaceStatus struct {
	Nodes []struct {
		Name    string `json:"name"`
		Leaders int    `json:"leaders"`
		Space   struct {
			Level string `json:"level"`
		} `json:"space"`
	} `json:"nodes"`
	Shards []struct {
		Replicas []struct {
			NodeName string `json:"node_name"`
			State    string `json:"state"`
			Error    string `json:"error"`
		} `json:"replicas"`
	} `json:"shards"`
}

func (s *servers) spaceStatus() (st spaceStatus) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.spex("cluster", "status", "-o", "json")), &st); err != nil {
		s.t.Fatal(err)
	}
	return st
}

// diskLoad begins instances, one after the other, and counts the answers.
type diskLoad struct {
	stop context.CancelFunc
	done sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	acked   []string
	refused int
	odd     []error
	worst   time.Duration
}

func startDiskLoad(cl *client.Client, spec string) *diskLoad {
	ctx, cancel := context.WithCancel(context.Background())
	l := &diskLoad{stop: cancel}
	for w := range 4 {
		l.done.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				id := fmt.Sprintf("%s-%d-%d", spec, w, n)
				begin := time.Now()
				_, err := cl.Init(ctx, spec, id)
				took := time.Since(begin)
				if ctx.Err() != nil {
					return
				}
				l.mu.Lock()
				l.worst = max(l.worst, took)
				switch {
				case err == nil:
					l.acked = append(l.acked, id)
				case errors.Is(err, client.ErrDiskSpace):
					l.refused++
				default:
					l.odd = append(l.odd, err)
				}
				l.mu.Unlock()
				wait(2 * time.Millisecond)
			}
		})
	}
	return l
}

func (l *diskLoad) counts() (acked, refused int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked), l.refused
}

// end stops the load. It checks that calls failed only for lack of room, and that every
// acknowledged instance exists.
func (l *diskLoad) end(t *testing.T, cl *client.Client) {
	t.Helper()
	l.stop()
	l.done.Wait()
	if len(l.odd) > 0 {
		t.Fatalf("%d calls failed for another reason than lack of room, the first: %v", len(l.odd), l.odd[0])
	}
	for _, id := range l.acked {
		if _, err := cl.Get(context.Background(), id); err != nil {
			t.Fatalf("the acknowledged instance %s is lost: %v", id, err)
		}
	}
	t.Logf("%d writes acknowledged and found, %d refused, the slowest answer took %v", len(l.acked), l.refused, l.worst)
}

// TestFullDisks fills the disks of real nodes under load, each a small tmpfs. First it fills one
// disk below each limit, and completely before a restart, and no write is refused. Then it fills
// two of three disks, and the cluster refuses writes until there is room.
func TestFullDisks(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	for round := range roundsOr(t, 1) {
		t.Run(fmt.Sprintf("round=%d", round), fullDisks)
	}
}

func fullDisks(t *testing.T) {
	s := newServers(t, 3, "--shards", "4", "--space-low", "15", "--space-stop", "5")
	for _, nd := range s.nodes {
		smallDisk(t, nd)
	}
	t.Cleanup(func() {
		for _, nd := range s.nodes {
			nd.Kill()
			_ = syscall.Unmount(nd.dir, 0)
		}
	})
	for _, nd := range s.nodes {
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, 60*time.Second)
	}
	cl := s.dial()
	apply := func(name string) {
		if _, err := cl.ApplySpecification(context.Background(), &typesv1.Specification{Name: name, FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, InitialState: "left",
			Transitions: []*typesv1.Transition{{From: "left", Action: "ping", To: "right"}}}); err != nil {
			t.Fatal(err)
		}
	}
	applyText(t, s, chaosSpec)
	probe := s.startProbes("probe", 4)
	apply("one")
	load := startDiskLoad(cl, "one")
	full := s.busiest()
	level := func(nd *node, want string) func() bool {
		return func() bool {
			for _, n := range s.spaceStatus().Nodes {
				if n.Name == nd.name {
					return n.Space.Level == want && (want == "ok" || n.Leaders == 0)
				}
			}
			return false
		}
	}
	// stopped returns how many replicas of the node are stopped for lack of room.
	stopped := func(nd *node) (n int) {
		for _, sh := range s.spaceStatus().Shards {
			for _, r := range sh.Replicas {
				if r.NodeName == nd.name && r.State == "refused" && strings.Contains(r.Error, "until there is room") {
					n++
				}
			}
		}
		return n
	}
	waitUntil(t, "writes", 20*time.Second, func() bool { n, _ := load.counts(); return n > 200 })
	begin := time.Now()
	waitUntil(t, "a node that is low and leads nothing", 30*time.Second, whileFilled(t, 10, level(full, "low"), full))
	probe.recordFault(t, fault{name: "low-disk", what: "the node that leads most shards has less than 15 % of its disk free, until it leads nothing"}, begin)
	begin = time.Now()
	waitUntil(t, "stopped shards", 30*time.Second, whileFilled(t, 3, func() bool { return stopped(full) == 4 }, full))
	freeDisk(t, full)
	waitUntil(t, "running shards", 30*time.Second, func() bool { return level(full, "ok")() && stopped(full) == 0 })
	probe.recordFault(t, fault{name: "full-disk", what: "a node has less than 5 % free and stops its shards, until there is room and they run again"}, begin)

	// The disk is completely full when the killed node starts again. The node waits, and damages
	// nothing.
	begin = time.Now()
	s.kill(full)
	fillDisk(t, full, 0)
	s.start(full)
	before, _ := load.counts()
	waitUntil(t, "writes without the node", 30*time.Second, func() bool { n, _ := load.counts(); return n > before+200 })
	select {
	case line := <-full.ready:
		t.Fatalf("a node without room became ready: %q", line)
	case <-full.Done():
		t.Fatalf("a node without room ended instead of waiting: %v", full.Err())
	default:
	}
	freeDisk(t, full)
	s.awaitReady(full, 60*time.Second)
	probe.recordFault(t, fault{name: "full-disk-start", what: "SIGKILL of a node, whose disk has not a byte free when it is started again"}, begin)
	if _, refused := load.counts(); refused != 0 {
		t.Fatalf("%d writes were refused although most nodes had room", refused)
	}
	load.end(t, cl)

	apply("most")
	load = startDiskLoad(cl, "most")
	waitUntil(t, "writes", 20*time.Second, func() bool { n, _ := load.counts(); return n > 200 })
	begin = time.Now()
	quiet := 0
	waitUntil(t, "every write to be refused", 30*time.Second, whileFilled(t, 10, func() bool {
		acked, refused := load.counts()
		wait(300 * time.Millisecond)
		nowAcked, nowRefused := load.counts()
		if quiet++; nowAcked != acked || nowRefused == refused {
			quiet = 0
		}
		return quiet >= 3
	}, s.nodes[0], s.nodes[1]))
	if _, err := cl.Get(context.Background(), "one-0-0"); err != nil {
		t.Fatalf("a read: %v", err)
	}
	freeDisk(t, s.nodes[0])
	freeDisk(t, s.nodes[1])
	probe.recordFault(t, fault{name: "full-disk-most", what: "two disks of three have less than 15 % free, until there is room: writes are refused with `DISK_SPACE`", quorumless: true}, begin)
	before, _ = load.counts()
	waitUntil(t, "writes to succeed again", 30*time.Second, func() bool { n, _ := load.counts(); return n > before+200 })
	load.end(t, cl)
	probe.end()
	s.awaitAgreement(60 * time.Second)
	probe.check(t.Context(), t)
}

//go:build e2e && linux

package e2e

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// runThrough makes a node start by a line of the shell, which ends with the program and its arguments.
func runThrough(t *testing.T, nd *node, line string) {
	nd.binary = filepath.Join(t.TempDir(), "spex")
	if err := os.WriteFile(nd.binary, fmt.Appendf(nil, "#!/bin/sh\n%s '%s' \"$@\"\n", line, binary), 0o700); err != nil {
		t.Fatal(err)
	}
}

func (s *servers) logText(nd *node) string {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.dir, nd.name+".log"))
	if err != nil {
		s.t.Fatal(err)
	}
	return string(text)
}

// storeBulk begins instances with so many bytes of metadata, of the specifications "a" and "b" by turns, until there are enough or a call fails.
func storeBulk(t *testing.T, cl *client.Client, prefix string, count, bytes int) (stored int, err error) {
	for _, name := range []string{"a", "b"} {
		spec := &typesv1.Specification{Name: name, FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, Transitions: []*typesv1.Transition{{From: "left", Action: "ping", To: "right"}}}
		if _, err := cl.ApplySpecification(t.Context(), spec); err != nil {
			return 0, err
		}
	}
	var next, done atomic.Int64
	var work sync.WaitGroup
	errs := make([]error, 32)
	for w := range errs {
		work.Go(func() {
			noise := make([]byte, bytes*3/4)
			for i := next.Add(1); i <= int64(count) && errs[w] == nil; i = next.Add(1) {
				_, _ = rand.Read(noise)
				meta := client.WithMeta(map[string]string{"x": base64.StdEncoding.EncodeToString(noise)})
				if _, errs[w] = cl.Init(t.Context(), []string{"a", "b"}[i%2], fmt.Sprint(prefix, i), meta); errs[w] == nil {
					done.Add(1)
				}
			}
		})
	}
	work.Wait()
	return int(done.Load()), errors.Join(errs...)
}

// TestDeletingEmptiesAFullDisk fills a real disk with instances, deletes half of them, and does that again with the other half.
func TestDeletingEmptiesAFullDisk(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s := newServers(t, 1, "--shards", "2", "--replicas", "1", "--space-low", "25", "--space-stop", "5")
	nd := s.nodes[0]
	smallDisk(t, nd)
	t.Cleanup(func() {
		if nd.Running() {
			s.kill(nd)
		}
		_ = syscall.Unmount(nd.dir, 0)
	})
	s.start(nd)
	s.awaitReady(nd, 60*time.Second)
	cl := s.dial()
	for round, spec := range []string{"a", "b"} {
		// At full speed: the node must refuse the writes before it has to stop its shards.
		for i, refused := 0, 0; refused < 3; i++ {
			if _, err := storeBulk(t, cl, fmt.Sprint(round, "-", i, "-"), 128, 8000); errors.Is(err, client.ErrDiskSpace) {
				refused++
				wait(time.Second)
			} else if refused = 0; err != nil {
				t.Fatal(err)
			}
		}
		s.spex("instance", "delete", "--spec", spec, "--where", "true", "--yes", "--timeout", "60s")
		waitUntil(t, "the node to give the space back, and take data again", 90*time.Second, func() bool {
			_, err := cl.Init(t.Context(), spec, "after-"+spec)
			return err == nil
		})
	}
	if log := s.logText(nd); strings.Contains(log, "stops its shards") {
		t.Errorf("the node has stopped its shards:\n%s", log)
	}
}

func TestFewOpenFiles(t *testing.T) {
	t.Parallel()
	s := newServers(t, 1, "--shards", "32", "--replicas", "1", "--instance-cache", "1MiB")
	nd := s.nodes[0]
	refused := func(limit int, want string) {
		t.Helper()
		runThrough(t, nd, fmt.Sprintf("ulimit -n %d && exec", limit))
		s.start(nd)
		select {
		case <-nd.Done():
		case <-nd.ready:
			t.Fatalf("the server runs with %d files", limit)
		}
		if log := s.logText(nd); nd.Err() == nil || !strings.Contains(log, want) || !strings.Contains(log, "LimitNOFILE") {
			t.Fatalf("the server has ended with %v, and does not say %q:\n%s", nd.Err(), want, log)
		}
	}
	refused(300, "may open 300 files, but its 32 shards need at least 320")

	runThrough(t, nd, "ulimit -n 320 && exec")
	s.start(nd)
	s.awaitReady(nd, 60*time.Second)
	if _, err := storeBulk(t, s.dial(), "i", shortOr(2000, 8000), 1000); err != nil {
		t.Fatal(err)
	}
	s.spex("cluster", "status", "--check")
	if r := s.startSpex("cluster", "shards", "33").wait(); r.code == 0 || !strings.Contains(r.stderr, "33 shards need at least 326") {
		t.Errorf("a split after which the node could not start: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if log := s.logText(nd); strings.Contains(log, "too many open files") || strings.Contains(log, "damaged") {
		t.Fatalf("the node has run out of files:\n%s", log)
	}
	s.terminate(nd, 30*time.Second)
	refused(319, "may open 319 files, but its 32 shards need at least 320")
}

// TestNoHardLinks lets strace answer link(2) as a file system without hard links does.
func TestNoHardLinks(t *testing.T) {
	t.Parallel()
	const strace = "strace -D -f -qq --seccomp-bpf -o /dev/null -e trace=link,linkat -e inject=link,linkat:error=EPERM"
	if out, err := exec.Command("sh", "-c", strace+" true").CombinedOutput(); err != nil {
		t.Skipf("NOT TESTED: a file system without hard links, which needs strace: %v: %s", err, out)
	}
	s := newServers(t, 1, "--shards", "1", "--replicas", "1", "--instance-cache", "1MiB")
	nd := s.nodes[0]
	runThrough(t, nd, "exec "+strace)
	s.start(nd)
	s.awaitReady(nd, 60*time.Second)
	if log := s.logText(nd); !strings.Contains(log, "has no hard links") {
		t.Errorf("the server does not say that it copies:\n%s", log)
	}
	const count = 3000 // several times the cache
	if _, err := storeBulk(t, s.dial(), "i", count, 1000); err != nil {
		t.Fatal(err)
	}
	s.spex("cluster", "shards", "2", "--wait", "--within", "60s")
	s.kill(nd)
	s.start(nd)
	s.awaitReady(nd, 60*time.Second)
	if got, err := s.dial().Count(t.Context(), client.CountFilter{}); err != nil || got.GetInstances() != count {
		t.Fatalf("after a split and a restart: %v, %v", got, err)
	}
	s.spex("cluster", "status", "--check", "--state-hash")
}

//go:build e2e && linux

package e2e

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var (
	memoryLimit = flag.Int("memory.limit", 256, "memory of each server in TestServersLiveWithLittleMemory, in MiB")
	memoryMeta  = flag.Int("memory.meta", 8000, "bytes of meta data of each instance in TestServersLiveWithLittleMemory")
	memoryTimes = flag.Float64("memory.times", 1, "how many times its memory TestServersLiveWithLittleMemory stores in each server")
)

// memoryLoad fills a cluster with instances. It also takes steps of the instances that it has, and reads them.
type memoryLoad struct {
	stop context.CancelFunc
	done sync.WaitGroup

	held, steps, reads, failed atomic.Int64

	mu  sync.Mutex // guards odd
	odd error      // the first error
}

func startMemoryLoad(cl *client.Client, spec string) *memoryLoad {
	ctx, cancel := context.WithCancel(context.Background())
	l := &memoryLoad{stop: cancel}
	id := func(worker int, n int64) string { return fmt.Sprintf("%s-%d-%d", spec, worker, n) }
	check := func(err error) bool {
		if err != nil && ctx.Err() == nil {
			l.failed.Add(1)
			l.mu.Lock()
			if l.odd == nil {
				l.odd = err
			}
			l.mu.Unlock()
		}
		return err == nil
	}
	for w := range 128 {
		var begun atomic.Int64
		l.done.Go(func() {
			for ctx.Err() == nil {
				// Random text, since nothing can pack it.
				note := make([]byte, *memoryMeta/2)
				_, _ = rand.Read(note)
				if _, err := cl.Init(ctx, spec, id(w, begun.Load()), client.WithMeta(map[string]string{"note": hex.EncodeToString(note)})); check(err) {
					begun.Add(1)
					l.held.Add(1)
				}
			}
		})
		if w%32 != 0 {
			continue
		}
		l.done.Go(func() {
			for n := int64(0); ctx.Err() == nil; wait(5 * time.Millisecond) {
				const few = 10 // instances, which step again and again
				if begun.Load() < few {
					continue
				}
				action, state := "ping", "right"
				if n/few%2 == 1 {
					action, state = "pong", "left"
				}
				if _, err := cl.Transition(ctx, id(w, n%few), action, state); check(err) {
					l.steps.Add(1)
				}
				if _, err := cl.Get(ctx, id(w, n%few)); check(err) {
					l.reads.Add(1)
				}
				n++
			}
		})
	}
	return l
}

func (l *memoryLoad) String() string {
	return fmt.Sprintf("%d instances begun, %d steps and %d reads, %d other calls failed",
		l.held.Load(), l.steps.Load(), l.reads.Load(), l.failed.Load())
}

// residentPeak returns the most memory that the process of a node had, in MiB.
func residentPeak(t *testing.T, nd *node) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", nd.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(status)
	if found == nil {
		t.Fatalf("no peak in %s", status)
	}
	kib, _ := strconv.Atoi(string(found[1]))
	return kib >> 10
}

// TestServersLiveWithLittleMemory: a program stores more in a cluster than its servers have memory. They stay below their
// limit, refuse nothing, and serve steps and reads meanwhile. They warn early here, to show that they measure.
func TestServersLiveWithLittleMemory(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	s := startServers(t, 3, "--memory-limit", fmt.Sprintf("%dMiB", *memoryLimit), "--memory-low", "90")
	cl := s.dial()
	applyText(t, s, pingPong)
	l := startMemoryLoad(cl, "pingpong")
	defer l.done.Wait()
	defer l.stop()
	observe := func() {
		t.Helper()
		peaks := make([]int, len(s.nodes))
		for i, nd := range s.nodes {
			if !nd.Running() {
				t.Fatalf("%s ended: %v", nd.name, nd.Err())
			}
			peaks[i] = residentPeak(t, nd)
			if peaks[i] >= *memoryLimit {
				t.Errorf("%s needed %d MiB, and its limit is %d", nd.name, peaks[i], *memoryLimit)
			}
		}
		t.Logf("%v; at most %v of %d MiB resident", l, peaks, *memoryLimit)
	}
	want := int64(*memoryTimes * float64(*memoryLimit<<20) / float64(*memoryMeta))
	waitUntil(t, "the instances", time.Duration(*memoryTimes*float64(5*time.Minute)), func() bool {
		return l.held.Load() >= want || l.failed.Load() > 0
	})
	observe()
	status := s.spex("cluster", "status")
	steps, reads := l.steps.Load(), l.reads.Load()
	waitUntil(t, "steps and reads", 10*time.Second, func() bool { return l.steps.Load() > steps && l.reads.Load() > reads })
	l.stop()
	l.done.Wait()
	if l.odd != nil {
		t.Errorf("%d calls failed, the first: %v", l.failed.Load(), l.odd)
	}

	// A list of everything, and a start with everything, need no more.
	listed := int64(0)
	for _, err := range cl.List(context.Background(), client.ListFilter{}) {
		if err != nil {
			t.Fatal(err)
		}
		listed++
	}
	if listed < l.held.Load() {
		t.Errorf("%d instances are listed, and %d were begun", listed, l.held.Load())
	}
	s.kill(s.nodes[2])
	s.start(s.nodes[2])
	s.awaitReady(s.nodes[2], 3*time.Minute)
	observe()
	if !strings.Contains(status, "is short of memory") {
		t.Errorf("the status does not report the warning about memory:\n%s", status)
	}
	log, err := os.ReadFile(filepath.Join(s.dir, s.nodes[0].name+".log"))
	if err != nil || !strings.Contains(string(log), "found the memory limit") || !strings.Contains(string(log), "memory is low") {
		t.Errorf("the log does not report the memory (%v):\n%s", err, log)
	}
}

// TestASmallNodeTakesAnyNumberOfShortInstances: finished instances leave the memory, so a node with little of it never refuses new ones.
func TestASmallNodeTakesAnyNumberOfShortInstances(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	const instances, batch = 600_000, 250
	s := startServers(t, 1, "--memory-limit", "256MiB")
	cl := s.dial()
	applyText(t, s, "name: parcel\nmodel: specification\ntransitions: [[packed, send, sent], [sent, deliver, delivered]]\n")
	for from := 0; from < instances; from += batch {
		var steps []*spexv1.TransitionRequest
		for i := from; i < from+batch; i++ {
			id := fmt.Sprintf("parcel-%030d", i)
			steps = append(steps,
				&spexv1.TransitionRequest{Id: id, Spec: "parcel", Begins: true, Action: "send"},
				&spexv1.TransitionRequest{Id: id, Action: "deliver"})
		}
		results, err := cl.TransitionBatch(t.Context(), steps)
		if err != nil {
			t.Fatalf("after %d instances: %v", from, err)
		}
		for _, result := range results {
			if result.GetError() != nil {
				t.Fatalf("after %d instances: %v", from, result.GetError())
			}
		}
	}
	if peak := residentPeak(t, s.nodes[0]); peak >= 256 {
		t.Errorf("the node needed %d MiB", peak)
	}
}

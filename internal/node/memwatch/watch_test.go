package memwatch

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

func TestLevelOfMemory(t *testing.T) {
	rows := []struct {
		name    string
		percent uint64
		was     typesv1.MemoryLevel
		want    typesv1.MemoryLevel
	}{
		{"half free", 50, levelOK, levelOK},
		{"at the limit", 30, levelOK, levelOK},
		{"below it", 29, levelOK, levelLow},
		{"at the limit, coming from low", 35, levelLow, levelLow},
		{"above the gap", 36, levelLow, levelOK},
		{"below the second limit", 19, levelLow, levelStop},
		{"above its gap", 24, levelStop, levelLow},
		{"below half of the second limit", 9, levelStop, levelFull},
		{"coming from full", 11, levelFull, levelFull},
		{"from full to ok at once", 40, levelFull, levelOK},
		{"nothing free", 0, levelOK, levelFull},
	}
	for _, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			if got := DefaultLimits().level(store.Usage{FreeBytes: r.percent, TotalBytes: 100}, r.was); got != r.want {
				t.Fatalf("%d %% free, was %v: got %v, want %v", r.percent, r.was, got, r.want)
			}
		})
	}
	if got := DefaultLimits().level(store.Usage{FreeBytes: 30 << 30, TotalBytes: 1 << 40}, levelOK); got != levelOK {
		t.Errorf("30 GiB are enough on any machine, but the level is %v", got)
	}
}

// More free memory never makes a level worse. While the free memory does not change, the level stays as it is.
func TestLevelsAreInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		total := rapid.Uint64Range(1, 1<<44).Draw(t, "total")
		free := rapid.Uint64Range(0, total).Draw(t, "free")
		more := rapid.Uint64Range(free, total).Draw(t, "more")
		was := rapid.SampledFrom([]typesv1.MemoryLevel{levelOK, levelLow, levelStop, levelFull}).Draw(t, "was")
		at := func(free uint64, was typesv1.MemoryLevel) typesv1.MemoryLevel {
			return DefaultLimits().level(store.Usage{FreeBytes: free, TotalBytes: total}, was)
		}
		if at(more, was) > at(free, was) {
			t.Fatalf("%d free is worse than %d of %d", more, free, total)
		}
		if now := at(free, was); at(free, now) != now {
			t.Fatalf("%d of %d: %v after %v, and then %v", free, total, now, was, at(free, now))
		}
	})
}

func TestLimitsAreChecked(t *testing.T) {
	for _, l := range []Limits{{}, DefaultLimits(), {Low: 1}} {
		if err := l.Validate(); err != nil {
			t.Errorf("%+v: %v", l, err)
		}
	}
	for _, l := range []Limits{{Low: -1}, {Low: 91, Stop: 5}, {Low: 5, Stop: 5}, {Low: 5, Stop: -1}} {
		if err := l.Validate(); err == nil || !strings.Contains(err.Error(), "use 0") {
			t.Errorf("%+v: %v", l, err)
		}
	}
}

// fakeGroup records what a Watch lets a group do.
type fakeGroup struct {
	leads bool

	mu    sync.Mutex
	why   string
	steps bool
}

func (g *fakeGroup) Leading() (uint64, bool)     { return 1, g.leads }
func (g *fakeGroup) Members() (v, nonv []string) { return []string{"a", "b"}, []string{"c"} }
func (g *fakeGroup) RefuseForMemory(w string, s bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.why, g.steps = w, s
}

func (g *fakeGroup) refuses() (why string, steps bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.why, g.steps
}

// fakeNodes are the nodes a, b and c with their free memory in percent. The Watch runs on a.
type fakeNodes struct {
	mu    sync.Mutex
	free  map[string]uint64
	gone  string
	asked int
	log   bytes.Buffer
}

func (f *fakeNodes) set(id string, free uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.free[id] = free
}

func (f *fakeNodes) watch(groups ...Group) (w *Watch) {
	usage := func(id string) store.Usage { return store.Usage{FreeBytes: f.free[id] << 20, TotalBytes: 100 << 20} }
	return NewWatch(Node{
		ID: "a", Groups: func() []Group { return groups }, Log: slog.New(slog.NewTextHandler(&f.log, nil)),
		AskMemory: func(_ context.Context, id string) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.asked++
			if u := usage(id); id != f.gone {
				w.Heard(id, &typesv1.Memory{Level: DefaultLimits().level(u, levelOK), FreeBytes: u.FreeBytes, TotalBytes: u.TotalBytes})
			}
		},
	}, Config{Limits: DefaultLimits(), Measure: func() (store.Usage, error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		return usage("a"), nil
	}})
}

func TestLeaderRefusesForEachNodeThatHoldsTheShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := &fakeNodes{free: map[string]uint64{"a": 50, "b": 50, "c": 50}}
		led, other := &fakeGroup{leads: true}, &fakeGroup{}
		w := nodes.watch(led, other)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { w.Run(ctx) })
		defer running.Wait()
		defer cancel()
		expect := func(refused string, steps bool) {
			t.Helper()
			time.Sleep(5 * time.Second)
			synctest.Wait()
			why, all := led.refuses()
			if refused == "" && why != "" || !strings.Contains(why, refused) || all != steps {
				t.Fatalf("the group refuses with %q, steps too: %v; want %q, %v", why, all, refused, steps)
			}
			if why, _ := other.refuses(); why != "" {
				t.Fatalf("a group that the node does not lead refuses: %s", why)
			}
		}
		expect("", false)
		nodes.set("b", 25)
		expect("", false)
		nodes.set("b", 15)
		expect("new instances: node b has only 15 of 100 MiB of memory free", false)
		nodes.set("b", 50)
		expect("", false)
		nodes.set("c", 5) // it has no vote, but it holds the shard
		expect("new data: node c", true)
		nodes.set("c", 50)
		nodes.set("a", 15)
		expect("node a has", false)
		nodes.set("a", 50)
		nodes.set("b", 15)
		expect("node b has", false)
		nodes.mu.Lock()
		nodes.gone = "b"
		nodes.mu.Unlock()
		expect("node b has", false)
		time.Sleep(heardFor)
		expect("", false)
	})
}

func TestWatchLogsEachLevelOnce(t *testing.T) {
	nodes := &fakeNodes{free: map[string]uint64{"a": 50}}
	w := nodes.watch()
	for _, free := range []uint64{50, 25, 25, 15, 15, 5, 5, 50, 50} {
		nodes.set("a", free)
		w.measure()
	}
	if m := w.Message(); m.GetLevel() != levelOK || m.GetFreeBytes() != 50<<20 {
		t.Errorf("the node reports %v", m)
	}
	for _, line := range []string{"memory is low", "memory is nearly full", "memory is full", "there is room in memory again"} {
		if n := strings.Count(nodes.log.String(), line); n != 1 {
			t.Errorf("%q is logged %d times:\n%s", line, n, nodes.log.String())
		}
	}
}

func TestWatchWithoutLimitsDoesNothing(t *testing.T) {
	w := NewWatch(Node{}, Config{})
	w.Run(t.Context())
	w.Heard("b", nil)
	if m := w.Message(); m != nil {
		t.Errorf("it reports %v", m)
	}
}

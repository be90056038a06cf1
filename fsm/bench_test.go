package fsm

import (
	"bytes"
	"runtime"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const stepsPerEntry = 16

// BenchmarkSteps applies entries of 16 steps to 32 instances, each of which remembers hundreds of request ids, or to
// more instances than a shard keeps open. It reports the time and the processor time of one step.
func BenchmarkSteps(b *testing.B) {
	timed := func(at time.Time, n int) string { return machinetest.RequestID(at, n) }
	named := func(_ time.Time, n int) string { return machinetest.Numbered("order-service/instance-7/request-", n) }
	for _, c := range []struct {
		name      string
		instances int
		id        func(time.Time, int) string
		timeout   time.Duration
	}{
		{name: "timed", instances: 32, id: timed},
		{name: "untimed", instances: 32, id: named},
		{name: "deadlines", instances: 32, id: timed, timeout: time.Hour},
		{name: "many", instances: 8192, id: timed},
	} {
		b.Run(c.name, func(b *testing.B) { benchmarkSteps(b, c.instances, c.id, c.timeout) })
	}
}

func benchmarkSteps(b *testing.B, instances int, id func(time.Time, int) string, timeout time.Duration) {
	const prepared = 512
	def := machinetest.Order()
	def.Transitions = append(def.Transitions, &typesv1.Transition{From: "shipped", Action: "return", To: "new"})
	if timeout > 0 {
		def.TransitionTimeout = durationpb.New(timeout)
	}
	l, s := newShardLog(b)
	l.Do(installCommand(orderKey, machinetest.Inline(b, content(def)), learning, 1))
	keys := make([]machine.Key, instances)
	for i := range keys {
		keys[i] = machine.Key{Namespace: "default", ID: machinetest.Numbered("spex-bench-1234abcd-", i*16)}
		l.Do(initCommand(keys[i], &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id(l.Now, i)}))
	}
	sent := 0
	entry := func() []byte {
		cmds := make([]*statev1.Command, stepsPerEntry)
		for i := range cmds {
			t := def.GetTransitions()[sent/instances%3]
			cmds[i] = stepCommand(keys[sent%instances], t.GetAction(), t.GetTo(), &statev1.Step{RequestId: id(l.Now, instances+sent)})
			cmds[i].Principal = "anonymous"
			sent++
		}
		l.Now = l.Now.Add(time.Millisecond)
		return machinetest.Encode(b, l.Now, cmds...)
	}
	entries := make([][]byte, prepared)
	apply := func() {
		for _, data := range entries {
			l.Index++
			if _, err := s.Apply(l.Index, data); err != nil {
				b.Fatal(err)
			}
		}
	}
	prepare := func() {
		for i := range entries {
			entries[i] = entry()
		}
	}
	for range 2 { // 512 steps of each of 32 instances
		prepare()
		apply()
	}
	b.ReportAllocs()
	b.ResetTimer()
	var used time.Duration
	for done := 0; done < b.N; done += len(entries) {
		b.StopTimer()
		entries = entries[:min(prepared, b.N-done)]
		prepare()
		runtime.GC()
		before := processorTime(b)
		b.StartTimer()
		apply()
		used += processorTime(b) - before
	}
	steps := float64(b.N * stepsPerEntry)
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/steps, "ns/step")
	b.ReportMetric(float64(used.Nanoseconds())/steps, "cpu-ns/step")
}

// processorTime returns the processor time that this process has used.
func processorTime(t testing.TB) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkIdleInstance reports what a shard in memory takes for an instance that has three steps and remembers three requests.
func BenchmarkIdleInstance(b *testing.B) {
	const instances = 50_000
	for b.Loop() {
		l, s := newShipments(b)
		s.SetCacheBytes(0)
		l.ship(0, 20_000) // so that the shard has all reports that it keeps
		before := liveHeap()
		l.ship(20_000, instances)
		b.ReportMetric(float64(liveHeap()-before)/instances, "B/instance")
		runtime.KeepAlive(s)
	}
}

func newShipments(b *testing.B) (*log, *Shard) {
	return newOrders(b, sealed, model.Init("new"), payStep, model.Transition{From: "paid", Action: "ship", To: "shipped"})
}

// ship adds n instances that have finished.
func (l *log) ship(first, n int) {
	for i := first; i < first+n; i++ {
		key := machine.Key{Namespace: "default", ID: machinetest.RequestID(base, i)}
		l.Now = l.Now.Add(time.Microsecond)
		l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now, 3*i)}))
		l.Do(stepCommand(key, "pay", "paid", &statev1.Step{RequestId: machinetest.RequestID(l.Now, 3*i+1)}))
		l.Do(stepCommand(key, "ship", "shipped", &statev1.Step{RequestId: machinetest.RequestID(l.Now, 3*i+2)}))
	}
}

// BenchmarkRestore restores a snapshot with 50,000 idle instances.
func BenchmarkRestore(b *testing.B) {
	l, s := newShipments(b)
	l.ship(0, 50_000)
	data := machinetest.Dump(b, s)
	b.SetBytes(int64(len(data)))
	before := processorTime(b)
	for b.Loop() {
		if err := NewShard().Restore(bytes.NewReader(data)); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64((processorTime(b)-before).Milliseconds())/float64(b.N), "cpu-ms/op")
}

func liveHeap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// BenchmarkRules applies entries of 100 steps to 400 instances as a follower does: without data and rules, and with a sum and
// a deadline that each step changes, and with a previous value.
func BenchmarkRules(b *testing.B) {
	b.Run("plain", func(b *testing.B) { benchmarkRules(b, "", nil) })
	b.Run("rules", func(b *testing.B) {
		benchmarkRules(b, `rules:
  - {name: bounded, action: put, per: [k], require: sum.put.n + data.n <= 1000000000000}
  - {name: goes-on, action: put, expect: put, within: 1h}
`, map[string]string{"n": "19.99", "k": "EUR", "channel": "web"})
	})
	b.Run("previous", func(b *testing.B) {
		benchmarkRules(b, `rules:
  - {name: steady, action: put, per: [k], require: '!has(last.n) || math.abs(data.n - last.n) <= last.n * 0.1'}
`, map[string]string{"n": "19.99", "k": "EUR", "channel": "web"})
	})
}

func benchmarkRules(b *testing.B, text string, data map[string]string) {
	const instances, perEntry = 400, 100
	w := newTills(b, byName+"history_limit: 100\n"+text)
	id := func(n int) string { return machinetest.Numbered("spex-bench-1234abcd-", n*7919%instances) }
	for n := range instances {
		w.begin(id(n))
	}
	sent := 0
	entry := func() []byte {
		cmds := make([]*statev1.Command, perEntry)
		for i := range cmds {
			sent++
			cmds[i] = stepCommand(machine.Key{Namespace: "default", ID: id(sent)}, "put", "open", &statev1.Step{RequestId: machinetest.RequestID(w.Now, sent), Data: string(rules.DataOf(data))})
		}
		w.Now = w.Now.Add(time.Millisecond)
		return machinetest.Encode(b, w.Now, cmds...)
	}
	entries := make([][]byte, b.N)
	for i := range entries {
		entries[i] = entry()
	}
	b.ReportAllocs()
	b.ResetTimer()
	before := processorTime(b)
	for _, data := range entries {
		w.Index++
		if _, err := w.s.ApplyUnread(w.Index, data); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(processorTime(b)-before)/float64(b.N*perEntry), "cpu-ns/step")
	if v, _ := w.s.Instance(machine.Key{Namespace: "default", ID: id(0)}); v.Seq != uint64(sent/instances+1) {
		b.Fatalf("after %d steps, an instance has %d", sent, v.Seq)
	}
}

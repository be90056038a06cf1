package fsm

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/testkit/allocated"
	"github.com/spexio/spex/internal/testkit/busy"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// BenchmarkBusyWallet applies each load of package busy to a shard, as a follower does. It reports the processor time and the
// allocated bytes of a step, and both as multiples of the baseline. These are higher than in the budgets, whose baseline includes a
// server. In a profile, the measured steps are those under applyMeasured.
func BenchmarkBusyWallet(b *testing.B) {
	for _, load := range busy.Loads {
		b.Run(load.Name, func(b *testing.B) {
			var baseline, measured stepCost
			for seed := uint64(1); b.Loop(); seed++ {
				w := newBusyWallet(b, load)
				script := load.Script(seed, w.Now)
				w.apply(w.entries(script.Opening))
				w.measure(&baseline, script.Baseline, w.apply)
				w.apply(w.entries(script.Interlude))
				w.measure(&measured, script.Measured, w.applyMeasured)
				if err := load.Check(script, w.outcome()); err != nil {
					b.Errorf("seed %d: %v", seed, err)
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(measured.nanos(), "cpu-ns/step")
			b.ReportMetric(measured.bytes(), "B/step")
			b.ReportMetric(measured.nanos()/baseline.nanos(), "x-cpu")
			b.ReportMetric(measured.bytes()/baseline.bytes(), "x-bytes")
			if b.Failed() { // a benchmark that fails prints no metrics
				b.Logf("%.0f ns and %.0f B a step, against %.0f ns and %.0f B", measured.nanos(), measured.bytes(), baseline.nanos(), baseline.bytes())
			}
		})
	}
}

// stepCost adds up what steps have cost.
type stepCost struct {
	steps, allocated int
	used             time.Duration
}

func (c stepCost) nanos() float64 { return float64(c.used) / float64(c.steps) }
func (c stepCost) bytes() float64 { return float64(c.allocated) / float64(c.steps) }

// busyWallet is a shard with one wallet.
type busyWallet struct {
	*log
	shard *Shard
	key   Key
	sent  int
}

func newBusyWallet(t testing.TB, load busy.Load) *busyWallet {
	w := &busyWallet{key: Key{Namespace: "default", ID: "wallet-1"}}
	w.log, w.shard = newShardLog(t)
	parsed, err := compile.Parse(busy.Spec, []byte(load.YAML))
	if err != nil {
		t.Fatal(err)
	}
	key := SpecKey{Namespace: "default", Name: busy.Spec, Version: 1}
	def, _ := compile.Specification(parsed.Proto())
	m, mode := catalog.FirstModelContent(catalog.New(), key, &statev1.Introduction{Specification: def})
	table, _ := FrontierTableOf(def)
	w.Do(installCommand(key, machinetest.Inline(t, &statev1.SpecificationContent{Specification: def, Model: m, FrontierTable: table}), mode, 1))
	w.Do(initCommand(w.key, &statev1.InitInstance{Spec: busy.Spec, SpecVersion: 1, EventTime: w.Now.UnixNano()}))
	return w
}

// entries encodes steps. An entry has eight, which is what a leader admits of a busy instance.
func (w *busyWallet) entries(steps []busy.Step) (entries [][]byte) {
	for some := range slices.Chunk(steps, 8) {
		var cmds []*statev1.Command
		for _, s := range some {
			w.sent++
			w.Now = s.Arrives
			cmds = append(cmds, stepCommand(w.key, s.Action, "", &statev1.Step{
				RequestId: machinetest.RequestID(s.At, w.sent), EventTime: s.At.UnixNano(), Data: string(rules.DataOf(s.Data)), Stamp: string(provenance.Of(s.Sender, "", nil)),
			}))
		}
		entries = append(entries, machinetest.Encode(w, w.Now, cmds...))
	}
	return entries
}

func (w *busyWallet) apply(entries [][]byte) {
	for _, data := range entries {
		w.Index++
		if _, err := w.shard.ApplyUnread(w.Index, data); err != nil {
			w.Fatal(err)
		}
	}
}

// applyMeasured is apply under a name that a profile can focus on.
func (w *busyWallet) applyMeasured(entries [][]byte) { w.apply(entries) }

func (w *busyWallet) measure(sum *stepCost, steps []busy.Step, apply func([][]byte)) {
	entries := w.entries(steps)
	runtime.GC()
	before := processorTime(w)
	sum.allocated += allocated.By(func() { apply(entries) })
	sum.used += processorTime(w) - before
	sum.steps += len(steps)
}

func (w *busyWallet) outcome() busy.Outcome {
	v, _ := w.shard.Instance(w.key)
	o := busy.Outcome{Stored: v.Seq, Conformance: v.Conformance, LacksStep: v.LacksStep, OrderUnknown: v.OrderUnknown}
	for _, d := range w.shard.Deviations("default", busy.Spec) {
		o.Findings += d.Count
	}
	entries, _ := w.shard.Ledger("default", busy.Spec)
	for _, e := range entries {
		if e.Kind == ledger.Broken || e.Kind == ledger.Overdue {
			o.Findings += e.Count - e.Withdrawn
		}
	}
	return o
}

package fsm

import (
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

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
			cmds[i] = stepCommand(Key{Namespace: "default", ID: id(sent)}, "put", "open", &statev1.Step{RequestId: machinetest.RequestID(w.Now, sent), Data: string(rules.DataOf(data))})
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
	if v, _ := w.s.Instance(Key{Namespace: "default", ID: id(0)}); v.Seq != uint64(sent/instances+1) {
		b.Fatalf("after %d steps, an instance has %d", sent, v.Seq)
	}
}

package diskstate

import (
	"testing"

	"github.com/spexio/spex/internal/sys/signal"
)

func TestBudgetFollowsTheLoad(t *testing.T) {
	const total, shards = 64 << 20, 64
	b := NewBudget(total)
	var machines []*Machine
	for range shards {
		m := &Machine{filling: signal.NewWake()}
		b.join(m)
		machines = append(machines, m)
	}
	// want checks the share of a machine in parts of 256, and the sum.
	want := func(when string, i int, parts int64) {
		t.Helper()
		if got, want := machines[i].cacheBytes.Load(), parts*total/256; got < want*8/10 || got > want*12/10 {
			t.Errorf("%s: machine %d has %d bytes, want about %d", when, i, got, want)
		}
		var sum int64
		for m := range b.weights {
			sum += m.cacheBytes.Load()
		}
		if sum > total*11/10 {
			t.Errorf("%s: the machines have %d bytes together", when, sum)
		}
	}
	load := func(busy ...int) {
		for i := range total / 1000 {
			b.note(machines[busy[i%len(busy)]], 1000)
		}
	}
	want("at the start", 0, 4)
	load(0)
	want("one is busy", 0, 193)
	want("one is busy", 1, 1)
	load(1, 2, 2)
	want("two others are busy", 0, 1)
	want("two others are busy", 1, 65)
	want("two others are busy", 2, 129)
	for _, m := range machines[2:] {
		b.leave(m)
	}
	want("two are left", 0, 32)
	want("two are left", 1, 224)
}

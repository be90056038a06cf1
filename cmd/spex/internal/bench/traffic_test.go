package bench

import (
	"slices"
	"testing"
	"time"
)

// One step in N is sent after one with a later event time, and each order still takes each of its steps once.
func TestLateSteps(t *testing.T) {
	const total = 3000
	for _, every := range []int{0, minLate, 10} {
		o := newOrders(5)
		o.clock, o.lateEvery = time.Now, every
		sent, late := map[string][]step{}, 0
		for range total {
			s := o.next()
			if before := sent[s.id]; len(before) > 0 && s.at.Before(before[len(before)-1].at) && s.seq < before[len(before)-1].seq {
				late++
			}
			sent[s.id] = append(sent[s.id], s)
			o.answered(s, true)
		}
		want := 0
		if every > 0 {
			want = total / every
		}
		if late > want || late < want*95/100 {
			t.Errorf("--late %d: %d of %d steps are late", every, late, total)
		}
		unfinished := 0
		for _, steps := range sent {
			if len(steps) <= len(orderSteps) {
				unfinished++
				continue
			}
			slices.SortFunc(steps, func(a, b step) int { return a.seq - b.seq })
			for i, s := range steps[1:] {
				if s.Transition != orderSteps[i] || s.at.IsZero() {
					t.Fatalf("--late %d: an order has the steps %v", every, steps)
				}
			}
		}
		if unfinished > 5 {
			t.Errorf("--late %d: %d orders are unfinished", every, unfinished)
		}
	}
}

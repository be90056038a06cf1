package shard

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/node/effort"
	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// budgetWith returns a budget in which one step of any of these instances uses up an entry.
func budgetWith(t *testing.T, costly ...string) *effort.Budget {
	meter := effort.NewMeter(slog.New(slog.DiscardHandler), func(time.Duration) {})
	synctest.Test(t, func(*testing.T) {
		meter.BeginEntry()
		for _, id := range costly {
			time.Sleep(time.Second)
			meter.EndCommand(put(id), "", 1)
		}
	})
	return effort.NewBudget(meter)
}

// addSteps queues a call with n steps of an instance, and returns nil if the queue refuses it. Each command is the instance's id.
func addSteps(q *queue, caller, id string, n int) *call {
	c := &call{caller: caller, done: make(chan struct{}), results: make([]Applied, n), left: n}
	c.efforts = slices.Repeat([]effort.Command{effort.Describe(put(id))}, n)
	if room, _ := q.add(c, slices.Repeat([][]byte{[]byte(id)}, n)); !room {
		return nil
	}
	return c
}

func TestOtherInstancesPassCostlyOnesWhichTakeTurns(t *testing.T) {
	q := newQueue(1000, budgetWith(t, "a", "b"))
	addSteps(q, "shop", "a", 300)
	addSteps(q, "shop", "b", 300)
	for _, want := range []string{"[a order]", "[a order]", "[b order]", "[a order]", "[b order]"} {
		addSteps(q, "shop", "order", 1)
		var got []string
		for _, it := range q.take(MaxEntryCommands, MaxEntryBytes) {
			got = append(got, string(it.data))
		}
		if fmt.Sprint(got) != want {
			t.Fatalf("the entry has %v, want %s", got, want)
		}
	}
	if addSteps(q, "shop", "a", 1) != nil {
		t.Error("a costly instance gets more than half of the queue")
	}
	if addSteps(q, "", "a", 1) == nil {
		t.Error("the node itself is refused")
	}
}

func TestABacklogOfSeveralProcessesGoesByTime(t *testing.T) {
	const each = 2 * backlog
	// The writer a has the even times, and b the odd ones.
	steps := func(replica string, first int64, change func(*statev1.Step)) (c *call, data [][]byte) {
		c = &call{caller: replica, done: make(chan struct{}), results: make([]Applied, each), left: each}
		for n := range int64(each) {
			cmd := put("wallet")
			st := cmd.GetStep()
			st.EventTime, st.Stamp = first+2*n, string(provenance.Of(&typesv1.Sender{Service: "shop", Replica: replica}, "", nil))
			change(st)
			c.efforts, data = append(c.efforts, effort.Describe(cmd)), append(data, []byte{byte(first + 2*n)})
		}
		return c, data
	}
	for _, tt := range []struct {
		name, second string
		change       func(*statev1.Step)
		sorted       bool
	}{
		{"two processes", "b", func(*statev1.Step) {}, true},
		{"one process", "a", func(*statev1.Step) {}, false},
		{"steps with a fixed place", "b", func(st *statev1.Step) { st.ExpectedSeq = 7 }, false},
		{"a clock in doubt", "b", func(st *statev1.Step) { st.DoubtMillis = 7 }, false},
	} {
		q := newQueue(1000, budgetWith(t, "wallet"))
		q.add(steps("a", 2, func(*statev1.Step) {}))
		q.add(steps(tt.second, 3, tt.change))
		var times []byte
		for q.length() > 0 {
			for _, it := range q.take(MaxEntryCommands, MaxEntryBytes) {
				times = append(times, it.data...)
			}
		}
		if len(times) != 2*each || slices.IsSorted(times) != tt.sorted {
			t.Errorf("%s: the steps leave with the times %v", tt.name, times)
		}
	}
}

// Every command leaves the queue once, unless it was abandoned, and in the order of its caller and instance.
func TestPostponingLosesAndReordersNothing(t *testing.T) {
	budget := budgetWith(t, "a", "b")
	rapid.Check(t, func(rt *rapid.T) {
		const maxCommands, maxBytes = 40, 170
		q := newQueue(500, budget)
		var calls []*call
		last := map[string][]int{}
		take := func(rt *rapid.T) {
			batch, size := q.take(maxCommands, maxBytes), entryOverhead
			for _, it := range batch {
				size += commandSize(it.data)
				key, place := it.call.caller+"/"+string(it.data), []int{int(it.call.arrival), it.pos}
				if it.call.abandoned || slices.Compare(place, last[key]) <= 0 {
					rt.Fatalf("%s: %v comes after %v; abandoned: %t", key, place, last[key], it.call.abandoned)
				}
				last[key] = place
			}
			stuck := len(batch) == 0 && q.length() > 0
			if stuck || len(batch) > maxCommands || size > maxBytes {
				rt.Fatalf("the entry has %d commands and %d bytes, and %d wait", len(batch), size, q.length())
			}
			q.resolve(batch, make([]Applied, len(batch)))
		}
		rt.Repeat(map[string]func(*rapid.T){
			"take": take,
			"add": func(rt *rapid.T) {
				caller := rapid.SampledFrom([]string{"", "x", "y"}).Draw(rt, "caller")
				id := rapid.SampledFrom([]string{"a", "b", "c", "d", "longer"}).Draw(rt, "instance")
				if c := addSteps(q, caller, id, rapid.IntRange(1, 60).Draw(rt, "steps")); c != nil {
					calls = append(calls, c)
				}
			},
			"abandon": func(rt *rapid.T) {
				if len(calls) > 0 {
					q.abandon(calls[rapid.IntRange(0, len(calls)-1).Draw(rt, "call")])
				}
			},
		})
		if rapid.Bool().Draw(rt, "deposed") {
			q.failAll(nil)
		}
		for q.length() > 0 {
			take(rt)
		}
		for _, c := range calls {
			if c.left != 0 && !c.abandoned {
				rt.Fatalf("call %d lacks %d outcomes", c.arrival, c.left)
			}
		}
	})
}

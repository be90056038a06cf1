package shard

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// commandsOf returns n commands of a size, numbered from first.
func commandsOf(first, n, size int) [][]byte {
	list := make([][]byte, n)
	for i := range list {
		list[i] = append(fmt.Appendf(nil, "%d ", first+i), make([]byte, size)...)
	}
	return list
}

// TestQueueTakesTurns: every command leaves the queue once, in the order of its caller and within the limits of an
// entry. A caller with few commands waits for at most one turn of the others.
func TestQueueTakesTurns(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		const maxCommands, maxBytes = 40, 4000
		q := newQueue(500, nil)
		added, taken := map[string]int{}, map[string]int{}
		waits := map[string]int{} // for how many entries a caller has waited
		for range rapid.IntRange(1, 60).Draw(rt, "events") {
			if rapid.Bool().Draw(rt, "add") {
				caller := rapid.SampledFrom([]string{"", "a", "b", "c", "d", "e"}).Draw(rt, "caller")
				commands := commandsOf(added[caller], rapid.SampledFrom([]int{1, 2, 90}).Draw(rt, "commands"), rapid.SampledFrom([]int{1, 300}).Draw(rt, "size"))
				if room, err := q.add(&call{caller: caller}, commands); err == nil && room {
					added[caller] += len(commands)
				}
				continue
			}
			waiting := q.length()
			batch := q.take(maxCommands, maxBytes)
			if len(batch) == 0 != (waiting == 0) || len(batch) > maxCommands || q.length() != waiting-len(batch) {
				rt.Fatalf("%d of %d commands were taken, %d are left", len(batch), waiting, q.length())
			}
			size, served := entryOverhead, map[string]bool{}
			for _, it := range batch {
				size += commandSize(it.data)
				caller, n := it.call.caller, 0
				if fmt.Sscan(string(it.data), &n); n != taken[caller] {
					rt.Fatalf("caller %q: command %d comes after %d", caller, n, taken[caller])
				}
				taken[caller]++
				served[caller] = true
			}
			if size > maxBytes {
				rt.Fatalf("the entry has %d bytes", size)
			}
			for caller, n := range added {
				if waits[caller]++; served[caller] || n == taken[caller] {
					waits[caller] = 0
				}
				if waits[caller] > 1 {
					rt.Fatalf("caller %q waits for %d entries", caller, waits[caller])
				}
			}
		}
	})
}

// A caller that finds an entry full is the first in the next one.
func TestWhoFindsAFullEntryIsNext(t *testing.T) {
	q := newQueue(1000, nil)
	for _, c := range []struct {
		caller string
		n      int
	}{{"a", 20}, {"b", 20}, {"c", 20}, {"d", 10}, {"e", 1}, {"f", 10}} {
		if _, err := q.add(&call{caller: c.caller}, commandsOf(0, c.n, 1)); err != nil {
			t.Fatal(err)
		}
	}
	q.take(40, MaxEntryBytes) // ten commands each of a, b, c and d
	if next, _ := q.takeFromLanesLocked(share{40, MaxEntryBytes}); next[0].call.caller != "e" {
		t.Errorf("the next entry begins with a command of %q", next[0].call.caller)
	}
}

// A caller who fills the queue leaves room for others, and a lone one fills whole entries.
func TestQueueKeepsRoom(t *testing.T) {
	q := newQueue(1000, nil)
	flood := 0
	for room := true; room; flood++ {
		room, _ = q.add(&call{caller: "flood"}, commandsOf(flood, 1, 1))
	}
	if flood != 751 {
		t.Errorf("one caller has %d commands", flood-1)
	}
	if n := len(q.take(100, MaxEntryBytes)); n != 100 {
		t.Errorf("a lone caller gets %d of 100 places", n)
	}
	if room, _ := q.add(&call{caller: "other"}, commandsOf(0, 10, 1)); !room {
		t.Error("another caller finds no room")
	}
	if n := len(q.take(100, MaxEntryBytes)); n != 100/crowdedShare+10 {
		t.Errorf("next to another caller, the entry has %d commands", n)
	}
}

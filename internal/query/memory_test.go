package query

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// heavyBytes is the data in the history of a heavy instance.
const heavyBytes = 128 << 10

// newArchive has 120 heavy instances with a held step each, and 300 light ones that are newer.
func newArchive(t *testing.T) *testShard {
	m := newMachine(t)
	for i := range 120 {
		m.now = m.now.Add(time.Millisecond)
		id := fmt.Sprintf("heavy%03d", i*7%120)
		pay, ship := step(id, "pay", "paid"), step(id, "ship", "done")
		pay.GetStep().Data = string(rules.AppendField(nil, "note", strings.Repeat("x", heavyBytes)))
		ship.GetStep().After, ship.GetStep().RequestId = []string{"missing"}, id
		m.do(initialise(id, map[string]string{"customer": id}), pay, ship)
	}
	m.now = m.now.Add(time.Second)
	for i := range 300 {
		m.do(initialise(fmt.Sprint("light", i), map[string]string{"customer": "acme"}))
	}
	m.checkpoint()
	return m
}

func TestAReadEndsAtItsBytes(t *testing.T) {
	m := newArchive(t)
	for _, o := range []order{byID, byUpdate, byCreation} {
		f := selecting(t, `meta.customer == "nobody"`).finder(m.Shard, m.now, o)
		read := f.sifted(f.latest)
		if o == byID {
			read = f.sifted(f.search)
		}
		seen := 0
		for after, more := (fsm.Place{}), true; more; {
			_, after, more = read(after, siftedChunk)
			seen += len(f.sieve.RuledOut)
			heavy := slices.DeleteFunc(f.sieve.RuledOut, func(p sieve.Place) bool { return strings.HasPrefix(p.ID, "light") })
			if len(heavy) > sieve.MaxBytes/heavyBytes+1 {
				t.Errorf("order %d: one read has %d heavy instances", o, len(heavy))
			}
		}
		if seen != 420 {
			t.Errorf("order %d: the reads have %d instances", o, seen)
		}
	}
}

func liveBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestASearchHoldsFewHeavyInstances(t *testing.T) {
	long.InGate(t)
	m := newArchive(t)
	for name, s := range map[string]*Selection{
		"a condition": selecting(t, `seq > 1`),
		"a prefix":    {Namespace: "default", Prefix: "heavy"},
		"stuck":       {Namespace: "default", Stuck: time.Millisecond},
	} {
		for _, o := range []order{byID, byUpdate, byCreation} {
			before, most, calls := liveBytes(), 0, 0
			measure := func() bool {
				if calls++; calls%10 == 0 {
					most = max(most, liveBytes()-before)
				}
				return false
			}
			var err error
			if o == byID {
				_, err = s.Examine(m.Shard, m.now, "", 1000, measure)
			} else {
				_, err = s.Latest(m.Shard, m.now, o == byCreation, fsm.Place{}, 1000, measure)
			}
			if err != nil || most == 0 || most > 4*sieve.MaxBytes {
				t.Errorf("%s, order %d: a page has held %d bytes: %v", name, o, most, err)
			}
			var want []string
			for i := range 120 {
				want = append(want, fmt.Sprintf("heavy%03d", (119-i)*7%120))
			}
			if o == byID {
				slices.Sort(want)
			}
			if got, _ := m.allPages(s, o, 1000); !slices.Equal(got, want) {
				t.Errorf("%s, order %d: found %v", name, o, got)
			}
		}
	}
}

package query

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
)

// latestFirst sorts by time alone.
func latestFirst(created bool) func(a, b *fsm.InstanceView) int {
	return func(a, b *fsm.InstanceView) int {
		if created {
			return b.CreatedAt.Compare(a.CreatedAt)
		}
		return b.UpdatedAt.Compare(a.UpdatedAt)
	}
}

// TestNewestIsTheHeadOfAllSorted: whatever happened to the instances, and whatever is selected,
// Newest returns the first elements of the sorted list of all selected instances.
func TestNewestIsTheHeadOfAllSorted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newMachine(t)
		id := rapid.Map(rapid.IntRange(0, 400), func(n int) string { return fmt.Sprintf("i%03d", n) })
		there := map[string]bool{}
		for range rapid.IntRange(0, 600).Draw(t, "changes") {
			m.now = m.now.Add(time.Duration(rapid.IntRange(0, 2).Draw(t, "seconds")) * time.Second)
			switch name := id.Draw(t, "id"); {
			case !there[name]:
				m.do(initialise(name, nil))
				there[name] = true
			case rapid.IntRange(0, 9).Draw(t, "deleted") == 0:
				m.do(remove(name))
				there[name] = false
			default:
				m.do(step(name, "pay", "paid"))
			}
		}
		s := selecting(t, rapid.SampledFrom([]string{"", `state == "paid"`, `seq > 2`}).Draw(t, "where"))
		s.State = rapid.SampledFrom([]string{"", "paid"}).Draw(t, "state")
		created, limit := rapid.Bool().Draw(t, "created"), rapid.IntRange(1, 40).Draw(t, "limit")

		all, err := s.Examine(m.Shard, m.now, "", 1000, never)
		if err != nil || all.More {
			t.Fatal(all.More, err)
		}
		slices.SortStableFunc(all.Matched, latestFirst(created))
		all.Matched = all.Matched[:min(limit, len(all.Matched))]

		got, err := s.Newest(m.Shard, m.now, created, limit, never)
		if err != nil || got.More || strings.Join(ids(got), " ") != strings.Join(ids(all), " ") {
			t.Fatalf("got %v, %v, want %v", ids(got), err, ids(all))
		}
	})
}

// TestNewestWithIdsThatGrowWithTime: an instance that is later than all before it does not make Newest look at all.
func TestNewestWithIdsThatGrowWithTime(t *testing.T) {
	m := newMachine(t)
	const instances = 3000
	for i := range instances {
		m.now = m.now.Add(time.Second)
		m.do(initialise(fmt.Sprintf("i%04d", i), nil))
	}
	got, err := selecting(t, "true").Newest(m.Shard, m.now, false, 3, never)
	if err != nil || strings.Join(ids(got), " ") != "i2999 i2998 i2997" || got.Examined > 50 {
		t.Errorf("got %v after %d of %d instances, %v", ids(got), got.Examined, instances, err)
	}
	one := selecting(t, "true")
	one.Spec = "order"
	if got, err = one.Newest(m.Shard, m.now, false, 3, never); err != nil || strings.Join(ids(got), " ") != "i2999 i2998 i2997" || got.Examined > 50 {
		t.Errorf("of one specification: got %v after %d of %d instances, %v", ids(got), got.Examined, instances, err)
	}
}

// TestNewestLooksAtLittle: Newest evaluates the expression only for instances that may be among
// the latest, and a search that must stop returns ErrStopped.
func TestNewestLooksAtLittle(t *testing.T) {
	m := newMachine(t)
	const instances = 2000
	for i := range instances {
		m.now = m.now.Add(-time.Second) // the first one is the latest
		m.do(initialise(fmt.Sprintf("i%04d", i), nil))
	}
	got, err := selecting(t, "true").Newest(m.Shard, begun, true, 3, never)
	if err != nil || strings.Join(ids(got), " ") != "i0000 i0001 i0002" || got.Examined > 2*chunk {
		t.Errorf("got %v after %d of %d instances, %v", ids(got), got.Examined, instances, err)
	}
	looks := 0
	_, err = selecting(t, "seq > 1").Newest(m.Shard, begun, true, 3, func() bool { looks++; return looks > 2 })
	if !errors.Is(err, ErrStopped) {
		t.Errorf("a search that was stopped: %v", err)
	}
}

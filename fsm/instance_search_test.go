package fsm

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// sortedSearch is a search for the instances of one customer in the namespace a, the latest first.
type sortedSearch struct {
	spec, state, customer string
	tests                 []sieve.Test
	needsKeys             bool
	only                  Only
}

// siftedList is what a search has seen: the instances that have passed its sieve, and those that the sieve has ruled out.
type siftedList struct{ passed, ruledOut []sieve.Place }

func (q sortedSearch) placeOf(v Candidate) sieve.Place {
	if q.only.Created {
		return sieve.Place{At: v.CreatedAt.UnixNano(), ID: v.Key.ID}
	}
	return sieve.Place{At: v.UpdatedAt.UnixNano(), ID: v.Key.ID}
}

func compareSifted(a, b sieve.Place) int {
	return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(a.ID, b.ID))
}

// naively looks at every instance.
func (q sortedSearch) naively(all []Candidate) (want siftedList) {
	for _, v := range all {
		at := q.placeOf(v)
		selected := v.Key.Namespace == "a" && cmp.Or(q.spec, v.Spec.Name) == v.Spec.Name && cmp.Or(q.state, v.State) == v.State
		inTime := time.Unix(0, at.At).After(q.only.Since) && (q.only.Until.IsZero() || !v.UpdatedAt.After(q.only.Until))
		customer, present := v.Meta["customer"]
		switch {
		case !selected || !inTime:
		case customer == q.customer, !present && !q.needsKeys:
			want.passed = append(want.passed, at)
		default:
			at.LacksKey = !present
			want.ruledOut = append(want.ruledOut, at)
		}
	}
	slices.SortFunc(want.passed, compareSifted)
	slices.SortFunc(want.ruledOut, compareSifted)
	return want
}

// allPages reads the pages from a shard. Each must lie between its cursor and the one that it returns.
func (q sortedSearch) allPages(t *rapid.T, s *Shard, limit int) (got siftedList) {
	cursor := func(p Place) sieve.Place { return sieve.Place{At: p.At.UnixNano(), ID: p.ID} }
	for after := (Place{}); ; {
		q.only.Sieve = &sieve.Sieve{Tests: q.tests, NeedsKeys: q.needsKeys}
		page, last, more := s.Latest("a", q.spec, q.state, q.only, after, limit)
		var passed []sieve.Place
		for _, v := range page {
			passed = append(passed, q.placeOf(v))
		}
		for _, at := range slices.Concat(passed, q.only.Sieve.RuledOut) {
			tooEarly := after.ID != "" && compareSifted(at, cursor(after)) <= 0
			tooLate := more && compareSifted(at, cursor(last)) > 0
			if tooEarly || tooLate {
				t.Fatalf("the page from %v to %v has %v", after, last, at)
			}
		}
		got.passed, got.ruledOut = append(got.passed, passed...), append(got.ruledOut, q.only.Sieve.RuledOut...)
		if !more {
			return got
		}
		if last == after {
			t.Fatalf("the pages do not get past %v", after)
		}
		after = last
	}
}

// TestSortedSearchesAgreeWithSingleReads: what one search has learned about the store misleads no other, and outlasts no change.
func TestSortedSearchesAgreeWithSingleReads(t *testing.T) {
	long.InGate(t)
	customers, tests := []string{"ann", "cy", "nobody"}, map[string][]sieve.Test{}
	for _, name := range customers {
		tests[name] = []sieve.Test{{Key: "customer", Passes: func(value string, present bool) bool { return !present || value == name }}}
	}
	long.Checks(t, 5)
	rapid.Check(t, func(rt *rapid.T) {
		c := newCrowd(t, rt)
		for _, one := range c.cached.copies[1:] {
			one.KeepAllClasses()
		}
		c.cached.copies[2].bounds.Bytes = recordstore.DefaultLimits.Bytes
		for range 4 {
			c.change()
			all := c.all(machine.AllSlots())
			times := make([]time.Time, 1+2*len(all))
			for i, v := range all {
				times[len(times)-1-i] = v.UpdatedAt
			}
			for range 12 {
				q := sortedSearch{
					spec:      rapid.SampledFrom([]string{"", "order"}).Draw(rt, "spec"),
					state:     rapid.SampledFrom([]string{"", "", "new"}).Draw(rt, "state"),
					customer:  rapid.SampledFrom(customers).Draw(rt, "customer"),
					needsKeys: rapid.Bool().Draw(rt, "needs keys"),
					only: Only{
						Created: rapid.Bool().Draw(rt, "created"),
						Since:   rapid.SampledFrom(times).Draw(rt, "since"),
						Until:   rapid.SampledFrom(times).Draw(rt, "until"),
					},
				}
				q.tests = tests[q.customer]
				want, limit := q.naively(all), rapid.SampledFrom([]int{1, 3, 100}).Draw(rt, "limit")
				for _, s := range c.cached.shards() {
					got := q.allPages(rt, s, limit)
					if !slices.Equal(got.passed, want.passed) || !slices.Equal(got.ruledOut, want.ruledOut) {
						rt.Fatalf("%+v: got %v, want %v", q, got, want)
					}
				}
			}
		}
	})
}

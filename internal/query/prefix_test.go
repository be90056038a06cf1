package query

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestPrefixFindsWhatAFilterFinds: with a prefix, pages and the latest instances are those that remain of the list of
// all instances.
func TestPrefixFindsWhatAFilterFinds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newMachine(t)
		id := rapid.StringOfN(rapid.SampledFrom([]rune{'a', 'b', '!', '\x7f', 'ä', '世', '\U0010FFFD'}), 1, 4, -1)
		there := map[string]bool{}
		for range rapid.IntRange(0, 60).Draw(t, "instances") {
			if name := id.Draw(t, "id"); !there[name] {
				m.do(initialise(name, nil))
				there[name] = true
			}
		}
		s := selecting(t, "")
		s.Prefix = id.Draw(t, "prefix")
		var want []string
		for name := range there {
			if strings.HasPrefix(name, s.Prefix) {
				want = append(want, name)
			}
		}
		slices.Sort(want)
		var got []string
		size := rapid.IntRange(1, 5).Draw(t, "page size")
		for after, more := "", true; more; {
			page, err := s.Examine(m.Shard, m.now, after, size, never)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, ids(page)...)
			after, more = page.Last, page.More
		}
		if !slices.Equal(got, want) {
			t.Fatalf("prefix %q: got %q, want %q", s.Prefix, got, want)
		}
		newest, err := s.Newest(m.Shard, m.now, true, 1000, never)
		if found := ids(newest); err != nil || !slices.Equal(slices.Sorted(slices.Values(found)), want) {
			t.Fatalf("prefix %q: the newest are %q, %v, want %q", s.Prefix, found, err, want)
		}
	})
}

package model

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/spec"
)

func TestSeen(t *testing.T) {
	const order = "new pay paid, paid ship shipped, paid refund new, new cancel cancelled"
	for _, tc := range []struct {
		name, spec, happened string
		total                int
		missing              string
	}{
		{"nothing", order, "", 4, order},
		{"only the start", order, "init new", 4, order},
		{"some", order, "init new, new pay paid, paid refund new", 4, "paid ship shipped, new cancel cancelled"},
		{"all", order, "init new, " + order, 4, ""},
		{"what is not in the specification", order, "init new, new hack paid", 4, order},
		{"without a start", order, "paid ship shipped", 4, "new pay paid, paid refund new, new cancel cancelled"},
		{"names of its own", order, "init a, a pay b, b refund a2, a2 pay b2", 4, "paid ship shipped, new cancel cancelled"},
		{"names of its own from some place on", order, "init new, new pay b, b ship c", 4, "paid refund new, new cancel cancelled"},
		{"names of its own, without a start", order, "a pay b, paid ship shipped", 4, "new pay paid, paid refund new, new cancel cancelled"},
		{"names of its own and something forbidden", order, "init a, a pay b, b hack c", 4, "paid ship shipped, paid refund new, new cancel cancelled"},
		{"either of two, by name", "s0 a s1, s0 a s2", "init s0, s0 a s2", 2, "s0 a s1"},
		{"what does not count", "s0 tau s1, s1 a s2, s8 b s9", "init s0", 1, "s1 a s2"},
		{"an internal step that counts", "s0 tau s1, s1 a s2, s0 b s2", "init s0, s0 b s2", 3, "s0 tau s1, s1 a s2"},
		{"an empty specification", "", "init x, x a y", 0, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := Seen(specification(t, "S", tc.spec), steps(t, tc.happened))
			want := Coverage{Total: tc.total, Missing: steps(t, tc.missing)}
			want.Seen = want.Total - len(want.Missing)
			if got.Seen != want.Seen || got.Total != want.Total || !slices.Equal(got.Missing, want.Missing) {
				t.Errorf("got %+v\nwant %+v", got, want)
			}
		})
	}
}

// With other names for the same states, Seen finds at least as much, of the same total.
func TestSeenUnderOtherNames(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	same, partial := 0, 0
	for range 500 {
		y := drawTiny(r)
		s := y.specification()
		if s.InitialState == "" {
			continue
		}
		slices.SortFunc(s.Transitions, Compare)
		s.Transitions = slices.Compact(s.Transitions)
		happened := ownModel(r, y, s, 0)
		other := make([]Transition, len(happened))
		for i, step := range happened {
			if other[i] = step; !isInit(step) {
				other[i].From = "my " + step.From
			}
			other[i].To = "my " + step.To
		}
		named, followed := Seen(s, happened), Seen(s, other)
		reachable, _ := reachableStates(happened)
		for _, step := range followed.Missing {
			if slices.Contains(happened, step) && reachable[step.From] {
				t.Fatalf("%v is missing under other names: spec %v, happened %v", step, s.Transitions, happened)
			}
		}
		left := s.LTS()
		right, _ := System(happened, left.Alphabet)
		if c := explain.CoverageOf(left, right, gradeLimits, spec.Internal); c.Total != named.Total || c.Total != followed.Total || c.Shown != followed.Seen {
			t.Fatalf("%+v and %+v, by explain %+v", named, followed, c)
		}
		if named.Seen == followed.Seen {
			same++
		}
		if named.Seen > 0 && named.Seen < named.Total {
			partial++
		}
	}
	if same < 150 || partial < 100 {
		t.Errorf("%d the same, %d partial", same, partial)
	}
}

package model

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/spec"
)

func TestTakeover(t *testing.T) {
	const order = "new pay paid, paid ship shipped, new cancel cancelled"
	for _, tc := range []struct{ name, old, new, model, want string }{
		{"the same specification", order, order, "init new, " + order, "init new, " + order},
		{"a new transition", order, order + ", paid refund cancelled", "init new, " + order, "init new, " + order},
		{"a transition less", order, "new pay paid, paid ship shipped", "init new, " + order, "init new, new pay paid, paid ship shipped"},
		{"what was not seen is not taken over", order, order, "init new, new pay paid", "init new, new pay paid"},
		{"another beginning", order, "draft submit new, " + order, "init new, " + order, order},
		{"names of its own", order, order + ", paid refund cancelled", "init a, a pay b, b ship c", "init a, a pay b, b ship c"},
		{"names of its own for what is forbidden now", order, "new pay paid, paid ship shipped", "init a, a pay b, b ship c, a cancel d", "init a, a pay b, b ship c"},
		{"a deviation that is allowed now", order, order + ", paid refund cancelled", "init new, new pay paid, paid refund cancelled", "init new, new pay paid, paid refund cancelled"},
		{"a deviation that stays one", order, order + ", paid refund cancelled", "init new, new pay paid, paid hack shipped", "init new, new pay paid"},
		{"a deviation that nothing leads to any more", order, "new settle paid, paid ship shipped", "init new, new pay paid, paid hack shipped, paid ship shipped",
			"init new, paid ship shipped"},
		{"a harmless deviation", order, order + ", paid refund cancelled", "init new, new pay paid, paid tau paid", "init new, new pay paid, paid tau paid"},
		{"an internal step with a name is new", order, "new pay paid, paid pack packed, packed ship shipped, new cancel cancelled", "init new, " + order, "init new, new pay paid, new cancel cancelled"},
		{"instances began in the wrong place", order, order, "init paid, paid ship shipped, paid hack shipped", "paid ship shipped"},
		{"nothing", order, order, "", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			old, new := specification(t, "S", tc.old), specification(t, "S", tc.new)
			if got, want := Takeover(old, new, steps(t, tc.model)), Union(steps(t, tc.want)); !slices.Equal(got, want) {
				t.Errorf("got %v\nwant %v", got, want)
			}
		})
	}
}

// Beyond the limits only the new specification's own transitions are certain.
func TestTakeoverBeyondTheLimits(t *testing.T) {
	s := specification(t, "S", cycle)
	got := takeover(s, s, steps(t, "init s0, s0 a s1, s1 tau s1, s1 b s2"), runLimits{})
	if want := steps(t, "init s0, s0 a s1, s1 b s2"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTakeoverIsRight(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 3))
	all, taken := 0, 0
	for range 1500 {
		y := drawTiny(r)
		old := y.specification()
		next := &spec.Specification{Name: "S", FirstModel: learned, InitialState: old.InitialState}
		for _, step := range ownModel(r, y, old, r.IntN(3))[1:] {
			if !slices.Contains(next.Transitions, step) {
				next.Transitions = append(next.Transitions, step)
			}
		}
		if r.IntN(4) == 0 {
			next.InitialState = "s1"
		}
		next.Normalize()
		list := y.transitions()
		named := r.IntN(2) == 0 // the model's names are those of the specification
		if named {
			list = ownModel(r, y, old, r.IntN(3))
		}
		got := Takeover(old, next, list)
		if found, complete := ForbiddenSteps(next, got, -1); !complete || len(found) > 0 {
			t.Fatalf("%v has %+v", got, found)
		}
		for _, step := range got {
			if !slices.Contains(list, step) {
				t.Fatalf("%v is not of the model", step)
			}
		}
		all, taken = all+len(Union(list)), taken+len(got)
		if !named || next.InitialState == "" {
			continue
		}
		for _, step := range list {
			if ownTransitions(next)[step] && !slices.Contains(got, step) {
				t.Fatalf("%v is lost, which the new specification has: %v from %v", step, got, list)
			}
		}
		// Nothing is forbidden either once the model has the new specification's own steps too.
		if !slices.ContainsFunc(got, isInit) || slices.Contains(got, Init(next.InitialState)) {
			whole := Union(got, next.Transitions, []Transition{Init(next.InitialState)})
			if found, _ := ForbiddenSteps(next, whole, -1); len(found) > 0 {
				t.Fatalf("%v has %+v", whole, found)
			}
		}
	}
	if taken < all/4 || taken > all*9/10 {
		t.Errorf("took over %d of %d transitions", taken, all)
	}
}

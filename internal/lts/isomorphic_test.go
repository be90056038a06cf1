package lts

import (
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/testkit/seed"
)

// permuted is the system with its states in another order.
func permuted(l *LTS, seed uint64) *LTS {
	order := rand.New(rand.NewPCG(seed, 1)).Perm(l.States())
	var b Builder
	b.AddStates(l.States())
	for s := range State(l.States()) {
		for _, step := range l.Steps(s) {
			b.Add(State(order[s]), step.Label, State(order[step.To]))
		}
	}
	return b.Build(State(order[l.Initial()]))
}

// isomorphic tries all ways to pair states, for systems whose states are all reached.
func isomorphic(a, b *LTS) bool {
	if a.States() != b.States() || a.Transitions() != b.Transitions() {
		return false
	}
	to := unmatched(a.States())
	used := make([]bool, b.States())
	fits := func(x State) bool {
		for s := range State(a.States()) {
			if to[s] == none {
				continue
			}
			for _, pair := range [][2]State{{s, x}, {x, s}} {
				count := func(l *LTS, from, target State) (labels []Label) {
					for _, step := range l.Steps(from) {
						if step.To == target {
							labels = append(labels, step.Label)
						}
					}
					return labels
				}
				p, q := count(a, pair[0], pair[1]), count(b, to[pair[0]], to[pair[1]])
				if len(p) != len(q) {
					return false
				}
				for i := range p {
					if p[i] != q[i] {
						return false
					}
				}
			}
		}
		return true
	}
	var try func(x State) bool
	try = func(x State) bool {
		if int(x) == a.States() {
			return true
		}
		for y := range State(b.States()) {
			if used[y] || (x == a.Initial()) != (y == b.Initial()) {
				continue
			}
			to[x], used[y] = y, true
			if fits(x) && try(x+1) {
				return true
			}
			to[x], used[y] = none, false
		}
		return false
	}
	return try(0)
}

func TestIsomorphicIsTheDefinition(t *testing.T) {
	unknown := 0
	rounds(t, 20, func(t *rapid.T) {
		a, _ := Minimize(draw(t, "a"), Strong)
		b := permuted(a, rapid.Uint64().Draw(t, "seed"))
		if rapid.Bool().Draw(t, "another") {
			b, _ = Minimize(draw(t, "b"), Strong)
		}
		got, want := Isomorphic(a, b), isomorphic(a, b)
		if got == Unknown {
			unknown++
		} else if got != answer(want) {
			t.Fatalf("got %v, want %v for\n%s\n%s", got, want, show(a), show(b))
		}
	})
	if unknown > 0 {
		t.Errorf("%d pairs of systems without equivalent states were not decided", unknown)
	}
}

func TestMinimalSystemsAreEquivalentIfIsomorphic(t *testing.T) {
	for _, e := range []Equivalence{Strong, DivergencePreservingBranching, Branching} {
		rounds(t, 10, func(t *rapid.T) {
			a, b := draw(t, "a"), draw(t, "b")
			smallA, _ := Minimize(a, e)
			smallB, _ := Minimize(b, e)
			if got, want := Equivalent(smallA, smallB, e), Compare(a, b, e, Limits{}).Holds == Yes; got != want {
				t.Fatalf("%s: got %v, want %v for\n%s\n%s", e, got, want, show(a), show(b))
			}
		})
	}
}

// Larger systems have choices that only deeper looks tell apart.
func TestIsomorphicOfLargerSystems(t *testing.T) {
	for seed := range seed.Range(60) {
		r := rand.New(rand.NewPCG(seed, 2))
		n := 20 + r.IntN(200)
		var b Builder
		b.AddStates(n)
		for range n * 2 {
			b.Add(State(r.IntN(n)), Label(r.IntN(2)), State(r.IntN(n)))
		}
		a, _ := Minimize(b.Build(0), Branching)
		if got := Isomorphic(a, permuted(a, seed)); got != Yes {
			t.Fatalf("seed %d: %v for the same system in another order", seed, got)
		}
		if a.Transitions() == 0 {
			continue
		}
		// One transition that leads elsewhere.
		at, changed := r.IntN(a.Transitions()), Builder{}
		changed.AddStates(a.States())
		i := 0
		for s := range State(a.States()) {
			for _, step := range a.Steps(s) {
				if i == at {
					step.To = (step.To + 1) % State(a.States())
				}
				changed.Add(s, step.Label, step.To)
				i++
			}
		}
		other, _ := Minimize(changed.Build(a.Initial()), Branching)
		if got, want := Equivalent(a, permuted(other, seed), Branching), BranchingBisimilar(a, other); got != want {
			t.Fatalf("seed %d: got %v, want %v", seed, got, want)
		}
	}
}

// States that look alike at any depth cannot be told apart by looking.
func TestIsomorphicKnowsItsLimits(t *testing.T) {
	// Two loops without an end, side by side: not minimal.
	var b Builder
	b.AddStates(5)
	b.Add(0, 1, 1)
	b.Add(0, 1, 3)
	b.Add(1, 1, 2)
	b.Add(2, 1, 1)
	b.Add(3, 1, 4)
	b.Add(4, 1, 3)
	if got := Isomorphic(b.Build(0), b.Build(0)); got != Unknown {
		t.Errorf("got %v", got)
	}
}

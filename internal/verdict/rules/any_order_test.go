package rules_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const amounts = "data: {n: number, m: number, k: text}\nrules:\n"

// neighbours implements rules.RecentSteps.
type neighbours struct {
	steps []rules.Step
	// proved has the pairs of an earlier and a later step whose order is proved.
	proved map[[2]int]bool
}

func (n neighbours) Len() int                   { return len(n.steps) }
func (n neighbours) Load(i int, st *rules.Step) { *st = n.steps[i] }

func (n neighbours) RelativeOrder(i, k int) rules.RelativeOrder {
	switch {
	case n.proved[[2]int{i, k}]:
		return rules.Before
	case n.proved[[2]int{k, i}]:
		return rules.After
	}
	return rules.EitherOrder
}

func (n neighbours) mayFollow(taken []int, next int) bool {
	for earlier := range next {
		if n.proved[[2]int{earlier, next}] && !slices.Contains(taken, earlier) {
			return false
		}
	}
	return !slices.Contains(taken, next)
}

// excuse returns an order that begins with some steps, and ends with the step i, which breaks no rule there. It is nil if there is none.
func (n neighbours) excuse(set *rules.Set, state *statev1.RuleState, taken []int, i int) []int {
	isBroken := func(f *typesv1.Finding) bool { return f.Kind == rules.Broken }
	for next := range n.steps {
		if !n.mayFollow(taken, next) {
			continue
		}
		order := append(slices.Clip(taken), next)
		res := set.Check(rules.Clone(state), &n.steps[next])
		if next != i {
			order = n.excuse(set, res.State, order, i)
		} else if slices.ContainsFunc(res.Findings, isBroken) {
			order = nil
		}
		if order != nil {
			return order
		}
	}
	return nil
}

func (p *player) steps(lines []string) (steps []rules.Step) {
	for _, line := range lines {
		steps = append(steps, *p.step(strings.Fields(line)))
	}
	return steps
}

// stateAfter returns the state after some more steps, and leaves the given one alone.
func (p *player) stateAfter(state *statev1.RuleState, steps []rules.Step) *statev1.RuleState {
	state = rules.Clone(state)
	for i := range steps {
		state = p.set.Check(state, &steps[i]).State
	}
	return state
}

// randomLines returns steps that arrive at one time. In some runs, fields are missing or malformed.
func randomLines(rng *rand.Rand, n int) (lines []string) {
	flaws := []float64{0, 0, 0.1, 0.25}[rng.IntN(4)]
	for range n {
		line := fmt.Sprintf("1m %c @%ds", "aabbc"[rng.IntN(5)], rng.IntN(6))
		for _, field := range []string{fmt.Sprint("n=", rng.IntN(7)-3), fmt.Sprint("m=", rng.IntN(4)), fmt.Sprint("k=", rng.IntN(4)/3)} {
			switch luck := rng.Float64(); {
			case luck >= flaws:
				line += " " + field
			case luck < flaws/5:
				line += " " + field + "?"
			}
		}
		lines = append(lines, line)
	}
	return lines
}

func randomProofs(rng *rand.Rand, steps int) map[[2]int]bool {
	proved, density := map[[2]int]bool{}, 0.2+0.7*rng.Float64()
	for later := range steps {
		for earlier := range later {
			proved[[2]int{earlier, later}] = rng.Float64() < density
		}
	}
	return proved
}

// conditions are those of rules for the action a.
var conditions = []string{
	`require: sum.a.n + data.n <= sum.b.n`,
	`require: sum.b.n == data.n`,
	`require: sum.b.n != data.n`,
	`require: '!(sum.b.n < data.n)'`,
	`require: -sum.b.n > data.n`,
	`require: count.a < data.m`,
	`require: 'count.b in [1, 3]'`,
	`require: count.a == count.b`,
	`require: 'sum(b, data.n * data.m) >= data.n'`,
	`require: math.abs(sum.b.n) < data.m`,
	`require: math.abs(sum.b.n - data.n) > 2`,
	`require: math.floor(sum.b.n * 0.5) == data.n`,
	`require: sum.a.n * sum.b.n > data.n`,
	`require: sum.b.n * data.n >= 2`,
	`require: '(count.b > 1 ? sum.b.n : data.m) > data.n'`,
	`require: '(data.m > 1 ? sum.b.n : count.b) < data.n'`,
	`require: count.b > 1 || sum.a.n > 0 && data.n > 0`,
	`require: (count.b > 0) == (sum.a.n > 0)`,
	`require: data.n == last.n + data.m`,
	`require: data.n > last.n && data.m > last.m`,
	`require: data.n > last.b.n`,
	`require: data.n > last.b.n && data.m > last.m`,
	`require: data.k != last.a.k`,
	`require: 'time - last.b.time >= duration("2s")'`,
	`require: '!has(last.n)'`,
	`require: has(last.b.n) && last.b.n > sum.a.n`,
	`require: has(data.n) && data.n > sum.b.n`,
	`require: '(has(last.n) ? last.n : 0) < data.n'`,
	`when: count.b > 0, require: data.n > 0`,
	`when: last.m > 1, require: sum.b.n > data.n`,
	`when: data.m > 1, require: count.b > 1`,
}

func TestNoOrderExcusesAStepThatBreaksInAnyOrder(t *testing.T) {
	for number, condition := range conditions {
		for _, per := range []string{"", "per: k, "} {
			p, claims := newPlayer(t, amounts+"- {name: r, action: a, "+per+condition+"}"), 0
			for seed := range seed.Range(120) {
				rng := rand.New(rand.NewPCG(seed, uint64(number)))
				older := rng.IntN(3)
				lines := randomLines(rng, older+2+rng.IntN(5))
				steps := p.steps(lines)
				n := neighbours{steps[older:], randomProofs(rng, len(steps)-older)}
				before, after := p.stateAfter(nil, steps[:older]), p.stateAfter(nil, steps)
				for i, st := range n.steps {
					if st.Action != "a" || !p.set.NewAnyOrderChecker(after, n).BreaksInAnyOrder("r", i) {
						continue
					}
					claims++
					if order := n.excuse(p.set, before, nil, i); order != nil {
						t.Fatalf("%s%s, seed %d: after %q, the order %v of %q is an excuse", per, condition, seed, lines[:older], order, lines[older:])
					}
				}
			}
			if claims == 0 && seed.IsDefault() {
				t.Errorf("%s%s: no step breaks it in any order", per, condition)
			}
		}
	}
}

func TestPlainCasesOfBreaksInAnyOrder(t *testing.T) {
	const (
		covered = "require: sum.a.n + data.n <= sum.b.n"
		balance = "require: data.m == last.m + data.n"
	)
	// The order within a group is open. The question is about the first step of the last group.
	for name, c := range map[string]struct {
		rule   string
		groups []string
		want   bool
	}{
		"more than all deposits":          {covered, []string{"b n=10", "a n=16, b n=5, a n=1"}, true},
		"as much as all deposits":         {covered, []string{"b n=10", "a n=15, b n=5, a n=1"}, false},
		"an earlier withdrawal counts":    {covered, []string{"b n=10, a n=1", "a n=15, b n=5"}, true},
		"a refund may have come first":    {covered, []string{"b n=10", "a n=12, a n=-2"}, false},
		"the deposit of another key":      {"per: k, " + covered, []string{"b n=10 k=x", "a n=12 k=x, b n=5 k=y"}, true},
		"a wrong balance":                 {balance, []string{"b m=10", "a n=1 m=99, a n=2 m=12, a n=3 m=15"}, true},
		"the balance of a neighbour":      {balance, []string{"b m=10", "a n=1 m=16, a n=2 m=12, a n=3 m=15"}, false},
		"a balance that is long gone":     {balance, []string{"b m=10", "b m=20", "a n=1 m=11, a n=2 m=22"}, true},
		"either balance may be last":      {balance, []string{"b m=10, b m=20", "a n=1 m=11"}, false},
		"no balance need have been set":   {balance, []string{"a n=1 m=99, b m=10"}, false},
		"totals are lost for good":        {"per: k, require: data.n > last.b.n", []string{"b n=1", "b n=5 k=x", "a n=1 k=x"}, false},
		"a step without a key erases all": {"per: k, require: data.n > last.n && last.m > 0", []string{"b n=5 k=x", "c m=1", "c m=1 k=x", "a n=1 k=x"}, false},
		"the second of a kind":            {"require: count.a == 0", []string{"a", "a, a"}, true},
		"perhaps the first of a kind":     {"require: count.a == 0", []string{"a, a, a"}, false},
	} {
		p := newPlayer(t, amounts+"- {name: r, action: a, "+c.rule+"}")
		n, first := neighbours{proved: map[[2]int]bool{}}, 0
		for _, group := range c.groups {
			first = n.Len()
			for line := range strings.SplitSeq(group, ", ") {
				for earlier := range first {
					n.proved[[2]int{earlier, n.Len()}] = true
				}
				n.steps = append(n.steps, *p.step(strings.Fields("0s " + line)))
			}
		}
		if got := p.set.NewAnyOrderChecker(p.stateAfter(nil, n.steps), n).BreaksInAnyOrder("r", first); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

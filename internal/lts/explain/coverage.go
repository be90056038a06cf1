package explain

import "github.com/spexio/spex/internal/lts"

// Transition is a transition with the names of its states and its action.
type Transition struct {
	From, Action, To string
}

// Coverage reports which transitions of the left system the right system has shown. CoverageOf
// follows both systems together from their initial states. The left system answers a visible step
// of the right one by the same action, perhaps after internal steps, and an internal step by any
// number of internal steps. The transitions of all answers count as shown. But if the left system
// can simulate the right one, an answer counts only if this is still so after the answer.
//
// Two kinds of transitions do not count: internal steps that lead to a branching bisimilar state,
// because they change nothing that can be seen, and transitions that the left system cannot reach.
type Coverage struct {
	Shown, Total int
	// Missing are the transitions that were not shown, in the order of the left system.
	Missing []Transition
}

// Complete reports whether the right system has shown all transitions that count.
func (c *Coverage) Complete() bool { return c.Shown == c.Total }

// statePair is a state of the left system with one of the right system.
type statePair struct{ left, right lts.State }

// follower follows two systems together, and marks the transitions of the left system that the
// right one has shown.
type follower struct {
	left, right *lts.LTS
	limit       int
	// fits reports whether the left state may be able to simulate the right one. It is nil if the
	// left system is not known to simulate the right one; then all answers count.
	fits  func(left, right lts.State) bool
	seen  map[statePair]struct{}
	todo  []statePair
	shown map[lts.State]map[lts.Step]bool
	// work counts the steps that were examined.
	work int
}

// DefaultCoverageWork bounds the steps that the search for coverage examines.
const DefaultCoverageWork = 20_000_000

// CoverageOf computes the coverage of the left system, in which internal is the name of the
// internal action. It returns nil if the search would take more than DefaultCoverageWork steps.
func CoverageOf(left, right *lts.System, limits lts.Limits, internal string) *Coverage {
	f := &follower{
		left: left.LTS, right: right.LTS, limit: DefaultCoverageWork,
		seen: map[statePair]struct{}{}, shown: map[lts.State]map[lts.Step]bool{},
	}
	order := lts.NewSimulation(right.LTS, left.LTS, limits)
	if order.Has(right.LTS.Initial(), left.LTS.Initial()) == lts.Yes {
		f.fits = func(l, r lts.State) bool { return order.Has(r, l) != lts.No }
	}
	if !f.run() {
		return nil
	}
	out := &Coverage{}
	classes := lts.BranchingPartition(left.LTS)
	for s, reachable := range left.LTS.Reachable(left.LTS.Initial()) {
		if !reachable {
			continue
		}
		s := lts.State(s)
		for _, step := range left.LTS.Steps(s) {
			if step.Label == lts.Tau && classes.Same(s, step.To) {
				continue
			}
			out.Total++
			if f.shown[s][step] {
				out.Shown++
				continue
			}
			name := internal
			if step.Label != lts.Tau {
				name = left.Alphabet.Name(step.Label)
			}
			out.Missing = append(out.Missing, Transition{left.StateName(s), name, left.StateName(step.To)})
		}
	}
	return out
}

// run visits all pairs of states that the two systems can reach together. It returns false if it
// needs more steps than the limit.
func (f *follower) run() bool {
	f.visit(f.left.Initial(), f.right.Initial())
	for len(f.todo) > 0 {
		at := f.todo[len(f.todo)-1]
		f.todo = f.todo[:len(f.todo)-1]
		if f.answerSteps(at); f.work > f.limit {
			return false
		}
	}
	return true
}

func (f *follower) visit(left, right lts.State) {
	at := statePair{left, right}
	if _, known := f.seen[at]; known || f.fits != nil && !f.fits(left, right) {
		return
	}
	f.seen[at] = struct{}{}
	f.todo = append(f.todo, at)
}

// way is a sequence of internal steps that ends in state. step is its last step. parent is the
// position of the way without this last step in the list that internalWays returns; it is -1 for
// the way without steps.
type way struct {
	state  lts.State
	parent int
	step   lts.Step
}

// answerSteps finds the answers of the left system to each step that the right system can take from
// the pair.
func (f *follower) answerSteps(at statePair) {
	ways := f.internalWays(at.left)
	for _, step := range f.right.Steps(at.right) {
		for i, w := range ways {
			f.work++
			if step.Label == lts.Tau {
				// The left system answers by any number of internal steps.
				if f.fits == nil || f.fits(w.state, step.To) {
					f.markWay(ways, i)
					f.visit(w.state, step.To)
				}
				continue
			}
			for _, answer := range f.left.Steps(w.state) {
				f.work++
				if answer.Label != step.Label || f.fits != nil && !f.fits(answer.To, step.To) {
					continue
				}
				f.markWay(ways, i)
				f.mark(w.state, answer)
				f.visit(answer.To, step.To)
			}
		}
	}
}

// internalWays lists the states that internal steps lead to from a state, the state itself first.
func (f *follower) internalWays(s lts.State) []way {
	ways := []way{{state: s, parent: -1}}
	seen := map[lts.State]bool{s: true}
	for i := 0; i < len(ways); i++ {
		for _, step := range f.left.Steps(ways[i].state) {
			f.work++
			if step.Label == lts.Tau && !seen[step.To] {
				seen[step.To] = true
				ways = append(ways, way{step.To, i, step})
			}
		}
	}
	return ways
}

// markWay marks the internal steps that lead to ways[i].
func (f *follower) markWay(ways []way, i int) {
	for ; ways[i].parent >= 0; i = ways[i].parent {
		f.mark(ways[ways[i].parent].state, ways[i].step)
	}
}

func (f *follower) mark(s lts.State, step lts.Step) {
	m := f.shown[s]
	if m == nil {
		m = map[lts.Step]bool{}
		f.shown[s] = m
	}
	m[step] = true
}

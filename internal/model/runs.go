package model

import (
	"slices"

	"github.com/spexio/spex/internal/spec"
)

// runLimits bound a runSearch. They are counts and not times, so that every replica stops at the
// same place.
type runLimits struct {
	// pairs bounds the pairs of a state and a frontier.
	pairs int
	// steps bounds the steps that the search examines.
	steps int
	// places bounds the places in all computed frontiers, which determine their memory and time.
	places int
}

// defaultRunLimits allow less than a second and some tens of megabytes.
var defaultRunLimits = runLimits{pairs: 300_000, steps: 4_000_000, places: 4_000_000}

// runSearch follows all runs of a model together with its specification, each up to its
// first violation.
type runSearch struct {
	fs     *Frontiers
	limits runLimits
	// list is the model, sorted; the steps of a state are neighbours in it.
	list []Transition
	// first has, for each state, the position in list of its first step.
	first map[string]int
	// own holds the steps that are to blame only if no other step of the run is; see searchRuns.
	own map[Transition]bool

	// frontiers are numbered in the order in which they are found. number maps the encoding of a
	// frontier to its number.
	frontiers []Frontier
	number    map[string]int
	places    int
	// next caches the frontier to which an action leads from another frontier.
	next map[frontierAction]int

	nodes []runNode
	seen  map[runPair]struct{}
	// proofs holds a proof for each step that is to blame, by the step's position in list.
	proofs map[int]proof
	// earlier is set when a step is to blame for a violation that appears only later in the run.
	// Another search must then follow without this step, since other runs may lead to the same
	// violation.
	earlier bool
}

type frontierAction struct {
	frontier int
	action   string
}

// runPair is a state of the model with the number of a frontier.
type runPair struct {
	state    string
	frontier int
}

// runNode is a pair with a shortest run that leads to it.
type runNode struct {
	runPair
	// parent is the previous node of the run, by is the position in list of the step that leads
	// from parent to this node, and depth is the length of the run. The first node has the depth 0.
	parent, by, depth int
	// odd is the position in list of the run's last step that is not in own, or -1.
	odd int
}

// proof is a run that ends in a violation: the run of a node, and one more step.
type proof struct {
	node, step int
	violation  Violation
}

func newRunSearch(fs *Frontiers, list []Transition, limits runLimits) *runSearch {
	r := &runSearch{
		fs: fs, limits: limits, list: Union(list), first: map[string]int{},
		number: map[string]int{}, next: map[frontierAction]int{}, seen: map[runPair]struct{}{}, proofs: map[int]proof{},
	}
	for i, t := range r.list {
		if _, ok := r.first[t.From]; !ok && !isInit(t) {
			r.first[t.From] = i
		}
	}
	return r
}

// steps returns the steps of a state, and the position of the first in list.
func (r *runSearch) steps(state string) (first int, steps []Transition) {
	first, ok := r.first[state]
	if !ok {
		return 0, nil
	}
	end := first
	for end < len(r.list) && r.list[end].From == state {
		end++
	}
	return first, r.list[first:end]
}

// searchRuns visits all pairs of a state and a frontier to which runs from the state start lead,
// and reports whether it could do so within the limits. The step at which a violation appears is to
// blame, unless it is in own. If it is in own, the last step before it that is not in own is to
// blame, if there is one: the run went wrong there, and shows it later.
func (r *runSearch) searchRuns(start string) bool {
	r.visit(runNode{runPair: runPair{start, r.intern(r.fs.Start())}, odd: -1})
	looked := 0
	for n := 0; n < len(r.nodes); n++ {
		at := r.nodes[n]
		first, steps := r.steps(at.state)
		looked += len(steps)
		for i, t := range steps {
			odd := first + i
			if r.own[t] {
				odd = at.odd
			}
			to, violation := r.step(at.frontier, t.Action)
			if violation == NoViolation {
				r.visit(runNode{runPair{t.To, to}, n, first + i, at.depth + 1, odd})
				continue
			}
			if odd < 0 {
				odd = first + i
			}
			r.earlier = r.earlier || odd != first+i
			r.blame(odd, proof{n, first + i, violation})
		}
		if len(r.nodes) > r.limits.pairs || looked > r.limits.steps || r.places > r.limits.places {
			return false
		}
	}
	return true
}

// blame records a proof against a step. It prefers the strongest violation and, if violations are
// equally strong, a proof that ends with the step.
func (r *runSearch) blame(step int, p proof) {
	old := r.proofs[step]
	if p.violation > old.violation || p.violation == old.violation && old.step != step && p.step == step {
		r.proofs[step] = p
	}
}

func (r *runSearch) visit(n runNode) {
	if _, ok := r.seen[n.runPair]; !ok {
		r.seen[n.runPair] = struct{}{}
		r.nodes = append(r.nodes, n)
	}
}

// step is Frontiers.Step for frontiers that are given by their numbers. It also returns the
// violation of the new frontier.
func (r *runSearch) step(frontier int, action string) (int, Violation) {
	key := frontierAction{frontier, action}
	to, ok := r.next[key]
	if !ok {
		f := r.fs.Step(r.frontiers[frontier], action)
		r.places += len(r.frontiers[frontier].Weak) + len(f.Weak)
		to = r.intern(f)
		r.next[key] = to
	}
	return to, r.frontiers[to].Violation()
}

// intern returns the number of a frontier, which gets one if it is new.
func (r *runSearch) intern(f Frontier) int {
	key, _ := f.MarshalBinary() // never fails
	n, ok := r.number[string(key)]
	if !ok {
		n = len(r.frontiers)
		r.number[string(key)] = n
		r.frontiers = append(r.frontiers, f)
	}
	return n
}

// run returns the last steps of a proof's run, as positions in list. most bounds their number.
func (r *runSearch) run(p proof, most int) []int {
	run := []int{p.step}
	for n := r.nodes[p.node]; n.depth > 0 && len(run) < most; n = r.nodes[n.parent] {
		run = append(run, n.by)
	}
	slices.Reverse(run)
	return run
}

// explain returns the sentence about a proof.
func (r *runSearch) explain(p proof) string {
	before := r.nodes[p.node]
	var last []string
	for _, step := range r.run(p, maxListed+1) {
		last = append(last, r.list[step].Action)
	}
	return r.fs.Explain(r.frontiers[before.frontier], before.depth, last[:len(last)-1], last[len(last)-1], p.violation, false)
}

// ownTransitions returns the set of a specification's own transitions and its initialisation.
func ownTransitions(s *spec.Specification) map[Transition]bool {
	own := make(map[Transition]bool, len(s.Transitions)+1)
	for _, t := range s.Transitions {
		own[t] = true
	}
	if s.InitialState != "" {
		own[Init(s.InitialState)] = true
	}
	return own
}

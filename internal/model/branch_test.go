package model

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
)

// Each model begins where its specification does, and so is completed with the specification's transitions.
func TestFirstStepIntoABranch(t *testing.T) {
	const two = "s0 a s1, s1 a end, s0 b s2, s2 b end"
	const own = "init s0, s0 b S2, S2 b END"
	for _, tc := range []struct {
		name, spec, model, step string
		allowed                 bool
	}{
		{"names of its own", two, own, "s0 a S1", true},
		{"the names of the specification so far", two, "init s0, s0 b s2, s2 b end", "s0 a S1", true},
		{"nothing was seen", two, "init s0", "s0 a S1", true},
		{"behind an internal step", two, own, "s0 tau S0", true},
		{"an internal choice", "s0 tau s1, s1 a end, s0 tau s2, s2 b end", "init s0, s0 tau S2, S2 b END", "s0 tau S1", true},
		{"the same action as a branch that was taken", "s0 a s1, s1 b end, s0 a s2, s2 c end", "init s0, s0 a s1, s1 b end", "s0 a S2", true},
		{"from a state that only seemed to be the end", "s0 a end, s0 a s1, s1 b s2, s2 c end", "init s0, s0 a S1", "S1 b S2", true},
		{"from a state that only the specification reaches", "s0 a s1, s1 b s2, s2 c end", "init s0", "s1 b S2", true},
		{"to a state that has shown a part", two + ", s1 c end", own + ", S1 c END", "s0 a S1", true},

		{"the branch was taken", two, own, "s0 b other", false},
		{"it was taken after an internal step", two, "init s0, s0 tau S0, S0 tau s0, S0 b S2, S2 b END", "s0 b other", false},
		{"the model lacks nothing", two, own + ", s0 a S1, S1 a END", "s0 a other", false},
		{"to another state of the specification", two, own, "s0 a s2", false},
		{"to the state of another branch", two, own, "s0 a S2", false},
		{"to the end", two, own, "s0 a END", false},
		{"to a state that goes on wrongly", two, own + ", S1 b END", "s0 a S1", false},
		{"an action of another state", two + ", s2 c end", own, "s0 c S1", false},
		{"an unknown action", two, own, "s0 c S1", false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			j := NewChecker(specification(t, "S", tc.spec), steps(t, tc.model)).Judge(steps(t, tc.step)[0], nil)
			if Allowed(false, string(j.Grade), j.Reason) != tc.allowed || j.Reason == ReasonUnreachableSource {
				t.Errorf("want allowed %v: %+v", tc.allowed, j)
			}
		})
	}
}

// drawProgram draws a correct program. A state of the specification keeps its name or gets another, and some states offer their
// actions only after an internal step. standsFor has the specification's state for each of the program's.
func drawProgram(r *rand.Rand, s *spec.Specification) (program []Transition, standsFor map[string]string) {
	entry, exit, standsFor := map[string]string{}, map[string]string{}, map[string]string{}
	for _, state := range s.States() {
		if entry[state] = state; r.IntN(3) > 0 && (state != s.InitialState || r.IntN(4) == 0) {
			entry[state] = "own " + state
		}
		if exit[state] = entry[state]; r.IntN(5) == 0 {
			exit[state] = "inner " + state
			program = append(program, Transition{From: entry[state], Action: spec.Internal, To: exit[state]})
		}
		standsFor[entry[state]], standsFor[exit[state]] = state, state
	}
	for _, t := range s.Transitions {
		program = append(program, Transition{From: exit[t.From], Action: t.Action, To: entry[t.To]})
	}
	return append(program, Init(entry[s.InitialState])), standsFor
}

// learnSome returns what some runs of a program show.
func learnSome(r *rand.Rand, program []Transition) []Transition {
	some := slices.DeleteFunc(slices.Clone(program), func(t Transition) bool { return !isInit(t) && r.IntN(3) == 0 })
	reachable, _ := reachableStates(some)
	return slices.DeleteFunc(some, func(t Transition) bool { return !isInit(t) && !reachable[t.From] })
}

// alike reports by the definition whether two states of a specification behave alike.
func alike(s *spec.Specification, a, b string) bool {
	return definition(&spec.Specification{InitialState: a, Transitions: s.Transitions}, append(slices.Clone(s.Transitions), Init(b)))
}

// took reports whether a model has gone the way of a step of its program: with this action, from a state that behaves like its source
// to one that behaves like its target. An internal step that changes nothing is on the way to every branch.
func took(s *spec.Specification, standsFor map[string]string, m []Transition, step Transition) bool {
	from, to := standsFor[step.From], standsFor[step.To]
	inert := func(t Transition) bool { return t.Action == spec.Internal && alike(s, t.From, t.To) }
	has := func(want Transition) bool {
		return slices.ContainsFunc(m, func(t Transition) bool {
			return t.Action == want.Action && alike(s, standsFor[t.From], from) && alike(s, standsFor[t.To], want.To)
		})
	}
	if branch := (Transition{From: from, Action: step.Action, To: to}); !inert(branch) {
		return has(branch)
	}
	return !slices.ContainsFunc(s.Transitions, func(t Transition) bool { return t.From == from && !inert(t) && !has(t) })
}

// A model has learned a part of a correct program. No step of the program into a branch that the model never took is blamed. And no
// step at all is allowed with which the model has a run that the specification forbids.
func TestAnIncompleteModelRaisesNoFalseAlarm(t *testing.T) {
	long.InGate(t)
	r := rand.New(rand.NewPCG(5, 6))
	tally := map[string]int{}
	for range long.Pick(500, 5000) {
		s := drawTiny(r).specification()
		if s.InitialState == "" {
			continue
		}
		program, standsFor := drawProgram(r, s)
		if !definition(s, program) {
			t.Fatalf("the program %v is not correct for %v", program, s.Transitions)
		}
		m := learnSome(r, program)
		if definition(s, m) {
			continue
		}
		c := NewChecker(s, m)
		reachable, initials := reachableStates(m)
		for _, step := range append(additions(m), program...) {
			if isInit(step) || slices.Contains(m, step) || !reachable[step.From] {
				continue
			}
			j := c.Judge(step, nil)
			allowed, kind := Allowed(Literal(s, step), string(j.Grade), j.Reason), ""
			switch {
			case slices.Contains(program, step) && !took(s, standsFor, m, step):
				kind = "correct"
			case hasForbiddenRun(s, append(slices.Clip(m), step), initials[0]):
				kind = "forbidden"
			default:
				continue
			}
			if allowed != (kind == "correct") {
				t.Fatalf("%v is %s: %+v\nspec %v\nmodel %v", step, kind, j, s.Transitions, m)
			}
			tally[kind]++
		}
	}
	if tally["correct"] < 300 || tally["forbidden"] < 300 {
		t.Errorf("few examples: %v", tally)
	}
}

// hasForbiddenRun reports whether a model has visible actions in an order that the specification lacks. It follows both by their names.
func hasForbiddenRun(s *spec.Specification, m []Transition, start string) bool {
	after := func(states []string, action string) (next []string) {
		for _, t := range s.Transitions {
			if t.Action == action && slices.Contains(states, t.From) {
				next = append(next, t.To)
			}
		}
		return next
	}
	seen := map[string]bool{}
	var from func(state string, places []string) bool
	from = func(state string, places []string) bool {
		for range s.Transitions {
			places = slices.Compact(slices.Sorted(slices.Values(slices.Concat(places, after(places, spec.Internal)))))
		}
		key := fmt.Sprint(state, places)
		if len(places) == 0 || seen[key] {
			return len(places) == 0
		}
		seen[key] = true
		return slices.ContainsFunc(m, func(t Transition) bool {
			if t.Action == spec.Internal {
				return t.From == state && from(t.To, places)
			}
			return t.From == state && from(t.To, after(places, t.Action))
		})
	}
	return from(start, []string{s.InitialState})
}

package model

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
)

func TestAllowed(t *testing.T) {
	for _, tc := range []struct {
		literal bool
		grade   explain.Grade
		reason  string
		want    bool
	}{
		{true, explain.BranchingMismatch, ReasonWrongTarget, true},
		{true, "", ReasonMultipleInitial, true},
		{false, explain.Equivalent, ReasonAllowed, true},
		{false, explain.Equivalent, ReasonUnreachableSource, true},
		{false, explain.Equivalent, ReasonOptionLost, true}, // only with pending deviations
		{false, explain.CoverageGap, ReasonBaselineNotEquivalent, true},
		{false, explain.ExtraBehaviour, ReasonBaselineNotEquivalent, true}, // it is the model that has more
		{false, explain.CoverageGap, ReasonWrongTarget, false},
		{false, explain.ExtraBehaviour, ReasonActionNotInSpec, false},
		{false, "", ReasonMultipleInitial, false},
	} {
		if got := Allowed(tc.literal, string(tc.grade), tc.reason); got != tc.want {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
	s := specification(t, "S", cycle)
	for text, want := range map[string]bool{"s0 a s1": true, "init s0": true, "s0 a s2": false, "init s1": false} {
		if got := Literal(s, steps(t, text)[0]); got != want {
			t.Errorf("%s: literal %v", text, got)
		}
	}
}

// allSteps returns all steps between the states of a specification and a new one.
func allSteps(y *tiny) []Transition {
	var all []Transition
	for from := range y.specStates + 1 {
		for to := range y.specStates + 1 {
			for _, action := range tinyActions {
				all = append(all, Transition{From: fmt.Sprint("s", from), Action: action, To: fmt.Sprint("s", to)})
			}
		}
	}
	return all
}

// The model has a random part of the specification's own transitions. Each of the other own
// transitions is allowed. A step is not allowed if it gives the model a run that the specification
// forbids. Which transitions were seen makes no difference, except for the first step into a branch,
// which may lead to a state with a name of the program's own.
func TestAllowedDoesNotDependOnWhatWasSeen(t *testing.T) {
	long.Only(t)
	r := rand.New(rand.NewPCG(5, 4))
	tally := map[string]int{}
	for range 400 {
		y := drawTiny(r)
		s := y.specification()
		if s.InitialState == "" {
			continue
		}
		m := ownModel(r, y, s, 0)
		c, fs := NewChecker(s, m), NewFrontiers(s)
		whole := NewChecker(s, Union(s.Transitions, []Transition{Init(s.InitialState)}))
		for _, step := range allSteps(y) {
			j := c.Judge(step, nil)
			if j.Verdict == ok {
				continue
			}
			allowed := Allowed(Literal(s, step), string(j.Grade), j.Reason)
			if said := strings.HasSuffix(j.Explanation, `Specification "S" allows it.`); said && !allowed || !said && Literal(s, step) {
				t.Fatalf("%v: allowed %v: %+v", step, allowed, j)
			}
			if Literal(s, step) {
				tally["literal"]++
				if !allowed || !Allowed(false, "", j.Reason) {
					t.Fatalf("%v stands in the specification: %+v", step, j)
				}
				continue
			}
			search := newRunSearch(fs, append(slices.Clip(m), step), defaultRunLimits)
			search.searchRuns(s.InitialState)
			for _, p := range search.proofs {
				if fs.Follow(fs.Start(), replay(t, search, s.InitialState, p)).Violation == Forbidden && allowed {
					t.Fatalf("%v is allowed, and forbidden is %v: %+v\nspec %v\nmodel %v", step, replay(t, search, s.InitialState, p), j, s.Transitions, m)
				}
				tally["forbidden"]++
			}
			// A verdict "still equivalent" is one about the model as it is.
			want := whole.Decide(step).Verdict == still
			if j.Verdict == not && allowed && !want && !slices.Contains(s.States(), step.To) && lacksBranch(s, m, step) {
				tally["branch"]++
				continue
			}
			if j.Verdict == not && allowed != want {
				t.Fatalf("%v: allowed %v, and %v when all was seen: %+v\nspec %v\nmodel %v", step, allowed, want, j, s.Transitions, m)
			}
			tally[fmt.Sprint(allowed)]++
		}
	}
	for _, kind := range []string{"literal", "forbidden", "branch", "true", "false"} {
		if tally[kind] < 200 {
			t.Errorf("few examples of %s: %v", kind, tally)
		}
	}
}

// lacksBranch reports whether a model with the names of its specification has not gone some way from the source of a step: a way
// with the step's action or, for an internal step, any.
func lacksBranch(s *spec.Specification, m []Transition, step Transition) bool {
	return slices.ContainsFunc(s.Transitions, func(way Transition) bool {
		gone := func(t Transition) bool {
			return t.From == step.From && t.Action == way.Action && alike(s, t.To, way.To)
		}
		return (way.Action == step.Action || step.Action == spec.Internal) && alike(s, way.From, step.From) && !slices.ContainsFunc(m, gone)
	})
}

// A forbidden step in the model makes no difference to what is allowed either.
func TestAllowedInAModelWithForbiddenSteps(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 5))
	compared := 0
	for range 300 {
		y := drawTiny(r)
		s := y.specification()
		if s.InitialState == "" {
			continue
		}
		all := allSteps(y)
		whole := Union(s.Transitions, []Transition{Init(s.InitialState)})
		m, wrong := ownModel(r, y, s, 0), all[r.IntN(len(all))]
		if found, _ := ForbiddenSteps(s, append(whole, wrong), -1); len(found) != 1 || found[0].Transition != wrong {
			continue
		}
		without, with := NewChecker(s, m), NewChecker(s, append(slices.Clip(m), wrong))
		for range 20 {
			step := all[r.IntN(len(all))]
			a, b := without.Judge(step, nil), with.Judge(step, nil)
			if a.Verdict != not || b.Verdict != not {
				continue
			}
			compared++
			if x, y := Allowed(Literal(s, step), string(a.Grade), a.Reason), Allowed(Literal(s, step), string(b.Grade), b.Reason); x != y {
				t.Fatalf("%v: allowed %v, and %v with %v\n%+v\n%+v\nspec %v\nmodel %v", step, x, y, wrong, a, b, s.Transitions, m)
			}
		}
	}
	if compared < 500 {
		t.Errorf("compared %d", compared)
	}
}

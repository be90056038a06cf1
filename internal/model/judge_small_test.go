package model

import (
	"testing"

	"github.com/spexio/spex/internal/spec"
)

// smallJudgements are the smallest pairs of a specification and a model for which a judge that is
// nearly right differs from the definition. The test tries each with every step that can be added.
var smallJudgements = []struct {
	name string
	// spec begins in s0, and the model has all of it, and begins in start.
	spec, start string
	// pending deviations are judged together with the step.
	pending string
}{
	{"the model begins behind an internal step", "s0 a s0, s0 tau s1", "s1", "s0 tau s0"},
	{"internal steps in a circle", "s0 tau s0, s0 tau s1, s1 tau s0", "s1", "s0 tau s0"},
	{"the model begins where nothing leads to", "s0 tau s0, s1 tau s0, s0 a s0", "s1", ""},
	{"a new state that ends what goes on forever", "s0 tau s0, s0 a s0", "s0", ""},
	{"the specification does nothing", "", "s1", "s0 tau s0"},
	{"the model never does what is specified", "s0 a s0", "s1", ""},
	{"an internal step to a new state", "s0 a s0", "s0", ""},
}

func TestSmallJudgements(t *testing.T) {
	for _, tt := range smallJudgements {
		t.Run(tt.name, func(t *testing.T) {
			s := &spec.Specification{Name: "S", FirstModel: learned, InitialState: "s0", Transitions: steps(t, tt.spec)}
			s.Normalize()
			if err := s.Validate(); err != nil {
				t.Fatal(err)
			}
			checkJudgements(t, s, append(steps(t, tt.spec), Init(tt.start)), [][]Transition{steps(t, tt.pending)}, map[string]int{})
		})
	}
}

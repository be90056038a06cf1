package lts

import (
	"fmt"
	"strings"
)

// Equivalence is a notion of when two systems behave alike. The constants form a ladder, strongest
// first: each one implies those after it (van Glabbeek, The Linear Time - Branching Time Spectrum
// II, 1993). The exception is StrongTrace: of the equivalences before it, only Strong implies it.
type Equivalence uint8

const (
	// Strong is strong bisimilarity: the internal action counts like any other action.
	Strong Equivalence = iota
	// DivergencePreservingBranching is branching bisimilarity that also distinguishes whether a
	// state can take internal steps forever without changing its class.
	DivergencePreservingBranching
	// Branching is divergence-blind branching bisimilarity, by which Spex judges whether a model is
	// equivalent to its specification (van Glabbeek and Weijland, Branching time and abstraction in
	// bisimulation semantics, J. ACM 43, 1996).
	Branching
	// Weak is weak bisimilarity, also called observation equivalence.
	Weak
	// WeakSimulation is weak simulation in both directions.
	WeakSimulation
	// StrongTrace is equality of the sets of finite traces. These traces include the internal
	// action, which counts like any other action.
	StrongTrace
	// WeakTrace is equality of the sets of finite traces of visible actions.
	WeakTrace
)

// equivalenceNames are the names on the command line; aliases are those of mCRL2.
var equivalenceNames = [...]string{"strong", "dpbranching", "branching", "weak", "weak-simulation", "trace", "weak-trace"}

var equivalenceAliases = map[string]Equivalence{
	"bisim": Strong, "dpbranching-bisim": DivergencePreservingBranching, "branching-bisim": Branching, "weak-bisim": Weak,
}

// String is the name that ParseEquivalence reads.
func (e Equivalence) String() string {
	if int(e) < len(equivalenceNames) {
		return equivalenceNames[e]
	}
	return fmt.Sprintf("equivalence(%d)", uint8(e))
}

// Equivalences returns all equivalences, strongest first.
func Equivalences() []Equivalence {
	all := make([]Equivalence, len(equivalenceNames))
	for i := range all {
		all[i] = Equivalence(i)
	}
	return all
}

// ParseEquivalence returns the equivalence with this name. It accepts the names of Spex and those
// of mCRL2. The error lists the names.
func ParseEquivalence(name string) (Equivalence, error) {
	for i, n := range equivalenceNames {
		if n == name {
			return Equivalence(i), nil
		}
	}
	if e, ok := equivalenceAliases[name]; ok {
		return e, nil
	}
	return 0, fmt.Errorf("there is no equivalence %q: use one of %s", name, strings.Join(equivalenceNames[:], ", "))
}

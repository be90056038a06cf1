package hml

import (
	"errors"
	"fmt"

	"github.com/spexio/spex/internal/lts"
)

// Errors of Distinguish; the errors that it returns wrap them with the details.
var (
	// ErrEquivalent: no formula tells the states apart, because they are equivalent.
	ErrEquivalent = errors.New("hml: the states are equivalent")
	// ErrTooLarge: the search would need more than Limits allow. Other explanations may still be
	// available: a distinguishing trace, if there is one, or the explanation of a single step.
	ErrTooLarge = errors.New("hml: the states are too complex for a formula")
	// ErrUnsupported: there are no formulas for this equivalence. For traces, the trace itself
	// tells two systems apart.
	ErrUnsupported = errors.New("hml: no formulas for this equivalence")
	// ErrFault: the formula that was found is not true in the first state and false in the second.
	// This is a bug of this package; the formula is not returned.
	ErrFault = errors.New("hml: the formula does not tell the states apart, which is a bug")
)

// Limits bound the search. If a value is not positive, that of DefaultLimits applies.
type Limits struct {
	// States is the greatest number of states that the two states may reach, counted before
	// equivalent ones are merged.
	States int
	// Items is the greatest number of observations that the search keeps at one time, of 8 bytes
	// each. For weak bisimilarity, it also limits the number of weak steps.
	Items int
	// Parts is the greatest number of different formulas that the search tries. Each takes one bit
	// for each class of states.
	Parts int
}

// DefaultLimits returns the limits of Distinguish: about 300 MB at worst.
func DefaultLimits() Limits { return Limits{States: 1 << 20, Items: 1 << 24, Parts: 1 << 17} }

// memory is the greatest size, in bytes, of the bits that record in which classes of states each
// formula is true.
const memory = 1 << 28

func (lim Limits) orDefault() Limits {
	d := DefaultLimits()
	if lim.States <= 0 {
		lim.States = d.States
	}
	if lim.Items <= 0 {
		lim.Items = d.Items
	}
	if lim.Parts <= 0 {
		lim.Parts = d.Parts
	}
	lim.States = min(lim.States, blockMask)
	return lim
}

// Distinguish returns a formula that is true in s and false in t, for Strong,
// DivergencePreservingBranching, Branching and Weak. The formula has the least possible depth, and
// Distinguish has checked it on l. Errors are ErrEquivalent, ErrTooLarge, ErrUnsupported and
// ErrFault.
func Distinguish(l *lts.LTS, s, t lts.State, e lts.Equivalence) (*Formula, error) {
	return Limits{}.Distinguish(l, s, t, e)
}

// Distinguish does the same as the function Distinguish, within the limits lim.
func (lim Limits) Distinguish(l *lts.LTS, s, t lts.State, e lts.Equivalence) (*Formula, error) {
	lim = lim.orDefault()
	if e > lts.Weak {
		return nil, fmt.Errorf("%w: %v", ErrUnsupported, e)
	}
	g, err := newGraph(l, s, t, e, lim)
	if err != nil {
		return nil, err
	}
	if len(g.labels) >= 1<<labelBits {
		return nil, fmt.Errorf("%w: they can do %d different actions, and %d are allowed", ErrTooLarge, len(g.labels), 1<<labelBits-1)
	}
	v := newLevels(g, e == lts.Branching || e == lts.DivergencePreservingBranching, lim)
	if err := v.run(g.left, g.right); err != nil {
		return nil, err
	}
	if v.block[g.left] == v.block[g.right] {
		return nil, fmt.Errorf("%w: state %d and state %d, by %v bisimilarity", ErrEquivalent, s, t, e)
	}
	w := newWriter(v, e, lim)
	f, err := w.formula(g.left, g.right)
	if err != nil {
		return nil, err
	}
	if value := f.Holds(l); !value[s] || value[t] {
		return nil, fmt.Errorf("%w: it is %v in state %d and %v in state %d, but should be true and false", ErrFault, value[s], s, value[t], t)
	}
	return f, nil
}

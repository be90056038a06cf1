package order

import (
	"slices"

	"github.com/spexio/spex/internal/testkit/reference"
)

// Beside a hole, it is not unique which of several faults is to blame. This file has the choices that Spex may make. None lets it accuse
// an instance that a history clears.

// hiddenByHoles returns the faults of the readings in which only the first holes have their true steps, and of the order that Spex shows.
// Once a hole has excused a step, Spex reads on from the state that allows the step. It returns nothing if Spex has excused nothing.
func (c *comparison) hiddenByHoles() (faults reference.Faults) {
	if c.countHoles() == 0 || len(c.plain.Without(c.got.accused...)) == 0 {
		return nil
	}
	steps := c.Plain()
	for i := range steps {
		if steps[i].Hole {
			steps[i].Hole = false
			faults = append(faults, reference.Read(c.Start, steps...)...)
		}
	}
	faults = append(faults, c.shown...)
	return slices.DeleteFunc(faults, func(f reference.Fault) bool { return slices.Contains(c.plain, f) || c.placeOf(f) == withoutHole })
}

// mayBeBlamedInstead reports whether a forbidden step follows a provable one that a hole has excused. Spex has read on from a wrong state.
func (c *comparison) mayBeBlamedInstead(f reference.Fault) bool {
	precedes := func(o reference.Fault) bool { return o.Kind == reference.Forbidden && o.Step < f.Step }
	return f.Kind == reference.Forbidden && slices.ContainsFunc(c.want.Provable.Without(c.got.accused...), precedes)
}

// followsANamedHole reports whether a correct step is forbidden only in the wrong state after a hole, for which an earlier step has the name.
func (c *comparison) followsANamedHole(f reference.Fault) bool {
	isOfHole := func(o reference.Fault) bool { return o.Kind == reference.Forbidden && !c.whole.Has(o) }
	return isOfHole(f) && slices.ContainsFunc(c.plain, func(o reference.Fault) bool { return o.Step < f.Step && isOfHole(o) && c.isNamed(o) })
}

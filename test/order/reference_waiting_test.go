package order

import (
	"slices"

	"github.com/spexio/spex/internal/testkit/reference"
	"github.com/spexio/spex/spec"
)

// This file has all that the test demands less than the definition does.

// What still waits for a change of Spex:
//   - Rules see again after a hole, once newer steps have told what they read. Meanwhile the floor after a hole is low.
//   - A mark excuses no more than its one step could. See hiddenByHoles and mayBeBlamedInstead.
//   - A 33rd mark withdraws no proved finding. With over 32 holes, the floor is lower, and only names must add up.
//   - Skipped records, adoptions, restores with a loss, and recoveries set marks. Each hole is a dropped step.
//   - Rollouts end cleanly. No rollout ends.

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
	var shown []reference.Step
	for _, st := range c.got.steps[1:] {
		shown = append(shown, c.step(eventOf(st)))
	}
	faults = append(faults, reference.Read(c.Start, shown...)...)
	return slices.DeleteFunc(faults, func(f reference.Fault) bool { return slices.Contains(c.plain, f) || c.placeOf(f) == withoutHole })
}

// mayBeBlamedInstead reports whether a forbidden step follows a provable one that a hole has excused. Spex has read on from a wrong state.
func (c *comparison) mayBeBlamedInstead(f reference.Fault) bool {
	precedes := func(o reference.Fault) bool { return o.Kind == reference.Forbidden && o.Step < f.Step }
	return f.Kind == reference.Forbidden && slices.ContainsFunc(c.want.Provable.Without(c.got.accused...), precedes)
}

// hiddenNear returns the hidden faults within the tolerance of a fault.
func (c *comparison) hiddenNear(f reference.Fault) reference.Faults {
	isFar := func(o reference.Fault) bool {
		return (c.step(o.Step).Time - c.step(f.Step).Time).Abs() > spec.DefaultClockTolerance
	}
	return slices.DeleteFunc(slices.Clone(c.hidden), isFar)
}

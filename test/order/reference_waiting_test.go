package order

import (
	"flag"
	"slices"

	"github.com/spexio/spex/internal/testkit/reference"
	"github.com/spexio/spex/spec"
)

// This file has all that the test demands less than the definition does.

var playsWaiting = flag.Bool("order.waiting", false, "also play the settings that wait for a change of Spex")

// waiting says for what each weaker demand waits. A setting that waits is played only with -order.waiting.
var waiting = []struct{ waitsFor, setting, meanwhile string }{
	{waitsFor: "a search that is cheap in a busy instance, and accuses nobody when it gives up", setting: "busy"},
	{waitsFor: "a search that finds the correct order of several close steps for any rule", setting: "hard-bursts", meanwhile: "bursts have simple rules; see isTangled"},
	{waitsFor: "a search that mixes the order of arrival with that of the times", meanwhile: "see isTangled and withFewerClocks"},
	{waitsFor: "late steps that take their place although they overlap without an end", setting: "overlapping"},
	{waitsFor: "rules that see again after a hole, once newer steps have told what they read", meanwhile: "the floor after a hole is low"},
	{waitsFor: "a mark that excuses no more than its one step could", meanwhile: "see hiddenByHoles and mayBeBlamedInstead"},
	{waitsFor: "a 33rd mark that withdraws no proved finding", meanwhile: "with over 32 holes, the floor is lower, and only names must add up"},
	{waitsFor: "marks for skipped records, adoptions, restores with a loss, and recoveries", meanwhile: "each hole is a dropped step"},
	{waitsFor: "rollouts that end cleanly", meanwhile: "no rollout ends"},
}

func isOff(s setting) bool {
	for _, w := range waiting {
		if w.setting == s.name {
			return !*playsWaiting
		}
	}
	return false
}

// hasManyHoles reports whether the last mark of an instance stands for several steps.
func (c *comparison) hasManyHoles() bool { return c.countHoles() > 32 }

// isOvertakenTwice reports whether several steps have overtaken a step within the tolerance. Spex tries such a step where its time puts it,
// and behind all of these steps, but not between them.
func (c *comparison) isOvertakenTwice(late reference.Step) bool {
	overtaking := 0
	for _, st := range c.Steps {
		if st.Arrived < late.Arrived && late.Time < st.Time && st.Time <= late.Time+late.Tolerance {
			overtaking++
		}
	}
	return overtaking > 1
}

// isTangled reports whether several races share the steps of a fault. One right name is enough for the life then. And if no history clears
// the instance, it may be accused of any fault of its plain reading.
func (c *comparison) isTangled() bool { return c.tangled || c.clocksTangleAFault() }

func (c *comparison) clocksTangleAFault() bool {
	return slices.ContainsFunc(c.plain, func(f reference.Fault) bool {
		at := c.step(f.Step).Time
		return slices.ContainsFunc(c.Steps, func(st reference.Step) bool {
			return st.Time <= at && at <= st.Time+st.Tolerance && c.isOvertakenTwice(st)
		})
	})
}

// withFewerClocks returns the life with right clocks wherever Spex may miss the order that a wrong clock allows.
func (c *comparison) withFewerClocks() reference.Life {
	l, all := c.Life, c.isTangled()
	l.Steps = slices.Clone(l.Steps)
	for i, st := range c.Steps {
		if all || c.isOvertakenTwice(st) {
			l.Steps[i].Tolerance = 0
		}
	}
	return l
}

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

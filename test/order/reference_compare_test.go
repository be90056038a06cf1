package order

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/reference"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A comparison holds what Spex says about a life against the reference.
type comparison struct {
	t testing.TB
	*hearing
	got answer
	// hidden has the faults that Spex may see in place of those of the plain reading, after a hole.
	hidden reference.Faults
	// whole has the faults of the plain reading with the true steps in its holes, and shown those of the order that Spex shows.
	plain, whole, shown reference.Faults
	want                reference.Verdict
	seen                coverage
	// wrong has the disagreements.
	wrong []string
}

func compare(t testing.TB, l *life, seen coverage) *comparison {
	c := &comparison{t: t, plain: l.Faults(), want: l.Verdict(), seen: seen}
	steps := l.Plain()
	for i := range steps {
		steps[i].Hole = false
	}
	c.whole = reference.Read(l.Start, steps...)
	c.hearing = hear(t, l)
	c.got = c.answer()
	c.shown = c.faultsAsShown()
	c.hidden = c.hiddenByHoles()
	c.checkAccusations()
	c.checkProvable()
	c.checkNames()
	c.checkCounts()
	c.checkEntries()
	c.checkUncheckedRules()
	c.checkOpenPasses()
	seen["lives"]++
	seen["steps"] += len(l.Steps)
	seen["doubts"] += len(c.want.Doubts)
	for _, name := range l.cases() {
		seen[name]++
	}
	return c
}

func (c *comparison) faultsAsShown() reference.Faults {
	var steps []reference.Step
	for _, st := range c.got.steps[1:] {
		steps = append(steps, c.step(eventOf(st)))
	}
	return reference.Read(c.Start, steps...)
}

func (c *comparison) fail(format string, args ...any) {
	c.wrong = append(c.wrong, fmt.Sprintf(format, args...))
}

func (c *comparison) String() string {
	var named []string
	for _, p := range c.got.instance.GetPossibleDeviations() {
		named = append(named, fmt.Sprint(titleOf(p), " for ", p.GetReason(), " at the seqs ", p.GetSeqs()))
	}
	var shown []int
	for _, st := range c.got.steps[1:] {
		shown = append(shown, eventOf(st))
	}
	return fmt.Sprintf("%s\nplain reading: %v\nprovable: %v\ndoubts: %v\naccused: %v\nnamed: %q\nlisted: %q\nshown order: %v\n%v",
		strings.Join(c.wrong, "\n"), c.plain, c.want.Provable, c.want.Doubts, c.got.accused, named, c.entries(), shown, c.life)
}

// shrunk returns the comparison of a life without the steps on which the first disagreement does not depend.
func (c *comparison) shrunk() *comparison {
	first, best := c.wrong[0], c
	for _, n := range []int{64, 16, 6, 3, 2, 1} {
		for end := len(best.Steps) - 1; end > 0; end = min(end-max(n/2, 1), len(best.Steps)-1) {
			l := *best.life
			l.Steps = slices.Concat(l.Steps[:max(end-n, 1)], l.Steps[end:])
			lacksCause := func(st reference.Step) bool { return st.Cause != 0 && l.step(st.Cause).Number == 0 }
			isFrame := func(st reference.Step) bool { return st.Process == "" && (st.Hole || st.Action != reference.Look) }
			if slices.ContainsFunc(l.Steps, lacksCause) || slices.ContainsFunc(best.Steps[max(end-n, 1):end], isFrame) {
				continue
			}
			if next := compare(c.t, &l, coverage{}); slices.Contains(next.wrong, first) && len(next.plain) <= len(best.plain) {
				best = next
			}
		}
	}
	return best
}

// checkAccusations demands that each accusation is a fault of the plain reading, and that no history does without it. Of two faults that
// no history avoids together, Spex may accuse either.
func (c *comparison) checkAccusations() {
	left := slices.Concat(c.got.accused, c.want.Provable)
	for _, f := range c.got.accused {
		others := left.Without(f)
		if c.mayBeBlamedInstead(f) {
			others = nil
		}
		switch {
		case c.want.Provable.Has(f):
		case !c.plain.Has(f) && !c.hidden.Has(f) && !c.mayBeBlamedInstead(f):
			c.fail("%v is accused, but is no fault of the plain reading", f)
		case !c.plain.Has(f) && c.Allows(c.got.accused.Without(f)), c.plain.Has(f) && c.Allows(others):
			c.fail("%v is accused, but a history avoids it", f)
		}
	}
}

// checkProvable demands that each provable fault is a deviation. After a hole, or where the search in a busy life has given up, it
// may be a possible deviation.
func (c *comparison) checkProvable() {
	searchesMuch := c.busy || c.overlapping
	gaveUp := searchesMuch && slices.ContainsFunc(c.got.instance.GetPossibleDeviations(), isForTheLimit)
	if c.countHoles() == 0 && !gaveUp && !c.Allows(c.got.accused) {
		c.fail("each history has a fault that is no deviation")
	}
	for _, f := range c.want.Provable {
		place := c.placeOf(f)
		if place != withoutHole && !c.whole.Has(f) {
			place = ofHole
		}
		c.seen["provable "+place]++
		switch {
		case c.got.accused.Has(f):
			c.seen["found "+place]++
		case place == withoutHole, searchesMuch && !gaveUp:
			c.fail("%v is provable, but is no deviation", f)
		case !c.isNamed(f) && (c.whole.Has(f) || !slices.ContainsFunc(c.plain, c.isNamed)): // else it only follows from a hole
			c.fail("%v is provable, but is neither a deviation nor a possible one", f)
		}
	}
}

func isForTheLimit(p *typesv1.PossibleDeviation) bool { return p.GetReason() == "search_limit" }

// placeOf returns the place of a fault.
func (c *comparison) placeOf(f reference.Fault) string {
	at := c.step(f.Step).Time
	precedes := func(st reference.Step) bool { return st.Hole && st.Time <= at+st.Tolerance }
	switch {
	case c.busy && c.delayed == 0:
		return inStallingLives
	case c.busy, c.overlapping:
		return inBusyLives
	case !slices.ContainsFunc(c.Steps, precedes):
		return withoutHole
	case c.countHoles() > missingstep.MaxSteps:
		return afterManyHoles
	case c.countHoles() > 1:
		return afterHoles
	}
	return afterHole
}

// The limits of the names of an instance, and of the steps of a name.
const maxNames, maxNamedSteps = 16, 8

// isNamed reports whether the instance has a possible deviation for a fault, and whether its history shows that at the step. A deadline
// is shown at the step that has opened it. A forbidden step may have the state before it in the order that Spex shows.
func (c *comparison) isNamed(f reference.Fault) bool {
	names, forms := c.got.instance.GetPossibleDeviations(), slices.Concat(reference.Faults{f}, c.hidden, c.shown)
	for _, p := range names {
		fits := func(o reference.Fault) bool { return o.Title() == titleOf(p) && reference.Faults{f}.Has(o) }
		shows := func(st *spexv1.Step) bool {
			isItsStep := eventOf(st) == f.Step || f.Kind == reference.Overdue || f.Kind == reference.Timeout
			return isItsStep && slices.Contains(titlesOf(st.GetPossibleDeviations()), titleOf(p))
		}
		needsNoStep := len(p.GetSeqs()) == maxNamedSteps
		if slices.ContainsFunc(forms, fits) && (needsNoStep || slices.ContainsFunc(c.got.steps, shows)) {
			return true
		}
	}
	return len(names) >= maxNames
}

// checkNames demands a name for each race and each hole that Spex has excused, and no name for anything else. The name is that of the first
// fault, unless a hole could explain that fault too.
func (c *comparison) checkNames() {
	excused := c.plain.Without(c.got.accused...)
	if c.tangled && len(excused) > 0 {
		if !slices.ContainsFunc(excused, c.isNamed) {
			c.fail("none of %v has a name", excused)
		}
		return
	}
	for _, doubt := range c.want.Doubts {
		first := doubt[0]
		fitting := doubt
		if c.placeOf(first) == withoutHole {
			fitting = doubt[:1]
		}
		if !c.got.accused.Has(first) && !slices.ContainsFunc(fitting, c.isNamed) && !c.followsANamedHole(first) {
			c.fail("%v is excused, but has no name", first)
		}
	}
	excused = slices.Concat(excused, c.hidden, c.delaysOfStepsAhead())
	for _, p := range c.got.instance.GetPossibleDeviations() {
		if !slices.ContainsFunc(excused, func(f reference.Fault) bool { return f.Title() == titleOf(p) }) {
			c.fail("%q is named, but is no excused fault of the plain reading", titleOf(p))
		}
	}
}

// delaysOfStepsAhead returns the deadlines that steps which are dated in the future seem to miss in the order that Spex shows.
func (c *comparison) delaysOfStepsAhead() reference.Faults {
	return slices.DeleteFunc(slices.Clone(c.shown), func(f reference.Fault) bool { return f.Wait.Until == 0 || !c.step(f.Step).Ahead })
}

// checkCounts demands that the lists, the ledger and the reports count what the instance shows.
func (c *comparison) checkCounts() {
	var remarks verdict
	for place, st := range c.got.steps {
		remarks = append(remarks, remarksOn(st, place)...)
	}
	want := counts{}
	want.addVerdict(lifeID, remarks)
	want.addSuspicions(c.got.instance)
	for _, st := range c.Steps {
		if st.Cause != 0 && c.step(st.Cause).Hole {
			want[counter{booked, "cause_lost"}]++
		}
		if c.losses[st.Number] == ofAnyInstance {
			want[ledgerCounter(ledger.OutcomeKey(namespace, c.specification.Name, ledger.Source("log"), ledger.BadRecord))]++
		}
	}
	got, _ := c.machines.counts(c.specification.Name)
	places := []string{listed, booked, reported, suspected}
	if wrong := got.differences(want, places); len(wrong) > 0 {
		c.fail("the counts are wrong:\n%s", strings.Join(wrong, "\n"))
	}
}

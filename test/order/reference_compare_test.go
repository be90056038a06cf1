package order

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/test/order/internal/reference"
)

// A comparison holds what Spex says about a life against the reference.
type comparison struct {
	t testing.TB
	*hearing
	got   answer
	plain reference.Faults
	want  reference.Verdict
	seen  coverage
	// wrong has the disagreements.
	wrong []string
}

func compare(t testing.TB, l *life, seen coverage) *comparison {
	c := &comparison{t: t, plain: l.Faults(), want: l.Verdict(), seen: seen}
	c.hearing = hear(t, l)
	c.got = c.answer()
	c.checkAccusations()
	c.checkProvable()
	c.checkNames()
	c.checkCounts()
	seen["lives"]++
	seen["steps"] += len(l.Steps)
	seen["doubts"] += len(c.want.Doubts)
	for _, name := range l.played {
		seen["scene "+name]++
	}
	return c
}

func (c *comparison) fail(format string, args ...any) {
	c.wrong = append(c.wrong, fmt.Sprintf(format, args...))
}

func (c *comparison) String() string {
	return fmt.Sprintf("%s\nplain reading: %v\nprovable: %v\ndoubts: %v\naccused: %v\nnamed: %q\n%v", strings.Join(c.wrong, "\n"),
		c.plain, c.want.Provable, c.want.Doubts, c.got.accused, titlesOf(c.got.instance.GetPossibleDeviations()), c.life)
}

// shrunk returns the comparison of a life without the steps on which the first disagreement does not depend.
func (c *comparison) shrunk() *comparison {
	first, best := c.wrong[0], c
	for _, n := range []int{64, 16, 4, 3, 2, 1, 2, 1} {
		for end := len(best.Steps) - 1; end > 0; end = min(end-max(n/2, 1), len(best.Steps)-1) {
			l := *best.life
			l.Steps = slices.Concat(l.Steps[:max(end-n, 1)], l.Steps[end:])
			lacksCause := func(st reference.Step) bool { return st.Cause != 0 && l.step(st.Cause).Number == 0 }
			if slices.ContainsFunc(l.Steps, lacksCause) {
				continue
			}
			if next := compare(c.t, &l, coverage{}); slices.Contains(next.wrong, first) && len(next.plain) <= len(best.plain) {
				best = next
			}
		}
	}
	return best
}

// checkAccusations demands that each accusation is a fault of the plain reading, and that no history does with fewer.
func (c *comparison) checkAccusations() {
	for _, f := range c.got.accused {
		switch {
		case !c.plain.Has(f) && c.isBehindHole(f):
		case !c.plain.Has(f):
			c.fail("%v is accused, but is no fault of the plain reading", f)
		case !c.want.Provable.Has(f) && c.Avoids(c.plain.Without(c.want.Doubts.Without(c.got.accused...)...), f):
			c.fail("%v is accused, but a history avoids it", f)
		}
	}
}

// isBehindHole reports whether a fault has really happened, and only a hole hides it from the plain reading. That reading then has
// another fault instead, and either step may be blamed.
func (c *comparison) isBehindHole(f reference.Fault) bool {
	whole := c.Life
	whole.Steps = slices.Clone(c.Steps)
	for i := range whole.Steps {
		whole.Steps[i].Hole = false
	}
	return whole.Faults().Has(f) && !c.Avoids(c.got.accused, f)
}

// checkProvable demands that each provable fault is a deviation. After a hole, it may be a possible deviation.
func (c *comparison) checkProvable() {
	for _, f := range c.want.Provable {
		place := c.placeOf(f)
		c.seen["provable "+place]++
		switch {
		case c.got.accused.Has(f):
			c.seen["found "+place]++
		case place == withoutHole:
			c.fail("%v is provable, but is no deviation", f)
		case !c.isNamed(f):
			c.fail("%v is provable, but is neither a deviation nor a possible one", f)
		}
	}
}

// placeOf returns the place of a fault. Spex lets a mark stand for any number of steps within the tolerance.
func (c *comparison) placeOf(f reference.Fault) string {
	at := c.step(f.Step).Time
	precedes := func(st reference.Step) bool { return st.Hole && st.Time <= at+c.Tolerance }
	switch {
	case !slices.ContainsFunc(c.Steps, precedes):
		return withoutHole
	case c.countHoles() > 32:
		return afterManyHoles
	}
	return afterHole
}

// isNamed reports whether the instance has a possible deviation for a fault, or has no room for its name.
func (c *comparison) isNamed(f reference.Fault) bool {
	titles := titlesOf(c.got.instance.GetPossibleDeviations())
	return *nonames || slices.Contains(titles, f.Title()) || len(titles) >= 16
}

// checkNames demands a name for each race and each hole that Spex has excused, and no name for anything else.
func (c *comparison) checkNames() {
	for _, f := range c.want.Doubts.Without(c.got.accused...) {
		if !c.isNamed(f) {
			c.fail("%v is excused, but has no name", f)
		}
	}
	excused := c.plain.Without(c.got.accused...)
	for _, title := range titlesOf(c.got.instance.GetPossibleDeviations()) {
		if !slices.ContainsFunc(excused, func(f reference.Fault) bool { return f.Title() == title }) && strings.TrimSpace(title) != "" {
			c.fail("%q is named, but is no excused fault of the plain reading", title)
		}
	}
}

// checkCounts demands that the lists, the ledger and the reports count what the instance shows.
func (c *comparison) checkCounts() {
	var remarks verdict
	for place, st := range c.got.steps {
		remarks = append(remarks, remarksOn(st, place)...)
	}
	want := counts{}
	want.addVerdict(lifeID, remarks)
	got, _ := c.machines.counts(c.specification.Name)
	if wrong := got.differences(want, []string{listed, booked, reported}); len(wrong) > 0 {
		c.fail("the counts are wrong:\n%s", strings.Join(wrong, "\n"))
	}
}

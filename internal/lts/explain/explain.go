// Package explain says how two systems compare, in words: whether an equivalence
// holds, which grade of difference there is, which weaker equivalences still hold,
// a shortest trace and a formula that tell the systems apart, and which part of the
// first system the second has not shown.
//
// The two systems are called left and right. To compare an implementation with its specification,
// pass the specification as the left system: the grades state what the right system does beyond the
// left one, or lacks.
//
// Everything here is a function of its arguments, bounded by Limits, and safe for
// concurrent use as long as no caller extends the alphabet of the systems.
package explain

import (
	"errors"
	"fmt"

	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/hml"
)

// Grade is the kind of difference between an implementation (right) and the specification (left)
// that it is checked against. If several grades fit, the first in the order of the constants
// counts.
type Grade string

const (
	// Equivalent: the systems are branching bisimilar.
	Equivalent Grade = "EQUIVALENT"
	// ExtraBehaviour: the right system has a trace of visible actions that the left
	// one does not have, so it did something that is not allowed.
	ExtraBehaviour Grade = "EXTRA_BEHAVIOUR"
	// CoverageGap: the left system weakly simulates the right one, but not the other way round.
	// Nothing wrong was seen, but something is missing. An observer cannot tell whether it was only
	// not seen yet, or is never offered.
	CoverageGap Grade = "COVERAGE_GAP"
	// BranchingMismatch: every trace is allowed, but the choices are made at
	// different points.
	BranchingMismatch Grade = "BRANCHING_MISMATCH"
	// Undecided: the systems are not equivalent, but a limit was reached before the kind of
	// difference was known.
	Undecided Grade = "UNDECIDED"
)

// ErrAlphabets is returned for systems that do not share one Alphabet.
var ErrAlphabets = errors.New("explain: the two systems do not share one alphabet")

// Options say what to compare and how much to explain.
type Options struct {
	// Equivalence is the relation that Report.Holds is about. The zero value is lts.Strong; models
	// are judged by lts.Branching.
	Equivalence lts.Equivalence
	// Limits bounds the searches whose worst case is exponential or quadratic.
	Limits lts.Limits
	// Left and Right are the names of the systems in sentences, "the specification" and "the
	// implementation" if empty.
	Left, Right string
	// Internal is the name of the internal action, "tau" if empty.
	Internal string
	// VerdictOnly leaves out everything but Holds: no grade, no reasons.
	VerdictOnly bool
	// MaxExplained bounds the size of systems that Compare explains, as the number of transitions
	// of both systems together. The report about larger systems has the verdict, but no grade and
	// no reasons. 0 means DefaultMaxExplained, and a negative number means no limit.
	MaxExplained int
}

// DefaultMaxExplained is the default of Options.MaxExplained. Explaining systems of this size takes
// at most about ten seconds on one processor.
const DefaultMaxExplained = 200_000

func (o Options) withDefaults() Options {
	if o.Left == "" {
		o.Left = "the specification"
	}
	if o.Right == "" {
		o.Right = "the implementation"
	}
	if o.Internal == "" {
		o.Internal = "tau"
	}
	if o.MaxExplained == 0 {
		o.MaxExplained = DefaultMaxExplained
	}
	return o
}

// Report is the result of Compare.
type Report struct {
	Equivalence lts.Equivalence
	// Holds reports whether the systems are equivalent by Equivalence. It is lts.Unknown if a limit
	// was reached. This cannot happen for lts.Strong, lts.DivergencePreservingBranching and
	// lts.Branching, which have no limits.
	Holds lts.Answer
	// Grade is empty if Options.VerdictOnly is set, or if the systems are too large to be
	// explained.
	Grade Grade
	// Summary is one sentence for people.
	Summary string
	// Ladder reports for every equivalence whether it holds, strongest first.
	Ladder []lts.Rung
	// Strongest is the strongest equivalence that is known to hold. It is valid only if AnyHolds is
	// set.
	Strongest lts.Equivalence
	AnyHolds  bool
	// Extra is a shortest trace that only the right system has, and Missing one that only the left
	// system has. They are nil if there is no such trace, or if a limit was reached.
	Extra, Missing *Trace
	// Formula is true of the left system and false of the right one. It is nil if the systems are
	// equivalent, if the equivalence is decided by traces or simulation, or if a limit was reached.
	Formula *Formula
	// Coverage reports which transitions of the left system the right one has shown; it is nil if
	// Options.VerdictOnly is set or a limit was reached.
	Coverage *Coverage
	// LeftOut says why parts of the explanation are missing; it is empty when none is.
	LeftOut string
}

// Formula is a formula that tells the two systems apart, in several forms.
type Formula struct {
	*hml.Formula
	// Names gives the actions their names when the formula is printed.
	Names hml.Names
	// Words explains the formula in sentences for people.
	Words []string
}

// Compare compares two systems, which must share one alphabet.
func Compare(left, right *lts.System, o Options) (*Report, error) {
	if left.Alphabet != right.Alphabet {
		return nil, ErrAlphabets
	}
	c := &comparison{left: left, right: right, o: o.withDefaults()}
	c.report.Equivalence = o.Equivalence
	c.report.Holds = lts.Compare(left.LTS, right.LTS, o.Equivalence, o.Limits).Holds
	if o.VerdictOnly {
		c.report.Summary = c.verdict() + "."
		return &c.report, nil
	}
	if size := left.LTS.Transitions() + right.LTS.Transitions(); c.o.MaxExplained >= 0 && size > c.o.MaxExplained {
		return Unexplained(c.report.Holds, size, o), nil
	}
	if err := c.explain(); err != nil {
		return nil, err
	}
	return &c.report, nil
}

// Unexplained returns the report for systems that are too large to be explained. holds states
// whether o.Equivalence holds between them, and size is the number of transitions of both together.
func Unexplained(holds lts.Answer, size int, o Options) *Report {
	c := &comparison{o: o.withDefaults()}
	c.report.Equivalence, c.report.Holds = o.Equivalence, holds
	if !o.VerdictOnly {
		c.report.LeftOut = fmt.Sprintf("the systems have %d transitions together, and differences are explained up to %d", size, c.o.MaxExplained)
	}
	c.report.Summary = c.verdict() + "."
	return &c.report
}

// comparison is a comparison under way.
type comparison struct {
	left, right *lts.System
	o           Options
	report      Report
}

// explain adds to the report everything that explains the verdict.
func (c *comparison) explain() error {
	r := &c.report
	r.Ladder = lts.Ladder(c.left.LTS, c.right.LTS, c.o.Limits)
	r.Strongest, r.AnyHolds = lts.Strongest(r.Ladder)
	if r.Holds == lts.Unknown {
		r.Holds = c.rung(r.Equivalence).Holds
	}
	c.findTraces()
	r.Grade = c.grade()
	if r.Coverage = CoverageOf(c.left, c.right, c.o.Limits, c.o.Internal); r.Coverage == nil {
		c.leaveOut("what was not shown would take too long to find")
	}
	if err := c.findFormula(); err != nil {
		return err
	}
	r.Summary = c.summary()
	return nil
}

// leaveOut notes why a part of the explanation is missing.
func (c *comparison) leaveOut(why string) {
	if c.report.LeftOut != "" {
		why = c.report.LeftOut + "; " + why
	}
	c.report.LeftOut = why
}

// rung returns the result of the comparison by one equivalence.
func (c *comparison) rung(e lts.Equivalence) lts.Comparison {
	for _, rung := range c.report.Ladder {
		if rung.Equivalence == e {
			return rung.Comparison
		}
	}
	return lts.Comparison{}
}

// grade derives the grade from the results for branching bisimulation, weak traces and weak
// simulation.
func (c *comparison) grade() Grade {
	if c.rung(lts.Branching).Holds == lts.Yes {
		return Equivalent
	}
	included := c.rung(lts.WeakTrace).RightInLeft
	if c.report.Extra != nil {
		included = lts.No
	}
	simulation := c.rung(lts.WeakSimulation)
	return gradeBy(included, simulation.RightInLeft, func() lts.Answer { return simulation.LeftInRight })
}

// findFormula finds a formula that tells the systems apart by the requested equivalence.
// Equivalences that are decided by traces or simulation have none.
func (c *comparison) findFormula() error {
	e := c.o.Equivalence
	if e > lts.Weak {
		return nil
	}
	if c.report.Holds != lts.No {
		return nil
	}
	var u lts.Builder
	u.AddLTS(c.left.LTS)
	shift := u.AddLTS(c.right.LTS)
	initial := c.left.LTS.Initial()
	f, err := hml.Distinguish(u.Build(initial), initial, c.right.LTS.Initial()+shift, e)
	switch {
	case errors.Is(err, hml.ErrTooLarge):
		c.leaveOut("the formula would be too large")
		return nil
	case err != nil:
		return fmt.Errorf("explain: %w", err)
	}
	names := c.left.Alphabet
	c.report.Formula = &Formula{Formula: f, Names: names, Words: f.Words(names, c.o.Left, c.o.Right)}
	return nil
}

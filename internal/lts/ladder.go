package lts

// Rung is one equivalence of a ladder with what is known about it.
type Rung struct {
	Equivalence
	Comparison
	// Implied says that Holds follows from other rungs. Such a rung has no trace.
	Implied bool
}

// Ladder compares two systems under all equivalences, strongest first. Their labels must be of one
// alphabet.
//
// Ladder does not compute answers that follow from another rung. Strong implies all other
// equivalences. Each bisimilarity implies the weaker ones, weak simulation in both directions and
// equal weak traces. If only one system has some weak trace, no equivalence holds. StrongTrace
// stands apart: only Strong implies it, and it implies only WeakTrace.
func Ladder(a, b *LTS, lim Limits) []Rung {
	lim = lim.orDefaults()
	l := &ladder{union: union(a, b), lim: lim, asked: map[Equivalence]Comparison{}}
	l.decideBisimilarities()
	l.decideWeak()
	l.decideStrongTraces()
	return l.rungs()
}

// Strongest returns the strongest equivalence of a ladder that holds. The second result is false if
// none is known to hold.
func Strongest(rungs []Rung) (Equivalence, bool) {
	for _, r := range rungs {
		if r.Holds == Yes {
			return r.Equivalence, true
		}
	}
	return 0, false
}

// fact is a statement about two systems. An equivalence holds if its facts are true; see halves.
type fact uint8

const (
	isStrong fact = iota
	isDivergencePreserving
	isBranching
	isWeak
	leftSimulated // the right system weakly simulates the left
	rightSimulated
	leftStrongTraces // the traces of the left system are traces of the right
	rightStrongTraces
	leftWeakTraces
	rightWeakTraces
	facts
)

// implications lists which fact implies which, without implications that follow from others in the
// list.
var implications = [][2]fact{
	{isStrong, isDivergencePreserving}, {isDivergencePreserving, isBranching}, {isBranching, isWeak},
	{isWeak, leftSimulated}, {isWeak, rightSimulated},
	{leftSimulated, leftWeakTraces}, {rightSimulated, rightWeakTraces},
	{isStrong, leftStrongTraces}, {isStrong, rightStrongTraces},
	{leftStrongTraces, leftWeakTraces}, {rightStrongTraces, rightWeakTraces},
}

// knowledge is what is known of each fact.
type knowledge [facts]Answer

// set records an answer other than Unknown, with all that follows from it.
func (k *knowledge) set(f fact, a Answer) {
	if a == Unknown {
		return
	}
	k[f] = a
	for changed := true; changed; {
		changed = false
		for _, i := range implications {
			premise, conclusion := i[0], i[1]
			if k[premise] == Yes && k[conclusion] == Unknown {
				k[conclusion], changed = Yes, true
			}
			if k[conclusion] == No && k[premise] == Unknown {
				k[premise], changed = No, true
			}
		}
	}
}

// halves returns the facts that an equivalence consists of: one for each direction, or the same
// fact twice if the equivalence has no separate directions.
func (e Equivalence) halves() (left, right fact) {
	switch e {
	case Strong:
		return isStrong, isStrong
	case DivergencePreservingBranching:
		return isDivergencePreserving, isDivergencePreserving
	case Branching:
		return isBranching, isBranching
	case Weak:
		return isWeak, isWeak
	case WeakSimulation:
		return leftSimulated, rightSimulated
	case StrongTrace:
		return leftStrongTraces, rightStrongTraces
	}
	return leftWeakTraces, rightWeakTraces
}

// ladder compares two systems under all equivalences, beginning with those that cost the least.
type ladder struct {
	union pair
	quot  pair // branching quotient
	lim   Limits
	known knowledge
	// asked holds the comparisons that were computed, including those without an answer.
	asked map[Equivalence]Comparison
}

// undecided reports whether a fact of an equivalence is still unknown.
func (l *ladder) undecided(e Equivalence) bool {
	left, right := e.halves()
	return l.known[left] == Unknown || l.known[right] == Unknown
}

// record stores a comparison and what follows from it.
func (l *ladder) record(e Equivalence, c Comparison) {
	l.asked[e] = c
	left, right := e.halves()
	if left == right {
		l.known.set(left, c.Holds)
		return
	}
	l.known.set(left, c.LeftInRight)
	l.known.set(right, c.RightInLeft)
}

// decideBisimilarities decides the bisimilarities that partition refinement decides in near-linear
// time.
func (l *ladder) decideBisimilarities() {
	p := Classes(l.union.l, Branching)
	l.quot = l.union.quotient(p)
	l.record(Branching, Comparison{Holds: answer(l.quot.a == l.quot.b)})
	for _, e := range []Equivalence{DivergencePreservingBranching, Strong} {
		if l.undecided(e) {
			l.record(e, Comparison{Holds: answer(Classes(l.union.l, e).Same(l.union.a, l.union.b))})
		}
	}
}

// probeSets bounds the first search for a weak trace.
const probeSets = 1 << 14

// decideWeak decides Weak, WeakSimulation and WeakTrace. If only one system has some weak trace,
// none of the three holds. So decideWeak first searches for a short trace of this kind, within a
// low limit. If WeakTrace is still undecided at the end, a search with the full limit follows.
func (l *ladder) decideWeak() {
	if !l.undecided(WeakTrace) {
		return
	}
	probe := l.lim
	probe.Sets = min(probe.Sets, probeSets)
	l.record(WeakTrace, compareTraces(l.quot, true, probe))
	if l.undecided(Weak) {
		l.record(Weak, compareWeak(l.quot, l.lim))
	}
	if l.undecided(WeakSimulation) {
		l.record(WeakSimulation, l.decideSimulations())
	}
	if l.undecided(WeakTrace) && l.lim.Sets > probe.Sets {
		l.record(WeakTrace, compareTraces(l.quot, true, l.lim))
	}
}

// decideSimulations decides the directions of weak simulation that are not known.
func (l *ladder) decideSimulations() Comparison {
	c := Comparison{LeftInRight: l.known[leftSimulated], RightInLeft: l.known[rightSimulated]}
	if c.LeftInRight == Unknown {
		c.LeftInRight = weaklySimulates(l.quot.l, l.quot.a, l.quot.b, l.lim)
	}
	if c.RightInLeft == Unknown {
		c.RightInLeft = weaklySimulates(l.quot.l, l.quot.b, l.quot.a, l.lim)
	}
	c.Capped = c.LeftInRight == Unknown || c.RightInLeft == Unknown
	return c
}

// decideStrongTraces compares the traces that include the internal action (see StrongTrace).
func (l *ladder) decideStrongTraces() {
	if l.undecided(StrongTrace) {
		q := l.union.quotient(Classes(l.union.l, Strong))
		l.record(StrongTrace, compareTraces(q, false, l.lim))
	}
}

// rungs returns the rungs from what is known.
func (l *ladder) rungs() []Rung {
	var all []Rung
	for _, e := range Equivalences() {
		left, right := e.halves()
		c, asked := l.asked[e]
		r := Rung{Equivalence: e, Comparison: c, Implied: !asked}
		if left != right {
			r.LeftInRight, r.RightInLeft = l.known[left], l.known[right]
		}
		r.Holds = both(l.known[left], l.known[right])
		if asked && c.Holds == Unknown && r.Holds != Unknown {
			r.Implied = true
		}
		r.Capped = c.Capped && (r.Holds == Unknown || r.Trace != nil)
		all = append(all, r)
	}
	return all
}

package lts

// Limits bound searches that may be exponential, or that need a table of pairs. A search that
// reaches a limit answers Unknown, never wrongly. A zero field stands for its default.
type Limits struct {
	// Sets bounds the search for a distinguishing trace, which is exponential in the worst case.
	// The search examines pairs: a state of one system with a set of states of the other. Sets is
	// the greatest number of pairs in each direction. For each allowed pair, the search may also
	// store elementsPerSet states in sets, and follow workPerSet steps to find the sets. The
	// default is DefaultSets.
	Sets int
	// Pairs bounds the table of weak simulation, which has an entry for each pair of states and for
	// each step that must be answered. It also bounds the search for weak bisimilarity, which may
	// examine workPerPair steps for each allowed pair. The default is DefaultPairs.
	Pairs int
}

// Defaults of Limits. A search that reaches them takes some seconds, and some hundred megabytes in
// addition to the systems.
const (
	DefaultSets  = 1 << 20
	DefaultPairs = 1 << 21
)

const (
	elementsPerSet = 16
	workPerSet     = 512
	workPerPair    = 128
)

func (lim Limits) orDefaults() Limits {
	if lim.Sets <= 0 {
		lim.Sets = DefaultSets
	}
	if lim.Pairs <= 0 {
		lim.Pairs = DefaultPairs
	}
	return lim
}

// Answer is the answer to a question that may be too hard to decide within the limits. The zero
// value is Unknown.
type Answer uint8

const (
	// Unknown says that a limit was hit, or that the question was not asked.
	Unknown Answer = iota
	// Yes is definite.
	Yes
	// No is definite.
	No
)

// String is unknown, yes or no.
func (a Answer) String() string { return [...]string{"unknown", "yes", "no"}[a] }

func answer(yes bool) Answer {
	if yes {
		return Yes
	}
	return No
}

// both returns the answer to "a and b". It is No if a or b is No, even if the other one is Unknown.
func both(a, b Answer) Answer {
	switch {
	case a == No || b == No:
		return No
	case a == Yes && b == Yes:
		return Yes
	}
	return Unknown
}

// Comparison is what is known about two systems under one equivalence.
type Comparison struct {
	Holds Answer
	// LeftInRight and RightInLeft are the answers for the two directions of WeakSimulation,
	// StrongTrace and WeakTrace. For other equivalences they are Unknown. LeftInRight says whether
	// the right system weakly simulates the left one or, for traces, whether it has all traces of
	// the left one. RightInLeft is the same with the sides exchanged.
	LeftInRight, RightInLeft Answer
	// Trace is a trace that only one of the two systems has. It is set if StrongTrace or WeakTrace
	// was compared and does not hold. It is a shortest one unless Capped is set.
	Trace *Trace
	// Capped says that the comparison hit a limit. Even then, an answer other than Unknown is
	// right.
	Capped bool
}

// Compare compares the initial states of two systems, whose labels must be of one alphabet. Strong,
// DivergencePreservingBranching and Branching take time near linear in the systems and have no
// limit; for the others see Limits.
func Compare(a, b *LTS, e Equivalence, lim Limits) Comparison {
	lim = lim.orDefaults()
	switch e {
	case Strong, DivergencePreservingBranching, Branching:
		u := union(a, b)
		p := Classes(u.l, e)
		return Comparison{Holds: answer(p.Same(u.a, u.b))}
	case Weak:
		return compareWeak(quotientPair(a, b, Branching), lim)
	case WeakSimulation:
		return compareSimulation(quotientPair(a, b, Branching), lim)
	case StrongTrace:
		return compareTraces(quotientPair(a, b, Strong), false, lim)
	case WeakTrace:
		return compareTraces(quotientPair(a, b, Branching), true, lim)
	}
	panic("lts: there is no " + e.String())
}

// pair is a system with two states to be compared, a the left and b the right one. Two systems are
// compared as one system, so that their states share classes.
type pair struct {
	l    *LTS
	a, b State
}

// union puts the reachable parts of two systems side by side.
func union(a, b *LTS) pair {
	u, shift := Union(a, b)
	return pair{l: u, a: a.initial, b: b.initial + shift}.reachable()
}

// reachable leaves out the states that neither a nor b reaches.
func (p pair) reachable() pair {
	seen := p.l.Reachable(p.a, p.b)
	number := make([]State, len(seen))
	count := State(0)
	for s, yes := range seen {
		number[s] = count
		if yes {
			count++
		}
	}
	if int(count) == len(seen) {
		return p
	}
	l := Assemble(int(count), number[p.a], func(yield func(State, Label, State)) {
		for s, yes := range seen {
			if !yes {
				continue
			}
			for _, step := range p.l.Steps(State(s)) {
				yield(number[s], step.Label, number[step.To])
			}
		}
	})
	return pair{l: l, a: number[p.a], b: number[p.b]}
}

// quotient replaces states by their classes.
func (p pair) quotient(classes *Partition) pair {
	return pair{l: Quotient(p.l, classes), a: classes.Block(p.a), b: classes.Block(p.b)}
}

// quotientPair returns the quotient of two systems side by side: equivalent states become one
// state, even if they are of different systems.
func quotientPair(a, b *LTS, e Equivalence) pair {
	u := union(a, b)
	return u.quotient(Classes(u.l, e))
}

// compareWeak compares by weak bisimilarity. q must be a quotient by branching bisimilarity.
func compareWeak(q pair, lim Limits) Comparison {
	if q.a == q.b {
		return Comparison{Holds: Yes}
	}
	r := newWeakRefiner(q.l)
	if !r.run(q.a, q.b, int64(lim.Pairs)*workPerPair) {
		return Comparison{Capped: true}
	}
	return Comparison{Holds: answer(r.block[q.a] == r.block[q.b])}
}

// compareSimulation compares by weak simulation. q must be a quotient by branching bisimilarity.
func compareSimulation(q pair, lim Limits) Comparison {
	c := Comparison{LeftInRight: weaklySimulates(q.l, q.a, q.b, lim), RightInLeft: weaklySimulates(q.l, q.b, q.a, lim)}
	c.Holds = both(c.LeftInRight, c.RightInLeft)
	c.Capped = c.LeftInRight == Unknown || c.RightInLeft == Unknown
	return c
}

// compareTraces compares the traces. q must be a quotient by branching bisimilarity if weak is set,
// and by strong bisimilarity otherwise.
func compareTraces(q pair, weak bool, lim Limits) Comparison {
	var c Comparison
	// The two directions are searched one after the other, so that the second search can use the
	// memory that the first one has released.
	var left, right *Trace
	c.LeftInRight, left, c.Capped = included(q.l, q.a, q.b, weak, Left, lim)
	var capped bool
	c.RightInLeft, right, capped = included(q.l, q.b, q.a, weak, Right, lim)
	c.Capped = c.Capped || capped
	c.Holds = both(c.LeftInRight, c.RightInLeft)
	if c.Trace = left; left == nil || right != nil && len(right.Labels) < len(left.Labels) {
		c.Trace = right
	}
	return c
}

// included reports whether the state other has all traces that the state from has. If not, included
// returns a trace that only from has. The last result says whether the search hit a limit.
func included(l *LTS, from, other State, weak bool, in Side, lim Limits) (Answer, *Trace, bool) {
	t := newTraceSearch(l, from, other, weak, lim)
	for t.searchLevel() {
	}
	return t.included(), t.trace(in), t.capped
}

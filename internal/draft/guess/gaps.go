package guess

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Gaps are what is not checked in a table of the mapping. They come from the text of the written rules, since the judge may refuse a
// proposal, and the mapping sends columns that no rule reads.
type Gaps struct {
	Of *Node
	// Read has the key, and the columns that a state or a rule depends on. Unread has all others.
	Read, Unread []string
	// Of OnlyPresence, it matters only whether they are set. Uncompared has the numbers that no rule relates to another one.
	OnlyPresence, Uncompared []string
	// Unfrozen has the numbers that rules read, and whose changes no rule limits to some states.
	Unfrozen []string
	// Unrelated says why no rule of an instance above reads the rows, or is empty.
	Unrelated string
	// UncheckedIn has the states of the instance above in which no rule looks at which rows it has. It is empty if Unrelated is not.
	UncheckedIn []string
	// Untimed has the states without a time limit, but for clear ends. DeletedIn is that of the Guard.
	Untimed, DeletedIn []string
}

// A depth says how much of a column is checked.
type depth int

const (
	notRead depth = iota
	presenceRead
	numberRead
	valueRead
)

// coverage is what some specifications read.
type coverage struct {
	columns map[place]depth
	// frozen has the numbers that may change only in some states.
	frozen map[place]bool
	// related has the nodes whose rows a rule counts, or passes on the way from those.
	related map[*Node]bool
}

// Gaps takes the specification of each guard, and returns the gaps of each mapped node.
func (gs *Guards) Gaps(written map[*Guard]*spec.Specification) (all []Gaps) {
	c := coverage{columns: map[place]depth{}, frozen: map[place]bool{}, related: map[*Node]bool{}}
	for g, s := range written {
		c.addState(g.Node)
		for _, r := range s.Rules {
			c.addRule(g, r)
		}
	}
	for _, n := range gs.Mapped() {
		c.add(n, valueRead, n.Table.Key...)
		at := func(depths ...depth) []string {
			return columnNames(n.Table, func(column schema.Column) bool { return slices.Contains(depths, c.columns[place{n, column.Name}]) })
		}
		gaps := Gaps{Of: n, Read: at(presenceRead, numberRead, valueRead), Unread: at(notRead), OnlyPresence: at(presenceRead), Uncompared: at(numberRead)}
		gaps.Unread = append(gaps.Unread, without(gs.unread[n.Table], gaps.Unread)...)
		numbers := without(n.numbers, slices.Concat(gaps.Unread, n.StateColumns()))
		gaps.Unfrozen = where(numbers, func(column string) bool { return !c.frozen[place{n, column}] })
		if n.Parent != nil && !c.related[n] {
			gaps.Unrelated = cmp.Or(n.uncounted, "the draft has none")
		}
		for g, s := range written {
			if g.Node == n.owner() && c.related[n] && !n.passage {
				gaps.UncheckedIn = g.uncheckedStates(n, s)
			}
			if g.Node == n {
				gaps.Untimed = g.untimedStates(s)
				gaps.DeletedIn = g.DeletedIn
			}
		}
		all = append(all, gaps)
	}
	return all
}

func (c coverage) add(n *Node, d depth, columns ...string) {
	for _, column := range columns {
		at := place{n, column}
		c.columns[at] = max(c.columns[at], d)
	}
}

func (c coverage) freeze(n *Node, columns []string) {
	c.add(n, numberRead, columns...)
	for _, column := range columns {
		c.frozen[place{n, column}] = true
	}
}

// addMark notes that a column is read as set or not, which is all that a boolean has.
func (c coverage) addMark(n *Node, column string) {
	if n.Table.Column(column).Kind == schema.Bool {
		c.add(n, valueRead, column)
	}
	c.add(n, presenceRead, column)
}

func (c coverage) addState(n *Node) {
	if h := n.journal; h != nil {
		c.add(h.node, valueRead, n.state[0].column)
		c.addWay(h.node, n)
		return
	}
	for _, a := range slices.Concat(n.state, n.sides) {
		if a.isMark {
			c.addMark(n, a.column)
		} else {
			c.add(n, valueRead, a.column)
		}
	}
}

// addWay notes the columns that mappingText.way reads.
func (c coverage) addWay(from, to *Node) {
	for n := from; n != to; n = n.Parent {
		c.related[n] = true
		c.add(n, valueRead, n.columns...)
		c.add(n, valueRead, n.tag, n.version)
		c.add(n.Parent, valueRead, n.targets...)
		c.add(n.Parent, valueRead, n.version)
		if n.deleted != "" {
			c.addMark(n, n.deleted)
		}
	}
}

func (c coverage) addRule(g *Guard, r spec.Rule) {
	for _, t := range g.tallies {
		c.addTally(g, t, r)
	}
	for _, d := range g.meta {
		if mentions(r.When+" "+r.Require, field("meta", d.name)) {
			c.add(d.of, valueRead, d.columns...)
		}
	}
	// An amendment keeps a deadline even if its own watch has found no due time.
	isDueTime := func(column schema.Column) bool { return IsRenewed(r) && mentions(r.Within, field("data", column.Name)) }
	c.add(g.Node, valueRead, columnNames(g.Table, isDueTime)...)
	for _, d := range g.dataIn(r, r.When+" "+r.Require+" "+r.Within) {
		switch {
		case d.kind == typesv1.DataType_DATA_TYPE_BOOL:
			c.addMark(d.of, d.columns[0])
		case d.of.state.has(d.columns[0]):
		case d.kind != typesv1.DataType_DATA_TYPE_NUMBER:
			c.add(d.of, valueRead, d.columns...)
		case slices.Contains(r.Actions, rowAction): // in the when of another rule, a number only switches the rule off
			c.add(d.of, numberRead, d.columns...)
			if isCounter := strings.HasSuffix(r.Require, " + 1"); !isCounter {
				c.freeze(d.of, d.columns)
			}
		}
	}
	for _, condition := range connective.Split(r.Require, -1) {
		numbers := where(g.dataIn(r, condition), func(d *datum) bool { return d.kind == typesv1.DataType_DATA_TYPE_NUMBER })
		counts := where(g.tallies, func(t *tally) bool { return mentions(condition, field("count", t.add())) })
		// A product has two columns, and is one number.
		isComparison := len(numbers)+len(counts) > 1 && !strings.HasSuffix(condition, "= 0")
		for _, d := range numbers {
			c.add(d.of, numberRead, d.columns...)
			if isComparison {
				c.add(d.of, valueRead, d.columns...)
			}
		}
	}
}

var connective = regexp.MustCompile(` (&&|\|\|) `)

// addTally notes the columns that select the rows of a tally, if a rule depends on which rows there are.
func (c coverage) addTally(g *Guard, t *tally, r spec.Rule) {
	text := r.When + " " + r.Require
	isLimit := len(g.dataIn(r, text)) == 0
	limitsChanges := isLimit && (slices.Contains(r.Actions, t.add()) || slices.Contains(r.Actions, t.remove()))
	limitsChanges = limitsChanges || mentions(text, t.remove()) && !mentions(text, t.add())
	if !limitsChanges && !mentions(text, t.add()) {
		return
	}
	n := t.of
	c.addWay(n, t.owner)
	c.add(n, valueRead, t.differsIn)
	c.add(n.Parent, valueRead, t.differsIn)
	if kind, _ := n.kind(); kind != nil && len(t.others) > 0 {
		c.add(n, valueRead, kind.column)
	}
	if main := n.main(); main != nil && limitsChanges { // a row whose amount changes is removed and added again
		c.freeze(n, main.columns)
	}
}

// dataIn returns the fields that a part of a rule reads.
func (g *Guard) dataIn(r spec.Rule, text string) []*datum {
	return where(g.data, func(d *datum) bool {
		own := field("data", d.name)
		if slices.Contains(r.Actions, d.action) && mentions(text, own) {
			return true
		}
		for _, sum := range sumCall.FindAllStringSubmatch(text, -1) {
			if sum[1] == d.action && mentions(sum[2], own) {
				return true
			}
		}
		return mentions(text, field(field("last", d.action), d.name)) || mentions(text, field(field("sum", d.action), d.name))
	})
}

// sumCall finds the action and the formula of measure.total.
var sumCall = regexp.MustCompile(`sum\("?([^",]*)"?, ([^)]*)\)`)

// mentions reports whether an expression has a name, and not only a longer one.
func mentions(expression, name string) bool {
	const border = `[^\pL\pN_]`
	return strings.Contains(expression, name) && regexp.MustCompile(border+regexp.QuoteMeta(name)+border).MatchString(" "+expression+" ")
}

// statesIn returns the states of a specification in which rows can be.
func (n *Node) statesIn(s *spec.Specification) []string {
	if isMadeUp := s.InitialState == "start" && !slices.Contains(n.state.values(n.seen.versions), s.InitialState); isMadeUp {
		return without(s.States(), []string{s.InitialState}) // it only leads to the several states in which rows begin
	}
	return s.States()
}

// uncheckedStates returns the states in which no rule counts or sums the rows of a child, and none forbids a new row.
func (g *Guard) uncheckedStates(child *Node, s *spec.Specification) []string {
	all := g.statesIn(s)
	unchecked := all
	for _, t := range where(g.tallies, func(t *tally) bool { return t.of == child && t.differsIn == "" }) {
		hasRows := field("count", t.add()) + " - " + field("count", t.remove()) + " != 0"
		for _, r := range s.Rules {
			// A rule that applies only if there are rows looks at them whenever there is something to look at.
			terms := compile.Conditions(r.When)
			looks := mentions(r.Require, t.add()) || slices.Contains(terms, hasRows)
			switch {
			case slices.Contains(r.Actions, commitAction) && looks:
				unchecked = without(unchecked, statesWhere(strings.Join(without(terms, []string{hasRows}), " && "), all))
			case slices.Contains(r.Actions, t.add()) && stateTest.MatchString(r.Require):
				unchecked = without(unchecked, without(statesWhere(r.When, all), statesWhere(r.Require, all)))
			}
		}
	}
	return unchecked
}

var (
	// stateTest matches what invariant.Among and invariant.NotAmong write about the state.
	stateTest = regexp.MustCompile(`^(state [!=]= "[^"]*"|(!\()?state in \[[^\]]*\]\)?)$`)
	// formality matches the conditions of a rule that all watched instances met: they had their row, and its unused amounts were 0.
	formality = regexp.MustCompile(`^$|^count\.row > 0$|^last\.row\S+ == 0$`)
)

// statesWhere returns those of some states in which a condition is true for any instance.
func statesWhere(condition string, states []string) []string {
	for _, term := range compile.Conditions(condition) {
		switch {
		case stateTest.MatchString(term):
			isDenial := strings.HasPrefix(term, "!") || strings.HasPrefix(term, "state !=")
			states = where(states, func(state string) bool { return strings.Contains(term, strconv.Quote(state)) != isDenial })
		case !formality.MatchString(term):
			return nil
		}
	}
	return states
}

// untimedStates also returns a state that no row has left, unless its name says that it is an end.
func (g *Guard) untimedStates(s *spec.Specification) []string {
	seen := where(s.Moves(), func(t spec.Transition) bool {
		return !slices.ContainsFunc(g.Openings, func(o Opening) bool { return o.From == t.From && o.To == t.To })
	})
	return where(g.statesIn(s), func(state string) bool {
		isLeft := slices.ContainsFunc(seen, func(t spec.Transition) bool { return t.From == state && t.To != state })
		isEnd := !isLeft && (soundsDone(state) || isCalledOff(state))
		return !isEnd && !IsTimed(s, state)
	})
}

// IsTimed reports whether a specification has a timeout or a deadline for a state.
func IsTimed(s *spec.Specification, state string) bool {
	isDeadline := func(r spec.Rule) bool { return r.Within != "" && strings.Contains(r.When, strconv.Quote(state)) }
	return s.Timeouts[state] > 0 || slices.ContainsFunc(s.Rules, isDeadline)
}

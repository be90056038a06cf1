package guess

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/invariant"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/logs/mine"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// maxExtraSteps is the room that a mapping has beside the five steps that each table may need.
const maxExtraSteps = 256 - 5*maxNodes

// Guards are the rules of a plan, with the steps that they need.
type Guards struct {
	*Plan
	// All has one for each node with instances.
	All []*Guard
	// NoRoom names what held, and is left out since a mapping cannot have more steps.
	NoRoom []string

	extraSteps int
}

// A Guard is what is checked for the instances of a node.
type Guard struct {
	*Node
	// Hints has the rules. The judge has not seen them yet.
	Hints []mine.Hint
	// Stays has the actions of the mapping. None changes the state.
	Stays []Stay
	// DeletedIn has the states in which a row may be deleted. It is nil until Settle, and for a child.
	DeletedIn []string

	tallies []*tally
	data    []*datum
	edits   []edit
	// compared has the columns that a rule relates to something else.
	compared []place
}

// Guards finds the rules in all instances but those that are held out. Observe must have been called.
func (p *Plan) Guards(heldOut func(id string) bool) *Guards {
	gs := &Guards{Plan: p}
	for _, n := range where(p.Nodes, (*Node).HasInstances) {
		g := &Guard{Node: n}
		gs.All = append(gs.All, g)
		g.tallies = where(n.measured.tallies, func(t *tally) bool {
			_, forced := p.chosen[flagChild][t.of.Table]
			return t.isBase() && (forced || t.of.main() != nil || t.of.HasInstances())
		})
		for _, t := range g.tallies {
			if main := t.of.main(); main != nil {
				g.need(t.of.datumOf(main, t.add()))
			}
		}
		gs.addInvariants(g, n, heldOut)
		gs.addEdits(g, n)
		for _, child := range p.Nodes {
			if child.owner() != n || child.passage || len(child.Table.Key) == 0 {
				continue
			}
			if !child.HasInstances() && child.measured != nil {
				gs.addInvariants(g, child, heldOut)
				gs.addEdits(g, child)
			}
			gs.addShared(g, child)
		}
		gs.listStays(g)
	}
	return gs
}

// hasRoom takes room for some steps, or notes what is left out.
func (gs *Guards) hasRoom(steps int, what string) bool {
	if gs.extraSteps+steps > maxExtraSteps {
		gs.NoRoom = append(gs.NoRoom, what)
		return false
	}
	gs.extraSteps += steps
	return true
}

func (g *Guard) need(d *datum) {
	if !slices.ContainsFunc(g.data, func(o *datum) bool { return o.action == d.action && o.name == d.name }) {
		g.data = append(g.data, d)
	}
}

// addInvariants adds those of the instances, or those of the single rows of a child.
func (gs *Guards) addInvariants(g *Guard, of *Node, heldOut func(string) bool) {
	found, gauges := of.measured.invariants(heldOut)
	for _, v := range found {
		h := hintFor(v)
		var tallies []*tally
		if of != g.Node {
			tallies = where(g.measured.tallies, func(t *tally) bool { return t.of == of && t.isBase() })
			h.Name = of.Name + "-" + h.Name
			h.Actions = []string{tallies[0].add()}
		}
		for _, q := range v.Quantities() {
			if t := gauges[q].tally; t != nil && !slices.Contains(tallies, t) {
				tallies = append(tallies, t)
			}
		}
		tallies = without(tallies, g.tallies)
		if !gs.hasRoom(len(tallies), h.Name) {
			continue
		}
		g.tallies = append(g.tallies, tallies...)
		for _, q := range v.Quantities() {
			d := gauges[q].datum
			if d == nil {
				continue
			}
			g.need(d)
			declare(&h, d)
			for _, column := range d.columns {
				if v.Compares(q) {
					g.compared = append(g.compared, place{d.of, column})
				}
			}
		}
		g.addHint(h)
	}
}

// rarely is the share of instances in which the judge may find a rule broken that no measured instance broke.
const rarely = 200

// hintFor leaves a rule on with the exceptions that were weighed already.
func hintFor(v *invariant.Invariant) mine.Hint {
	h := mine.Hint{Rule: v.Rule(), Needs: 1, OneIn: rarely}
	h.Actions = []string{commitAction}
	if v.Entry != "" { // only the judge knows whether the state is the last thing that its transaction writes
		h.Actions = []string{v.Entry}
		h.Tentative = true
	}
	if v.Refuted {
		h.Needs = math.MaxInt
	} else if v.Broken > 0 {
		h.OneIn = few
	}
	return h
}

// declare lets a rule read a field. The mapping gives each instance its row first, but a specification cannot know that.
func declare(h *mine.Hint, d *datum) {
	isOfRow := d.action == rowAction || d.action == marksAction
	if given := field("count", d.action) + " > 0"; isOfRow && !strings.Contains(h.When, given) {
		h.When = strings.TrimPrefix(h.When+" && "+given, " && ")
	}
	switch d.kind {
	case typesv1.DataType_DATA_TYPE_NUMBER:
		h.Numbers = append(h.Numbers, d.name)
	case typesv1.DataType_DATA_TYPE_BOOL:
		h.Bools = append(h.Bools, d.name)
	default:
		h.Texts = append(h.Texts, d.name)
	}
}

func (g *Guard) addHint(h mine.Hint) {
	const maxBytes = 120
	name := strings.ToLower(strings.NewReplacer("_", "-", " ", "-").Replace(h.Name))
	h.Name = unique(strings.ToValidUTF8(name[:min(len(name), maxBytes)], ""), "-", func(name string) bool {
		return slices.ContainsFunc(g.Hints, func(o mine.Hint) bool { return o.Name == name })
	})
	g.Hints = append(g.Hints, h)
}

// forbid adds a rule that a count is 0 at each commit. A rule on the action itself would count as never checked.
func (g *Guard) forbid(name, count, description string) {
	rule := spec.Rule{Name: name, Actions: []string{commitAction}, Require: count + " == 0", Description: description}
	g.addHint(mine.Hint{Rule: rule, OneIn: rarely})
}

// addShared forbids the rows of a child that differ from their parent in a column such as the currency.
func (gs *Guards) addShared(g *Guard, child *Node) {
	for _, column := range child.sharedColumns() {
		t := &tally{owner: g.Node, of: child, name: child.Name + "_with_other_" + plain(column)}
		t.kind = "with another " + column
		t.differsIn = column
		if gs.hasRoom(1, t.name) {
			g.tallies = append(g.tallies, t)
			description := fmt.Sprintf("Each row of %s has the %s of its %s", child.Table.Name, column, child.Parent.Name)
			g.forbid(child.Name+"-same-"+column, field("count", t.add())+" - "+field("count", t.remove()), description)
		}
	}
}

// Mapped returns the nodes that the mapping reads.
func (gs *Guards) Mapped() []*Node {
	var read []*Node
	for _, g := range gs.All {
		read = append(read, g.Node)
		for _, s := range g.Stays {
			read = append(read, s.Of)
		}
	}
	return where(gs.Nodes, func(n *Node) bool {
		return n.isJournal() || slices.ContainsFunc(read, func(o *Node) bool { return o == n || o.isBelow(n) })
	})
}

// Unmapped returns the tables that looked related, and are not in the mapping. A user sees only the first few, so those with
// amounts come first, beginning with the ones that are named after the first table or after money.
func (gs *Guards) Unmapped() []LeftOut {
	tables := where(gs.LeftOut, func(o LeftOut) bool {
		return !slices.ContainsFunc(gs.Nodes, func(n *Node) bool { return n.History != nil && n.History.Unused == "" && n.History.Table == o.Table })
	})
	for _, n := range without(gs.Nodes, gs.Mapped()) {
		tables = append(tables, LeftOut{n.Table, "no rule about it held"})
	}
	rank := func(o LeftOut) int {
		switch {
		case !slices.ContainsFunc(o.Table.Columns, isAmount):
			return 2
		case vocabulary(words(gs.Nodes[0].Table.Name)).in(o.Table.Name), moneyWords.in(o.Table.Name):
			return 0
		}
		return 1
	}
	slices.SortStableFunc(tables, func(a, b LeftOut) int { return rank(a) - rank(b) })
	return tables
}

// Unguarded returns the columns of a node that look like a state or an amount, and that are in no state and in no comparison.
func (gs *Guards) Unguarded(n *Node) []string {
	columns := columnNames(n.Table, func(c schema.Column) bool {
		isRead := func(g *Guard) bool {
			isFlag := func(d *datum) bool { return d.of == n && d.action == marksAction && d.columns[0] == c.Name }
			return slices.Contains(g.compared, place{n, c.Name}) || slices.ContainsFunc(g.data, isFlag)
		}
		if slices.Contains(n.StateColumns(), c.Name) || n.passage || slices.ContainsFunc(gs.All, isRead) {
			return false
		}
		isHidden := totalWords.in(c.Name) && (c.Generated || c.Kind == schema.JSON && len(n.numbers) == 0)
		return isHidden || isPromisingColumn(n.Table, c)
	})
	return append(columns, gs.unread[n.Table]...)
}

package guess

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/ingest/schema"
)

// maxKinds bounds the kinds of a table's rows, and the states that are summed one by one.
const maxKinds = 8

var kindWords = vocabularyOf("kind type direction")

// A tally is some of the rows below an instance. An action adds a row to it, and another one removes the row.
type tally struct {
	owner, of *Node
	name      string
	group
	part
	// differsIn, unless it is empty, selects the rows that differ from their parent in that column.
	differsIn string
}

func (t *tally) add() string    { return "add_" + t.name }
func (t *tally) remove() string { return "remove_" + t.name }

// isBase reports whether the tally has all rows of a direct child that have taken place.
func (t *tally) isBase() bool { return t.name == t.of.Name && t.of.owner() == t.owner }

// qualified appends to a noun which rows are meant.
func (t *tally) qualified(noun string) string {
	states := strings.Join(t.states, " or ")
	if others := without(t.of.fates.known, t.states); len(t.states) > 2 && len(others) < len(t.states) {
		states = strings.TrimSuffix("not "+strings.Join(others, " or "), "not ")
	}
	under := ""
	for n := t.of.Parent; n != t.owner; n = n.Parent {
		if len(n.fates.ended) > 0 {
			under = "of a live " + n.Name
		}
	}
	if which := without([]string{t.kind, states, under}, []string{""}); len(which) > 0 {
		return noun + " (" + strings.Join(which, ", ") + ")"
	}
	return noun
}

// A group selects rows by their states. Without states, it has all.
type group struct {
	label  string
	states []string
	rank   invariant.Rank
}

// failedLabel is that of the rows that were declined or called off.
const failedLabel = "ended"

// groups returns the selections that are worth a sum or a count. The first has the rows that have taken place.
func (n *Node) groups() (groups []group) {
	f := n.fates
	if len(f.done) == 0 {
		return []group{{}}
	}
	tried := []group{
		{"", f.done, invariant.Major},
		{"live", f.live(), invariant.Major},
		{"kept", where(f.done, func(state string) bool { return !isCalledOff(state) }), invariant.Major},
		{"open", without(f.live(), f.done), invariant.Unwanted},
		{"unfinished", n.unfinished(), invariant.Unwanted},
		{failedLabel, f.ended, invariant.Unwanted},
		{"any", nil, invariant.Remote},
	}
	for _, state := range f.known[:min(len(f.known), maxKinds)] {
		tried = append(tried, group{plain(state), []string{state}, invariant.Remote})
	}
	for _, g := range tried {
		isEmpty := len(g.states) == 0 && g.rank != invariant.Remote
		if !isEmpty && !slices.ContainsFunc(groups, func(o group) bool { return slices.Equal(o.states, g.states) }) {
			groups = append(groups, g)
		}
	}
	return groups
}

// A part selects rows by a kind or a sign. The zero value has all.
type part struct {
	kind      string
	selects   func(schema.Row) bool
	condition string
	// others has the other kinds that were seen.
	others []string
	// incidental is set if the sum of the part says little: that of all rows where they offset each other, or that of one means of payment.
	incidental bool
}

// parts returns all rows, and then those of each kind or sign.
func (n *Node) parts() []part {
	parts := []part{{}}
	main := n.main()
	if main == nil {
		return parts
	}
	kind, ordered := n.kind()
	if n.hasBothSigns(main) && !ordered {
		amount := main.expression(n.Table, after)
		return append(parts,
			part{kind: "positive", selects: func(row schema.Row) bool { return main.of(row) > 0 }, condition: amount + " > 0"},
			part{kind: "negative", selects: func(row schema.Row) bool { return main.of(row) < 0 }, condition: amount + " < 0"})
	}
	if kind == nil {
		return parts
	}
	parts[0].incidental = ordered && !n.hasBothSigns(main) && !n.isLine()
	values := state{kind}.values(n.seen.latest)
	for _, value := range values {
		parts = append(parts, part{
			kind: value, others: without(values, []string{value}), incidental: !ordered,
			selects:   func(row schema.Row) bool { return kind.of(row) == value },
			condition: invariant.Among(kind.expression(after), []string{value}),
		})
	}
	return parts
}

func (n *Node) hasBothSigns(m *measure) bool {
	below := slices.ContainsFunc(n.seen.latest, func(row schema.Row) bool { return m.of(row) < 0 })
	return below && slices.ContainsFunc(n.seen.latest, func(row schema.Row) bool { return m.of(row) > 0 })
}

// kind returns the column that sorts rows into kinds, or nil. ordered is set if the kinds depend on each other, as a refund does on a
// charge. Then the rows show that it matters, and otherwise only its name does.
func (n *Node) kind() (best *axis, ordered bool) {
	most := 0
	for _, a := range n.axes {
		values := distinct(n.seen.latest, a.column)
		isTaken := a.isMark || n.state.has(a.column) || slices.Contains(n.numbers, a.column)
		sorts := len(values) > 1 && len(values) <= maxKinds && !slices.ContainsFunc(values, isNoName)
		if isTaken || !sorts || len(n.seen.changesOf(a.column)) > 0 {
			continue
		}
		score := 0
		if kindWords.ends(stemOf(a.column)) {
			score++
		}
		hasRefunds := slices.ContainsFunc(state{a}.values(n.seen.latest), refundWords.in)
		mayOrder := score > 0 || !n.isLine()
		if mayOrder && (hasRefunds || n.goTogether(a.column)) {
			score += 2
		}
		if score > most {
			best = a
			most = score
		}
	}
	return best, most >= 2
}

// goTogether reports whether each parent that has a row with one value of a column also has a row with a certain other value.
func (n *Node) goTogether(column string) bool {
	parents := map[[2]string]int{}
	for _, rows := range n.siblings() {
		values := distinct(rows, column)
		for _, a := range values {
			for _, b := range values {
				parents[[2]string{a, b}]++
			}
		}
	}
	for pair, both := range parents {
		if pair[0] != pair[1] && both >= few && 20*both >= 19*parents[[2]string{pair[0], pair[0]}] {
			return true
		}
	}
	return false
}

// tallies returns those that are worth trying for the instances of a node, the plainest first.
func (p *Plan) tallies(owner *Node) (all []*tally) {
	for _, n := range p.Nodes {
		if n.passage || len(n.Table.Key) == 0 || !n.isBelow(owner) {
			continue
		}
		parts := n.parts()
		for _, g := range n.groups() {
			for _, part := range parts {
				if part.kind != "" && g.rank != invariant.Major {
					continue
				}
				base := strings.Join(without([]string{g.label, cmp.Or(plain(part.kind), part.kind), n.Name}, []string{""}), "_")
				name := unique(base, "_", func(name string) bool {
					isOfTable := slices.ContainsFunc(p.Nodes, func(o *Node) bool { return o != n && o.Name == name })
					return isOfTable || slices.ContainsFunc(all, func(t *tally) bool { return t.name == name })
				})
				all = append(all, &tally{owner: owner, of: n, name: name, group: g, part: part})
			}
		}
	}
	return all
}

// versionColumn finds a child whose rows are copied for each version of their parent. Only the copies of the present version count.
func (n *Node) versionColumn() string {
	const column = "version"
	if n.HasInstances() || n.Table.Column(column) == nil || n.Parent.Table.Column(column) == nil {
		return ""
	}
	children := n.siblings()
	revised, copied := 0, 0
	for _, parent := range n.Parent.seen.latest {
		byVersion := groupedBy(children[valuesOf(parent, n.targets)], []string{column})
		if len(byVersion) == 0 || numberIn(parent, column) <= 1 {
			continue
		}
		revised++
		if len(byVersion) > 1 && byVersion[parent[column]] != nil {
			copied++
		}
	}
	if copied == 0 || 10*copied < 9*revised {
		return ""
	}
	return column
}

// sharedColumns returns the columns, such as a currency, in which each row of a child had the value of its parent.
func (n *Node) sharedColumns() (columns []string) {
	if n.uncounted != "" {
		return nil
	}
	parents := groupedBy(n.Parent.seen.latest, n.targets)
	for _, column := range n.Table.Columns {
		c := column.Name
		isCurrency := vocabulary{"currency"}.in(c) && !slices.Contains(n.columns, c) // it may be a key of a table of currencies
		varies := state(n.axes).has(c) && len(distinct(n.seen.latest, c)) > 1
		mayMatter := column.Kind == schema.Text && (isCurrency || varies)
		if !mayMatter || len(n.seen.changesOf(c))+len(n.Parent.seen.changesOf(c)) > 0 {
			continue
		}
		known := where(n.seen.latest, func(row schema.Row) bool { return parents[n.leads(row)] != nil })
		differs := func(row schema.Row) bool { return row[c] == "" || parents[n.leads(row)][0][c] != row[c] }
		if len(known) >= 2*few && !slices.ContainsFunc(known, differs) {
			columns = append(columns, c)
		}
	}
	return columns
}

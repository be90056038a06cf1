package guess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// maxHops is how far a child may be from the first table, without link tables. maxNodes bounds the tables.
const maxHops, maxNodes = 3, 24

var (
	// A key with one of pointerWords names a row that is of interest, and not one to which its own row belongs.
	pointerWords = vocabularyOf("last latest first current active default previous next original")
	// In a young database, each customer has one order, so the rows cannot show that such a table has a life of its own.
	lastingWords = vocabularyOf("user customer account")
	moneyWords   = vocabularyOf("payment refund charge capture transaction payout repayment deposit")
	// bookkeepingWords name the columns that any table may have.
	bookkeepingWords = vocabularyOf("id created updated modified inserted last position sort version")
)

func (p *Plan) nodeOf(t *schema.Table) *Node {
	if i := slices.IndexFunc(p.Nodes, func(n *Node) bool { return n.Table == t }); i >= 0 {
		return p.Nodes[i]
	}
	return nil
}

// describe finds the columns that may mean something. A second call takes no sample.
func (p *Plan) describe(n *Node) {
	n.deleted = ""
	for _, c := range n.Table.Columns {
		if vocabularyOf("deleted discarded removed").has(markName(bareName(c))) && (isTime(c) || c.Kind == schema.Bool) {
			n.deleted = c.Name
		}
	}
	if column := p.chosen[flagTime][n.Table]; column != None {
		n.Time = column
	}
	n.numbers = p.numbersOf(n)
	if len(n.Table.Key) > 0 {
		n.axes = p.axesOf(n)
	}
}

func isTime(c schema.Column) bool { return c.Kind == schema.Time || c.Kind == schema.LocalTime }

// isPromising reports whether the description of a table suggests an amount or a state.
func isPromising(t *schema.Table) bool {
	return slices.ContainsFunc(t.Columns, func(c schema.Column) bool { return isPromisingColumn(t, c) })
}

func isPromisingColumn(t *schema.Table, c schema.Column) bool {
	return isAmount(c) || statusScore(t, c) > 0 || isMilestone(c)
}

func (p *Plan) add(n *Node) {
	base := cmp.Or(plain(n.Table.Name), "row")
	n.Name = unique(base, "", func(name string) bool {
		return slices.ContainsFunc(p.Nodes, func(o *Node) bool { return o.Name == name })
	})
	p.Nodes = append(p.Nodes, n)
	if n.Parent == nil || slices.ContainsFunc(n.axes, func(a *axis) bool { return a.score > 0 }) {
		p.findHistories(n)
	}
}

// unique appends a separator and a number to a name that is taken.
func unique(base, separator string, isTaken func(string) bool) string {
	name := base
	for i := 2; isTaken(name); i++ {
		name = fmt.Sprint(base, separator, i)
	}
	return name
}

func (n *Node) hops() (hops int) {
	for ; n.Parent != nil; n = n.Parent {
		if !n.passage {
			hops++
		}
	}
	return hops
}

// grow adds the children of each node, the nearest first. Tables without rows get the room that is left, since rows may yet come.
func (p *Plan) grow() {
	var empty []*Node
	for i := 0; i < len(p.Nodes) || len(empty) > 0; {
		if i == len(p.Nodes) {
			p.consider(empty[0])
			empty = empty[1:]
			continue
		}
		for _, n := range p.childrenToTry(p.Nodes[i]) {
			if len(n.rows) == 0 {
				empty = append(empty, n)
			} else {
				p.consider(n)
			}
		}
		i++
	}
	p.deepen()
	p.prune()
	p.nameUnlinked()
}

// childrenToTry returns the tables that lead to a node, and for the first node also those to which it leads, as by orders.payment_id.
func (p *Plan) childrenToTry(parent *Node) (found []*Node) {
	if parent.passage {
		return nil
	}
	for _, t := range p.tables {
		if p.nodeOf(t) != nil {
			continue
		}
		links := p.links(t, parent)
		sent := where(links, func(l link) bool { return l.unsent(t, parent.Table) == "" })
		n := p.follow(t, parent, sent)
		if n == nil {
			n = p.follow(t, parent, where(links, func(l link) bool { return l.unsent(t, parent.Table) != "" }))
		}
		if n != nil {
			found = append(found, n)
		}
	}
	for _, k := range p.keys[parent.Table] {
		if parent.Parent != nil {
			break
		}
		if n := p.reach(parent, k); n != nil {
			found = append(found, n)
		}
	}
	return found
}

// reach returns the table to which a key of a node leads, if each of its rows belongs to one row of the node.
func (p *Plan) reach(from *Node, k reference) *Node {
	_, forced := p.chosen[flagChild][k.to]
	if p.nodeOf(k.to) != nil {
		return nil
	}
	if why := p.aside(k.to); why != "" && !forced {
		p.leaveOut(k.to, why)
		return nil
	}
	if !lastingWords.ends(k.to.Name) {
		p.open(k.to)
	}
	if !forced && !isPromising(k.to) {
		return nil
	}
	referring := where(from.rows, func(row schema.Row) bool { return k.leads(row) != "" })
	shared := 10*len(groupedBy(referring, k.columns)) < 9*len(referring)
	unshown := len(referring) < few && !from.passage && !moneyWords.ends(k.to.Name)
	mayServeSeveral := shared || unshown || lastingWords.ends(k.to.Name)
	if !forced && mayServeSeveral {
		p.leaveOut(k.to, "its rows may serve several rows of "+from.Table.Name)
		return nil
	}
	return p.follow(k.to, from, []link{{columns: k.targets, targets: k.columns, vague: k.vague}})
}

// consider adds a table, or notes why not.
func (p *Plan) consider(n *Node) {
	if p.nodeOf(n.Table) != nil {
		return
	}
	p.describe(n)
	_, forced := p.chosen[flagChild][n.Table]
	why := p.obstacle(n.Table)
	if why == "" && !forced {
		why = cmp.Or(p.aside(n.Table), p.objection(n))
	}
	if column := n.unsent(n.Table, n.Parent.Table); why == "" && column != "" {
		why = "its link needs the generated column " + column + ", which PostgreSQL does not send"
		p.unreachable[n.Table] = why
	}
	if why != "" {
		p.leaveOut(n.Table, why)
		return
	}
	others := where(p.keys[n.Table], func(k reference) bool { return k.to != n.Parent.Table })
	if len(others) == 1 && !isPromising(n.Table) && len(n.numbers) == 0 {
		n.passage = true
		if behind := p.reach(n, others[0]); behind != nil {
			p.add(n)
			p.consider(behind)
			return
		}
		n.passage = false
	}
	mayCount := n.Parent.Parent == nil && len(n.rows) > 0 && len(n.Table.Key) == 1
	mayCount = mayCount && n.isWorthCounting()
	hasValues := isPromising(n.Table) || len(n.rows) > 0 && len(n.numbers) > 0
	if !forced && !mayCount && !hasValues {
		p.leaveOut(n.Table, bare)
		return
	}
	p.add(n)
}

// bare is a reason for leaving out a table that several stages give.
const bare = "it has no state and no amount"

// noRows is the reason for leaving out a child whose link was never used.
func (n *Node) noRows() string {
	return fmt.Sprintf("no row was seen whose %s leads to the workflow through %s", strings.Join(n.columns, ", "), n.Parent.Table.Name)
}

// obstacle says why a table cannot be in the mapping.
func (p *Plan) obstacle(t *schema.Table) string {
	switch _, refused := p.chosen[flagWithout][t]; {
	case refused:
		return "as " + flagWithout + " says"
	case slices.ContainsFunc(p.Nodes, func(n *Node) bool { return n.Table.Name == t.Name }):
		return "a table of another schema has its name"
	case strings.ContainsAny(t.Name+t.Schema, `."(),`):
		return "a mapping cannot write its name"
	}
	return ""
}

// objection says why a table should not be in the mapping.
func (p *Plan) objection(n *Node) string {
	parent := n.Parent.Table
	// A log in which most entries have an amount is a ledger, unless they are copies of its parent's rows.
	isFilled := func(c schema.Column) bool {
		return isAmount(c) && 2*len(where(n.rows, n.markOf(c.Name).isSet)) >= len(n.rows)
	}
	isLedger := slices.ContainsFunc(n.Table.Columns, isFilled) && (len(n.numbers) == 1 || len(without(n.numbers, n.Parent.numbers)) > 0)
	isSeldomUsed := len(n.Parent.rows) == 0 && len(p.Nodes[0].rows) >= many && n.Parent.partial == ""
	switch {
	case slices.ContainsFunc(besides(strings.Join(n.columns, " "), words(parent.Name)), pointerWords.has):
		return "it refers to " + parent.Name + ", and does not belong to it"
	case isLog(n.Table, parent) && !isLedger:
		return "it is a log"
	case isSeldomUsed:
		return n.noRows()
	case n.hops() > maxHops:
		return fmt.Sprintf("it is more than %d tables away", maxHops)
	case len(p.Nodes) >= maxNodes:
		return fmt.Sprintf("the workflow has %d tables already", maxNodes)
	}
	return ""
}

// deepen moves a refund that names both its order and its payment to the payment, which bounds it more closely.
func (p *Plan) deepen() {
	for _, n := range p.Nodes[1:] {
		for _, k := range p.keys[n.Table] {
			if other := p.nodeOf(k.to); other != nil && p.chosen[flagChild][n.Table] == "" && n.prefers(other, k.link) {
				n.Parent = other
				n.link = k.link
			}
		}
	}
	slices.SortStableFunc(p.Nodes, func(a, b *Node) int { return strings.Count(a.path(), "/") - strings.Count(b.path(), "/") })
}

// prefers reports whether a link leads from all rows of a node to a better parent.
func (n *Node) prefers(other *Node, l link) bool {
	hasStatus := func(n *Node) bool { return slices.ContainsFunc(n.axes, (*axis).isLikely) }
	isCloser := other.isBelow(n.Parent) || other.Parent == n.Parent.Parent && !hasStatus(n.Parent)
	isCircle := other == n || other.isBelow(n)
	isOptional := len(n.rows) < many && !n.Table.Column(l.columns[len(l.columns)-1]).NotNull
	if n.passage || isCircle || isOptional {
		return false
	}
	if l.unsent(n.Table, other.Table) != "" {
		return false
	}
	parents := groupedBy(other.rows, l.targets)
	return isCloser && hasStatus(other) && !slices.ContainsFunc(n.rows, func(row schema.Row) bool { return parents[l.leads(row)] == nil })
}

// path has the names of the nodes below the first that lead to a node, each with a slash after it.
func (n *Node) path() string {
	if n.Parent == nil {
		return ""
	}
	return n.Parent.path() + n.Name + "/"
}

// nameUnlinked notes the tables that a name ties to the workflow although no row does, and those with amounts that its children name.
func (p *Plan) nameUnlinked() {
	for _, t := range p.tables {
		for _, c := range t.Columns {
			k, refers := p.referenceBy(t, c.Name)
			namedAfter := keyWords.ends(c.Name) && stemOf(c.Name) == lastWord(p.Nodes[0].Table.Name)
			mayNameAny := tagOf(t, c.Name) != "" && isPromising(t) || moneyWords.ends(t.Name) && keyWords.ends(c.Name) && stemOf(c.Name) != ""
			switch {
			case refers && p.nodeOf(k.to) != nil, !refers && (namedAfter || mayNameAny):
				p.leaveOut(t, fmt.Sprintf("its column %s leads to no row of the sample; %s", c.Name, p.howToLink(t)))
			case refers && p.nodeOf(t) != nil && slices.ContainsFunc(k.to.Columns, isAmount):
				p.leaveOut(k.to, t.Name+" refers to it, and it does not refer back")
			}
		}
	}
}

func (p *Plan) leaveOut(t *schema.Table, why string) {
	if p.nodeOf(t) == nil && !slices.ContainsFunc(p.LeftOut, func(o LeftOut) bool { return o.Table == t }) {
		p.LeftOut = append(p.LeftOut, LeftOut{t, why})
	}
}

func (p *Plan) drop(n *Node, why string) {
	p.Nodes = without(p.Nodes, []*Node{n})
	p.leaveOut(n.Table, why)
}

func (n *Node) isJournal() bool {
	return n.Parent != nil && n.Parent.journal != nil && n.Parent.journal.node == n
}

// prune drops the passages that lead nowhere.
func (p *Plan) prune() {
	for _, n := range slices.Backward(p.Nodes) {
		if n.passage && !n.isJournal() && len(p.children(n)) == 0 {
			p.drop(n, bare)
		}
	}
	p.LeftOut = where(p.LeftOut, func(o LeftOut) bool { return p.nodeOf(o.Table) == nil })
}

// dropUnseen drops the tables of which no row belongs to the workflow. Nothing is known of them, so they give no rule.
func (p *Plan) dropUnseen() {
	for _, n := range p.Nodes[1:] {
		linked := slices.ContainsFunc(n.seen.versions, func(row schema.Row) bool { return n.leads(row) != "" })
		if !slices.Contains(p.Nodes, n.Parent) || !linked && !n.isJournal() {
			p.drop(n, cmp.Or(n.partial, n.noRows()))
		}
	}
	p.prune()
}

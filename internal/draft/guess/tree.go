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
	lastingWords = vocabularyOf("user customer account tenant organization organisation company workspace")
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
	hasStatus := slices.ContainsFunc(n.axes, func(a *axis) bool { return a.score > 0 })
	if n.Parent == nil || hasStatus && !n.passage {
		p.findHistories(n)
	}
	for _, h := range n.histories {
		p.tried[h.Table] = cmp.Or(p.tried[h.Table], h.node)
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
		if !n.passage || n.isBridge {
			hops++
		}
	}
	return hops
}

// grow adds the tables below a node and below all later nodes, the nearest first. Then it looks behind the plain tables. Tables without
// rows get the room that is left, since rows may yet come.
func (p *Plan) grow(from *Node) {
	var bridges, empty []*Node
	consider := func(n *Node) {
		if mayBridge := p.consider(n); mayBridge {
			bridges = append(bridges, n)
		}
	}
	for i := slices.Index(p.Nodes, from); ; {
		switch {
		case i < len(p.Nodes):
			for _, n := range p.childrenToTry(p.Nodes[i]) {
				if len(n.rows) == 0 {
					empty = append(empty, n)
				} else {
					consider(n)
				}
			}
			i++
		case len(bridges) > 0:
			p.addBridge(bridges[0])
			bridges = bridges[1:]
		case len(empty) > 0:
			consider(empty[0])
			empty = empty[1:]
		default:
			p.prune()
			return
		}
	}
}

// addBridge adds a table for the sake of those behind it.
func (p *Plan) addBridge(n *Node) {
	if p.nodeOf(n.Table) == nil && p.obstacle(n.Table) == "" {
		n.passage = true
		n.isBridge = true
		p.add(n)
	}
}

// childrenToTry returns the tables that lead to a node, and those to which it leads, as by orders.payment_id.
func (p *Plan) childrenToTry(parent *Node) (found []*Node) {
	if parent.isJournal() || parent.isShared() {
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
		if parent.Parent != nil && !p.isExclusive(parent.Table, k) {
			continue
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
	if !lastingWords.names(k.to) {
		p.open(k.to)
	}
	if forced || p.isExclusive(from.Table, k) {
		return p.follow(k.to, from, []link{k.reversed()})
	}
	if !isPromising(k.to) {
		return nil
	}
	referring := where(from.rows, func(row schema.Row) bool { return k.leads(row) != "" })
	unshown := len(referring) < few && !from.passage && !moneyWords.ends(k.to.Name)
	if repeats(from.rows, k.columns) || unshown || lastingWords.names(k.to) {
		p.leaveOut(k.to, servesSeveral(from))
		return nil
	}
	return p.follow(k.to, from, []link{k.reversed()})
}

// consider adds a table, or notes why not. It reports whether the table is left out, and may yet lead to others.
func (p *Plan) consider(n *Node) (mayBridge bool) {
	if p.nodeOf(n.Table) != nil {
		return false
	}
	p.describe(n)
	p.tried[n.Table] = cmp.Or(p.tried[n.Table], n)
	n.asked = p.isForced(n)
	why := p.obstacle(n.Table)
	if why == "" && !n.asked {
		why = cmp.Or(p.aside(n.Table), p.objection(n))
	}
	if why == "" && n.whyUnsent() != "" {
		why = n.whyUnsent()
		p.unreachable[n.Table] = why
	}
	if why == "" {
		if behind := p.behindLinkTable(n); behind != nil {
			n.passage = !n.asked
			p.add(n)
			p.consider(behind)
			return false
		}
		if n.asked || n.hasSubstance() {
			p.add(n)
			return false
		}
		why = bare
	}
	p.leaveOut(n.Table, why)
	isPlain := why == bare || why == onlyLog
	return isPlain && n.hops() < maxHops && n.whyUnsent() == ""
}

// behindLinkTable returns the other side of a link table, or nil.
func (p *Plan) behindLinkTable(n *Node) *Node {
	others := where(p.keys[n.Table], func(k reference) bool { return k.to != n.Parent.Table })
	onlyLinks := len(others) == 1 && !isPromising(n.Table) && len(n.numbers) == 0
	if !onlyLinks || n.upward || n.Parent.isBridge {
		return nil
	}
	n.passage = true
	behind := p.reach(n, others[0])
	n.passage = false
	if behind == nil || !isPromising(behind.Table) && !p.isForced(behind) {
		return nil
	}
	return behind
}

// hasSubstance reports whether the values or the number of a child's rows may give a rule.
func (n *Node) hasSubstance() bool {
	if isPromising(n.Table) || len(n.rows) > 0 && len(n.numbers) > 0 {
		return true
	}
	isDirect := n.Parent.Parent == nil && !n.upward
	mayCount := isDirect && len(n.rows) > 0 && len(n.Table.Key) == 1
	return mayCount && n.isWorthCounting()
}

// whyUnsent says why a mapping cannot follow the link of a child, or returns "".
func (n *Node) whyUnsent() string {
	if column := n.unsent(n.Table, n.Parent.Table); column != "" {
		return "its link needs the generated column " + column + ", which PostgreSQL does not send"
	}
	return ""
}

// The reasons for leaving out a plain table.
const bare, onlyLog = "it has no state and no amount", "it is a log"

// noRows is the reason for leaving out a child whose link was never used.
func (n *Node) noRows() string {
	return fmt.Sprintf("no row was seen whose %s leads to the workflow through %s", strings.Join(n.columns, ", "), n.Parent.Table.Name)
}

const nameTaken = "a table of another schema has its name"

// obstacle says why a table cannot be in the mapping.
func (p *Plan) obstacle(t *schema.Table) string {
	switch _, refused := p.chosen[flagWithout][t]; {
	case refused:
		return "as " + flagWithout + " says"
	case slices.ContainsFunc(p.Nodes, func(n *Node) bool { return n.Table.Name == t.Name }):
		return nameTaken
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
	isOfLog := n.Parent.isBridge && isLog(parent, n.Parent.Parent.Table)
	lacksRows := len(n.Parent.rows) == 0 || n.Parent.passage && len(n.rows) == 0 && n.partial == ""
	isSeldomUsed := lacksRows && len(p.Nodes[0].rows) >= many && n.Parent.partial == ""
	// Bills have ledgers as invoices do, but not the same ones.
	isOtherOwner := n.Parent.isBridge && n.Parent.upward && isUnique(n.Table, n.columns)
	switch {
	case n.onlyPoints():
		return "it refers to " + parent.Name + ", and does not belong to it"
	case isLog(n.Table, parent) && !isLedger, isOfLog && !isLedger:
		return onlyLog
	case isSeldomUsed, isOtherOwner && len(n.rows) == 0:
		return n.noRows()
	case n.hops() > maxHops:
		return fmt.Sprintf("it is more than %d tables away", maxHops)
	case len(where(p.Nodes, p.isNeeded)) >= maxNodes:
		return fmt.Sprintf("the workflow has %d tables already", maxNodes)
	}
	return ""
}

// onlyPoints reports whether a child names its parent as users.last_order_id does.
func (n *Node) onlyPoints() bool {
	return slices.ContainsFunc(besides(strings.Join(n.columns, " "), words(n.Parent.Table.Name)), pointerWords.has)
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
	p.prune()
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
	if l.unsent(n.Table, other.Table) != "" || other.passage || other.isShared() {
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

// isNeeded is false for a passage that leads nowhere.
func (p *Plan) isNeeded(n *Node) bool {
	return !n.passage || n.isJournal() || slices.ContainsFunc(p.children(n), p.isNeeded)
}

// prune drops the passages that lead nowhere.
func (p *Plan) prune() {
	for _, n := range slices.Backward(p.Nodes) {
		if !p.isNeeded(n) {
			p.drop(n, bare)
		}
	}
	p.LeftOut = where(p.LeftOut, func(o LeftOut) bool { return p.nodeOf(o.Table) == nil })
}

// dropUnseen drops the tables of which no row belongs to the workflow, unless an option needs them. Nothing is known of them, so they
// give no rule.
func (p *Plan) dropUnseen() {
	for _, n := range p.Nodes[1:] {
		needsIt := func(o *Node) bool { return o.asked && (o == n || o.isBelow(n)) }
		switch {
		case n.isSeen(), n.isJournal():
		case slices.ContainsFunc(p.Nodes, needsIt):
			n.axes = nil
		default:
			p.drop(n, cmp.Or(n.partial, n.noRows()))
		}
	}
	p.prune()
}

// isSeen reports whether the watch has a row for each link from a node to the first.
func (n *Node) isSeen() bool {
	isLinked := func(row schema.Row) bool { return n.leads(row) != "" }
	return n.Parent == nil || slices.ContainsFunc(n.seen.versions, isLinked) && n.Parent.isSeen()
}

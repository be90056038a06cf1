package guess

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The action that brings the columns of an instance's own row, and the one that ends each transaction.
const rowAction, commitAction = "row", "commit"

var (
	// A column or a kind of rows with one of paidWords has money that was taken, and with one of reservedWords money that was only promised.
	paidWords     = vocabularyOf("paid payment debit debited capture captured charge charged sale purchase")
	reservedWords = vocabularyOf("authorise authorised authorisation authorize authorized authorization allocated reserved hold")
	chargeWords   = vocabularyOf("shipping postage tax discount")
	shippedWords  = vocabularyOf("shipped delivered fulfilled dispatched")
)

// A datum is a field of the steps with one action.
type datum struct {
	action, name string
	kind         typesv1.DataType
	// The columns of a row give its value, which is an expression of the mapping.
	of      *Node
	columns []string
	value   string
}

// A gauge measures a quantity, and says what the mapping needs for it. A count has no data, and an instance's own column no tally.
type gauge struct {
	invariant.Quantity
	read  func(*family) float64
	data  []*datum
	tally *tally
	// isPayment is set if the names leave no doubt that the amount was paid. Moves is only a guess.
	isPayment bool
}

// measurements has the quantities of a node at each moment. Those of a node without instances are about its single rows.
type measurements struct {
	gauges  []*gauge
	tallies []*tally
	// ids has the instances in the order in which they came.
	ids    []string
	taken  map[string][]measurement
	amount int
	// shipped has the states in which the goods have left, or else those in which the work is done.
	shipped []string
	// ofPayments is set if each instance is a payment.
	ofPayments bool
}

type measurement struct {
	invariant.Moment
	values []float64
	family *family
}

// After maxMoments, no further instance is measured, and none is measured more than maxOfOne times. The judge checks the rest later.
const maxMoments, maxOfOne = 20_000, 200

func (s *measurements) hasRoom(id string) bool {
	count := len(s.taken[id])
	return count < maxOfOne && (count > 0 || s.amount < maxMoments)
}

func (s *measurements) take(id string, f *family, watched bool) {
	if f.state != "" && spec.CheckState("", f.state) != nil { // the mapping skips such a row, so no rule may name its state
		return
	}
	m := measurement{family: f}
	m.Moment = invariant.Moment{State: f.state, Watched: watched, Shipped: slices.Contains(s.shipped, f.state), CalledOff: isCalledOff(f.state)}
	for _, g := range s.gauges {
		m.values = append(m.values, g.read(f))
	}
	if s.taken[id] == nil {
		s.ids = append(s.ids, id)
	}
	s.taken[id] = append(s.taken[id], m)
	s.amount++
}

// invariants returns those of the instances that are not held out, and the gauges of their quantities.
func (s *measurements) invariants(heldOut func(id string) bool) ([]invariant.Answer, []*invariant.Invariant, map[*invariant.Quantity]*gauge) {
	var quantities []*invariant.Quantity
	gauges := map[*invariant.Quantity]*gauge{}
	for _, g := range s.gauges {
		q := new(g.Quantity)
		quantities = append(quantities, q)
		gauges[q] = g
	}
	var moments []invariant.Moment
	for number, id := range s.ids {
		if heldOut(id) {
			continue
		}
		for _, m := range s.taken[id] {
			m.Instance = number + 1
			moments = append(moments, m.Moment)
			for i, q := range quantities {
				q.Values = append(q.Values, m.values[i])
			}
		}
	}
	answers, found := invariant.Find(moments, quantities)
	return s.firm(answers), found, gauges
}

// instanceMeasurements measures the columns of an instance's row, and then the sums and counts of the rows below it.
func (p *Plan) instanceMeasurements(n *Node) *measurements {
	s := &measurements{tallies: p.tallies(n), taken: map[string][]measurement{}, shipped: n.shippedStates()}
	s.gauges = n.amountGauges(rowAction, field("last", rowAction))
	for _, a := range n.flags() {
		s.gauges = append(s.gauges, n.flagGauges(a, rowAction, field("last", rowAction))...)
	}
	var below []*gauge
	for _, t := range s.tallies {
		if t.of.uncounted != "" {
			continue
		}
		for _, m := range t.of.measures {
			if !m.level && (m.main || t.rank == invariant.Major) {
				below = append(below, t.sumGauge(m))
			}
		}
		below = append(below, t.countGauge())
	}
	slices.SortStableFunc(below, func(a, b *gauge) int { return int(a.Rank) - int(b.Rank) })
	s.gauges = append(s.gauges, below...)
	s.ofPayments = moneyWords.in(n.Table.Name) || n.hasPayments()
	s.preferPayments()
	return s
}

// rowMeasurements measures the columns of a row that is no instance. Its rules are checked when it is added to its owner.
func (n *Node) rowMeasurements() *measurements {
	action := (&tally{name: n.Name}).add()
	s := &measurements{gauges: n.amountGauges(action, "data"), taken: map[string][]measurement{}}
	if kind, _ := n.kind(); kind != nil {
		s.gauges = append(s.gauges, n.flagGauges(kind, action, "data")...)
	}
	return s
}

// shippedStates is empty for a child, whose payment is a matter of its owner.
func (n *Node) shippedStates() []string {
	if n.Parent != nil {
		return nil
	}
	states := n.state.values(n.seen.versions)
	if n.journal != nil {
		states = n.state.values(n.journal.node.seen.versions)
	}
	states = where(states, func(state string) bool { return !isCalledOff(state) && !(vocabulary{"not"}).in(state) })
	if shipped := where(states, shippedWords.in); len(shipped) > 0 {
		return shipped
	}
	return where(states, func(state string) bool { return soundsDone(state) || vocabularyOf("complete closed").in(state) })
}

// dataOf returns a field for each column of a measure.
func (n *Node) dataOf(m *measure, action string) (data []*datum) {
	for _, c := range m.columns {
		value := (&measure{columns: []string{c}}).expression(n.Table, after)
		data = append(data, &datum{action: action, name: c, kind: typesv1.DataType_DATA_TYPE_NUMBER, of: n, columns: []string{c}, value: value})
	}
	return data
}

// formula is "of" in the language of rules, for the members of an operand.
func (m *measure) formula(operand string) string {
	var terms []string
	for _, c := range m.columns {
		terms = append(terms, field(operand, c))
	}
	if m.product {
		return strings.Join(terms, " * ")
	}
	return strings.Join(terms, " + ")
}

// total is the sum of a measure over the steps with an action.
func (m *measure) total(action string) string {
	if len(m.columns) == 1 {
		return field(field("sum", action), m.columns[0])
	}
	if !identifier.MatchString(action) {
		action = strconv.Quote(action)
	}
	return fmt.Sprintf("sum(%s, %s)", action, m.formula("data"))
}

// isMoney is false for a number of things, and for a product of two of them.
func (n *Node) isMoney(m *measure) bool {
	if m.product {
		isItsPrice := func(o *measure) bool { return o.String() == m.columns[1] && n.isMoney(o) }
		return m.main || slices.ContainsFunc(n.measures, isItsPrice)
	}
	countsThings := quantityWords.in(m.name()) || vocabularyOf("count attempt").in(m.name())
	return m.isCharge() || m.major && !countsThings
}

// isCharge reports whether a column is added to a price, or taken off it. It may have too few values to look like an amount.
func (m *measure) isCharge() bool {
	// total_with_tax is a total, and tax_total is none.
	name := words(m.name())
	at := slices.IndexFunc(name, chargeWords.has)
	isNamed := at >= 0 && !slices.ContainsFunc(name[:at], amountWords.has)
	return isNamed && !m.product && !m.main
}

// isTaken reports whether the name of a column says that it has money which was paid, or paid back.
func (n *Node) isTaken(m *measure) bool {
	mayHaveIt := n.Parent == nil || moneyWords.in(n.Table.Name)
	isNamed := paidWords.in(m.name()) || refundWords.in(m.name())
	return mayHaveIt && m.major && isNamed
}

// familyOf is the same for a price and its products, which are equal as long as each quantity is 1.
func (n *Node) familyOf(m *measure) string { return n.Name + "." + m.columns[len(m.columns)-1] }

// amountGauges takes the action that brings the amounts of a row, and the operand whose members they are in a rule.
func (n *Node) amountGauges(action, operand string) (gauges []*gauge) {
	for _, m := range n.measures {
		q := invariant.Quantity{
			Name: m.name(), Says: m.String(), Plus: m.formula(operand), Family: n.familyOf(m),
			Main: m.main, Returns: refundWords.in(m.name()) && m.major, Limit: limitWords.in(m.name()), Signed: m.major, Inexact: n.isInexact(m),
			Money: n.isMoney(m), Charge: m.isCharge(), Moves: !m.main && n.isTaken(m),
		}
		q.Sorts = n.HasInstances() && !m.major && len(n.seen.changesOf(m.columns[0])) == 0
		if m.product && !m.main {
			q.Rank = invariant.Minor
		}
		if !n.HasInstances() {
			q.Says = n.Table.Name + "." + q.Says
		}
		g := &gauge{Quantity: q, data: n.dataOf(m, action), read: func(f *family) float64 { return m.of(f.head.values) }}
		g.isPayment = g.mayBePayment() && saysPaid(m)
		gauges = append(gauges, g)
	}
	return gauges
}

// flags returns the columns outside the state that may go together with it: statuses, marks, and what gets filled in.
func (n *Node) flags() []*axis {
	flags := slices.Clone(n.sides)
	for _, c := range n.Table.Columns {
		isTaken := n.state.has(c.Name) || state(flags).has(c.Name) || slices.Contains(n.numbers, c.Name)
		isRoutine := bookkeepingWords.has(markName(bareName(c))) || c.Kind == schema.JSON || c.Generated
		mark := n.markOf(c.Name)
		mayBeUnsent := c.Kind == schema.Text && !n.hasOldRows // an update does not repeat a large value
		isFree := !isTaken && !isRoutine && !mayBeUnsent
		if isFree && (state{mark}).changes(n.seen) >= few {
			flags = append(flags, mark)
		}
	}
	return flags[:min(len(flags), spec.MaxDataFields)]
}

// datumOf returns the field for a status or a mark.
func (n *Node) datumOf(a *axis, action string) *datum {
	d := &datum{action: action, name: a.column, kind: typesv1.DataType_DATA_TYPE_TEXT, of: n, columns: []string{a.column}, value: a.expression(after)}
	if a.isMark {
		d.name = "has_" + a.column
		d.kind = typesv1.DataType_DATA_TYPE_BOOL
		d.value = a.test(after, true)
	}
	return d
}

// flagGauges returns one for a mark, or one for each value of a status.
func (n *Node) flagGauges(a *axis, action, operand string) (gauges []*gauge) {
	d := n.datumOf(a, action)
	add := func(name, value, is, isNot string, holds func(schema.Row) bool) {
		q := invariant.Quantity{
			Kind: invariant.Flag, Name: name, Says: a.column + " is " + value, Denies: a.column + " is not " + value,
			Plus: is, Minus: isNot, Family: n.Name + "." + a.column, Mark: a.isMark, Stamp: isTime(*n.Table.Column(a.column)),
		}
		gauges = append(gauges, &gauge{Quantity: q, data: []*datum{d}, read: func(f *family) float64 {
			if holds(f.head.values) {
				return 1
			}
			return 0
		}})
	}
	if a.isMark {
		add(a.column, "set", field(operand, d.name), "!"+field(operand, d.name), a.isSet)
		return gauges
	}
	values := state{a}.values(n.seen.versions)
	for _, value := range values[:min(len(values), maxUnnamed)] {
		compared := func(operator string) string { return field(operand, d.name) + operator + strconv.Quote(value) }
		add(a.column+"_"+value, value, compared(" == "), compared(" != "), func(row schema.Row) bool { return a.of(row) == value })
	}
	return gauges
}

// gauge returns one that adds up a value of the rows.
func (t *tally) gauge(value func(schema.Row) float64) *gauge {
	scope := t.of
	for n := t.of; n != t.owner; n = n.Parent {
		if n.HasInstances() {
			scope = n
		}
	}
	q := invariant.Quantity{Rank: t.rank, Name: t.name, Path: t.of.path(), Scope: scope.Name, Part: t.kind, Line: t.of.isLine()}
	q.Failed = t.label == failedLabel
	if t.incidental {
		q.Rank = max(q.Rank, invariant.Remote)
	}
	return &gauge{Quantity: q, tally: t, read: func(f *family) (sum float64) {
		if f.head.found && t.of.partial != "" {
			return math.NaN()
		}
		for _, r := range f.below[t.of] {
			if t.counts(r) {
				sum += value(r.values)
			}
		}
		return sum
	}}
}

func (t *tally) counts(r *stored) bool {
	return (t.states == nil || slices.Contains(t.states, r.state)) && t.has(r.values)
}

func (p part) has(row schema.Row) bool { return p.selects == nil || p.selects(row) }

func (t *tally) countGauge() *gauge {
	g := t.gauge(func(schema.Row) float64 { return 1 })
	g.Kind = invariant.Count
	g.Says = t.qualified("rows of " + t.of.Table.Name)
	g.Plus = field("count", t.add())
	g.Minus = field("count", t.remove())
	g.Family = t.of.Name
	g.Main = t.isBase() || t.of.movesMoney() && t.label == ""
	g.Moves = g.Main && t.of.movesMoney()
	g.Sorts = t.kind != "" && !t.movesMoney()
	if t.of.owner() != t.owner && !(t.of.movesMoney() && t.label == "") {
		g.Rank = invariant.Remote
	}
	return g
}

// sumGauge turns the sign of rows that are all negative, so that a bound on refunds is always an upper one.
func (t *tally) sumGauge(m *measure) *gauge {
	n := t.of
	rows := where(n.seen.versions, t.has)
	above := slices.ContainsFunc(rows, func(row schema.Row) bool { return m.of(row) > 0 })
	below := slices.ContainsFunc(rows, func(row schema.Row) bool { return m.of(row) < 0 })
	sign, adds, removes, noun := 1.0, t.add(), t.remove(), "sum"
	if below && !above {
		sign, adds, removes, noun = -1, removes, adds, "negated sum"
	}
	g := t.gauge(func(row schema.Row) float64 { return sign * m.of(row) })
	g.data = n.dataOf(m, t.add())
	g.Says = t.qualified(fmt.Sprintf("the %s of %s.%s", noun, n.Table.Name, m))
	g.Plus = m.total(adds)
	g.Minus = m.total(removes)
	g.Family = n.familyOf(m)
	g.Main = m.main
	g.Money = n.isMoney(m)
	g.Moves = m.main && t.movesMoney() || n.isTaken(m)
	hasRefunds := refundWords.in(t.name) && !refundWords.in(t.label)
	g.Returns = g.Moves && (hasRefunds || refundWords.in(m.name()))
	g.isPayment = g.mayBePayment() && (saysPaid(m) || m.main && t.hasPayments())
	g.Signed = above && below
	g.Inexact = n.isInexact(m)
	if !m.main {
		g.Name += "_" + m.name()
	}
	isPrice := !m.main && n.main() != nil && g.Family == n.familyOf(n.main())
	switch {
	case t.rank == invariant.Unwanted:
		g.Rank = invariant.Remote
	case isPrice || m.product && !m.main:
		g.Rank = max(g.Rank, invariant.Minor)
	}
	return g
}

// movesMoney reports whether the names suggest that each row of a child moves an amount once.
func (n *Node) movesMoney() bool {
	isNamed := moneyWords.ends(n.Table.Name) || paymentWords.names(n.Table)
	hasFate := len(n.state) > 0 && (vocabulary{"amount"}).in(n.Amount())
	isLikely := isNamed || hasFate
	return n.main() != nil && isLikely && !n.listsGoods()
}

// movesMoney tells the kinds of a table apart: an authorisation moves nothing, and a capture does.
func (t *tally) movesMoney() bool {
	isNamed := paidWords.in(t.kind) || refundWords.in(t.kind)
	isOfKind := isNamed && moneyWords.in(t.of.Table.Name)
	return t.of.movesMoney() && !reservedWords.in(t.kind) || isOfKind
}

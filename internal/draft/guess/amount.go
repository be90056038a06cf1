package guess

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// maxColumns and maxProducts bound the measures of a table, so that a step has room for all of them.
const maxColumns, maxProducts = 12, 3

var (
	totalWords    = vocabularyOf("total amount")
	amountWords   = vocabularyOf("total amount subtotal price cost fee cent minor value principal balance")
	quantityWords = vocabularyOf("quantity qty")
	refundWords   = vocabularyOf("refund refunded chargeback")
	limitWords    = vocabularyOf("max maximum limit capacity")
)

// A measure is a number that each row has: a column, or the sum or the product of some.
type measure struct {
	columns []string
	product bool
	// main is set for the chief amount of a table, major for one that is worth guarding, and level for one such as a running balance.
	main, major, level bool
}

// String returns the measure as its option has it.
func (m *measure) String() string {
	if m.product {
		return strings.Join(m.columns, "*")
	}
	return strings.Join(m.columns, "+")
}

// name is that of its field.
func (m *measure) name() string {
	return strings.NewReplacer("*", "_times_", "+", "_plus_", schema.Arrow, "_").Replace(m.String())
}

func parseAmount(text string) *measure {
	m := &measure{product: strings.Contains(text, "*"), main: true, major: true}
	for column := range strings.SplitSeq(strings.ReplaceAll(text, "*", "+"), "+") {
		m.columns = append(m.columns, strings.TrimSpace(column))
	}
	return m
}

func (m *measure) of(row schema.Row) float64 {
	value := numberIn(row, m.columns[0])
	for _, c := range m.columns[1:] {
		if m.product {
			value *= numberIn(row, c)
		} else {
			value += numberIn(row, c)
		}
	}
	return value
}

// expression is "of" in the language of mappings.
func (m *measure) expression(t *schema.Table, row string) string {
	var terms []string
	for _, c := range m.columns {
		term := field(row, c)
		if isMember(c) { // it may be a text
			term = fmt.Sprintf("(%s == null ? 0.0 : double(%[1]s))", term)
		} else if !t.Column(c).NotNull {
			term = fmt.Sprintf("(%s == null ? 0 : %[1]s)", term)
		}
		terms = append(terms, term)
	}
	if m.product {
		return strings.Join(terms, " * ")
	}
	return strings.Join(terms, " + ")
}

// isInexact reports whether an application must round a measure, or adds it in floating point.
func (n *Node) isInexact(m *measure) bool {
	fractions := 0
	for _, c := range m.columns {
		if kind := n.Table.Column(c).Type; kind == "real" || kind == "double precision" {
			return true
		}
		if slices.ContainsFunc(n.seen.latest, func(row schema.Row) bool { return math.Mod(numberIn(row, c), 1) != 0 }) {
			fractions++
		}
	}
	return m.product && fractions > 1
}

// isAmount reports whether the type or the name of a column suggests an amount of money or of goods.
func isAmount(c schema.Column) bool {
	isNamed := (amountWords.in(c.Name) || quantityWords.in(c.Name)) && !keyWords.ends(c.Name)
	return !c.Generated && (c.Kind == schema.Decimal || c.Kind == schema.Integer && isNamed)
}

// numbersOf returns the columns with numbers that name nothing.
func (p *Plan) numbersOf(n *Node) []string {
	t := n.Table
	chosen, isChosen := p.chosen[flagAmount][t]
	if chosen == None {
		return nil
	}
	return columnNames(t, func(c schema.Column) bool {
		if isChosen && slices.Contains(parseAmount(chosen).columns, c.Name) {
			return true
		}
		_, refers := p.referenceBy(t, c.Name)
		isKey := refers || slices.Contains(t.Key, c.Name) || slices.Contains(n.columns, c.Name)
		names := keyWords.ends(c.Name) || kindWords.ends(c.Name) || statusScore(t, c) > 0
		isCount := c.Kind == schema.Integer && !c.Generated && !bookkeepingWords.in(c.Name)
		return !isKey && !names && (isAmount(c) || isCount)
	})
}

// Amount returns the chief amount of a node, or "".
func (n *Node) Amount() string {
	if m := n.main(); m != nil {
		return m.String()
	}
	return ""
}

func (n *Node) main() *measure {
	if len(n.measures) == 0 || !n.measures[0].main {
		return nil
	}
	return n.measures[0]
}

// isLine reports whether the rows of a node come and go as the items of a cart do.
func (n *Node) isLine() bool {
	isNamed := vocabularyOf("line item").ends(n.Table.Name) || slices.ContainsFunc(n.numbers, quantityWords.in)
	return len(n.state) == 0 && isNamed
}

// chooseMeasures puts the chief amount first: that with the plainest name, or else the largest.
func (p *Plan) chooseMeasures(n *Node) {
	columns := without(n.numbers, n.StateColumns())
	sizes := map[string]float64{}
	for _, row := range n.seen.latest {
		for _, c := range columns {
			sizes[c] += math.Abs(numberIn(row, c)) / float64(len(n.seen.latest))
		}
	}
	doubt := func(c string) int {
		switch {
		case sizes[c] == 0:
			return 3
		case len(besides(lastKey(c), totalWords, words(n.Table.Name), vocabularyOf("grand cent minor in"))) == 0:
			return 0
		case isAmount(*n.Table.Column(c)):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(columns, func(a, b string) int { return cmp.Or(doubt(a)-doubt(b), cmp.Compare(sizes[b], sizes[a])) })
	columns = columns[:min(len(columns), maxColumns)]
	for _, c := range columns {
		varies := len(distinct(n.seen.latest, c)) > maxUnnamed
		n.measures = append(n.measures, &measure{columns: []string{c}, major: isAmount(*n.Table.Column(c)) || varies, level: n.isLevel(c, columns)})
	}
	n.addProducts(columns, sizes)

	var main *measure
	if i := slices.IndexFunc(n.measures, func(m *measure) bool { return m.major && !m.level }); i >= 0 {
		main = n.measures[i]
	}
	for _, m := range n.measures {
		isOfPrice := main != nil && m.product && m.columns[1] == main.String()
		if isOfPrice && quantityWords.in(m.columns[0]) && isUnitPrice(m.columns[1]) {
			main = m
		}
	}
	if chosen, ok := p.chosen[flagAmount][n.Table]; ok && chosen != None {
		main = parseAmount(chosen)
	}
	if main != nil {
		main.main = true
		main.major = true
		others := where(n.measures, func(m *measure) bool { return m.String() != main.String() })
		n.measures = append([]*measure{main}, others[:min(len(others), maxColumns+maxProducts-1)]...)
	}
}

func isUnitPrice(column string) bool {
	return vocabularyOf("price unit").in(column) && !(vocabulary{"total"}).in(column)
}

// addProducts adds those of a small factor, such as a quantity or a number of nights, and what may be a price.
func (n *Node) addProducts(columns []string, sizes map[string]float64) {
	const largestFactor = 50
	var products []*measure
	for _, factor := range columns {
		isFactor := quantityWords.in(factor) || !amountWords.in(factor) && sizes[factor] < largestFactor
		for _, price := range columns {
			isPrice := price != factor && !quantityWords.in(price) && sizes[price] > 0
			if isFactor && isPrice && sizes[factor] >= 1 {
				products = append(products, &measure{columns: []string{factor, price}, product: true})
			}
		}
	}
	fit := func(m *measure) (score int) {
		for _, suggests := range []bool{quantityWords.in(m.columns[0]), vocabularyOf("price unit rate").in(m.columns[1]), sizes[m.columns[1]] > sizes[m.columns[0]]} {
			if suggests {
				score++
			}
		}
		return score
	}
	products = where(products, func(m *measure) bool { return fit(m) > 0 })
	slices.SortStableFunc(products, func(a, b *measure) int { return fit(b) - fit(a) })
	n.measures = append(n.measures, products[:min(len(products), maxProducts)]...)
}

// isLevel reports whether a column of a child tells how things stand: from one row of a parent to the next, it moves by another column.
func (n *Node) isLevel(column string, others []string) bool {
	pairs, explained := 0, 0
	for _, rows := range n.siblings() {
		for i := 1; i < len(rows); i++ {
			step := math.Abs(numberIn(rows[i], column) - numberIn(rows[i-1], column))
			explains := func(other string) bool {
				return other != column && math.Abs(math.Abs(numberIn(rows[i], other))-step) < 1e-6
			}
			pairs++
			if step > 0 && slices.ContainsFunc(others, explains) {
				explained++
			}
		}
	}
	return pairs >= few && 5*explained >= 4*pairs
}

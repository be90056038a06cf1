package guess

import (
	"cmp"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// maxCandidates bounds the columns whose pairs are tried.
const maxCandidates = 24

var (
	totalWords  = vocabularyOf("total amount grandtotal")
	amountWords = vocabularyOf("subtotal price sum cost fee cent value principal shipping postage tax")
	// neutralWords do not change what an amount is of.
	neutralWords = vocabularyOf("grand cent minor in unit")
	withTax      = regexp.MustCompile(`gross|(with|incl|including)_(tax|vat)`)
	// Columns with countWords are no money, and those with mirrorWords follow the payments.
	countWords  = vocabularyOf("id count quantity qty rate percent percentage weight number item attempt time second ms byte size page")
	mirrorWords = vocabularyOf("paid payment received captured charged refunded due outstanding remaining balance authorized")
	// An integer whose name ends with one of keyWords names a row or a kind.
	keyWords = vocabularyOf("identifier ident key fk pk uid ref reference code no nr type kind category class group rule list account currency method")
	// A total may exceed its lines by columns with extraWords, and fall short of them by those with rebateWords.
	extraWords  = vocabularyOf("tax vat shipping postage freight delivery fee surcharge tip")
	rebateWords = vocabularyOf("discount rebate promo coupon voucher adjustment")
	refundWords = vocabularyOf("refund chargeback credit reimbursement")
)

// An Amount is the sum or the product of some columns.
type Amount struct {
	Columns []string
	Product bool
	// Plain is set if its name or the sample leaves no doubt that it is the whole amount of its row.
	Plain bool

	// candidates has the columns that may be money, the likeliest first. It is empty if an option has chosen.
	candidates []string
	// voidIn has the states in which it may no longer be what was paid. It is nil if the table has no payments.
	voidIn map[string]bool
}

// Exists reports whether the table has an amount.
func (a Amount) Exists() bool { return len(a.Columns) > 0 }

// String returns the amount as its option has it.
func (a Amount) String() string {
	if a.Product {
		return strings.Join(a.Columns, "*")
	}
	return strings.Join(a.Columns, "+")
}

func parseAmount(text string) Amount {
	a := Amount{Product: strings.Contains(text, "*"), Plain: true}
	for column := range strings.SplitSeq(strings.ReplaceAll(text, "*", "+"), "+") {
		a.Columns = append(a.Columns, strings.TrimSpace(column))
	}
	return a
}

func isNumber(c schema.Column) bool {
	return (c.Kind == schema.Integer || c.Kind == schema.Decimal) && !c.Generated
}

func quantityOf(t *schema.Table) string {
	for _, c := range t.Columns {
		if isNumber(c) && len(besides(c.Name, vocabularyOf("quantity qty ordered"))) == 0 && plain(c.Name) != "ordered" {
			return c.Name
		}
	}
	return ""
}

// mayBeMoney reports whether a column is a number that is neither a key nor a count.
func (p *Plan) mayBeMoney(t *schema.Table, c schema.Column) bool {
	isKey := slices.Contains(t.Key, c.Name) || c.Kind == schema.Integer && keyWords.ends(c.Name) ||
		slices.ContainsFunc(p.keys[t], func(k schema.ForeignKey) bool { return slices.Contains(k.Columns, c.Name) })
	return isNumber(c) && !isKey && !slices.ContainsFunc(besides(c.Name, words(t.Name)), countWords.has)
}

// isNamed reports whether a column has the name of an amount.
func isNamed(name string) bool { return totalWords.in(name) || amountWords.in(name) }

// OtherAmounts returns the columns of a node that look like amounts, and that the mapping does not read.
func (p *Plan) OtherAmounts(n *Node) []string {
	return columnNames(n.Table, func(c schema.Column) bool {
		return p.mayBeMoney(n.Table, c) && (isNamed(c.Name) || rebateWords.in(c.Name)) && !slices.Contains(n.Amount.Columns, c.Name)
	})
}

// amount guesses by names.
func (p *Plan) amount(t *schema.Table, isLine bool) (a Amount) {
	if chosen, ok := p.chosen[flagAmount][t]; ok && chosen == None {
		return a
	} else if ok {
		return parseAmount(chosen)
	}
	own := vocabulary(words(t.Name))
	// doubt is 0 for "total" and for "amount_cents", and grows with each word that narrows it.
	doubt := func(name string) int {
		n := 2 * len(besides(withTax.ReplaceAllString(plain(name), ""), totalWords, neutralWords, own))
		if !totalWords.in(name) && !(vocabulary{"price", "subtotal"}).in(name) {
			n++
		}
		return n
	}
	numbers := columnNames(t, func(c schema.Column) bool {
		return p.mayBeMoney(t, c) && !slices.ContainsFunc(besides(c.Name, own), mirrorWords.has)
	})
	a.candidates = slices.DeleteFunc(slices.Clone(numbers), func(name string) bool { return !isNamed(name) })
	if len(a.candidates) == 0 {
		if quantity := quantityOf(t); isLine && quantity != "" {
			a.Columns = []string{quantity}
		}
		return a
	}
	slices.SortStableFunc(a.candidates, func(x, y string) int {
		return cmp.Or(doubt(x)-doubt(y), len(withTax.FindString(plain(y)))-len(withTax.FindString(plain(x))))
	})
	best := a.candidates[0]
	a.Columns, a.Plain = []string{best}, doubt(best) == 0
	price := slices.IndexFunc(a.candidates, func(name string) bool {
		return (vocabulary{"price", "unit"}).in(name) && !(vocabulary{"total"}).in(name)
	})
	if quantity := quantityOf(t); isLine && quantity != "" && price >= 0 && (doubt(best) > 0 || best == a.candidates[price]) {
		a.Columns, a.Product = []string{quantity, a.candidates[price]}, true
	}
	a.candidates = append(a.candidates, slices.DeleteFunc(numbers, isNamed)...)
	a.candidates = a.candidates[:min(len(a.candidates), maxCandidates)]
	return a
}

// of is only for comparing candidates, so it need not be exact.
func (a Amount) of(row schema.Row) (value float64) {
	for i, c := range a.Columns {
		term, _ := strconv.ParseFloat(row[c], 64) // null counts as 0
		if a.Product && i > 0 {
			value *= term
		} else {
			value += term
		}
	}
	return value
}

// isRefund reports whether the rows of a node give money back.
func (n *Node) isRefund() bool { return refundWords.in(n.Table.Name) }

// isMoney reports whether each row of a node moves an amount once.
func (n *Node) isMoney() bool {
	return n.Parent != nil && n.Role == Event && n.Amount.Exists() && !eventWords.ends(n.Table.Name)
}

// refineAmount takes the column, or the sum of two, that the payments of a row come to most often.
func (p *Plan) refineAmount(n *Node) {
	options := []Amount{n.Amount}
	for _, a := range n.Amount.candidates {
		options = append(options, Amount{Columns: []string{a}})
	}
	for i, a := range n.Amount.candidates {
		for _, b := range n.Amount.candidates[i+1:] {
			options = append(options, Amount{Columns: columnNames(n.Table, func(c schema.Column) bool { return c.Name == a || c.Name == b })})
		}
	}
	best := 0
	for _, child := range p.Nodes {
		if !child.isMoney() || child.isRefund() || child.Owner() != n || n.Role == Line {
			continue
		}
		paid := p.sums(child)
		for _, a := range options {
			matches := 0
			for _, row := range p.sample.Rows[n.Table] {
				if sum := paid[valuesOf(row, n.Table.Key)]; sum != 0 && math.Abs(a.of(row)-sum) < 1e-6 {
					matches++
				}
			}
			if matches > best && 2*matches > len(paid) {
				best, n.Amount.Columns, n.Amount.Plain = matches, a.Columns, true
			}
		}
		p.findVoid(n, paid)
	}
}

// findVoid looks at the rows that were paid and then called off, since some programs set their amounts to 0.
func (p *Plan) findVoid(n *Node, paid map[string]float64) {
	if n.Amount.voidIn == nil {
		n.Amount.voidIn = map[string]bool{}
	}
	for _, row := range p.sample.Rows[n.Table] {
		if state, sum := n.Status.stateOf(row[n.Status.Column]), paid[valuesOf(row, n.Table.Key)]; sum != 0 && means(state, undoneWords) {
			n.Amount.voidIn[state] = n.Amount.voidIn[state] || n.Amount.of(row) < sum-1e-6
		}
	}
	n.AddStates(slices.Collect(maps.Keys(p.states(n))))
}

// AddStates takes states that the sample may have lacked.
func (n *Node) AddStates(states []string) {
	for _, state := range states {
		if _, known := n.Amount.voidIn[state]; !known && n.Amount.voidIn != nil && means(state, undoneWords) {
			n.Amount.voidIn[state] = true
		}
	}
}

// sums adds the amounts of the rows that count, by the keys of their owners.
func (p *Plan) sums(child *Node) map[string]float64 {
	sums := map[string]float64{}
	for _, row := range p.sample.Rows[child.Table] {
		if child.Status == nil || slices.Contains(child.Counts, child.Status.stateOf(row[child.Status.Column])) {
			sums[valuesOf(row, child.Columns)] += child.Amount.of(row)
		}
	}
	for n := child; ; n = n.Parent {
		onward := n.Parent.Columns
		if n.Parent.Status != nil {
			onward = n.Parent.Table.Key
		}
		above := map[string]float64{}
		for _, row := range p.sample.Rows[n.Parent.Table] {
			if sum, ok := sums[valuesOf(row, n.Targets)]; ok {
				above[valuesOf(row, onward)] += sum
			}
		}
		if sums = above; n.Parent.Status != nil {
			return sums
		}
	}
}

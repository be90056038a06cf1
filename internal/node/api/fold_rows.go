package api

import (
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	"github.com/spexio/spex/internal/verdict/rules"
)

// maxListed is the largest number of changed rows of one selection that a fold describes. It only counts the others.
const maxListed = 4

// rowSelection tracks the child rows of an instance that count under one name, such as the captured payments of an order. The steps
// add_NAME and remove_NAME bring and take away a row, and an update is a removal followed by an addition.
type rowSelection struct {
	name string
	// amounts returns what a row adds to the sums that rules read.
	amounts func(rules.Data) []rules.Amount
	// rows counts the present rows by their data. known is false if there may be others.
	rows  map[rules.Data]int
	known bool
	// sums has a total over the present rows for each result of amounts, in the same order.
	sums []amountSum
	// changes has the changes of rows in the present transaction.
	changes []*rowChange
	// pendingUpdate is the change that the last step, a removal, has made, or nil. If an addition follows, the two are one update.
	pendingUpdate *rowChange
}

// rowChange is what a transaction does to one child row. before is nil for a row that begins to count, and after is nil for a row that
// ceases to count.
type rowChange struct{ before, after *rules.Data }

// amountSum is the total of one amount, such as a price, over the present rows of a selection.
type amountSum struct {
	name  string
	total big.Rat
	// digits is the largest number of digits that an amount had after its decimal point. invalidRows counts the rows without a valid
	// amount.
	digits, invalidRows int
}

func (f *transactionFolder) selection(name string) *rowSelection {
	if f.selections[name] == nil {
		add, remove := rowsteps.Actions(name)
		s := &rowSelection{name: name, rows: map[rules.Data]int{}, known: f.hasAllSteps(add) && f.hasAllSteps(remove)}
		s.amounts = func(row rules.Data) []rules.Amount { return f.rules.Amounts(add, row) }
		for _, a := range s.amounts("") {
			s.sums = append(s.sums, amountSum{name: a.Name})
		}
		f.selections[name] = s
	}
	return f.selections[name]
}

// record applies a step that adds or removes a row to the sums, and to the changes of the present transaction.
func (s *rowSelection) record(kind rowsteps.Kind, row rules.Data) {
	if kind == rowsteps.Add {
		s.count(row, 1)
		if s.pendingUpdate == nil {
			s.changes = append(s.changes, &rowChange{after: &row})
		} else {
			s.pendingUpdate.after = &row
		}
		s.pendingUpdate = nil
		return
	}
	s.count(row, -1)
	if at := slices.IndexFunc(s.changes, func(c *rowChange) bool { return c.after != nil && *c.after == row }); at >= 0 {
		s.pendingUpdate = s.changes[at] // the transaction changes this row again
		s.pendingUpdate.after = nil
		return
	}
	s.pendingUpdate = &rowChange{before: &row}
	s.changes = append(s.changes, s.pendingUpdate)
}

// count adds a row to s.rows and to the sums if times is 1, and subtracts it if times is -1.
func (s *rowSelection) count(row rules.Data, times int) {
	s.rows[row] += times
	s.known = s.known && s.rows[row] >= 0 // the removal of a row that was never added shows that rows are missing
	for i, a := range s.amounts(row) {
		sum := &s.sums[i]
		n, valid := new(big.Rat).SetString(a.Value)
		if !valid {
			sum.invalidRows += times
			continue
		}
		sum.total.Add(&sum.total, n.Mul(n, big.NewRat(int64(times), 1)))
		sum.digits = max(sum.digits, digitsOf(a.Value), digitsOf(row.Map()[a.Name]))
	}
}

func digitsOf(decimal string) int {
	_, fraction, _ := strings.Cut(decimal, ".")
	return len(fraction)
}

// endTransaction returns the changes of the present transaction in words, followed by the sums that are known, and forgets these changes.
func (s *rowSelection) endTransaction() string {
	var parts []string
	for _, c := range s.changes {
		if c.before != nil || c.after != nil {
			parts = append(parts, s.words(c))
		}
	}
	s.changes, s.pendingUpdate = nil, nil
	if len(parts) == 0 {
		parts = []string{"added and removed"}
	}
	if more := len(parts) - maxListed; more > 0 {
		parts = append(parts[:maxListed], wording.Count(more, "more row"))
	}
	for i := range s.sums {
		sum := &s.sums[i]
		switch total := sum.total.FloatString(sum.digits); {
		case !s.known, sum.invalidRows != 0:
		case len(s.sums) == 1:
			parts = append(parts, "sum "+total)
		default:
			parts = append(parts, fmt.Sprintf("sum of %s %s", sum.name, total))
		}
	}
	return s.name + " " + strings.Join(parts, ", ")
}

// words describes the change of one row. An added or removed row with exactly one amount is shown by that amount, as in "+12.50".
func (s *rowSelection) words(c *rowChange) string {
	if c.before != nil && c.after != nil {
		return "changed" + bracketed(differences(*c.before, *c.after))
	}
	row, sign := c.after, "+"
	if row == nil {
		row, sign = c.before, "-"
	}
	amounts := s.amounts(*row)
	if len(amounts) != 1 || amounts[0].Value == "" || strings.HasPrefix(amounts[0].Value, "-") {
		return sign + "1 row" + bracketed(differences("", *row))
	}
	n, _ := new(big.Rat).SetString(amounts[0].Value)
	return sign + n.FloatString(s.sums[0].digits) + bracketed(differences("", *row, amounts[0].Name))
}

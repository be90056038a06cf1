package schema

import (
	"strings"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// Arrow joins a column with JSON and the keys that lead to a value in it, as in data->totals->net. A table may have such a member
// among its Columns. Samples and watches then have its values, as if it were a column.
const Arrow = "->"

// Member splits the name of a member. For another column, keys is empty.
func Member(name string) (column string, keys []string) {
	parts := strings.Split(name, Arrow)
	return parts[0], parts[1:]
}

// Unfold sets the values of the table's members in a row, from its documents. The row may be nil.
func (t *Table) Unfold(row Row) {
	for _, c := range t.Columns {
		column, keys := Member(c.Name)
		if len(keys) == 0 || row[column] == "" {
			continue
		}
		delete(row, c.Name)
		document, err := jsonrecords.Parse(row[column])
		if err != nil {
			continue // it is no object, so it has no members
		}
		if value := document.Resolved().Get(jsonrecords.PathOf(keys...)); value.Kind() > jsonrecords.Null {
			row[c.Name] = value.Text()
		}
	}
}

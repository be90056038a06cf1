package guess

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// few rows show that an application does a thing as a rule, and many that it does not do the opposite.
const few, many = 5, 30

// seen is what a watch has shown of one table.
type seen struct {
	// versions has each row as it was found, and after each change. latest has the last version of each.
	versions, latest []schema.Row
	// existing has the rows of the sample.
	existing, inserts []schema.Row
	// updates has those whose old rows are known.
	updates []schema.Change
	// changes has the inserts and the updates in their order.
	changes []schema.Change
	// deleted has the keys of the rows that are gone at the end.
	deleted map[string]bool
	// lackedOldRow is set if an update came with only the key of its old row.
	lackedOldRow bool
}

func seenOf(t *schema.Table, w schema.Watch) (s seen) {
	s.existing = w.Rows[t]
	s.deleted = map[string]bool{}
	places := map[string]int{}
	note := func(row schema.Row) {
		key := identity(t, row)
		delete(s.deleted, key)
		if _, known := places[key]; !known {
			places[key] = len(s.latest)
			s.latest = append(s.latest, nil)
		}
		s.latest[places[key]] = row
		s.versions = append(s.versions, row)
	}
	for _, row := range w.Rows[t] {
		note(row)
	}
	for _, commit := range w.Commits {
		for _, c := range commit {
			if c.Table != t {
				continue
			}
			if c.After == nil {
				s.deleted[identity(t, c.Before)] = true
				continue
			}
			switch place, known := places[identity(t, c.After)]; {
			case c.Before == nil:
				s.inserts = append(s.inserts, c.After)
			case len(c.Before) > len(t.PrimaryKey()):
				s.updates = append(s.updates, c)
			case known:
				s.lackedOldRow = true
				c.Before = s.latest[place]
				s.updates = append(s.updates, c)
			default:
				s.lackedOldRow = true
				note(c.After)
				continue
			}
			s.changes = append(s.changes, c)
			note(c.After)
		}
	}
	return s
}

// changesOf returns the updates that changed a column.
func (s seen) changesOf(column string) []schema.Change {
	return where(s.updates, func(u schema.Change) bool { return u.Before[column] != u.After[column] })
}

// identity tells the rows of a table apart.
func identity(t *schema.Table, row schema.Row) string {
	if len(t.Key) == 0 {
		return fmt.Sprint(row)
	}
	return valuesOf(row, t.Key)
}

// valuesOf joins the values of some columns of a row, as the id of an instance does. It returns "" if one is null.
func valuesOf(row schema.Row, columns []string) string {
	var values []string
	for _, c := range columns {
		if row[c] == "" {
			return ""
		}
		values = append(values, row[c])
	}
	return strings.Join(values, ":")
}

// groupedBy leaves out the rows in which one of the columns is null.
func groupedBy(rows []schema.Row, columns []string) map[string][]schema.Row {
	groups := map[string][]schema.Row{}
	for _, row := range rows {
		if key := valuesOf(row, columns); key != "" {
			groups[key] = append(groups[key], row)
		}
	}
	return groups
}

// siblings returns the rows of a child by their parents.
func (n *Node) siblings() map[string][]schema.Row {
	return groupedBy(where(n.seen.latest, func(row schema.Row) bool { return n.leads(row) != "" }), n.columns)
}

// distinct returns the values of a column, sorted and without null.
func distinct(rows []schema.Row, column string) []string {
	return slices.Sorted(maps.Keys(groupedBy(rows, []string{column})))
}

// numberIn counts null as 0.
func numberIn(row schema.Row, column string) float64 {
	number, _ := strconv.ParseFloat(row[column], 64)
	return number
}

// where returns the elements of a list that pass a test.
func where[T any](list []T, passes func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(element T) bool { return !passes(element) })
}

// without returns the elements of a list that another list lacks.
func without[T comparable](list, others []T) []T {
	return where(list, func(element T) bool { return !slices.Contains(others, element) })
}

func sortedSet(texts []string) []string { return slices.Compact(slices.Sorted(slices.Values(texts))) }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

package postgres

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/wording"
)

// unmet is the error of a database that has lost what the mapping needs. It is an outage, which a person ends.
type unmet struct {
	problems []string
	// hasSQL is set if a script solves them. It is too long for the one line of an outage.
	hasSQL bool
}

func (u unmet) Error() string {
	text := strings.Join(u.problems, " ")
	if u.hasSQL {
		text += " 'spex ingest MAPPING --dry-run' prints the SQL that repairs this."
	}
	return text + " The changes wait in the slot."
}

// checkNeeds compares the columns that the mapping reads with the tables, and notes in each table which needs it is to meet.
// checkIdentity then asks for the old values among them.
func (f *findings) checkNeeds(needs []source.Need, tables []*table, spared ...source.Column) {
	before := len(f.problems)
	for _, n := range needs {
		n.Optional = n.Optional || slices.Contains(spared, columnOf(n))
		named := where(tables, func(t *table) bool { return t.isNamed(n.Table) })
		if len(named) == 0 {
			continue // the step matches nothing, and the log says so
		}
		having := where(named, func(t *table) bool { return f.sends(t, n.Column) })
		if len(having) == 0 {
			having = f.lackColumn(n, named)
		}
		if n.Old {
			whole := where(having, func(t *table) bool {
				return !slices.ContainsFunc(t.parts, func(p part) bool { return !p.logs(n.Column) })
			})
			if len(whole) > 0 {
				having = whole
			} else if n.Optional && len(having) > 0 {
				f.warn("%s does without the old value of %s, which the replica identity of %s lacks", n.Place, n.Column, having[0])
			}
		}
		for _, t := range having {
			t.meets = append(t.meets, n)
			if a, _ := t.attribute(n.Column); n.Value != "" && len(a.Labels) > 0 && !slices.Contains(a.Labels, n.Value) {
				f.add("%s compares the column %s of %s with %q, and its enum has only %s. Correct the mapping, and start again.",
					n.Place, n.Column, t, n.Value, wording.List(a.Labels, "and"))
			}
		}
	}
	f.unmet += len(f.problems) - before
}

// isNamed reports whether source.Need.Table may mean the table.
func (t *table) isNamed(name string) bool { return name == "" || name == t.Name || name == t.String() }

func where(tables []*table, holds func(*table) bool) []*table {
	return slices.DeleteFunc(slices.Clone(tables), func(t *table) bool { return !holds(t) })
}

// sends reports whether the changes of a table have a column, or will once it is published.
func (f *findings) sends(t *table, column string) bool {
	if t.Published {
		return slices.Contains(t.Columns, column)
	}
	a, ok := t.attribute(column)
	return ok && a.Generated == ""
}

// lackColumn notes that none of some tables sends a column. It returns those that will, after a statement that it prints.
func (f *findings) lackColumn(n source.Need, tables []*table) []*table {
	var names, columns []string
	for _, t := range tables {
		names = append(names, t.String())
		for _, a := range t.Attributes {
			if !a.Dropped {
				columns = append(columns, a.Name)
			}
		}
	}
	why := "which " + names[0] + " does not have"
	if len(names) > 1 {
		why = "which none of " + wording.List(names, "and") + " has"
	}
	remedy := "Correct the mapping, and start again; or bring the column back."
	if hint := wording.DidYouMean(n.Column, columns); hint != "" {
		why += " (" + hint + ")"
	}
	for _, t := range tables {
		a, ok := t.attribute(n.Column)
		switch {
		case !ok:
		case a.Generated == "v" || a.Generated == "s" && f.version < 180000:
			why, remedy = fmt.Sprintf("which is generated in %s, so that PostgreSQL does not send it", t), "Compute the value in the mapping."
		case a.Generated == "" || t.Listed:
			why, remedy = fmt.Sprintf("which the column list of %s in publication %s lacks", t, f.publicationName), "Add it to the list."
		case n.Optional:
			why = fmt.Sprintf("which is generated in %s, and is sent only with %s", t, publishStored)
		default:
			f.sendStored("%s reads the generated column %s of %s, which publication %s leaves out.", n.Place, n.Column, t, f.publicationName)
			return []*table{t}
		}
	}
	if n.Optional {
		f.warn("%s does without the column %s, %s", n.Place, n.Column, why)
	} else {
		f.add("%s reads the column %s, %s. %s", n.Place, n.Column, why, remedy)
	}
	return nil
}

// logs reports whether the replica identity has a column.
func (p part) logs(column string) bool { return p.Full || slices.Contains(p.Identity, column) }

// lacksOld returns a need of the table that the replica identity of a part does not meet.
func (t *table) lacksOld(p part) (source.Need, bool) {
	for _, n := range t.meets {
		if n.Old && !n.Optional && !p.logs(n.Column) {
			return n, true
		}
	}
	return source.Need{}, false
}

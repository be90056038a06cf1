// Package tables is a database in memory, for the tests of spex attach. Tables, rows and changes are written as short texts, in which
// a tilde stands for a space and a dash for null. A mistake in such a text causes a panic.
package tables

import (
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// A Database has tables with rows.
type Database struct {
	Tables []*schema.Table
	rows   map[*schema.Table][]schema.Row
}

// New reads a line for each table: "orders: *id status:text='new' user_id>users?". A star marks the key, an exclamation mark in its
// place a unique column, and a question mark allows null. Columns are integers unless they name a kind, or the labels of an enum with
// bars. A line that begins with a plus has rows of the table above, with semicolons between them.
func New(text string) *Database {
	db := &Database{rows: map[*schema.Table][]schema.Row{}}
	var t *schema.Table
	for line := range strings.Lines(strings.TrimSpace(text)) {
		line = strings.TrimSpace(line)
		if values, isRow := strings.CutPrefix(line, "+"); isRow {
			for entry := range strings.SplitSeq(values, ";") {
				db.rows[t] = append(db.rows[t], rowOf(t, strings.Fields(entry)))
			}
			continue
		}
		name, columns, _ := strings.Cut(line, ": ")
		t = &schema.Table{Schema: "public", Name: name}
		for word := range strings.FieldsSeq(columns) {
			addColumn(t, word)
		}
		db.Tables = append(db.Tables, t)
	}
	return db
}

func addColumn(t *schema.Table, word string) {
	word, isKey := strings.CutPrefix(word, "*")
	word, isUnique := strings.CutPrefix(word, "!")
	word, mayBeNull := strings.CutSuffix(word, "?")
	word, to, _ := strings.Cut(word, ">")
	word, first, _ := strings.Cut(word, "=")
	name, kind, _ := strings.Cut(word, ":")
	c := schema.Column{Name: strings.ReplaceAll(name, "~", " "), Kind: schema.Kind(kind), Type: kind, NotNull: !mayBeNull, Default: first}
	if kind == "" {
		c.Kind = schema.Integer
	} else if strings.Contains(kind, "|") {
		c.Kind = schema.Text
		c.Labels = strings.Split(kind, "|")
	}
	t.Columns = append(t.Columns, c)
	if isKey {
		t.Key = append(t.Key, c.Name)
	}
	if isUnique {
		t.Unique = append(t.Unique, c.Name)
	}
	if to == "" {
		return
	}
	to, target, composite := strings.Cut(to, ".")
	if !composite {
		target = "id"
	}
	if last := len(t.ForeignKeys) - 1; !composite || last < 0 || t.ForeignKeys[last].To != "public."+to {
		t.ForeignKeys = append(t.ForeignKeys, schema.ForeignKey{To: "public." + to})
	}
	k := &t.ForeignKeys[len(t.ForeignKeys)-1]
	k.Columns = append(k.Columns, c.Name)
	k.Targets = append(k.Targets, target)
}

func rowOf(t *schema.Table, values []string) schema.Row {
	row := schema.Row{}
	for i, value := range values {
		set(row, t.Columns[i].Name, value)
	}
	return row
}

func set(row schema.Row, column, value string) {
	row[column] = strings.ReplaceAll(value, "~", " ")
	if value == "-" {
		delete(row, column)
	}
}

// Sample returns copies of all rows of a pick, which must have Given if it has From.
func (db *Database) Sample(pick schema.Pick) (schema.Sample, error) {
	var found []schema.Row
	for _, row := range db.rows[pick.Table] {
		leadsTo := func(parent schema.Row) bool {
			return slices.EqualFunc(pick.Columns, pick.Targets, func(column, target string) bool { return row[column] != "" && row[column] == parent[target] })
		}
		if row[pick.Tag] != pick.Tagged {
			continue
		}
		if pick.From == nil || slices.ContainsFunc(pick.Given, leadsTo) {
			row = maps.Clone(row)
			pick.Table.Unfold(row)
			found = append(found, row)
		}
	}
	return schema.Sample{Rows: map[*schema.Table][]schema.Row{pick.Table: found}}, nil
}

// Watch applies a transaction for each line, and returns them with all rows from before. A transaction has statements with semicolons
// between them: "+orders 7 new" inserts a row, "orders 7 status=paid" updates the row whose first column is 7, and "-orders 7" deletes it.
func (db *Database) Watch(transactions string) schema.Watch {
	w := schema.Watch{Sample: schema.Sample{Rows: map[*schema.Table][]schema.Row{}}}
	for t, rows := range db.rows {
		w.Rows[t] = slices.Clone(rows)
		for _, row := range rows {
			t.Unfold(row)
		}
	}
	for line := range strings.Lines(transactions) {
		var commit []schema.Change
		for statement := range strings.SplitSeq(line, ";") {
			if words := strings.Fields(statement); len(words) > 0 {
				c := db.apply(words[0], words[1:])
				c.Table.Unfold(c.After)
				commit = append(commit, c)
			}
		}
		if commit != nil {
			w.Commits = append(w.Commits, commit)
		}
	}
	return w
}

func (db *Database) apply(verb string, words []string) schema.Change {
	t := db.Tables[slices.IndexFunc(db.Tables, func(t *schema.Table) bool { return t.Name == strings.TrimLeft(verb, "+-") })]
	c := schema.Change{Table: t}
	if verb[0] == '+' {
		c.After = rowOf(t, words)
		db.rows[t] = append(db.rows[t], c.After)
		return c
	}
	i := slices.IndexFunc(db.rows[t], func(row schema.Row) bool { return row[t.Columns[0].Name] == words[0] })
	c.Before = db.rows[t][i]
	if verb[0] == '-' {
		db.rows[t] = slices.Delete(db.rows[t], i, i+1)
		return c
	}
	c.After = maps.Clone(c.Before)
	for _, assignment := range words[1:] {
		column, value, _ := strings.Cut(assignment, "=")
		set(c.After, t.Column(column).Name, value)
	}
	db.rows[t][i] = c.After
	return c
}

package rows

import (
	"encoding/binary"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// A Row is a JSON object with a member for each column. The empty Row is one that does not exist.
type Row = jsonrecords.Value

// Columns are some columns of a row, in an order.
type Columns struct {
	names  []string
	paths  []jsonrecords.Path
	labels []string
}

// ColumnsOf returns the columns with these names.
func ColumnsOf(names ...string) Columns {
	c := Columns{names: names}
	for _, name := range names {
		label, _ := json.Marshal(name) // a string has no error
		c.paths, c.labels = append(c.paths, jsonrecords.PathOf(name)), append(c.labels, string(label)+":")
	}
	return c
}

// Values returns a text that stands for the values of a row, and is no prefix of another. Values are compared as text, so the number 7
// equals "7". It is "" if one is null or absent, since SQL's null equals nothing.
func (c Columns) Values(row Row) string {
	var b []byte
	for _, path := range c.paths {
		v := row.Get(path)
		if v.Kind() <= jsonrecords.Null {
			return ""
		}
		text := v.Text()
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	return string(b)
}

// Of returns a row with only these columns, and reports whether it has them all.
func (c Columns) Of(row Row) (part Row, whole bool) {
	if row.Kind() != jsonrecords.Object {
		return "", false
	}
	b, whole := append(make([]byte, 0, 128), '{'), true
	for i, path := range c.paths {
		v := row.Get(path)
		if v == "" {
			whole = false
			continue
		}
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = append(append(b, c.labels[i]...), v...)
	}
	return Row(append(b, '}')), whole
}

// A Table has copies of the rows of a table, and finds them by the values of columns. Without a key, it counts equal rows.
type Table struct {
	scratch *Scratch
	space   string
	key     Columns
	indexes []*Index
}

// NewTable returns an empty table. key is empty if it has none.
func NewTable(s *Scratch, key []string) *Table {
	return &Table{scratch: s, space: s.Space(), key: ColumnsOf(key...)}
}

// An Index finds the rows of a table by some columns.
type Index struct {
	table   *Table
	columns Columns
	// space is empty if the columns are the key.
	space string
}

// Index returns the index of some columns. It must be called before the table has rows.
func (t *Table) Index(columns []string) *Index {
	if slices.Equal(columns, t.key.names) {
		return &Index{table: t}
	}
	if i := slices.IndexFunc(t.indexes, func(x *Index) bool { return slices.Equal(x.columns.names, columns) }); i >= 0 {
		return t.indexes[i]
	}
	t.indexes = append(t.indexes, &Index{t, ColumnsOf(columns...), t.scratch.Space()})
	return t.indexes[len(t.indexes)-1]
}

// HasKey reports whether the table has a key.
func (t *Table) HasKey() bool { return len(t.key.names) > 0 }

// KeyOf returns what identifies a row.
func (t *Table) KeyOf(row Row) string {
	if !t.HasKey() {
		return string(row)
	}
	return t.key.Values(row)
}

// Load adds a row that is known to be new. It can be read after the next Flush of the scratch.
func (t *Table) Load(row Row) {
	if t.HasKey() {
		t.write(t.KeyOf(row), "", row)
	} else {
		t.Count(row, 1)
	}
}

// Set replaces the row with a key. It is for a table with a key.
func (t *Table) Set(key string, row Row) {
	t.scratch.Flush()
	if old := t.get(t.scratch.Now(), key); old != row {
		t.write(key, old, row)
		t.scratch.Flush()
	}
}

// Count changes how often a table without a key has a row. The number may be below zero for a while.
func (t *Table) Count(row Row, by int) {
	t.scratch.Flush()
	text, _ := t.scratch.Now().Get(t.space + string(row))
	n, _ := strconv.Atoi(text) // it is 0 without the row
	switch {
	case n <= 0 && n+by > 0:
		t.index(string(row), "", row)
	case n > 0 && n+by <= 0:
		t.index(string(row), row, "")
	}
	if n+by == 0 {
		t.scratch.Delete(t.space + string(row))
	} else {
		t.scratch.Set(t.space+string(row), strconv.Itoa(n+by))
	}
	t.scratch.Flush()
}

// Truncate removes all rows.
func (t *Table) Truncate() {
	t.scratch.DeleteAll(t.space)
	for _, x := range t.indexes {
		t.scratch.DeleteAll(x.space)
	}
}

func (t *Table) write(key string, old, row Row) {
	if t.index(key, old, row); row == "" {
		t.scratch.Delete(t.space + key)
	} else {
		t.scratch.Set(t.space+key, string(row))
	}
}

func (t *Table) index(key string, old, row Row) {
	for _, x := range t.indexes {
		was, is := x.columns.Values(old), x.columns.Values(row)
		if was != is && was != "" {
			t.scratch.Delete(x.space + was + key)
		}
		if was != is && is != "" {
			t.scratch.Set(x.space+is+key, "")
		}
	}
}

func (t *Table) get(v View, key string) Row {
	if !t.HasKey() {
		return Row(key)
	}
	row, _ := v.Get(t.space + key)
	return Row(row)
}

// Find yields the rows that have values, as Columns.Values returns them.
func (x *Index) Find(v View, values string) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		switch {
		case values == "":
		case x.space == "":
			if row := x.table.get(v, values); row != "" {
				yield(row)
			}
		default:
			for key := range v.Scan(x.space+values, "") {
				if !yield(x.table.get(v, key)) {
					return
				}
			}
		}
	}
}

// Describe returns the key of a row for people.
func (t *Table) Describe(row Row) string {
	var parts []string
	for i, path := range t.key.paths {
		parts = append(parts, t.key.names[i]+"="+row.Get(path).Text())
	}
	return strings.Join(parts, ", ")
}

// Package schema describes the tables of a database, and samples of their rows. A source fills these types, and package guess reads them.
package schema

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Table is one that holds rows, or the root of a partitioned one.
type Table struct {
	Schema, Name string
	Columns      []Column
	// Key has the columns of the primary key that identify a row. WholeKey is nil unless that key also has partition columns, and
	// then has all its columns.
	Key, WholeKey []string
	ForeignKeys   []ForeignKey
	// Unique has the columns that have a unique index of their own.
	Unique []string
	// Indexed has the first column of each index that can find any row.
	Indexed []string
	// Paired has the first two columns of those that have several.
	Paired [][2]string
}

// String returns SCHEMA.TABLE, without quotes.
func (t *Table) String() string { return t.Schema + "." + t.Name }

// PrimaryKey returns all columns of the primary key, in the order of its index.
func (t *Table) PrimaryKey() []string {
	if t.WholeKey != nil {
		return t.WholeKey
	}
	return t.Key
}

// Column returns nil if the table has no column with the name.
func (t *Table) Column(name string) *Column {
	if i := slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == name }); i >= 0 {
		return &t.Columns[i]
	}
	return nil
}

// A Column is one of a table.
type Column struct {
	Name string
	Kind Kind
	// Type is the name of its type in SQL.
	Type               string
	NotNull, Generated bool
	// Unsent is set if it is generated, and the database leaves it out of the changes that it sends.
	Unsent bool
	// Default is an expression of SQL, or empty.
	Default string
	// Labels has the values of an enum.
	Labels []string
	// Epoch is empty unless package guess has found that the numbers of the column are times since 1970. Kind is then Time, and Epoch
	// the kind of the numbers. HasZeros is set if a row had 0 or -1, which in a time mean "not yet".
	Epoch    Kind
	HasZeros bool
}

// Kind is a family of types. It is empty for those that say nothing about a workflow.
type Kind string

// The kinds of columns. Time has a zone, and LocalTime has none.
const (
	Text      Kind = "text"
	Integer   Kind = "integer"
	Decimal   Kind = "decimal"
	Bool      Kind = "bool"
	UUID      Kind = "uuid"
	JSON      Kind = "json"
	Time      Kind = "time"
	LocalTime Kind = "localtime"
)

// A ForeignKey leads from Columns to the Targets of the table To, which is written as by Table.String.
type ForeignKey struct {
	Columns []string
	To      string
	Targets []string
}

// A Pick selects rows of a table: those whose Columns have the values of the Targets in the rows that earlier picks have taken from the
// table From. Without From, it takes a bounded number of the newest rows and of others.
type Pick struct {
	Table, From      *Table
	Columns, Targets []string
	// Tag, unless it is empty, is a column that must have the whole number Tagged.
	Tag, Tagged string
	// Given, unless it is nil, stands for the rows of From.
	Given []Row
	// Read has the columns whose values are wanted, besides those that later picks follow.
	Read []string
	// Long is set if whole documents are wanted. Otherwise a source may cut the values of Read short.
	Long bool
}

// A Row has the values of its columns as texts. Those that are null are absent.
type Row map[string]string

// Compare orders two values of a column with whole numbers, times or texts. Null, which is the empty text, comes first.
func Compare(a, b string) int {
	x, notX := strconv.ParseInt(a, 10, 64)
	y, notY := strconv.ParseInt(b, 10, 64)
	if notX == nil && notY == nil {
		return cmp.Compare(x, y)
	}
	return cmp.Compare(strings.TrimSuffix(a, "Z"), strings.TrimSuffix(b, "Z")) // times are all in UTC, and a fraction is optional
}

// A Change is that of a row. Before is nil for an insertion, and After for a deletion. Before may have only the key.
type Change struct {
	Table         *Table
	Before, After Row
	// Time is that of the commit, or zero.
	Time time.Time
}

// A Watch is a sample, with the changes of each transaction that followed it.
type Watch struct {
	Sample
	Commits [][]Change
}

// A Sample is what some picks have found.
type Sample struct {
	Rows map[*Table][]Row
	// Partial says, for a table, why the sample lacks rows that belong to it.
	Partial map[*Table]string
}

// Sampling limits the existing rows that a source reads to those of some picks.
type Sampling struct {
	Picks []Pick
	// Consulted has all tables that were sampled to choose the picks, such as histories. A role that repeats this must read them too.
	Consulted []*Table
	// Taken is called before the rows are put, and Read after that. Both are called again after an outage.
	Taken func(Sample)
	Read  func()
}

package source

import "context"

// A Need is a column that the mapping reads. A source that knows its tables compares them with the needs.
type Need struct {
	// Table is as in e.source.table. If it is "", any one table that has the column will do.
	Table, Column string
	// Old is set if the value before an update is read, so that the table's replica identity must have the column.
	Old bool
	// Optional is set if the mapping provides for the lack of the value.
	Optional bool
	// Value, unless it is "", is a text that the column is compared with. An enum must have it.
	Value string
	// Place is the line of the mapping, as file:line.
	Place string
}

// A Column is that of a Need.
type Column struct{ Table, Name string }

// Spares lets a source go on without the columns that serve only diagnoses. Its methods may be called concurrently.
type Spares interface {
	// IsSpare reports whether no check depends on a column at present.
	IsSpare(ctx context.Context, c Column) bool
	// DoWithout replaces the spare columns whose fields are left out from now on. A change that lacks such a column must have it as
	// null, so that its row counts as whole.
	DoWithout(columns []Column)
}

// An Expectation is what a mapping and its specifications take a column to have.
type Expectation struct {
	// Texts has the constants that the column is compared with, and the states or actions that it names.
	Texts []string
	// IsText is set if an expression fails for a number in the column.
	IsText bool
}

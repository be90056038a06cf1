package postgres

import "errors"

// NotReady is the error of a database that has failed the checks.
type NotReady struct {
	// Problems are sentences. Statements are for the role that Who describes, and solve all problems unless NeedsPerson is set.
	Problems, Statements []string
	Who                  string
	NeedsPerson          bool

	lines []error
}

// Error has a line for each problem and statement.
func (e *NotReady) Error() string { return errors.Join(e.lines...).Error() }

// Unwrap returns the lines.
func (e *NotReady) Unwrap() []error { return e.lines }

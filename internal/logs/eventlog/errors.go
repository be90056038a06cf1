package eventlog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrEmpty is wrapped by the error about a log without events.
var ErrEmpty = errors.New("no steps")

// errTokenTooLong is the error for a record or token that is longer than maxToken.
var errTokenTooLong = fmt.Errorf("a record or element is longer than %d bytes: check that every quote and bracket is closed", maxToken)

// Error describes what is wrong with a log, and where.
type Error struct {
	// File is the name of the log.
	File string
	// Line is the line, from 1; 0 if the error is about the whole file.
	Line int
	// Problem describes what is wrong.
	Problem string
	// Hint explains how to fix it; it may be empty.
	Hint string

	cause error
}

// Error returns the file, the line, the problem, its cause and the hint in one line.
func (e *Error) Error() string {
	s := place(e.File, e.Line) + e.Problem
	if e.cause != nil && !errors.Is(e.cause, ErrEmpty) {
		s += ": " + e.cause.Error()
	}
	if e.Hint != "" {
		s += "; " + e.Hint
	}
	return s
}

// Unwrap returns the cause, for example a *spec.FieldError.
func (e *Error) Unwrap() error { return e.cause }

// MissingColumnError reports that a table lacks a column, or that a trace or event of an
// XES file lacks an attribute.
type MissingColumnError struct {
	// File is the name of the log.
	File string
	// Line is the line of the header or the element.
	Line int
	// Role is what the column is for: case, activity, timestamp, state, from-state, sequence, where, meta or data.
	Role string
	// Column is the missing name. It is empty if none was given, and a table has none of the usual ones.
	Column string
	// Have lists the existing names, in the order of the file.
	Have []string
	// Maybe lists those of Have that could be meant.
	Maybe []string
	// Advice says what else may be wrong with the file; it may be empty.
	Advice string
}

// Error names the missing column and the existing ones.
func (e *MissingColumnError) Error() string {
	have := "there are none"
	if len(e.Have) > 0 {
		const most = 50
		if have = "there are " + quoted(e.Have[:min(len(e.Have), most)]); len(e.Have) > most {
			have += fmt.Sprintf(" and %d more", len(e.Have)-most)
		}
	}
	if len(e.Maybe) > 0 && len(e.Maybe) < len(e.Have) {
		have += ", and it may be " + quoted(e.Maybe)
	}
	use := "the " + e.Role
	if slices.Contains([]string{"from-state", "zone-column", "where", "meta", "data"}, e.Role) {
		use = "--" + e.Role
	}
	missing := fmt.Sprintf("no column %q for %s", e.Column, use)
	if e.Column == "" {
		missing = "found no column for " + use
	}
	text := fmt.Sprintf("%s%s; %s: name the right one with --%s", place(e.File, e.Line), missing, have, e.Role)
	if e.Advice != "" {
		text += "; " + e.Advice
	}
	return text
}

func quoted(names []string) string {
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = fmt.Sprintf("%q", name)
	}
	return strings.Join(out, ", ")
}

// place returns the beginning of a message: the file and the line.
func place(file string, line int) string {
	if line == 0 {
		return file + ": "
	}
	return fmt.Sprintf("%s:%d: ", file, line)
}

// fail returns an Error about this log.
func (l *Log) fail(line int, cause error, problem, hint string) *Error {
	return &Error{File: l.name, Line: line, Problem: problem, Hint: hint, cause: cause}
}

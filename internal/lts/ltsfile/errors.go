package ltsfile

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// ErrSyntax matches every error about the content of a file: errors.Is(err, ErrSyntax) is true.
var ErrSyntax = errors.New("not a transition system file")

// ErrEscape is in the error of Write when an action needs an escape, and WriteOptions.NoEscapes refuses it.
var ErrEscape = errors.New("the format cannot hold a quote, a backslash or the end of a line in a label")

// ErrInternalName is in the error of Write when a visible action has the name of the internal one.
var ErrInternalName = errors.New("the internal action needs another name")

// SyntaxError reports which line of a file is wrong and how to fix it.
type SyntaxError struct {
	File string
	// Line counts from 1; it is 0 if the error is about the whole file.
	Line int
	// Text is the line or the part of it that is wrong, cut to a readable length.
	Text    string
	Message string
	// Hint says how to fix the file; it may be empty.
	Hint string
}

// Error returns "file:line: message: text (hint)".
func (e *SyntaxError) Error() string {
	var b strings.Builder
	b.WriteString(e.File)
	if e.Line > 0 {
		fmt.Fprintf(&b, ":%d", e.Line)
	}
	b.WriteString(": " + e.Message)
	if e.Text != "" {
		fmt.Fprintf(&b, ": %q", e.Text)
	}
	if e.Hint != "" {
		b.WriteString(" (" + e.Hint + ")")
	}
	return b.String()
}

// Is makes errors.Is(err, ErrSyntax) true.
func (e *SyntaxError) Is(target error) bool { return target == ErrSyntax }

// showBytes is how much of a line an error shows.
const showBytes = 120

// cut shortens a text for an error, between runes.
func cut(text []byte) string {
	if len(text) <= showBytes {
		return string(text)
	}
	n := showBytes
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return string(text[:n]) + "..."
}

// count returns a number with its noun: "1 state", "2 states".
func count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

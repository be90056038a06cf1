// Package safetext makes text from users and other programs safe to show: on a terminal, in Markdown, or in a spreadsheet.
package safetext

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Visible escapes the characters of a text that would control a terminal instead of being
// shown. Users choose names, and a name must not forge a line, reverse the text after it,
// or change colours.
func Visible(text string) string { return escape(text, hidden) }

// Lines is Visible for a text of several lines: it keeps line breaks and tabs.
func Lines(text string) string {
	return escape(text, func(r rune) bool { return r != '\n' && r != '\t' && hidden(r) })
}

// Error returns the text of an error in its visible form. Only the line breaks that
// errors.Join puts between errors stay: an error may quote what a user or a server wrote.
func Error(err error) string {
	text := err.Error()
	if !strings.Contains(text, "\n") {
		return Visible(text)
	}
	switch e := err.(type) { //nolint:errorlint // The function walks the chain itself.
	case interface{ Unwrap() []error }:
		var raw, shown []string
		for _, part := range e.Unwrap() {
			raw, shown = append(raw, part.Error()), append(shown, Error(part))
		}
		if strings.Join(raw, "\n") == text {
			return strings.Join(shown, "\n")
		}
	case interface{ Unwrap() error }:
		if cause := e.Unwrap(); cause != nil && cause.Error() != "" {
			if before, after, ok := strings.Cut(text, cause.Error()); ok {
				return Visible(before) + Error(cause) + Visible(after)
			}
		}
	}
	return Visible(text)
}

// escape replaces the characters for which bad returns true, and bytes that are not UTF-8: some
// terminals obey the byte 0x9b alone.
func escape(text string, bad func(rune) bool) string {
	if strings.IndexFunc(text, bad) < 0 && utf8.ValidString(text) {
		return text
	}
	var out strings.Builder
	for i, r := range text {
		switch {
		case r == utf8.RuneError && !strings.HasPrefix(text[i:], "\ufffd"):
			fmt.Fprintf(&out, `\x%02x`, text[i])
		case !bad(r):
			out.WriteRune(r)
		case r == '\n':
			out.WriteString(`\n`)
		case r == '\t':
			out.WriteString(`\t`)
		case r < 0x100:
			fmt.Fprintf(&out, `\x%02x`, r)
		default:
			fmt.Fprintf(&out, `\u%04x`, r)
		}
	}
	return out.String()
}

// hidden reports whether a character controls a terminal, breaks the line, or changes the
// direction of the text after it.
func hidden(r rune) bool {
	return unicode.IsControl(r) || r == '\u2028' || r == '\u2029' || unicode.Is(unicode.Bidi_Control, r)
}

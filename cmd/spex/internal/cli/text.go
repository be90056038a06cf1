package cli

import (
	"strings"
	"unicode"

	"golang.org/x/text/width"
)

// Columns returns how many columns of a terminal a text takes. Wide characters of East Asia take two,
// and combining marks none.
func Columns(text string) int {
	n := 0
	for _, r := range text {
		switch kind := width.LookupRune(r).Kind(); {
		case unicode.In(r, unicode.Mn, unicode.Me):
		case kind == width.EastAsianWide, kind == width.EastAsianFullwidth:
			n += 2
		default:
			n++
		}
	}
	return n
}

// narrow limits the first column to the width that the other columns leave. If they leave too little for
// its header, the table cannot fit, and the limit is a third of it.
func (t *Table) narrow(widths []int) {
	if t.Fit <= 0 {
		return
	}
	left := t.Fit
	for _, w := range widths[1:] {
		left -= w + 2
	}
	if least := Columns(t.header[0]); left < least {
		left = max(t.Fit/3, least)
	}
	widths[0] = min(widths[0], left)
}

// Section begins a part of the table with the next row. The table shows text above the part.
func (t *Table) Section(text Painted) { t.sections[len(t.rows)] = text }

// Fold breaks a text into lines of at most width columns; 0 means no limit. It breaks only at spaces,
// so names stay whole. Every line begins with indent and the leading spaces of the text, and every
// line after the first also with hang. Fold escapes the text in the way of Printf, so every line break
// in the result is its own.
func Fold(text, indent, hang string, width int) string {
	text = readable(text)
	own := len(text) - len(strings.TrimLeft(text, " "))
	indent += strings.Repeat(" ", own)
	text = text[own:]
	if width <= 0 {
		return indent + text
	}
	var out strings.Builder
	line := 0
	for i, word := range strings.Split(text, " ") {
		n := Columns(word)
		switch {
		case i == 0:
			out.WriteString(indent)
			line = Columns(indent)
		case line+1+n > width:
			out.WriteString("\n" + indent + hang)
			line = Columns(indent + hang)
		default:
			out.WriteByte(' ')
			line++
		}
		out.WriteString(word)
		line += n
	}
	return out.String()
}

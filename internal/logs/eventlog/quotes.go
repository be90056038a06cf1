package eventlog

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// Quotes says what a double quote at the beginning of a field of CSV means.
type Quotes string

// The values of Options.Quotes.
const (
	// QuotesAuto is QuotesDouble, but looks out for stray quotes. With tabs as delimiters, they are text. With others,
	// quotes that enclose events are an error. It is also the meaning of an empty value.
	QuotesAuto Quotes = "auto"
	// QuotesDouble means that it encloses the field, as in RFC 4180.
	QuotesDouble Quotes = "double"
	// QuotesNone means that it is text, as in the exports of databases with tabs.
	QuotesNone Quotes = "none"
)

// ParseQuotes checks the name of a Quotes.
func ParseQuotes(text string) (Quotes, error) {
	switch q := Quotes(text); q {
	case "", QuotesAuto, QuotesDouble, QuotesNone:
		return q, nil
	}
	return "", fmt.Errorf("%q is not one of auto, double and none", text)
}

func (q Quotes) isAuto() bool { return q == "" || q == QuotesAuto }

// hintQuotes says how to get past a quote that cannot be read.
const hintQuotes = `write a double quote within a quoted field as "", or use --quotes none if no field of the file is quoted, or --escapes if it has \"`

// hintStray says how to get past quotes that may be text.
const hintStray = "--quotes none reads quotes as text, if no field of the file is quoted; --quotes double reads what they enclose as one field"

// hasStrayQuotes reports whether a line with tabs is a whole record only if its quotes are text. Databases write tabs
// without quoting. A quoted field that goes on in the next line is not taken for that: two parts of a record cannot both
// have all of its tabs.
func (c *csvReader) hasStrayQuotes(line []byte) bool {
	if c.comma != "\t" || !c.quotes.isAuto() || !c.isWhole(line) {
		return false
	}
	stray := false
	for field := range bytes.SplitSeq(line, []byte("\t")) {
		field = bytes.Trim(field, " ")
		if inner, begins := bytes.CutPrefix(field, []byte(`"`)); begins && !stray {
			inner, ends := bytes.CutSuffix(inner, []byte(`"`))
			stray = !ends || !c.escapes && bytes.Count(inner, []byte(`"`)) != 2*bytes.Count(inner, []byte(`""`))
		}
	}
	if !stray || !c.endsInQuotes(line) {
		return stray
	}
	ahead, _ := c.in.Peek(c.in.Buffered())
	if !bytes.Contains(ahead, newline) {
		ahead, _ = c.in.Peek(c.in.Size()) // an error comes again with the next read
	}
	next, _, _ := bytes.Cut(ahead, newline)
	return len(ahead) == 0 || c.isWhole(next)
}

// isWhole reports whether a line has as many delimiters as the records before it.
func (c *csvReader) isWhole(line []byte) bool {
	return c.width > 1 && bytes.Count(line, []byte(c.comma)) == c.width-1
}

// endsInQuotes reports whether a line with tabs ends within a field that is well quoted so far.
func (c *csvReader) endsInQuotes(line []byte) bool {
	for {
		line = bytes.TrimLeft(line, " ")
		if inner, quoted := bytes.CutPrefix(line, []byte(`"`)); quoted {
			for line = inner; quoted; line, quoted = bytes.CutPrefix(line, []byte(`"`)) {
				if _, line, quoted = bytes.Cut(line, []byte(`"`)); !quoted {
					return true
				}
			}
			if line = bytes.TrimLeft(line, " "); len(line) > 0 && line[0] != '\t' {
				return false
			}
		}
		var more bool
		if _, line, more = bytes.Cut(line, []byte("\t")); !more {
			return false
		}
	}
}

// isShifted reports whether a record lacks as many fields as its quotes enclose delimiters, in front of a column that is needed.
// Then two stray quotes may have moved that column, unless only the quotes put the time into its place.
func (s *tableSource) isShifted(row []string) bool {
	t, isCSV := s.table.(*csvTable)
	if !isCSV || !s.log.opts.Quotes.isAuto() || s.log.opts.Escapes || len(row) >= len(s.header) {
		return false
	}
	comma := string(t.comma)
	if at := slices.IndexFunc(row, func(cell string) bool { return strings.Contains(cell, comma) }); at < 0 || at > s.lastNeeded() {
		return false
	}
	split := strings.Split(strings.Join(row, comma), comma)
	return len(split) == len(s.header) && (!s.hasTime(row) || s.hasTime(split))
}

func (s *tableSource) hasTime(row []string) bool {
	_, can, _ := s.times.scan(s.timestamp(row))
	return can != 0
}

// checkSpan examines a record of several lines. If those look like events, two stray quotes have made them one field.
func (s *tableSource) checkSpan(r record) error {
	t, isCSV := s.table.(*csvTable)
	if !isCSV || !s.log.opts.Quotes.isAuto() {
		return nil
	}
	comma := string(t.comma)
	whole, events := 0, 0
	for text := range strings.SplitSeq(strings.Join(r.cells, comma), "\n") {
		row := strings.Split(text, comma)
		if len(row) >= len(s.header) {
			whole++
		}
		if len(row) <= s.lastNeeded() || s.key(row) == "" || s.activity(row) == "" {
			continue
		}
		_, known := s.names.at[s.activity(row)]
		if s.hasTime(row) || s.timeAt < 0 && (known || len(row) == len(s.header) && s.key(row) == s.key(r.cells)) {
			events++
		}
	}
	if events > 1 {
		return s.log.fail(r.line, nil, fmt.Sprintf("a double quote is closed only in line %d, and the lines up to there look like steps", r.line+r.more), hintStray)
	}
	if whole > 1 {
		const hint = " lines with as many fields as the header: if these are steps, --quotes none reads them"
		s.log.notes.count("1 quoted field has"+hint, "%d quoted fields have"+hint, r.line)
	}
	return nil
}

// unescaped returns the character that a backslash and c stand for, in the exports of PostgreSQL and MySQL. \N is a missing
// value, and stays.
func unescaped(c byte) string {
	switch c {
	case 'n':
		return "\n"
	case 'r':
		return "\r"
	case 't':
		return "\t"
	case 'N':
		return `\N`
	}
	return string([]byte{c})
}

var newline = []byte("\n")

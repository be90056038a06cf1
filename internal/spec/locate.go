package spec

import (
	"bytes"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Locate adds the place in a document to an error that was found after Parse, such as one in the expression rules[0].require. If
// the document lacks the field, the place is that of the nearest one around it.
func Locate(filename string, data []byte, problem *FieldError) *ParseError {
	p, err := newParser(filename, data)
	if e, ok := errors.AsType[*ParseError](err); ok {
		return e
	}
	return p.locate(problem)
}

func (p *parser) locate(err error) *ParseError {
	at := p.root
	if problem, ok := errors.AsType[*FieldError](err); ok {
		at = p.find(at, problem.Field)
	}
	return p.failField(at, err)
}

// find returns the last node that exists on a path such as rules[0].per[1].
func (p *parser) find(n *yaml.Node, path string) *yaml.Node {
	var next *yaml.Node
	rest := path
	switch v := target(n); v.Kind {
	case yaml.SequenceNode:
		index, after, _ := strings.Cut(strings.TrimPrefix(path, "["), "]")
		if i, err := strconv.Atoi(index); err == nil && uint(i) < uint(len(v.Content)) {
			next, rest = v.Content[i], after
		}
	case yaml.MappingNode:
		// Names may have dots, so the longest key wins. A faulty map only makes the place less exact.
		_ = p.entries(n, func(name string, _, value *yaml.Node) error {
			if after, ok := strings.CutPrefix(path, name); ok && len(after) < len(rest) && (after == "" || after[0] == '.' || after[0] == '[') {
				next, rest = value, after
			}
			return nil
		})
	}
	if next == nil {
		return n
	}
	return p.find(next, strings.TrimPrefix(rest, "."))
}

// sourceAt returns the text from a place to the end of its line, up to MaxTextBytes. It counts lines as the YAML library does.
func (p *parser) sourceAt(line, column int) string {
	if p.marks == nil {
		p.marks = []cursor{{narrow(p.source), 1, 1}}
	}
	before := func(c cursor) bool { return c.line < line || c.line == line && c.column < column }
	c := p.marks[0]
	for _, mark := range p.marks {
		if before(mark) {
			c = mark
		}
	}
	for len(c.rest) > 0 && before(c) {
		if len(p.marks[len(p.marks)-1].rest)-len(c.rest) > markEvery {
			p.marks = append(p.marks, c)
		}
		r, size := utf8.DecodeRune(c.rest)
		if c.column++; isBreak(r) && !bytes.HasPrefix(c.rest, []byte("\r\n")) {
			c.line, c.column = c.line+1, 1
		}
		c.rest = c.rest[size:]
	}
	text, _, _ := bytes.Cut(c.rest[:min(len(c.rest), MaxTextBytes)], []byte("\n"))
	return string(text)
}

// markEvery is the distance of parser.marks in bytes.
const markEvery = 16 << 10

// cursor is a place in a document.
type cursor struct {
	rest         []byte
	line, column int
}

// syntaxHints explain lines that look right, and are not YAML.
var syntaxHints = []struct {
	line *regexp.Regexp
	hint string
}{
	{regexp.MustCompile(`(from:|\[)\s*\*\s*([,}]|$)`), `put the star in quotes: "*"`},
	{regexp.MustCompile(`(require|when):\s+!`), negationHint},
	{regexp.MustCompile(`(require|within|when):\s+[^\s'].*\?.*:`), "YAML takes the colon of ?: for its own: put the expression in single quotes"},
	{regexp.MustCompile(`(require|within|when):\s+[^\s']`), "check the indentation, and put the whole expression in single quotes"},
	{regexp.MustCompile(`-->`), "'spex spec apply' and 'spex lts convert' read a Mermaid diagram from a file that ends in .mmd"},
}

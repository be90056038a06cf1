package spec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// smallDocument is the size up to which the tree of any document is cheap. Errors that are found in the
	// tree are the more exact ones.
	smallDocument = 256 << 10
	// maxEntries is above the elements and fields of any specification: it has MaxTransitions transitions, as
	// many in its parts, each with three names and a list in from, as many prunable states and timeouts, and its rules.
	maxEntries = 2*5*MaxTransitions + 2*MaxTransitions + MaxRules*2*MaxRuleActions + 3000
)

// presizer refuses a document that is past the limits before the YAML library builds its tree, which takes
// 30 to 170 times the size of the text. The library has no limits, and does not export its scanner.
//
// A presizer finds the tokens by the library's rules, and only counts them: it leaves mistakes of syntax to
// the library. FuzzPresizer compares the two.
type presizer struct {
	data []byte
	at   position
	// open has the lists and maps around the present token, above one for the document.
	open []collection
	// nodeColumn is where the present node of this line began, or -1. It is the column of a map if ':' follows.
	nodeColumn int
	// scalar is the last scalar, and key the last one before a ':', as they are written.
	scalar, key []byte

	// entries counts all elements and fields, and longest is a lower bound for the bytes of the longest scalar.
	entries, longest int
	// comments has the first and last position of each run of comments that is longer than longComment bytes.
	comments    [][2]position
	longComment int
}

// position is a place in a document. All three count from 0, column in characters.
type position struct{ offset, line, column int }

// collection is a list or map whose end has not come yet.
type collection struct {
	// flow is set within brackets. Otherwise the entries begin in the column indent.
	flow   bool
	indent int
	// awaits is set after a bracket or a comma, until an entry begins.
	awaits   bool
	key      []byte
	elements int
}

func newPresizer(data []byte) *presizer {
	return &presizer{data: narrow(data), open: []collection{{indent: -1}}, nodeColumn: -1, longComment: 128}
}

// narrow removes a byte order mark. It turns UTF-16 into bytes with the same structure.
func narrow(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(data, []byte("\xff\xfe")):
		order = binary.LittleEndian
	case bytes.HasPrefix(data, []byte("\xfe\xff")):
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(data, []byte("\ufeff"))
	}
	out := make([]byte, 0, len(data)/2)
	for i := 2; i+1 < len(data); i += 2 {
		r := rune(order.Uint16(data[i:]))
		if isBreak(r) && r != '\r' {
			r = '\n'
		} else if r >= utf8.RuneSelf {
			r = 'x'
		}
		out = append(out, byte(r))
	}
	return out
}

// check returns a *ParseError at the first token that is past a limit.
func (z *presizer) check(file string) error {
	for z.skipToToken() {
		e := ParseError{File: file, Line: z.at.line + 1, Column: z.at.column + 1, Hint: "split the specification"}
		list := z.token()
		switch {
		case list.elements > MaxTransitions:
			e.Message = tooManyElements(list.key)
		case z.entries > maxEntries:
			e.Message = fmt.Sprintf("the document has more elements than a specification can have, the limit is %d transitions", MaxTransitions)
		case z.longest > MaxTextBytes:
			e.Message, e.Hint = fmt.Sprintf("this value is too long, the limit is %d bytes for a name and %d for other text", MaxNameBytes, MaxTextBytes), "use a shorter value, or close its quotes"
		default:
			continue
		}
		return new(e)
	}
	return nil
}

// withoutComments returns the checked document with an empty comment in place of each long run, of which the
// library would make several copies. All tokens keep their lines and columns. UTF-16 stays as it is.
func (z *presizer) withoutComments(document []byte) []byte {
	if len(z.comments) == 0 || !utf8.Valid(document) {
		return document
	}
	size := len(z.data)
	for _, run := range z.comments {
		size -= run[1].offset - (run[0].offset + 1) - (run[1].line - run[0].line)
	}
	if size > len(z.data)-len(z.data)/8 {
		return document // the copy would cost more than it saves
	}
	out, next := make([]byte, 0, size), 0
	for _, run := range z.comments {
		out = append(out, z.data[next:run[0].offset+1]...)
		for range run[1].line - run[0].line {
			out = append(out, '\n')
		}
		next = run[1].offset
	}
	return append(out, z.data[next:]...)
}

func tooManyElements(key []byte) string {
	name, limit := string(bytes.Trim(key, `"' `)), MaxTransitions
	if name == "parts" {
		limit = MaxParts
	} else if name == "rules" {
		limit = MaxRules
	} else if !slices.Contains(specFields, name) {
		name = "this list"
	}
	return fmt.Sprintf("%s has too many elements, the limit is %d", name, limit)
}

func (z *presizer) top() *collection { return &z.open[len(z.open)-1] }

// token passes one token, and returns the collection that it stands in.
func (z *presizer) token() *collection {
	for !z.top().flow && z.top().indent > z.at.column {
		z.open = z.open[:len(z.open)-1]
	}
	c, in := z.peek(0), z.top()
	if in.awaits && c != ']' && c != '}' {
		in.awaits = false
		in.elements++
		z.entries++
	}
	switch {
	case z.at.column == 0 && c == '%':
		z.open = z.open[:1]
		z.skipLine()
	case z.atMarker():
		z.open = z.open[:1]
		z.skip(len("---"))
	case in.flow && strings.ContainsRune("]},?:", c):
		in.awaits = c == ','
		if c == ':' {
			z.key = z.scalar
		} else if c == ']' || c == '}' {
			z.open = z.open[:len(z.open)-1]
		}
		z.skip(1)
	case !in.flow && strings.ContainsRune("-?:", c) && isSpace(z.peek(1)):
		z.blockEntry(c)
		return z.top()
	default:
		z.node(c)
	}
	return in
}

// blockEntry passes the sign of an element, a key or a value outside of brackets.
func (z *presizer) blockEntry(sign rune) {
	column, afterKey := z.at.column, sign == ':' && z.nodeColumn >= 0
	if afterKey {
		column, z.key = z.nodeColumn, z.scalar
	}
	begins := z.top().indent < column
	if begins {
		z.open = append(z.open, collection{indent: column, key: z.key})
	}
	if sign != ':' || afterKey || begins { // otherwise '?' has begun the entry
		z.entries++
	}
	if in := z.top(); sign == '-' {
		in.elements++
	} else {
		in.key, in.elements = z.key, 0 // a list may stand in the column of its key
	}
	z.nodeColumn = -1
	z.skip(1)
}

// node passes a scalar, an alias, an opening bracket, or the anchor or tag before one of them.
func (z *presizer) node(first rune) {
	if z.nodeColumn < 0 {
		z.nodeColumn = z.at.column
	}
	start, size := z.at.offset, 0
	switch first {
	case '[', '{':
		z.open = append(z.open, collection{flow: true, awaits: true, key: z.key})
		z.skip(1)
	case '&', '*':
		for z.skip(1); !isSpace(z.peek(0)) && !strings.ContainsRune("?:,]}", z.peek(0)); {
			z.skip(1)
		}
	case '!':
		for !isSpace(z.peek(0)) {
			z.skip(1)
		}
	case '"', '\'':
		size = z.quoted(first)
	case '|', '>':
		size = z.blockScalar()
	default:
		size = z.plain()
	}
	z.scalar, z.longest = z.data[start:z.at.offset], max(z.longest, size)
}

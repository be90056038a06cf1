package spec

import (
	"bytes"
	"unicode/utf8"
)

// endOfText is the character after the last one.
const endOfText = -1

func isBreak(r rune) bool {
	return r == '\n' || r == '\r' || r == '\u0085' || r == '\u2028' || r == '\u2029'
}

func isSpace(r rune) bool { return r == ' ' || r == '\t' || r == endOfText || isBreak(r) }

// peek returns the character that begins n bytes ahead.
func (z *presizer) peek(n int) rune {
	if z.at.offset+n >= len(z.data) {
		return endOfText
	}
	r, _ := utf8.DecodeRune(z.data[z.at.offset+n:])
	return r
}

// skip passes n characters, and returns the bytes of those that are not white space.
func (z *presizer) skip(n int) (size int) {
	for range n {
		r, width := utf8.DecodeRune(z.data[z.at.offset:])
		z.at.offset += width
		z.at.column++
		if !isSpace(r) {
			size += width
		} else if isBreak(r) && (r != '\r' || z.peek(0) != '\n') {
			z.at.line++
			z.at.column, z.nodeColumn = 0, -1
		}
	}
	return size
}

// skipLine is skip up to the end of the line.
func (z *presizer) skipLine() (size int) {
	for c := z.peek(0); c != endOfText && !isBreak(c); c = z.peek(0) {
		size += z.skip(1)
	}
	return size
}

// skipToToken passes white space and comments, and reports whether a token follows.
func (z *presizer) skipToToken() bool {
	z.skipSpace()
	first, last := z.at, z.at
	for z.peek(0) == '#' {
		z.skipLine()
		last = z.at
		z.skipSpace()
	}
	if last.offset-first.offset > z.longComment {
		z.comments = append(z.comments, [2]position{first, last})
	}
	return z.peek(0) != endOfText
}

func (z *presizer) skipSpace() {
	for c := z.peek(0); c != endOfText && isSpace(c); c = z.peek(0) {
		z.skip(1)
	}
}

// atMarker reports whether a document begins or ends here.
func (z *presizer) atMarker() bool {
	rest := z.data[z.at.offset:]
	return z.at.column == 0 && (bytes.HasPrefix(rest, []byte("---")) || bytes.HasPrefix(rest, []byte("..."))) && isSpace(z.peek(3))
}

// plain passes a scalar without quotes, which may have several lines. Like quoted and blockScalar, it returns
// a lower bound for the bytes of the value.
func (z *presizer) plain() int {
	in, size, afterSpace := z.top(), z.skip(1), false
	for size <= MaxTextBytes {
		c := z.peek(0)
		switch {
		case c == endOfText,
			c == ':' && isSpace(z.peek(1)),
			in.flow && (c == ',' || c == '?' || c == '[' || c == ']' || c == '{' || c == '}'),
			afterSpace && !isSpace(c) && (c == '#' || z.atMarker() || !in.flow && z.at.column <= in.indent):
			return size
		}
		afterSpace = isSpace(c)
		size += z.skip(1)
	}
	return size
}

// escapeDigits has the hexadecimal digits that follow the letter of an escape.
var escapeDigits = map[rune]int{'x': 2, 'u': 4, 'U': 8}

func (z *presizer) quoted(quote rune) (size int) {
	for z.skip(1); size <= MaxTextBytes; {
		switch c := z.peek(0); {
		case quote == '"' && c == '\\', quote == '\'' && c == quote && z.peek(1) == quote:
			z.skip(1)
			size += min(1, z.skip(1+escapeDigits[z.peek(0)]))
		case c == quote, c == endOfText:
			z.skip(1)
			return size
		default:
			size += z.skip(1)
		}
	}
	return size
}

// blockScalar passes a scalar that begins with | or >. A digit there, or else its first line, gives its indentation.
func (z *presizer) blockScalar() (size int) {
	parent, indent := z.top().indent, 0
	for c := z.peek(0); !isSpace(c) && c != '#'; c = z.peek(0) {
		if '1' <= c && c <= '9' {
			indent = max(parent, 0) + int(c-'0')
		}
		z.skip(1)
	}
	z.skipLine()
	for size <= MaxTextBytes {
		deepest := 0
		for c := z.peek(0); c == ' ' || isBreak(c); c = z.peek(0) {
			if z.skip(1); c == ' ' {
				deepest = max(deepest, z.at.column)
			}
		}
		if indent == 0 {
			indent = max(deepest, parent+1, 1)
		}
		if z.at.column < indent || z.peek(0) == endOfText {
			break
		}
		size += z.skipLine()
	}
	return size
}

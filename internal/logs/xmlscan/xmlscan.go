// Package xmlscan reads the elements and attributes of a large XML document, without allocating memory for each.
package xmlscan

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

// Scanner reads the elements of an XML document and their attributes. It checks the document as
// encoding/xml does, and returns nothing of the text between elements, because logs have none. It does
// not read entities that a document defines itself. Input is UTF-8.
//
// It exists because encoding/xml allocates memory for each name, value and text. Reading a large log
// would take most of its time there.
type Scanner struct {
	limits Limits

	r   io.Reader
	err error // of r
	// buf[pos:end] has been read and not consumed.
	buf      []byte
	pos, end int
	// Line is the line of buf[pos], from 1.
	Line int

	// open has the names of the open elements, one after another, and opens where each begins.
	open  []byte
	opens []int
	// selfClosed means that the element that began last has ended too.
	selfClosed bool

	// Name is the local name of the element that began last, and Attrs has its attributes. They are valid
	// until the next call.
	Name    []byte
	Attrs   []Attr
	scratch []byte // values with entities
}

// Limits keeps a damaged or endless document from using all memory, or all time.
type Limits struct {
	// Token bounds a tag or a text, in bytes, and TooLong is the error for a longer one.
	Token   int
	TooLong error
	// Comments bounds how many comments, declarations and instructions may follow each other.
	Comments int
}

// Attr is an attribute of an element. Its name is the local one.
type Attr struct{ Name, Value []byte }

// Token is what the scanner has read.
type Token int

// The kinds of tokens.
const (
	Start Token = iota + 1 // the beginning of an element
	End                    // the end of an element
)

// Error is an error in the text of a document.
type Error struct {
	// Line counts from 1.
	Line    int
	problem string
}

// Error returns the problem, without the line.
func (e *Error) Error() string { return e.problem }

// ErrCut is the error for a document that ends within an element.
var ErrCut = errors.New("unexpected end of the document")

// scanChunk is the size of the first buffer.
const scanChunk = 64 << 10

// New returns a scanner that reads r. It is not safe for concurrent use.
func New(r io.Reader, limits Limits) *Scanner {
	return &Scanner{limits: limits, r: r, buf: make([]byte, scanChunk), Line: 1}
}

// Depth returns the number of open elements.
func (s *Scanner) Depth() int { return len(s.opens) }

func (s *Scanner) fail(format string, args ...any) error {
	return &Error{s.Line, fmt.Sprintf(format, args...)}
}

// Next returns the next beginning or end of an element. After the last one it returns io.EOF.
func (s *Scanner) Next() (Token, error) {
	if s.selfClosed {
		s.selfClosed = false
		s.pop()
		return End, nil
	}
	for others := 0; ; others++ {
		if others > s.limits.Comments {
			return 0, s.fail("more than %d comments follow each other", s.limits.Comments)
		}
		if err := s.skipText(); err != nil {
			return 0, err
		}
		for s.end-s.pos < 2 && s.fill() {
		}
		if s.end-s.pos < 2 {
			return 0, s.ended()
		}
		var err error
		switch s.buf[s.pos+1] {
		case '/':
			return End, s.whole(s.parseEnd)
		case '?':
			err = s.whole(parseInstruction)
		case '!':
			err = s.whole(parseDeclaration)
		default:
			return Start, s.whole(s.parseStart)
		}
		if err != nil {
			return 0, err
		}
	}
}

// ended returns why there is no more input.
func (s *Scanner) ended() error {
	switch {
	case !errors.Is(s.err, io.EOF):
		return s.err
	case s.pos < s.end || len(s.opens) > 0:
		return ErrCut
	}
	return io.EOF
}

// fill reads more input. It returns false if there is none.
func (s *Scanner) fill() bool {
	if s.err != nil {
		return false
	}
	if s.pos > 0 {
		s.end = copy(s.buf, s.buf[s.pos:s.end])
		s.pos = 0
	}
	if s.end == len(s.buf) {
		s.buf = append(s.buf, make([]byte, len(s.buf))...)
	}
	n := 0
	for range 100 {
		if n, s.err = s.r.Read(s.buf[s.end:]); n > 0 || s.err != nil {
			s.end += n
			return n > 0
		}
	}
	s.err = io.ErrNoProgress
	return false
}

// consume moves pos forward.
func (s *Scanner) consume(n int) {
	s.Line += bytes.Count(s.buf[s.pos:s.pos+n], newline)
	s.pos += n
}

var newline = []byte("\n")

// skipText consumes the text before the next tag.
func (s *Scanner) skipText() error {
	for i := s.pos; i < s.end; i++ {
		switch s.buf[i] {
		case ' ', '\t', '\r':
		case '\n':
			s.Line++
		case '<':
			s.pos = i
			return nil
		default:
			s.Line -= bytes.Count(s.buf[s.pos:i], newline)
			return s.checkText()
		}
	}
	s.Line -= bytes.Count(s.buf[s.pos:s.end], newline)
	return s.checkText()
}

// checkText is skipText for a text that has more than white space, or is not whole in the buffer.
func (s *Scanner) checkText() error {
	seen := 0
	for {
		if i := bytes.IndexByte(s.buf[s.pos+seen:s.end], '<'); i >= 0 {
			seen += i
			break
		}
		seen = s.end - s.pos
		if seen > s.limits.Token {
			return s.limits.TooLong
		}
		if !s.fill() {
			if !errors.Is(s.err, io.EOF) {
				return s.err
			}
			break
		}
	}
	text := s.buf[s.pos : s.pos+seen]
	if bytes.Contains(text, []byte("]]>")) {
		return s.fail("]]> stands in a text")
	}
	if _, err := appendText(s.scratch[:0], text); err != nil {
		return s.fail("%v", err)
	}
	s.consume(seen)
	return nil
}

// errMore means that a tag is not whole in the buffer.
var errMore = errors.New("more input is needed")

// whole calls parse with the input, until a tag is whole in it, and consumes the tag. parse gets the text
// from its first bracket on. It returns the length of the tag, or errMore.
func (s *Scanner) whole(parse func(text []byte) (int, error)) error {
	for {
		n, err := parse(s.buf[s.pos:s.end])
		if err == nil {
			s.consume(n)
			return nil
		}
		if !errors.Is(err, errMore) {
			return s.fail("%v", err)
		}
		have := s.end - s.pos
		if have > s.limits.Token {
			return s.limits.TooLong
		}
		// Reading half as much again keeps the work linear however little each read returns.
		for s.end-s.pos < have+have/2+1 && s.fill() {
		}
		if s.end-s.pos == have {
			return s.ended()
		}
	}
}

// Attr returns the value of an attribute of the element that began last, or nil.
func (s *Scanner) Attr(name string) []byte {
	for _, a := range s.Attrs {
		if string(a.Name) == name {
			return a.Value
		}
	}
	return nil
}

// Text returns the first bytes of the text in the element that began last, as they are written. It consumes nothing, but the
// name and the attributes are no longer valid.
func (s *Scanner) Text() []byte {
	if s.selfClosed {
		return nil
	}
	const most = 64
	for s.end-s.pos < most && s.fill() {
	}
	text, _, _ := bytes.Cut(s.buf[s.pos:min(s.end, s.pos+most)], []byte("<"))
	return text
}

// push notes an element that began.
func (s *Scanner) push(name []byte) {
	s.opens = append(s.opens, len(s.open))
	s.open = append(s.open, name...)
}

// top returns the name of the innermost element.
func (s *Scanner) top() []byte { return s.open[s.opens[len(s.opens)-1]:] }

func (s *Scanner) pop() {
	last := len(s.opens) - 1
	s.open, s.opens = s.open[:s.opens[last]], s.opens[:last]
}

// appendText appends a text to out, with its entities replaced and its line ends as line feeds.
func appendText(out, text []byte) ([]byte, error) {
	for len(text) > 0 {
		i := bytes.IndexByte(text, '&')
		if i < 0 {
			i = len(text)
		}
		for j := 0; j < i; {
			r, size := rune(text[j]), 1
			if r >= utf8.RuneSelf {
				if r, size = utf8.DecodeRune(text[j:]); r == utf8.RuneError && size == 1 {
					return nil, errors.New("a text is not UTF-8")
				}
			}
			if !isXMLChar(r) {
				return nil, fmt.Errorf("a text has the character %U", r)
			}
			switch {
			case r != '\r':
				out = append(out, text[j:j+size]...)
			case j+1 == len(text) || text[j+1] != '\n':
				out = append(out, '\n')
			}
			j += size
		}
		if text = text[i:]; len(text) == 0 {
			break
		}
		end := bytes.IndexByte(text[:min(len(text), maxEntity)], ';')
		if end < 0 {
			return nil, fmt.Errorf("& is not followed by the name of a character and ;: write &amp;")
		}
		r, ok := entity(string(text[1:end]))
		if !ok || !isXMLChar(r) {
			return nil, fmt.Errorf("%q is not a character", text[:end+1])
		}
		out = utf8.AppendRune(out, r)
		text = text[end+1:]
	}
	return out, nil
}

// isXMLChar reports whether a document may have a character.
func isXMLChar(r rune) bool {
	return r == '\t' || r == '\n' || r == '\r' || r >= ' ' && r <= 0xd7ff || r >= 0xe000 && r <= 0xfffd || r >= 0x10000 && r <= utf8.MaxRune
}

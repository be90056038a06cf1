// Package textin reads text files as people and their programs save them: in UTF-8, in UTF-16, or in
// the code page of Windows in Western Europe and America, with the line ends of any system. Readers
// of formats get UTF-8 with line feeds.
package textin

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// Encoding is the encoding of a text.
type Encoding string

// The encodings that a Reader detects.
const (
	UTF8        Encoding = "UTF-8"
	UTF16       Encoding = "UTF-16"
	UTF32       Encoding = "UTF-32"
	Windows1252 Encoding = "Windows-1252"
	// Unknown is an encoding that a Reader cannot tell. The Reader returns its bytes unchanged, and they
	// are not valid UTF-8.
	Unknown Encoding = "unknown"
)

// window is how many bytes a Reader examines to detect the encoding.
const window = 64 << 10

// Reader returns a text as UTF-8, without a byte order mark. If the first line ends in a carriage
// return alone, as on an old Mac, all carriage returns become line feeds; CRLF stays as it is. A
// Reader is not safe for concurrent use.
type Reader struct {
	// raw is the text in its own encoding, and text the same as UTF-8.
	raw  *bufio.Reader
	text io.Reader
	enc  Encoding
	// ascii means that all bytes before those of raw were ASCII. The first other byte shows the encoding.
	ascii bool
	ends  lineEnds
	// carry is a byte after a carriage return at the end of a read.
	carry    byte
	hasCarry bool
}

// lineEnds says how the lines of a text end.
type lineEnds int

const (
	endsUnknown lineEnds = iota
	endsLineFeed
	endsReturn
)

// NewReader returns a Reader of r. It reads the first bytes of r, and returns their error if there is
// one other than io.EOF.
func NewReader(r io.Reader) (*Reader, error) {
	t := &Reader{raw: bufio.NewReaderSize(r, window), enc: UTF8}
	head, err := t.raw.Peek(window)
	if err != nil && !errors.Is(err, io.EOF) && len(head) == 0 {
		return nil, err
	}
	t.text = t.raw
	switch mark := byteOrder(head); mark {
	case orderUTF8:
		_, _ = t.raw.Discard(3) // cannot fail: the bytes are in the buffer
	case orderNone:
		t.ascii = true
	case order32LE:
		t.enc, t.text = UTF32, transform.NewReader(t.raw, utf32.UTF32(utf32.LittleEndian, utf32.UseBOM).NewDecoder())
	case order32BE:
		t.enc, t.text = UTF32, transform.NewReader(t.raw, utf32.UTF32(utf32.BigEndian, utf32.UseBOM).NewDecoder())
	case order16LE:
		t.enc, t.text = UTF16, transform.NewReader(t.raw, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder())
	case order16BE:
		t.enc, t.text = UTF16, transform.NewReader(t.raw, unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewDecoder())
	}
	return t, nil
}

// Encoding returns the encoding as far as the text has been read. It can change once, from UTF8 to
// Windows1252 or Unknown, at the first byte that is not ASCII.
func (t *Reader) Encoding() Encoding { return t.enc }

// Read reads the text as UTF-8.
func (t *Reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	var n int
	var err error
	if t.hasCarry {
		p[0], n, t.hasCarry = t.carry, 1, false
	} else if n, err = t.decode(p); n == 0 {
		return 0, err
	}
	if t.ends == endsUnknown {
		t.findEnds(p[:n])
	}
	if t.ends == endsReturn {
		for i, c := range p[:n] {
			if c == '\r' {
				p[i] = '\n'
			}
		}
	}
	return n, err
}

// findEnds looks for the end of the first line.
func (t *Reader) findEnds(p []byte) {
	i := bytes.IndexAny(p, "\r\n")
	switch {
	case i < 0:
		return
	case p[i] == '\n':
		t.ends = endsLineFeed
		return
	case i+1 < len(p):
		t.setEnds(p[i+1])
		return
	}
	var next [1]byte
	if n, _ := io.ReadFull(readerFunc(t.decode), next[:]); n == 0 {
		t.ends = endsReturn // the text is one line; an error comes again with the next read
		return
	}
	t.carry, t.hasCarry = next[0], true
	t.setEnds(next[0])
}

// setEnds decides how lines end from the byte after the first carriage return. Two carriage returns
// before a line feed are a line end that was converted twice.
func (t *Reader) setEnds(next byte) {
	t.ends = endsReturn
	if next == '\n' || next == '\r' {
		t.ends = endsLineFeed
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// decode reads text in UTF-8 with its original line ends.
func (t *Reader) decode(p []byte) (int, error) {
	if !t.ascii {
		return t.text.Read(p)
	}
	if _, err := t.raw.Peek(1); err != nil {
		return 0, err
	}
	ready, _ := t.raw.Peek(min(t.raw.Buffered(), len(p))) // cannot fail: the bytes are in the buffer
	if n := asciiPrefix(ready); n > 0 {
		copy(p, ready[:n])
		return t.raw.Discard(n)
	}
	t.ascii = false
	ahead, _ := t.raw.Peek(window) // an error comes again with the next read
	if t.enc = detect(ahead); t.enc == Windows1252 {
		t.text = transform.NewReader(t.raw, charmap.Windows1252.NewDecoder())
	}
	return t.text.Read(p)
}

// asciiPrefix returns the number of bytes before the first one that is not ASCII.
func asciiPrefix(b []byte) int {
	for i, c := range b {
		if c >= utf8.RuneSelf {
			return i
		}
	}
	return len(b)
}

package model

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// decoder reads the lines of one file, and stores what its header states.
type decoder struct {
	name string
	r    *bufio.Reader
	buf  []byte
	// line is the number of the line that was read last.
	line int

	// spec is the specification's name as it is written, and specLine the number of its line, or 0
	// before that line is read.
	spec     string
	specLine int
	learning bool
	// blanks is the number of blanks that belong to names, as the header states it; it is nil if
	// the header has no such line. blanksLine is the number of this line.
	blanks     *int
	blanksLine int
	unsettled  []unsettled
}

// newDecoder returns a decoder that reads UTF-16 if the file begins with its byte order mark, and
// UTF-8 otherwise.
func newDecoder(name string, r io.Reader) *decoder {
	return &decoder{name: name, r: bufio.NewReader(transform.NewReader(r, unicode.BOMOverride(transform.Nop)))}
}

// fail returns an error about the line that was read last.
func (d *decoder) fail(text, message, hint string) error {
	const show = 120
	if len(text) > show {
		cut := show
		for cut > 0 && !utf8.RuneStart(text[cut]) {
			cut--
		}
		text = text[:cut] + "..."
	}
	return &SyntaxError{File: d.name, Line: d.line, Text: text, Message: message, Hint: hint}
}

// failAt is fail for an earlier line.
func (d *decoder) failAt(line int, text, message, hint string) error {
	d.line = line
	return d.fail(text, message, hint)
}

// next reads a line without its end: LF, CRLF or CR. more is false if the input ended without a
// line end. Then line has the rest of the input, which may be empty.
func (d *decoder) next() (line string, more bool, err error) {
	d.line++
	d.buf = d.buf[:0]
	for {
		c, err := d.r.ReadByte()
		switch {
		case errors.Is(err, io.EOF):
			return string(d.buf), false, nil
		case err != nil:
			return "", false, fmt.Errorf("read %s: %w", d.name, err)
		case c == '\r':
			if after, err := d.r.Peek(1); err == nil && after[0] == '\n' {
				_, _ = d.r.Discard(1) // cannot fail after Peek
			}
			return string(d.buf), true, nil
		case c == '\n':
			return string(d.buf), true, nil
		case c == 0:
			return "", false, d.fail(string(d.buf), "the line has a zero byte, so this is not text in UTF-8", "save the file as UTF-8")
		case len(d.buf) == maxLine:
			return "", false, d.fail(string(d.buf), fmt.Sprintf("the line is longer than %d bytes", maxLine), "names have at most 256 bytes")
		}
		d.buf = append(d.buf, c)
	}
}

// Package jsonrecords reads JSON objects from JSON Lines or from a JSON array, in bounded
// memory and with the place of each. Records stay text, so their numbers stay exact.
// It takes off what Docker, Kubernetes, Compose, Lambda and shippers put around the lines of a program.
package jsonrecords

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// DefaultMaxBytes is the largest record, unless Options says otherwise.
const DefaultMaxBytes = 1 << 20

const (
	space = " \t\r\n"
	bom   = "\xef\xbb\xbf"
)

const (
	// minRecordBytes is the size of the shortest line that names an instance and a step. Fewer zero bytes are a separator.
	minRecordBytes = 16
	// maxInZeros bounds Error.MayHold.
	maxInZeros = 1000
)

var errZeros = errors.New("zero bytes stand where records were, as after a crash")

// Options configures a Reader. The zero value is ready for use.
type Options struct {
	// MaxBytes is the largest record. 0 means DefaultMaxBytes.
	MaxBytes int
	// LinesOnly takes the input as JSON Lines, however it begins. Otherwise it is an
	// array if it begins with "[{" or "[]", and a sequence of indented objects, as jq
	// writes them, if its first line is "{".
	LinesOnly bool
	// AfterRecord says that the input begins right behind a record, in the line of that record.
	AfterRecord bool
	// KeepDocker leaves a record of Docker its field log, and lets its fields hide those of the program.
	KeepDocker bool
	// Partials is for an input that goes on in another: its end does not end the partial lines of a container.
	Partials *Partials
}

// A Record is an object with its place.
type Record struct {
	// Value is absent if the line of a container is empty, or goes on in a later one. Otherwise it has the fields of the wrapper,
	// and then those of the program, so it must be Resolved.
	Value Value
	// Inner is what the program wrote, if that is an object in a wrapper.
	Inner Value
	// Text is what the input has at Offset. Of records that cannot be read, only those of Docker have it.
	Text string
	// Prefixed says that the line has more than Text, or that Text does not begin with JSON.
	Prefixed bool
	// Line is where it begins, from 1. A line that came in pieces has the place of the last.
	Line int
	// Offset is the number of bytes before it.
	Offset int64
}

// An Error is a record that cannot be read.
type Error struct {
	Line int
	Err  error
	// Fatal says that the next record cannot be found. It is never set for JSON Lines.
	Fatal bool
	// Hides is how many objects, at least, follow a damaged one in its line. Where they begin is not certain, so they are lost too.
	Hides int
	// Appended is set if another record seems to be appended to a line that was cut off, as after a crash.
	Appended bool
	// MayHold is how many records may be lost in zero bytes, which a crash leaves in place of those that had not reached the disk: those
	// that fit, and those that the zeros cut. It is 0 for other errors. The next record may be in the same line.
	MayHold int
	// Sum is a checksum of the record, as far as it was read. It is 0 if the error is not about one text.
	Sum uint64
}

// Error returns the line and the reason.
func (e *Error) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Unwrap returns the reason.
func (e *Error) Unwrap() error { return e.Err }

// expecting is what a Reader looks for next.
type expecting uint8

const (
	start expecting = iota
	line
	restOfLine // of one that is too long
	object     // outside an array
	firstElement
	element
	comma
)

// A Reader reads records from UTF-8, with or without a byte order mark. It returns each
// as soon as it is complete, so the input may be a pipe. It is not for concurrent use.
type Reader struct {
	in      *bufio.Reader
	options Options
	next    expecting
	// line is the present one, and lastLine that of the last record.
	line, lastLine int
	offset         int64
	record         []byte
	failed         error
	partials       *Partials
	// afterZeros is the offset behind the last zero byte that was passed over.
	afterZeros int64
	// zeros counts the zero bytes that were just passed over, unless they came before the first record.
	zeros int64
	// sharedLine is the last line that has proved to have several records.
	sharedLine int
}

// NewReader returns a reader of in.
func NewReader(in io.Reader, o Options) *Reader {
	o.MaxBytes = cmp.Or(o.MaxBytes, DefaultMaxBytes)
	r := &Reader{in: bufio.NewReaderSize(in, 64<<10), options: o, line: 1, partials: cmp.Or(o.Partials, new(Partials)), afterZeros: -1}
	if o.AfterRecord {
		r.sharedLine = 1
	}
	return r
}

// Offset returns how many bytes have been used.
func (r *Reader) Offset() int64 { return r.offset }

// Waiting reports whether the line of a container has begun and not ended; see Partials.Waiting.
func (r *Reader) Waiting() bool { return r.partials.Waiting() }

// Next returns the next record, or io.EOF. It passes over empty lines, and zero bytes that cannot have been a record. With an *Error the
// record has no value, and reading may go on unless the error is fatal. Any other
// error is that of the input.
func (r *Reader) Next() (Record, error) {
	if r.partials.lost > 0 {
		r.partials.lost--
		return Record{Line: r.lastLine, Offset: r.offset}, &Error{Line: r.lastLine, Err: errNoEnd}
	}
	if r.failed == nil {
		r.failed = r.seek()
	}
	zeros := r.zeros
	r.zeros = 0
	if zeros >= minRecordBytes {
		lost := &Error{Line: r.line, Err: errZeros, MayHold: int(min(zeros/minRecordBytes, maxInZeros)), Sum: uint64(zeros)}
		return Record{Line: r.line, Offset: r.offset}, lost
	}
	if r.failed != nil {
		if r.failed == io.EOF && r.options.Partials == nil {
			r.partials.giveUp(&r.partials.stdout)
			r.partials.giveUp(&r.partials.stderr)
		}
		if r.partials.lost > 0 {
			return r.Next()
		}
		return Record{Line: r.line, Offset: r.offset}, r.failed
	}
	rec := Record{Line: r.line, Offset: r.offset, Prefixed: r.offset == r.afterZeros}
	r.lastLine = rec.Line
	r.record = r.record[:0]
	if r.next == line {
		r.failed = r.readInLine()
		rec.Prefixed = rec.Prefixed || r.sharedLine == rec.Line
	} else {
		r.failed = r.readValue()
	}
	if r.failed != nil {
		return rec, r.failed
	}
	var err error
	if len(r.record) > r.options.MaxBytes {
		err = r.tooLarge()
	} else if err = r.unwrap(string(r.record), &rec); err == nil {
		return rec, nil
	}
	return rec, r.explain(rec, err)
}

// hasAppendedRecord reports whether a bad line looks like a cut object and another one, rather than one object with nested ones.
func hasAppendedRecord(line string) bool {
	line = strings.TrimSpace(line[max(0, strings.Index(line, `{"`)):])
	err := json.NewDecoder(strings.NewReader(line)).Decode(new(json.RawMessage))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok { // a cut string ends at the first quote of the next record
		return strings.Contains(line[max(1, int(syntax.Offset)-len(`{"x`)):], `{"`)
	}
	// If the cut is just before a value, the next record passes for that value. Only its first key betrays it.
	opening, rest, _ := strings.Cut(line, ":")
	return err != nil && strings.HasSuffix(rest, "}") && strings.Contains(rest, opening+":")
}

// explain returns the error about the present record, with what the rest of its line shows.
func (r *Reader) explain(rec Record, err error) *Error {
	bad := &Error{Line: rec.Line, Err: err, Sum: xxhash.Sum64(r.record)}
	text := string(r.record)
	if strings.Contains(text, "\x00\x00") { // text in UTF-16 has single ones
		const cut = 2 // the zeros may begin in one record, and end in another
		bad.Err, bad.MayHold = errZeros, min(cut+strings.Count(text, strings.Repeat("\x00", minRecordBytes)), maxInZeros)
	}
	if r.next != line && r.next != restOfLine {
		return bad
	}
	bad.Appended = hasAppendedRecord(text)
	bad.Hides = strings.Count(text, `}{"`) + strings.Count(text, `} {"`)
	if bad.Hides > 0 {
		bad.Err = fmt.Errorf("%w; the objects that follow in its line cannot be read either: at least %d", bad.Err, bad.Hides)
	} else if !rec.Prefixed && HasUnknownPrefix(text) {
		bad.Err = fmt.Errorf("%w; %s", bad.Err, HintPrefix)
	}
	return bad
}

func (r *Reader) tooLarge() error {
	return fmt.Errorf("the record has more than %d bytes", r.options.MaxBytes)
}

// seek goes to the first byte of the next record.
func (r *Reader) seek() error {
	for {
		ahead, err := r.in.Peek(1)
		if err == io.EOF && r.next >= firstElement {
			return &Error{Line: r.line, Err: errors.New("the array has no closing bracket: the input is cut off"), Fatal: true}
		} else if err != nil {
			return err
		}
		switch c := ahead[0]; {
		case r.next == restOfLine:
			if c == '\n' {
				r.next = line
			}
		case isSpace(c):
		case c == 0:
			r.skipZeros()
			continue
		case c == bom[0] && r.startsWith(bom): // Also later than at the start: files get concatenated.
			r.skip(len(bom) - 1)
		case r.next == start:
			r.next = r.layout(c)
			continue
		case r.next == object && c == '[':
			r.next = firstElement
		case c == ']' && (r.next == firstElement || r.next == comma):
			r.next = object
		case r.next == comma && c == ',':
			r.next = element
		case r.next == comma:
			return &Error{Line: r.line, Err: errors.New("a comma or a closing bracket is missing after a record"), Fatal: true}
		default:
			return nil
		}
		r.skip(1)
	}
}

// skipZeros uses up the zero bytes at the start of the buffer. Before the first record they lose nothing: a writer without O_APPEND leaves
// them when its file is truncated.
func (r *Reader) skipZeros() {
	ahead, _ := r.in.Peek(r.in.Buffered())
	n := len(ahead) - len(bytes.TrimLeft(ahead, "\x00"))
	r.skip(n)
	r.afterZeros = r.offset
	if r.lastLine > 0 || r.options.AfterRecord {
		r.zeros += int64(n)
	}
}

// layout decides by the first bytes, of which c is the very first, whether records are
// lines. A log may well begin with "[INFO]".
func (r *Reader) layout(c byte) expecting {
	if r.options.LinesOnly || c != '[' && c != '{' {
		return line
	}
	for n := 2; ; n++ {
		ahead, err := r.in.Peek(n)
		if err != nil {
			return object
		}
		switch next := ahead[n-1]; {
		case next == '\n', c == '[' && (next == '{' || next == ']'):
			return object
		case !isSpace(next):
			return line
		}
	}
}

// readLine reads to the end of the line, or until it is too long: it may never end.
func (r *Reader) readLine() error {
	for {
		part, err := r.in.ReadSlice('\n')
		r.offset += int64(len(part))
		r.record = append(r.record, part...)
		switch {
		case err == nil || err == io.EOF:
			r.line++
			r.record = bytes.TrimRight(r.record, "\r\n")
			return nil
		case err != bufio.ErrBufferFull:
			return err
		case len(r.record) > r.options.MaxBytes+len("\r"):
			r.next = restOfLine
			return nil
		}
	}
}

// readValue reads to the end of a value that may span lines.
func (r *Reader) readValue() error {
	first := r.line
	if r.next != object {
		r.next = comma
	}
	var n nesting
	for {
		if _, err := r.in.Peek(1); err == io.EOF {
			return &Error{Line: first, Err: errors.New("the record does not end: the input is cut off, or a quote or bracket is missing"), Fatal: true}
		} else if err != nil {
			return err
		}
		part, _ := r.in.Peek(r.in.Buffered())
		size, ended := n.end(part)
		r.record = append(r.record, part[:size]...)
		r.skip(size)
		switch {
		case len(r.record) > r.options.MaxBytes:
			return &Error{Line: first, Err: r.tooLarge(), Fatal: true}
		case len(r.record) == 0:
			return &Error{Line: first, Err: fmt.Errorf("a record is missing before %q", part[0]), Fatal: true}
		case ended:
			return nil
		}
	}
}

func (r *Reader) startsWith(prefix string) bool {
	ahead, _ := r.in.Peek(len(prefix))
	return string(ahead) == prefix
}

// skip uses up n bytes that are in the buffer.
func (r *Reader) skip(n int) {
	used, _ := r.in.Peek(n)
	r.line += bytes.Count(used, []byte{'\n'})
	r.offset += int64(n)
	_, _ = r.in.Discard(n)
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

// nesting follows the brackets of JSON text, which need not be valid.
type nesting struct {
	depth           int
	quoted, escaped bool
}

func (n *nesting) take(c byte) {
	switch {
	case n.escaped:
		n.escaped = false
	case c == '"':
		n.quoted = !n.quoted
	case n.quoted:
		n.escaped = c == '\\'
	case c == '{' || c == '[':
		n.depth++
	case c == '}' || c == ']':
		n.depth--
	}
}

// end takes the bytes of part that belong to the value, and says whether it ends with them.
func (n *nesting) end(part []byte) (size int, ended bool) {
	for i, c := range part {
		outside := n.depth == 0
		if outside && !n.quoted && (c == ',' || c == ']' || c == '}' || c == '\n') {
			return i, true
		}
		if n.take(c); !outside && n.depth == 0 {
			return i + 1, true
		}
	}
	return len(part), false
}

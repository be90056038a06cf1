package jsonl

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// linger is how long a rotated file must have been quiet before it is left: of several writers, some reopen the log later than others.
const linger = time.Second

// errDamaged is returned once by a packed file that is cut off or damaged. Waiting would not mend it.
var errDamaged = errors.New("it cannot be unpacked")

// tail reads one file of a log as it grows.
type tail struct {
	*logFile
	// offset is that of the next byte.
	offset int64
	// hasCursor is set if the last record that was read is one of this file, and gone if no listed file has that.
	hasCursor, gone bool
	// watched is when its place among the rotated files was last known. missed is set if a file may have come and gone since.
	watched time.Time
	missed  bool
	// holeSince is when a number was first missed between its name and that of the next file.
	holeSince time.Time
	// over is set for a file of a pattern, or one that was left, that gets no more lines.
	over bool
	// reported is the last line that the sink has got.
	reported int64
	// next is the file after this one, once there is one.
	next *tail

	// unpacked is the text of a packed file.
	unpacked io.Reader
	// edge has the last bytes before offset, and partial those after the last line end, up to maxLine.
	edge, partial []byte
	maxLine       int
	// modified is the time of the file at the last read that found bytes, and quietSince when that was.
	modified, quietSince time.Time
	// since is the time that the file had when the tail began, or when its bookmark was made.
	since time.Time
	// rest is set once the file has ended. It has what the next file begins with of the last line.
	rest io.Reader
	// lineEnd is the text of rest.
	lineEnd []byte
	// displaced is set once the present file is known to be another one.
	displaced bool
}

// resume returns a tail that goes on behind a bookmark in the file.
func resume(file *logFile, b bookmark) *tail {
	return &tail{logFile: file, offset: b.Last.end(), hasCursor: true}
}

// rewind makes the tail begin anew at an offset.
func (t *tail) rewind(offset int64) {
	if t.next != nil {
		t.next.offset = t.next.start
	}
	t.offset, t.hasCursor = offset, false
	t.edge, t.partial = nil, nil
	t.rest, t.lineEnd = nil, nil
}

func (t *tail) begin(maxLine int) (err error) {
	t.maxLine, t.modified = maxLine, t.ModTime()
	switch {
	case t.packedOtherwise():
		t.unpacked = readerFunc(func([]byte) (int, error) { return 0, errors.New("only gzip can be read") })
	case t.packed():
		text, failure := t.from(t.offset)
		if t.unpacked = text; failure != nil {
			t.unpacked = readerFunc(func([]byte) (int, error) { return 0, failure })
		}
	case t.offset > 0:
		t.edge = make([]byte, min(t.offset, edgeBytes))
		if _, err = t.ReadAt(t.edge, t.offset-int64(len(t.edge))); err == io.EOF {
			err = errMoved
		}
	}
	return err
}

// read returns no bytes and no error while the file has no more, and errMoved if it was truncated, even if it has grown since.
func (t *tail) read(p []byte) (n int, err error) {
	switch {
	case t.rest != nil:
		return t.rest.Read(p)
	case t.unpacked != nil:
		if n, err = t.unpacked.Read(p); n == 0 && err != nil && err != io.EOF {
			t.unpacked = bytes.NewReader(nil)
			return 0, fmt.Errorf("%w: %w", errDamaged, err)
		}
	default:
		if n, err = t.ReadAt(p, t.offset); err != nil && err != io.EOF {
			return 0, err
		}
		if err := t.checkSame(n > 0); err != nil {
			return 0, err
		}
	}
	if n > 0 {
		t.took(p[:n])
	}
	return n, nil
}

// checkSame comes after the read that it vouches for.
func (t *tail) checkSame(grown bool) error {
	info, err := t.Stat()
	if err != nil {
		return err
	}
	same, err := t.has(t.head, t.start)
	if same && err == nil {
		same, err = t.has(t.edge, t.offset-int64(len(t.edge)))
	}
	if err == nil && !same {
		return errMoved
	}
	if grown {
		t.modified = info.ModTime()
	}
	return err
}

func (t *tail) took(p []byte) {
	t.offset, t.quietSince = t.offset+int64(len(p)), time.Now()
	t.edge = append(t.edge, p[max(len(p)-edgeBytes, 0):]...)
	t.edge = t.edge[max(len(t.edge)-edgeBytes, 0):]
	if i := bytes.LastIndexByte(p, '\n'); i >= 0 {
		t.partial, p = t.partial[:0], p[i+1:]
	}
	if len(t.partial) <= t.maxLine {
		t.partial = append(t.partial, p...)
	}
}

// settled reports whether no more lines are to be expected in a file that has a successor.
func (t *tail) settled() bool {
	return time.Since(t.quietSince) >= linger || time.Since(t.next.ModTime()) >= linger && time.Since(t.modified) >= linger
}

// end makes read return io.EOF. A writer with a buffer may have had only a part of a line in the file when it was copied
// and truncated. Then the rest of that line is taken from the next file.
func (t *tail) end() {
	var line []byte
	if text, err := t.next.from(t.next.start); err == nil && len(t.partial) > 0 {
		line, _ = bufio.NewReader(io.LimitReader(text, int64(t.maxLine))).ReadBytes('\n')
	}
	if t.next.checkSame(false) != nil { // it is rotated too by now
		t.next.close()
		t.next = nil
		return
	}
	t.rest = bytes.NewReader(nil)
	if len(line) > 0 && jsonrecords.IsOneLine(string(t.partial), string(line)) {
		t.rest, t.next.offset = bytes.NewReader(line), t.next.start+int64(len(line))
		t.lineEnd = line
	}
}

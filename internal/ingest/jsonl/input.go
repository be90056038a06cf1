package jsonl

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"iter"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// An inode is only a hint, since a new file may get that of a removed one. It is 0 if it is unknown.
type inode uint64

func (i inode) is(other inode) bool { return i != 0 && i == other }

// input is what a recognition can see of the file that is read, and of the files around it. A pipe has only a path.
type input struct {
	*reader
	file entry
	// path is absolute, and is no link.
	path  string
	inode inode
	// lines reads the file from its start. check fails if it no longer has the text that the reading began with.
	lines iter.Seq[jsonrecords.Record]
	check func() error
	// rotated lists the files that once had its name.
	rotated func() []entry
	// forgotten is set if it may have been read with a state directory that is lost.
	forgotten bool
	// doubted is set once the log has warned of a pipe.
	doubted bool
}

func (r *reader) inputOf(file entry) *input {
	return &input{
		reader: r, file: file, path: absolute(file.path), inode: inodeOf(file.FileInfo),
		rotated: func() []entry { return r.rotatedOf(file.path) },
	}
}

// wholeInput returns the input of a regular file that is read to its end.
func (r *reader) wholeInput(file *logFile) *input {
	in := r.inputOf(file.entry)
	in.lines = func(yield func(jsonrecords.Record) bool) {
		if text, err := decoded(io.NewSectionReader(file, 0, math.MaxInt64)); err == nil {
			linesIn(text, r.recordOptions())(yield)
		}
	}
	in.check = func() error {
		info, err := file.Stat()
		if err == nil && info.Size() < file.Size() {
			return errMoved
		}
		return err
	}
	return in
}

// tailInput returns the input of a followed file whose first line is at an offset.
func (f *follower) tailInput(t *tail, start int64) *input {
	in := f.inputOf(t.entry)
	in.forgotten = t.ModTime().Before(f.forgottenUntil)
	if c, ok := f.order.(*chain); ok {
		in.rotated = func() []entry { return c.rotatedOf(t.path) }
	}
	in.lines = func(yield func(jsonrecords.Record) bool) {
		text, err := t.from(start)
		if err != nil {
			return
		}
		if t.rest == nil && !t.over {
			text = &endedLines{in: bufio.NewReader(text), maxLine: f.MaxLineBytes}
		}
		options := f.recordOptions()
		options.LinesOnly = true
		linesIn(io.MultiReader(text, bytes.NewReader(t.lineEnd)), options)(yield)
	}
	in.check = func() error {
		if t.unpacked != nil {
			return nil
		}
		return t.checkSame(false)
	}
	return in
}

func absolute(path string) string {
	path = resolve(path)
	if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		path = filepath.Join(dir, filepath.Base(path))
	}
	if whole, err := filepath.Abs(path); err == nil {
		return whole
	}
	return path
}

func (in *input) hasItsName() bool {
	info, err := os.Stat(in.path)
	return err == nil && os.SameFile(info, in.file.FileInfo)
}

// relatives returns the files that the mapping names, and those beside this one whose names differ only in their numbers.
func (in *input) relatives() []entry {
	beside, _ := filesIn(filepath.Dir(in.path), ".*") // files that cannot be listed show nothing
	beside = slices.DeleteFunc(beside, func(path string) bool { return family(path) != family(in.path) })
	return entriesOf(slices.Concat(beside, resolvedGlob(in.File), resolvedGlob(in.Rotated)))
}

// rotatedOf returns the rotated files of a path, unless that is one of them.
func (r *reader) rotatedOf(path string) []entry {
	if isRotated, _ := filepath.Match(absolute(r.Rotated), absolute(path)); isRotated {
		return nil
	}
	former, _ := rotation{file: path, pattern: r.Rotated}.former() // files that cannot be listed show nothing
	return former
}

// linesOf returns the lines of a file that have positions, as far as it can be read.
func (r *reader) linesOf(path string) iter.Seq[jsonrecords.Record] {
	return func(yield func(jsonrecords.Record) bool) {
		file, err := open(path)
		if err != nil {
			return
		}
		defer file.close()
		if !r.Follow {
			r.wholeInput(file).lines(yield)
			return
		}
		text, err := file.from(file.start)
		if err != nil {
			return
		}
		options := r.recordOptions()
		options.LinesOnly = true
		linesIn(text, options)(yield)
	}
}

func linesIn(text io.Reader, options jsonrecords.Options) iter.Seq[jsonrecords.Record] {
	return func(yield func(jsonrecords.Record) bool) {
		for records := jsonrecords.NewReader(text, options); ; {
			line, err := records.Next()
			if bad, isBad := errors.AsType[*jsonrecords.Error](err); err != nil && (!isBad || bad.Fatal) {
				return
			}
			if line.Text != "" && !yield(line) {
				return
			}
		}
	}
}

// ofKind returns the texts of the lines with a prefix, or of those without.
func ofKind(lines iter.Seq[jsonrecords.Record], prefixed bool) iter.Seq[string] {
	return func(yield func(string) bool) {
		for line := range lines {
			if line.Prefixed == prefixed && !yield(line.Text) {
				return
			}
		}
	}
}

// endedLines leaves out a last line that is still being written, unless it is too long already.
type endedLines struct {
	in      *bufio.Reader
	maxLine int
	line    bytes.Buffer
}

func (e *endedLines) Read(p []byte) (int, error) {
	for more := e.line.Len() == 0; more; {
		part, err := e.in.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull {
			e.line.Reset()
			return 0, err
		}
		e.line.Write(part)
		more = err != nil && e.line.Len() <= e.maxLine
	}
	return e.line.Read(p)
}

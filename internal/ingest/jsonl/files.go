package jsonl

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// edgeBytes is how much of the start of a file, and of what was read last, must stay as it is for the file to be the same.
const edgeBytes = 1024

// errMoved says that a file is not what it was: it was truncated, or renamed before it was opened.
var errMoved = errors.New("the file has changed")

// entry is a file of the log.
type entry struct {
	path string
	fs.FileInfo
}

// logFile is an open entry.
type logFile struct {
	entry
	*os.File
	// head has the first bytes of the text, which begins at start. After a truncation, a writer without
	// O_APPEND goes on where it was, and leaves a hole of zeros before that.
	head  []byte
	start int64
}

func open(path string) (*logFile, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is %w", path, errNoFile)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	file := &logFile{entry: entry{path: path}, File: f}
	if err = file.readHead(); err == nil {
		file.FileInfo, err = f.Stat()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return file, nil
}

func (f *logFile) readHead() error {
	for block := make([]byte, edgeBytes); ; {
		n, err := f.ReadAt(block, f.start)
		if err != nil && err != io.EOF {
			return err
		}
		if f.head = bytes.TrimLeft(block[:n], "\x00"); len(f.head) == n {
			f.head = f.head[:min(n, edgeBytes)]
			return nil
		}
		if f.start += int64(n - len(f.head)); len(block) == edgeBytes {
			block = make([]byte, 256<<10)
		}
	}
}

var errNoFile = errors.New("no regular file, so it cannot be followed")

// reopen opens the very file that was listed.
func (e entry) reopen() (*logFile, error) {
	f, err := open(e.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errMoved
	} else if err == nil && !os.SameFile(e.FileInfo, f.FileInfo) {
		f.close()
		return nil, errMoved
	}
	return f, err
}

func (f *logFile) close() {
	if f != nil {
		_ = f.Close() // it was only read
	}
}

func (f *logFile) packed() bool { return bytes.HasPrefix(f.head, gzipMagic) }

// from returns the text of the file from an offset on, whatever happens to the file meanwhile.
func (f *logFile) from(offset int64) (io.Reader, error) {
	if !f.packed() {
		return io.NewSectionReader(f, offset, math.MaxInt64-offset), nil
	}
	text, err := gzip.NewReader(io.NewSectionReader(f, 0, math.MaxInt64))
	if err == nil {
		_, err = io.CopyN(io.Discard, text, offset)
	}
	return text, err
}

// has reports whether the file has these bytes at an offset.
func (f *logFile) has(want []byte, offset int64) (bool, error) {
	got := make([]byte, len(want))
	n, err := f.ReadAt(got, offset)
	if err == io.EOF {
		err = nil
	}
	return bytes.Equal(got[:n], want), err
}

// stamp matches what rotation adds to a name: a number, a date or a time.
const stamp = `[._-]([0-9][0-9T:._Z-]*|old)`

// former returns the rotated files that are not empty, the oldest first.
func (c Config) former() ([]entry, error) {
	for { // until no file was renamed meanwhile
		first, err := c.listFormer()
		if err != nil {
			return nil, err
		}
		second, err := c.listFormer()
		if err != nil || slices.EqualFunc(first, second, func(a, b entry) bool { return a.path == b.path && os.SameFile(a.FileInfo, b.FileInfo) }) {
			slices.SortStableFunc(second, func(a, b entry) int {
				return cmp.Or(a.ModTime().Compare(b.ModTime()), cmp.Compare(generation(b.path), generation(a.path)))
			})
			return second, err
		}
	}
}

func (c Config) listFormer() (list []entry, err error) {
	paths, err := c.formerPaths()
	for _, path := range paths {
		plain, packed := strings.CutSuffix(path, ".gz")
		if _, packing := slices.BinarySearch(paths, plain); packed && packing || filepath.Clean(path) == filepath.Clean(c.File) {
			continue
		}
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
			list = append(list, entry{path, info})
		}
	}
	return list, err
}

// formerPaths returns sorted paths.
func (c Config) formerPaths() (paths []string, err error) {
	if c.Rotated != "" {
		paths, err = filepath.Glob(c.Rotated)
		slices.Sort(paths)
		return paths, err
	}
	dir, base := filepath.Dir(c.File), filepath.Base(c.File)
	ext := filepath.Ext(base)
	stem, suffix := regexp.QuoteMeta(strings.TrimSuffix(base, ext)), regexp.QuoteMeta(ext)
	rotated, err := regexp.Compile(`^` + stem + `(` + suffix + stamp + `|` + stamp + suffix + `)(\.gz)?$`)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if rotated.MatchString(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return paths, err
}

// generation returns 2 for app.log.2, which is older than app.log.1, and 0 for a name with a date.
func generation(path string) int {
	if ext := filepath.Ext(strings.TrimSuffix(path, ".gz")); len(ext) <= len(".999") {
		n, _ := strconv.Atoi(strings.TrimPrefix(ext, "."))
		return n
	}
	return 0
}

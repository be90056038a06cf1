package jsonl

import (
	"bufio"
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
	"time"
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

// hasBegun reports whether the head can show a truncation. The first few bytes of a line cannot: the next text may begin with them too.
func (f *logFile) hasBegun() bool {
	return len(f.head) == edgeBytes || bytes.IndexByte(f.head, '\n') >= 0 || f.packed() || f.packedOtherwise()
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

// lineStart returns the offset from which a reading comes to a first record. If that is not in the first line, this line is left out,
// since it may end a line of the file before.
func (f *logFile) lineStart(first landmark) int64 {
	text, err := f.from(f.start)
	if err != nil || first.Line <= 1 {
		return f.start
	}
	offset := f.start
	for in := bufio.NewReader(text); ; {
		part, err := in.ReadSlice('\n')
		offset += int64(len(part))
		if err != bufio.ErrBufferFull {
			return offset
		}
	}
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

// packedSuffix matches the end of the name of a packed file, and otherPacking how those begin that are not gzip.
const packedSuffix = `\.(?:gz|xz|zst|bz2|lz4|zip)`

var (
	isPacked     = regexp.MustCompile(packedSuffix + `$`)
	otherPacking = []string{"\xfd7zXZ\x00", "\x28\xb5\x2f\xfd", "BZh", "\x04\x22\x4d\x18", "PK\x03\x04"}
)

func (f *logFile) packedOtherwise() bool {
	return slices.ContainsFunc(otherPacking, func(magic string) bool { return bytes.HasPrefix(f.head, []byte(magic)) })
}

// unpackedName returns the name that a file had before it was packed.
func unpackedName(path string) string {
	if ext := filepath.Ext(path); isPacked.MatchString(ext) {
		return strings.TrimSuffix(path, ext)
	}
	return path
}

// resolve follows links, also to a file that is missing at the moment.
func resolve(path string) string {
	for range 40 {
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil && !filepath.IsAbs(target) {
			target = filepath.Join(dir, target)
		}
		path = target
	}
	return filepath.Clean(path)
}

// entriesOf returns the regular files among the paths that are not empty, and are not being packed into.
func entriesOf(paths []string) (list []entry) {
	slices.Sort(paths)
	paths = slices.Compact(paths)
	for _, path := range paths {
		if plain := unpackedName(path); plain != path {
			if _, packing := slices.BinarySearch(paths, plain); packing {
				continue
			}
		}
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
			list = append(list, entry{path, info})
		}
	}
	return list
}

// steadily lists files until none was renamed meanwhile, and returns each once, the oldest first.
func steadily(list func() ([]entry, error)) ([]entry, error) {
	for {
		first, err := list()
		if err != nil {
			return nil, err
		}
		second, err := list()
		if err != nil || slices.EqualFunc(first, second, func(a, b entry) bool { return a.path == b.path && sameFile(a, b) }) {
			slices.SortStableFunc(second, func(a, b entry) int {
				return cmp.Or(a.ModTime().Compare(b.ModTime()), cmp.Compare(generation(b.path), generation(a.path)))
			})
			return slices.CompactFunc(second, sameFile), err
		}
	}
}

func sameFile(a, b entry) bool { return os.SameFile(a.FileInfo, b.FileInfo) }

func indexOf(list []entry, file fs.FileInfo) int {
	return slices.IndexFunc(list, func(e entry) bool { return os.SameFile(e.FileInfo, file) })
}

// candidates returns the indexes of the files in which to look for the bookmark. Several may have its records, so the likeliest comes
// first: the file with its inode, then the oldest that was changed since, then the newest.
func (b bookmark) candidates(list []entry) []int {
	var same, later, earlier []int
	inLead := b.Lead.lasts() || b.PrefixedLead.lasts() // then an earlier file is known to have its records
	for i, e := range list {
		switch {
		case b.hasInodeOf(e):
			same = append(same, i)
		case !e.ModTime().Before(b.Modified):
			later = append(later, i)
		case !inLead || e.ModTime().Equal(b.Modified.Truncate(time.Second)): // packing may round the time
			earlier = append(earlier, i)
		}
	}
	slices.Reverse(earlier)
	return slices.Concat(same, later, earlier)
}

func (b bookmark) hasInodeOf(e entry) bool { return b.Inode.is(inodeOf(e.FileInfo)) }

// find returns the index of the file that has the bookmark, or -1. It passes over those that it may not read.
func (b bookmark) find(list []entry) (int, error) {
	if b.Last.Line == 0 {
		return -1, nil
	}
	for _, i := range b.candidates(list) {
		file, err := list[i].reopen()
		if errors.Is(err, fs.ErrPermission) {
			continue
		}
		has := err == nil && b.isIn(file)
		if file.close(); err != nil || has {
			return i, err
		}
	}
	return -1, nil
}

// findRenamed is find for the file with the inode of the bookmark.
func (b bookmark) findRenamed(list []entry) (int, error) {
	i := slices.IndexFunc(list, b.hasInodeOf)
	if i < 0 {
		return -1, nil
	}
	if has, err := b.find(list[i : i+1]); has < 0 || err != nil {
		return -1, err
	}
	return i, nil
}

// generation returns 2 for app.log.2, which is older than app.log.1, and 0 for a name with a date.
func generation(path string) int {
	if ext := filepath.Ext(unpackedName(path)); len(ext) <= len(".999") {
		n, _ := strconv.Atoi(strings.TrimPrefix(ext, "."))
		return n
	}
	return 0
}

package jsonl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// chain is the order of a log with one present file: the rotated files, and then that one.
type chain struct {
	f *follower
	// rotation changes when a new kind of name is learned. The lag reads it concurrently.
	rotation atomic.Pointer[rotation]
	// empty is the present file, while nothing has been read and it has no text.
	empty fs.FileInfo
	// unwatched is set until the first look at the files, if an earlier run has left the cursor.
	unwatched bool
	// doubted has the names that have been warned of.
	doubted map[string]bool
	copies  copyWatch
}

// newChain goes on behind the cursor. The first run leaves out the files that are rotated already.
func newChain(f *follower, first bool) (*chain, error) {
	c := &chain{f: f, unwatched: !first, doubted: map[string]bool{}}
	c.rotation.Store(&rotation{f.File, f.Rotated, f.cursor.RotatedAs})
	if !first {
		return c, nil
	}
	former, err := c.rotation.Load().former()
	if len(former) > 0 {
		f.cursor.Modified = former[len(former)-1].ModTime()
	}
	return c, err
}

// listing has the files of a log at one moment.
type listing struct {
	// present is open, or nil.
	present *logFile
	former  []entry
	// at is the index of the former file that was looked for, or -1.
	at int
}

// list looks for a file among the former ones. The present file is opened first: if it is rotated before that, the former
// ones have it, and if it is truncated after that, its head shows it.
func (c *chain) list(find func([]entry) (int, error)) (l listing, err error) {
	if l.present, err = open(c.f.File); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return listing{}, err
	}
	if l.former, err = c.rotation.Load().former(); err == nil {
		l.at, err = find(l.former)
	}
	if l.present != nil && (err != nil || indexOf(l.former, l.present.FileInfo) >= 0) {
		l.present.close()
		l.present = nil
	}
	return l, err
}

// search is list for a file that may have any name. That name shows which other files are former ones.
func (c *chain) search(find func([]entry) (int, error)) (listing, error) {
	l, err := c.list(find)
	if err != nil || l.at >= 0 {
		return l, err
	}
	l.present.close()
	learned := *c.rotation.Load()
	others, err := learned.neighbours()
	i := -1
	if err == nil {
		i, err = find(others)
	}
	if err != nil {
		return listing{}, err
	}
	if i >= 0 {
		learned.example, c.f.cursor.RotatedAs = others[i].path, others[i].path
		c.rotation.Store(&learned)
	}
	return c.list(find)
}

func findNothing([]entry) (int, error) { return -1, nil }

// locate implements order.
func (c *chain) locate() (*tail, error) {
	f := c.f
	c.copies.begin(c)
	if f.cursor.Last.Line == 0 {
		return c.begin()
	}
	if present, err := open(f.File); err == nil && f.cursor.isIn(present) {
		return c.resumePresent(present)
	} else if present.close(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := c.search(f.cursor.find)
	if err != nil {
		return nil, err
	}
	if l.at >= 0 {
		l.present.close()
		rival, err := f.cursor.find(l.former[l.at+1:])
		if err != nil {
			return nil, err
		}
		t, err := c.resumeFormer(l.former, l.at, rival >= 0)
		if t != nil {
			t.displaced = true
		}
		return t, err
	}
	l.present.close()
	f.noteGap("the file that was read last is truncated or gone, and no rotated file has its lines: any that were not read yet are lost",
		"file", f.File, "after_line", f.cursor.Last.Line)
	f.cursor.bookmark, c.unwatched = bookmark{Modified: f.cursor.Modified}, false
	c.doubt(l.former, f.cursor.Modified)
	return c.begin()
}

// resumePresent goes on in the present file, which has the records of the cursor, unless a file that was rotated since has them too.
func (c *chain) resumePresent(present *logFile) (*tail, error) {
	b := c.f.cursor.bookmark
	if b.Inode != 0 && !b.hasInodeOf(present.entry) { // the file may have got a name that is not known yet
		l, _ := c.search(b.findRenamed) // the next listing reports an error
		l.present.close()
	}
	former := changedAfter(c.rotatedOf(c.f.File), b.Modified.Add(-time.Nanosecond))
	i, err := b.find(former)
	if i < 0 && err == nil {
		return resume(present, b), nil
	}
	present.close()
	if err != nil {
		return nil, err
	}
	return c.resumeFormer(former, i, true)
}

// resumeFormer goes on in the rotated file at an index. If the cursor may belong to several files, the oldest is read from its start,
// and so recognized. An inode rules out only newer files, since a truncated file keeps it.
func (c *chain) resumeFormer(former []entry, at int, newerHasIt bool) (*tail, error) {
	b, e := c.f.cursor.bookmark, former[at]
	older := changedAfter(former[:at], b.Modified.Add(-time.Nanosecond))
	i, err := b.find(older)
	if err != nil {
		return nil, err
	}
	if i >= 0 {
		e = older[i]
	}
	file, err := e.reopen()
	if err != nil {
		return nil, err
	}
	if i >= 0 || newerHasIt && !b.hasInodeOf(e) {
		return &tail{logFile: file, offset: file.lineStart(b.First), reported: max(b.Last.Line, b.BadLine)}, nil
	}
	return resume(file, b), nil
}

// rotatedOf returns the rotated files if the path is that of the present file.
func (c *chain) rotatedOf(path string) []entry {
	if path != c.f.File {
		return nil
	}
	former, _ := c.rotation.Load().former() // the next look at the files reports an error
	return former
}

// lostName implements order. A file whose records the present one has may be a copy that no truncation has followed yet.
func (c *chain) lostName(t *tail) string {
	if t.displaced {
		return c.f.File
	}
	present, err := open(c.f.File)
	defer present.close()
	if t.gone || err != nil || c.f.cursor.isIn(present) {
		return ""
	}
	return c.f.File
}

// begin returns the first file that was changed after the cursor, which has no record.
func (c *chain) begin() (*tail, error) {
	f, look, find := c.f, c.list, findNothing
	if info, err := os.Stat(f.File); c.empty != nil && (err != nil || !os.SameFile(info, c.empty)) {
		look, find = c.search, func(list []entry) (int, error) { // another file may have got the inode
			return slices.IndexFunc(list, func(e entry) bool { return os.SameFile(e.FileInfo, c.empty) && akin(e.path, resolve(f.File)) }), nil
		}
	}
	l, err := look(find)
	if err != nil {
		return nil, err
	}
	if c.unwatched && c.doubt(l.former, f.cursor.Modified) {
		f.noteGap("the log had no record when it was last read: if it has been rotated since, lines may be lost", "file", f.File)
	}
	if c.empty, c.unwatched = nil, false; l.present != nil && !l.present.hasBegun() {
		c.empty = l.present.FileInfo
	}
	t, err := first(changedAfter(l.former, f.cursor.Modified), l.present)
	if t == nil && err == nil && l.present == nil {
		err = fmt.Errorf("%s does not exist", f.File)
	}
	return t, err
}

// akin reports whether a name begins as that of the present file does, up to its first number or its extension.
func akin(path, present string) bool {
	return strings.HasPrefix(filepath.Base(path), numbers.Split(stemOf(present)+"0", 2)[0])
}

// doubt warns of the files that were changed after a time, may be rotated ones, and are not read. It reports whether there are any.
func (c *chain) doubt(former []entry, after time.Time) bool {
	files := changedAfter(c.rotation.Load().doubtful(former), after)
	for _, e := range files {
		if !c.doubted[e.path] {
			c.doubted[e.path] = true
			c.f.Log.Warn("this file is not read, since it may be the log of another program: the key rotated says which files are rotated ones", "file", e.path)
		}
	}
	return len(files) > 0
}

// atEnd implements order. It stays with a file until a newer one has text: until then, the writer may still be writing to it.
func (c *chain) atEnd(t *tail) (again bool, err error) {
	if t.next != nil && t.next.path == c.f.File && c.copies.hasNew(c) { // it was rotated while it waited
		t.next.close()
		t.next = nil
	}
	if t.next != nil {
		if !t.settled() {
			return false, nil
		}
		hole := c.rotation.Load().missingBetween(t.FileInfo, t.next.FileInfo)
		if hole != "" && t.holeSince.IsZero() {
			t.holeSince = time.Now()
		}
		if hole != "" && time.Since(t.holeSince) < linger { // a rotation renames one file after another
			return false, nil
		}
		if t.end(); t.rest != nil && hole != "" {
			c.f.noteGap("a rotated file is missing: its lines are lost", "file", hole)
		}
		if t.rest != nil && !t.missed && c.skipsDate(t.next) {
			c.f.noteGap(missingDate, "before", t.next.path)
		}
		if t.rest != nil && t.missed {
			c.f.noteGap("the file that was read last is gone, and is not among the rotated files: any file between it and the next one is lost; "+
				"the key rotated says where they are", "file", t.path, "next", t.next.path)
		}
		return true, nil
	}
	if t.next, err = c.successor(t); errors.Is(err, errMoved) {
		return true, nil
	} else if t.next != nil {
		t.quietSince = time.Now() // it may have got its last lines meanwhile
	}
	return t.next != nil, err
}

// skipsDate reports whether a date is missing before a file that was rotated before it was read. A follower that keeps up opens each
// file as the present one, and so knows that none came between.
func (c *chain) skipsDate(next *tail) bool {
	return next.path != c.f.File && lacksDateBefore(next.path)
}

// successor returns the file after t, once that has something to read.
func (c *chain) successor(t *tail) (*tail, error) {
	if info, err := os.Stat(c.f.File); err == nil && os.SameFile(info, t.FileInfo) {
		c.copies.look(c, t)
		return nil, nil
	}
	look, find := c.list, findNothing
	if !t.gone {
		look, find = c.search, func(list []entry) (i int, err error) {
			if i = indexOf(list, t.FileInfo); i < 0 && t.hasCursor { // its packed copy takes its place, if there is one
				i, err = c.f.cursor.find(list)
			}
			return i, err
		}
	}
	l, err := look(find)
	if err != nil {
		return nil, err
	}
	// A file that was seen among the rotated ones may be removed: as long as they are watched, no other is missed.
	if t.gone, t.missed = l.at < 0, l.at < 0 && time.Since(t.watched) >= linger; !t.missed {
		t.watched = time.Now()
	}
	later := l.former[l.at+1:]
	if t.gone {
		later = changedAfter(later, t.modified)
	} else {
		rotated := l.former[l.at]
		if t.path == c.f.File && (sameFile(rotated, t.entry) || isPacked.MatchString(rotated.path)) {
			t.displaced = true
		}
		t.FileInfo = rotated.FileInfo
		later = append(overtaken(l.former[:l.at], l.former[l.at], t.since), later...)
	}
	next, err := first(later, l.present)
	if next != nil {
		c.doubt(l.former, t.modified)
		c.copies.begin(c)
	}
	return next, err
}

// overtaken returns those of the older files that follow a file by their numbers, and were changed after a time: a slow writer has
// made it look newer than they are. Packing may change a time too.
func overtaken(older []entry, file entry, since time.Time) []entry {
	return slices.DeleteFunc(changedAfter(older, since), func(e entry) bool {
		return isPacked.MatchString(e.path) || generation(e.path) <= 0 || generation(e.path) >= generation(file.path)
	})
}

func changedAfter(list []entry, at time.Time) []entry {
	return slices.DeleteFunc(slices.Clone(list), func(e entry) bool { return !e.ModTime().After(at) })
}

// first returns the first of the files that is not empty. It closes present unless it returns it.
func first(former []entry, present *logFile) (*tail, error) {
	if len(former) == 0 && present != nil && present.hasBegun() {
		return &tail{logFile: present, offset: present.start}, nil
	}
	present.close()
	if len(former) == 0 {
		return nil, nil
	}
	file, err := former[0].reopen()
	if err != nil {
		return nil, err
	}
	return &tail{logFile: file, offset: file.start}, nil
}

// lag implements order.
func (c *chain) lag(file entry, done int64) (lag int64) {
	var files []entry
	present, err := os.Stat(c.f.File)
	if file.FileInfo != nil && (err != nil || !os.SameFile(present, file.FileInfo)) {
		files, _ = c.rotation.Load().former()
		if i := indexOf(files, file.FileInfo); i >= 0 {
			files = files[i:]
		} else {
			files = []entry{file}
		}
	}
	if err == nil {
		files = append(files, entry{FileInfo: present})
	}
	for i, e := range files {
		if lag += e.Size(); i == 0 {
			lag = max(e.Size()-done, 0)
		}
	}
	return lag
}

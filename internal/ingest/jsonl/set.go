package jsonl

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

// isPattern reports whether the key file is a pattern. The name of a file that exists is none.
func isPattern(file string) bool {
	_, err := os.Lstat(file)
	return strings.ContainsAny(file, "*?") && err != nil
}

// matches returns the files that match a pattern, by the names that their links lead to.
func matches(pattern string) []entry { return entriesOf(resolvedGlob(pattern)) }

func resolvedGlob(pattern string) []string {
	paths, _ := filepath.Glob(pattern) // New has checked it
	for i, path := range paths {
		paths[i] = resolve(path)
	}
	return paths
}

// setCursor is what a cursor keeps of a fileSet. It is never changed.
type setCursor struct {
	// Since is the time of the newest file that was rotated before the first run.
	Since time.Time `json:"since"`
	// Path is the file of the cursor's own bookmark.
	Path   string              `json:"path"`
	Others map[string]bookmark `json:"others"`
}

func (c *setCursor) valid() bool {
	return c == nil || !slices.ContainsFunc(slices.Collect(maps.Values(c.Others)), func(b bookmark) bool { return !b.valid() })
}

// fileSet is the order of the files that match a pattern, with their rotated ones. They may follow each other, or be written at the
// same time. So each has a bookmark, and in each round those that have changed are read to their ends, the oldest first.
type fileSet struct {
	f     *follower
	since time.Time
	files map[string]*member
	// current is the path of the file whose bookmark the cursor has.
	current string
	// unwatched is set during the first round, if an earlier run has left the cursor.
	unwatched bool
	// sizes has how much of each file is read. The lag reads it concurrently.
	sizes atomic.Pointer[map[string]int64]
}

// member is what a fileSet knows of a file.
type member struct {
	bookmark
	// read is the file as it was when its end was reached, and quiet when it was last seen to stay so.
	read  fs.FileInfo
	quiet time.Time
	// unfinished is set if it ends within a line, and visited if it has had its turn in this round.
	unfinished, visited bool
	// refused is set while it cannot be opened.
	refused bool
	// reported is the last line that the sink has got.
	reported int64
	// lostName is the name that a rotation has taken from it since its last turn, or "".
	lostName string
}

func (m *member) unchanged(e entry) bool {
	return m != nil && m.read != nil && os.SameFile(m.read, e.FileInfo) && m.read.Size() == e.Size() && m.read.ModTime().Equal(e.ModTime())
}

func (m *member) mayHaveGrownTo(e entry) bool {
	return m.read == nil || os.SameFile(m.read, e.FileInfo) && m.read.Size() <= e.Size()
}

// errLeft ends the turn of a file. A line that has no end yet is read again in its next turn.
var errLeft = errors.New("the file has no more for now")

// newFileSet goes on behind the cursor. The first run leaves out the files that are rotated already, unless they match.
func newFileSet(f *follower) (*fileSet, error) {
	s := &fileSet{f: f, files: map[string]*member{}}
	if saved := f.cursor.Set; saved != nil {
		s.since, s.current, s.unwatched = saved.Since, saved.Path, true
		for path, b := range saved.Others {
			s.files[path] = &member{bookmark: b}
		}
		if s.current != "" {
			s.files[s.current] = &member{bookmark: f.cursor.bookmark}
		}
	} else {
		list, matching, err := s.list()
		if err != nil {
			return nil, err
		}
		for _, e := range list {
			if !matching[e.path] {
				s.since = e.ModTime()
			}
		}
	}
	s.turnTo(s.current)
	return s, nil
}

// rotatedSuffix matches what rotation adds to the end of a name.
var rotatedSuffix = regexp.MustCompile(`^(?:` + stamp + `)?(?:` + packedSuffix + `)?$`)

// list returns the files, the oldest first, and which of them match the pattern itself.
func (s *fileSet) list() (list []entry, matching map[string]bool, err error) {
	list, err = steadily(func() ([]entry, error) {
		paths := resolvedGlob(s.f.File)
		matching = map[string]bool{}
		dirs := map[string]bool{}
		for _, path := range paths {
			matching[path], dirs[filepath.Dir(path)] = true, true
		}
		if s.f.Rotated != "" {
			return entriesOf(append(paths, resolvedGlob(s.f.Rotated)...)), nil
		}
		near, _ := filepath.Glob(s.f.File + "*") // also where no file matches at the moment
		for dir := range dirs {
			entries, _ := os.ReadDir(dir)
			for _, e := range entries {
				near = append(near, filepath.Join(dir, e.Name()))
			}
		}
		for _, path := range near {
			if path = filepath.Clean(path); !matching[path] && s.isRotated(path, matching) {
				paths = append(paths, resolve(path))
			}
		}
		return entriesOf(paths), nil
	})
	return list, matching, err
}

// isRotated reports whether a path is one that matches with the suffix of a rotation.
func (s *fileSet) isRotated(path string, matching map[string]bool) bool {
	for i := len(path) - len(filepath.Base(path)) + 1; i < len(path); i++ {
		if strings.IndexByte("._-", path[i]) < 0 {
			continue
		}
		if fits, _ := filepath.Match(filepath.Clean(s.f.File), path[:i]); (fits || matching[path[:i]]) && rotatedSuffix.MatchString(path[i:]) {
			return true
		}
	}
	return false
}

// locate implements order. It returns nil at the end of a round.
func (s *fileSet) locate() (*tail, error) {
	if m := s.files[s.current]; m != nil {
		m.bookmark = s.f.cursor.bookmark
	}
	list, matching, err := s.list()
	if err == nil {
		err = s.trace(list)
	}
	if err != nil {
		return nil, err
	}
	for _, e := range list {
		m := s.files[e.path]
		if m == nil && !matching[e.path] && !e.ModTime().After(s.since) || m != nil && m.visited {
			continue
		}
		if !m.unchanged(e) || m.unfinished && isOver(e, list) {
			if t, err := s.visit(e, isOver(e, list)); t != nil || err != nil {
				return t, err
			}
		}
	}
	for _, m := range s.files {
		m.visited = false
	}
	s.unwatched = false
	if len(matching) == 0 && len(s.files) == 0 {
		return nil, fmt.Errorf("no file matches the pattern %s", s.f.File)
	}
	return nil, nil
}

// visit begins the turn of a file. One that cannot be opened is a gap, and does not hold up the others.
func (s *fileSet) visit(e entry, over bool) (*tail, error) {
	m := s.files[e.path]
	if m == nil {
		if s.unwatched && s.continues(e) && lacksDateBefore(e.path) {
			s.f.noteGap(missingDate, "before", e.path)
		}
		m = new(member)
		s.files[e.path] = m
	}
	m.visited = true
	file, err := e.reopen()
	if errors.Is(err, errMoved) {
		return nil, err
	} else if err != nil && !m.refused {
		s.f.noteGap("a file cannot be opened: its lines are missing until it can", "error", err)
	}
	if m.refused = err != nil; m.refused {
		return nil, nil
	}
	t := &tail{logFile: file, offset: file.start}
	if m.isIn(file) {
		t = resume(file, m.bookmark)
	} else if m.Last.Line > 0 {
		file.close()
		return nil, errMoved
	}
	if m.read, t.over = nil, over; !over || !m.unfinished {
		t.reported = m.reported
	}
	s.turnTo(e.path)
	return t, nil
}

// atEnd implements order.
func (s *fileSet) atEnd(t *tail) (again bool, err error) {
	m := s.files[s.current]
	if info, err := t.Stat(); err == nil && (t.unpacked != nil || info.Size() == t.offset) {
		m.read = info
	}
	m.reported, m.unfinished = t.reported, !t.over && (len(t.partial) > 0 || s.f.partials.Waiting())
	if t.over {
		return false, io.EOF
	}
	return false, errLeft
}

// trace moves the bookmarks to where rotation has put their files, and counts a gap for each file that is gone with lines that
// may not have been read.
func (s *fileSet) trace(list []entry) error {
	moved := maps.Clone(s.files)
	var changed []entry
	for _, e := range list {
		m := s.files[e.path]
		stays := m.unchanged(e)
		if stays && time.Since(e.ModTime()) >= linger {
			m.quiet = time.Now()
		} else if m != nil && !stays {
			i, err := m.find([]entry{e})
			if err != nil {
				return err
			}
			if i >= 0 && !m.hasInodeOf(e) {
				if renamed, _ := m.findRenamed(list); renamed >= 0 { // e only begins like it
					i = -1
				}
			}
			if stays = i >= 0 || m.refused || m.Last.Line == 0 && m.mayHaveGrownTo(e); stays {
				m.quiet = time.Time{}
			}
		}
		if stays {
			delete(moved, e.path)
		} else {
			changed = append(changed, e)
		}
	}
	if len(moved) == 0 {
		return nil
	}
	files := maps.Clone(s.files)
	maps.DeleteFunc(files, func(path string, _ *member) bool { return moved[path] != nil })
	var lost []string
	for path, m := range moved {
		i, err := m.find(changed)
		copied := -1 // a copy may have been read before the file was truncated
		if i < 0 && err == nil {
			copied, err = m.find(list)
		}
		switch {
		case err != nil:
			return err
		case i >= 0:
			files[changed[i].path] = &member{bookmark: m.bookmark, reported: m.reported}
			s.noteMove(files[changed[i].path], path, changed[i])
		case copied >= 0:
			s.noteMove(files[list[copied].path], path, list[copied])
		case m.Last.Line > 0 && (m.unfinished || time.Since(m.quiet) >= linger && !s.isFollowed(path)):
			lost = append(lost, path)
		}
	}
	for _, path := range lost {
		s.f.noteGap("a file is truncated or gone, and no rotated file has its lines: any that were not read yet are lost; "+
			"the key rotated says which files are rotated ones", "file", path, "after_line", moved[path].Last.Line)
	}
	s.files = files
	s.turnTo("")
	s.f.mark(0)
	s.f.report(func(*source.Status) { s.f.file = entry{} })
	return nil
}

// noteMove gives a member another turn if a rotation has moved its lines from a path to its file. m may be nil.
func (s *fileSet) noteMove(m *member, from string, to entry) {
	if m != nil && indexOf(s.f.rotatedOf(from), to.FileInfo) >= 0 {
		m.lostName, m.read, m.visited = from, nil, false
	}
}

// lostName implements order.
func (s *fileSet) lostName(*tail) (name string) {
	m := s.files[s.current]
	name, m.lostName = m.lostName, ""
	return name
}

// family returns what the names of the files of one log have in common.
func family(path string) string {
	return filepath.Join(filepath.Dir(path), strings.Map(func(r rune) rune {
		if strings.ContainsRune("0123456789._-:", r) {
			return -1
		}
		return r
	}, unpackedName(filepath.Base(path))))
}

// isOver reports whether a file is quiet, and a newer one has taken its place.
func isOver(e entry, list []entry) bool {
	own := family(e.path)
	for i := len(list) - 1; list[i].ModTime().After(e.ModTime()) && time.Since(e.ModTime()) >= linger; i-- {
		if family(list[i].path) == own {
			return true
		}
	}
	return false
}

// continues reports whether an older file of the same log has been read.
func (s *fileSet) continues(e entry) bool {
	for other, m := range s.files {
		if m.Modified.Before(e.ModTime()) && family(other) == family(e.path) {
			return true
		}
	}
	return false
}

// isFollowed reports whether a newer file of the same log has been read.
func (s *fileSet) isFollowed(path string) bool {
	for other, m := range s.files {
		if m.Modified.After(s.files[path].Modified) && family(other) == family(path) {
			return true
		}
	}
	return false
}

// turnTo gives the cursor the bookmark of a file, or with "" of none, and beside it those of the others.
func (s *fileSet) turnTo(path string) {
	saved, sizes := &setCursor{Since: s.since, Path: path, Others: map[string]bookmark{}}, map[string]int64{}
	s.current, s.f.cursor.Set, s.f.cursor.bookmark = path, saved, bookmark{}
	for other, m := range s.files {
		if sizes[other] = m.Last.end(); m.read != nil {
			sizes[other] = m.read.Size()
		}
		if other == path {
			s.f.cursor.bookmark = m.bookmark
		} else if m.Last.Line > 0 {
			saved.Others[other] = m.bookmark
		}
	}
	s.sizes.Store(&sizes)
}

// lag implements order.
func (s *fileSet) lag(file entry, done int64) (lag int64) {
	list, matching, _ := s.list()
	sizes := *s.sizes.Load()
	for _, e := range list {
		read, known := sizes[e.path]
		if known && e.path == file.path {
			read = done
		}
		if known || matching[e.path] || e.ModTime().After(s.since) {
			lag += max(e.Size()-read, 0)
		}
	}
	return lag
}

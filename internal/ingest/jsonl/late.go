package jsonl

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
)

// maxLeft bounds the files that are watched for late lines. The one that was changed longest ago goes first.
const maxLeft = 16

// leftFile is what a cursor keeps of a rotated file that was read to its end.
type leftFile struct {
	bookmark
	// Reported is the last whole line that the sink has got.
	Reported int64 `json:"reported"`
	// Size is how much text it had when all of that had counted.
	Size int64 `json:"size"`
	// seen is the file as it was when this run last found it to have no more.
	seen entry
}

// leftFiles is never changed once a cursor has it.
type leftFiles []leftFile

func (l *leftFiles) all() leftFiles {
	if l == nil {
		return nil
	}
	return slices.Clone(*l)
}

func (l *leftFiles) valid() bool {
	return !slices.ContainsFunc(l.all(), func(file leftFile) bool { return !file.valid() || file.Size < 0 })
}

// with adds a file that has ended at a bookmark.
func (l *leftFiles) with(t *tail, b bookmark) *leftFiles {
	files := slices.DeleteFunc(l.all(), func(file leftFile) bool {
		sameLeads := file.Lead.Number == b.Lead.Number && file.PrefixedLead.Number == b.PrefixedLead.Number
		return file.First == b.First && file.Last == b.Last && sameLeads
	})
	files = append(files, leftAt(t, b))
	slices.SortStableFunc(files, func(a, b leftFile) int { return a.Modified.Compare(b.Modified) })
	return new(files[max(len(files)-maxLeft, 0):])
}

func leftAt(t *tail, b bookmark) leftFile {
	left := leftFile{bookmark: b, Reported: t.reported, Size: t.offset}
	if len(t.partial) > 0 && (t.over || t.rest != nil) { // its last line has counted, and may still get its end
		left.Reported--
	}
	return left
}

func (l leftFile) hasGrown(file *logFile) bool {
	in, err := file.from(l.Size)
	if err == nil {
		_, err = io.CopyN(io.Discard, in, 1)
	}
	return err != io.EOF
}

func (l leftFile) unchanged() bool {
	info, err := os.Stat(l.seen.path)
	return err == nil && os.SameFile(info, l.seen.FileInfo) && info.Size() == l.seen.Size() && info.ModTime().Equal(l.seen.ModTime())
}

// latecomers reads the lines that the files which a chain has left still get: a writer may be slow to reopen the log.
type latecomers struct{ *chain }

// read is called between two lines of the newest file. It forgets the files that are packed or gone.
func (l latecomers) read(ctx context.Context, newest *tail) error {
	f := l.f
	files := f.cursor.Left.all()
	if !slices.ContainsFunc(files, func(file leftFile) bool { return !file.unchanged() }) {
		return nil
	}
	former, err := l.rotation.Load().former()
	if err != nil {
		return err
	}
	var reached bookmark
	f.ids.markIn(&reached)
	defer f.ids.goOn(f.ids.plain.in, reached)
	for i := 0; i < len(files) && err == nil; i++ {
		if !files[i].unchanged() {
			err = l.readOn(ctx, &files[i], former)
		}
	}
	f.cursor.Left = new(slices.DeleteFunc(files, func(file leftFile) bool { return file.Last.Line == 0 }))
	if f.mark(newest.offset); errors.Is(err, errMoved) { // the next look finds it
		return nil
	}
	return err
}

// readOn reads what a file has behind its bookmark, and clears that if the file can get no more.
func (l latecomers) readOn(ctx context.Context, left *leftFile, former []entry) error {
	i, err := left.find(former)
	if err != nil {
		return err
	} else if i < 0 {
		*left = leftFile{}
		return nil
	}
	file, err := former[i].reopen()
	if err != nil {
		return err
	}
	defer file.close()
	if left.hasGrown(file) {
		if finished, err := l.readRest(ctx, left, file); !finished {
			return err
		}
	}
	if left.seen = file.entry; file.packed() {
		*left = leftFile{}
	}
	return nil
}

// readRest moves the bookmark on. It is not finished while the last line may still get its end.
func (l latecomers) readRest(ctx context.Context, left *leftFile, file *logFile) (finished bool, err error) {
	t := resume(file, left.bookmark)
	t.reported, t.over = left.Reported, file.packed() || time.Since(file.ModTime()) >= linger
	aside := &follower{reader: l.f.reader, order: toTheEnd{}, ids: l.f.ids, sink: unreported{l.f.sink}, cursor: cursor{bookmark: left.bookmark}}
	err = aside.read(ctx, t)
	if gaps := aside.status.Gaps; gaps > 0 {
		l.f.report(func(s *source.Status) { s.Gaps, s.GapReason = s.Gaps+gaps, aside.status.GapReason })
	}
	if errors.Is(err, errLeft) {
		err = nil
	}
	if finished = err == nil && (t.over || len(t.partial) == 0 && !aside.partials.Waiting()); finished {
		*left = leftAt(t, aside.cursor.bookmark)
	} else {
		left.bookmark, left.Reported = aside.cursor.bookmark, t.reported
	}
	return finished, err
}

// toTheEnd is the order of one file that is read as far as it goes.
type toTheEnd struct{}

func (toTheEnd) locate() (*tail, error) { return nil, fs.ErrNotExist }
func (toTheEnd) lostName(*tail) string  { return "" }
func (toTheEnd) lag(entry, int64) int64 { return 0 }

func (toTheEnd) atEnd(t *tail) (again bool, err error) {
	if t.over {
		return false, io.EOF
	}
	return false, errLeft
}

// unreported keeps the status of one file from replacing that of the log.
type unreported struct{ source.Sink }

func (unreported) Report(source.Status) {}

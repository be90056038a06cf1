package jsonl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

const (
	// pollEvery is how often a file that has no more lines is looked at.
	pollEvery = 100 * time.Millisecond
	// saveEvery is how often the cursor is saved, and the lag measured.
	saveEvery = time.Second
)

// follower reads a log, one file after another.
type follower struct {
	*reader
	ids  *identities
	sink source.Sink
	// cursor is behind the last record that the sink has taken.
	cursor cursor
	// stored is the last cursor up to which Spex has everything, and saved the one in the file at path.
	stored atomic.Pointer[cursor]
	saved  cursor
	path   string
	// unsaved is set while the cursor cannot be saved.
	unsaved bool
	// readable is set while the sink knows that there is no outage.
	readable bool

	mu     sync.Mutex // guards the fields below, and orders the reports
	status source.Status
	// file is the one that is read, and done how much of it is stored.
	file fs.FileInfo
	done atomic.Int64
}

func follow(ctx context.Context, r *reader, ids *identities, sink source.Sink) error {
	f := &follower{reader: r, ids: ids, sink: sink, path: cursorPath(ids.dir, r.File)}
	if err := f.begin(); err != nil {
		return err
	}
	var keeping sync.WaitGroup
	kept, stop := context.WithCancel(ctx)
	keeping.Go(func() {
		for signal.Sleep(kept, saveEvery) == nil {
			f.save()
			f.report(func(*source.Status) {})
		}
	})
	err := f.run(ctx)
	stop()
	keeping.Wait()
	f.mark(0)
	_ = sink.Flush(context.WithoutCancel(ctx)) // the pipeline reports what is not stored
	f.save()
	return err
}

// begin finds the cursor of the last run. Without one, the files that are rotated already are left out.
func (f *follower) begin() error {
	c, err := loadCursor(f.path)
	if err != nil {
		return err
	}
	if !f.ReadOnly {
		f.cursor.Destination = f.Destination()
	}
	if c != nil && c.Destination == f.cursor.Destination {
		f.cursor, f.saved = *c, *c
		return nil
	}
	former, err := f.former()
	if len(former) > 0 {
		f.cursor.Modified = former[len(former)-1].ModTime()
	}
	f.stored.Store(new(f.cursor))
	f.save()
	return err
}

// run reads until ctx ends or the sink fails.
func (f *follower) run(ctx context.Context) error {
	for {
		looked := time.Now()
		t, err := f.locate()
		if t == nil && err == nil { // the log is empty
			source.Reached(f.sink, looked, true)
		}
		for t != nil && err == nil {
			f.report(func(*source.Status) { f.file = t.FileInfo })
			err = f.read(ctx, t)
			t.close()
			if t = t.next; err != nil && t != nil {
				t.close()
			}
		}
		if failure, ok := errors.AsType[sinkError](err); ok {
			return failure.error
		} else if errors.Is(err, errNoFile) {
			return err
		}
		if ctx.Err() == nil && !errors.Is(err, errMoved) {
			f.noteOutage(err)
		}
		if err := signal.Sleep(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// noteOutage reports why the log cannot be read, or with nil that it can.
func (f *follower) noteOutage(err error) {
	if err != nil || !f.readable {
		f.report(func(s *source.Status) { s.Err = err })
	}
	f.readable = err == nil
}

// noteGap reports lines that may be lost.
func (f *follower) noteGap(message string, args ...any) {
	f.Log.Warn(message, args...)
	f.report(func(s *source.Status) { s.Gaps++ })
}

// sinkError ends the run. Errors of files are waited out.
type sinkError struct{ error }

// list returns the present file, if there is one, and the former ones. The present file is opened first: if it is
// rotated before that, the former ones have it, and if it is truncated after that, its head shows it.
func (f *follower) list() (present *logFile, former []entry, err error) {
	if present, err = open(f.File); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	former, err = f.former()
	if present != nil && (err != nil || indexOf(former, present.FileInfo) >= 0) {
		present.close()
		present = nil
	}
	return present, former, err
}

func indexOf(list []entry, file fs.FileInfo) int {
	return slices.IndexFunc(list, func(e entry) bool { return os.SameFile(e.FileInfo, file) })
}

// find returns the newest of the files that has the cursor, and its index, or -1.
func (f *follower) find(former []entry) (*logFile, int, error) {
	for i, e := range slices.Backward(former) {
		file, err := e.reopen()
		if err != nil || f.cursor.isIn(file) {
			return file, i, err
		}
		file.close()
	}
	return nil, -1, nil
}

// locate returns the file to go on with, or nil while the log has nothing to read.
func (f *follower) locate() (*tail, error) {
	present, former, err := f.list()
	if err != nil {
		return nil, err
	}
	if present != nil && f.cursor.isIn(present) {
		return f.resume(present), nil
	}
	if f.cursor.Last.Line > 0 {
		if file, i, err := f.find(former); err != nil {
			present.close()
			return nil, err
		} else if i >= 0 {
			present.close()
			return f.resume(file), nil
		}
		f.noteGap("the file that was read last is truncated or gone, and no rotated file has its lines: any that were not read yet are lost",
			"file", f.File, "after_line", f.cursor.Last.Line)
		f.cursor = cursor{Destination: f.cursor.Destination, Modified: f.cursor.Modified}
	}
	t, err := first(changedAfter(former, f.cursor.Modified), present)
	if t == nil && err == nil && present == nil {
		err = fmt.Errorf("%s does not exist", f.File)
	}
	return t, err
}

func (f *follower) resume(file *logFile) *tail {
	return &tail{logFile: file, offset: f.cursor.Last.end(), hasCursor: true}
}

// successor returns the file after t, once that has something to read. Until then, the writer may still be writing to t.
func (f *follower) successor(t *tail) (*tail, error) {
	if info, err := os.Stat(f.File); err == nil && os.SameFile(info, t.FileInfo) {
		return nil, nil
	}
	present, former, err := f.list()
	if err != nil {
		return nil, err
	}
	i := indexOf(former, t.FileInfo)
	if i < 0 && t.hasCursor && !t.gone { // its packed copy takes its place, if there is one
		var copied *logFile
		if copied, i, err = f.find(former); err != nil {
			present.close()
			return nil, err
		} else if t.gone = i < 0; !t.gone {
			t.FileInfo = copied.FileInfo
			copied.close()
		}
	}
	if i >= 0 {
		return first(former[i+1:], present)
	}
	return first(changedAfter(former, t.modified), present)
}

func changedAfter(former []entry, at time.Time) []entry {
	return slices.DeleteFunc(former, func(e entry) bool { return !e.ModTime().After(at) })
}

// first returns the first of the files that is not empty. It closes present unless it returns it.
func first(former []entry, present *logFile) (*tail, error) {
	if len(former) == 0 && present != nil && len(present.head) > 0 {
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

// read puts the records of a file into the sink, until the file has a successor.
func (f *follower) read(ctx context.Context, t *tail) error {
	line, next := int64(0), source.Position{}
	if t.hasCursor {
		line, next = f.cursor.Last.Line-1, source.Position{Stream: f.cursor.Stream, Offset: f.cursor.Number + 1}
	} else if t.offset > t.start { // its first line has ended the file before it
		line = 1
	}
	f.ids.seek(next)
	if err := t.begin(f.MaxLineBytes); err != nil {
		return err
	}
	f.done.Store(t.offset)
	base, prefix := t.offset, t.path+":"
	records := jsonrecords.NewReader(readerFunc(func(p []byte) (int, error) { return f.fill(ctx, t, p) }), jsonrecords.Options{MaxBytes: f.MaxLineBytes, LinesOnly: true})
	for {
		rec, err := records.Next()
		bad, isBad := errors.AsType[*jsonrecords.Error](err)
		if err == io.EOF {
			return nil
		} else if err != nil && !isBad {
			return err
		}
		r := f.ids.record(rec.Value, bad, source.Place{Prefix: prefix, Number: line + int64(rec.Line)})
		if err := f.sink.Put(ctx, r); err != nil {
			return sinkError{err}
		}
		if offset := base + rec.Offset; !isBad && offset+int64(len(rec.Value)) <= t.offset { // else it ends in the next file
			f.cursor.advance(rec.Value, r.Place.Number, offset, r.Position, !t.hasCursor)
			f.cursor.Modified, t.hasCursor = t.modified, true
			f.noteOutage(nil)
		}
	}
}

// fill reads the next bytes of a file, and waits for them. Every whole line before them is in the sink by now.
func (f *follower) fill(ctx context.Context, t *tail, p []byte) (int, error) {
	f.ids.flush()
	f.mark(t.offset)
	for {
		looked := time.Now()
		n, err := t.read(p)
		if errors.Is(err, errDamaged) {
			f.noteGap("the rest of a rotated file is lost", "file", t.path, "error", err)
			continue
		} else if n > 0 || err != nil {
			return n, err
		}
		if t.next == nil {
			if t.next, err = f.successor(t); err != nil && !errors.Is(err, errMoved) {
				return 0, err
			} else if t.next != nil {
				t.quietSince = time.Now()
				continue // it may have got its last lines meanwhile
			}
		} else if t.settled() {
			t.end()
			continue
		}
		if f.noteOutage(nil); t.next == nil {
			source.Reached(f.sink, looked, true)
		}
		if err := signal.Sleep(ctx, pollEvery); err != nil {
			return 0, err
		}
	}
}

// mark has the cursor, and an offset in the present file for the lag, count as stored once they are.
func (f *follower) mark(offset int64) {
	c := f.cursor
	f.sink.Mark(func() {
		f.stored.Store(&c)
		f.done.Store(offset)
	})
}

func (f *follower) save() {
	c := f.stored.Load()
	if f.path == "" || c == nil || *c == f.saved && c.Destination != "" {
		return
	}
	err := c.save(f.path)
	if err == nil {
		f.saved = *c
	} else if !f.unsaved {
		f.Log.Warn("the place in the file cannot be saved: the next run will read more than it must", "error", err)
	}
	f.unsaved = err != nil
}

// report changes the status, measures the lag, and tells the sink.
func (f *follower) report(change func(*source.Status)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.status)
	var files []entry
	present, err := os.Stat(f.File)
	if f.file != nil && (err != nil || !os.SameFile(present, f.file)) {
		files, _ = f.former()
		if i := indexOf(files, f.file); i >= 0 {
			files = files[i:]
		} else {
			files = []entry{{FileInfo: f.file}}
		}
	}
	if err == nil {
		files = append(files, entry{FileInfo: present})
	}
	f.status.Lag, f.status.LagUnit = 0, source.Bytes
	for i, e := range files {
		if f.status.Lag += e.Size(); i == 0 {
			f.status.Lag = max(e.Size()-f.done.Load(), 0)
		}
	}
	f.sink.Report(f.status)
}

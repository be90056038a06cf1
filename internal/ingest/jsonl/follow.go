package jsonl

import (
	"cmp"
	"context"
	"errors"
	"io"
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

// An order says which file of a log is read when.
type order interface {
	// locate returns the file to go on with, or nil while the log has nothing to read.
	locate() (*tail, error)
	// atEnd is called when a file has no more bytes. It says to read again at once, or to wait, or ends the file with an error.
	atEnd(*tail) (again bool, err error)
	// lostName returns the name that a rotation has taken from a file that was read to its end, or "" if that is not certain.
	lostName(*tail) string
	// lag returns how many bytes are not stored, if done of the present file are. It is called concurrently.
	lag(present entry, done int64) int64
}

// follower reads a log, one file after another.
type follower struct {
	*reader
	order order
	ids   *positions
	sink  source.Sink
	// cursor is behind the last record that the sink has taken, and before the pieces in partials.
	cursor   cursor
	partials jsonrecords.Partials
	// stored is the last cursor up to which Spex has everything, and saved the one in the file at path.
	stored atomic.Pointer[cursor]
	saved  cursor
	path   string
	memo   memo
	// unsaved is set while the cursor cannot be saved.
	unsaved bool
	// readable is set while the sink knows that there is no outage.
	readable bool
	// forgottenUntil is the time of the oldest file of a cursor that has come from the memo.
	forgottenUntil time.Time

	mu     sync.Mutex // guards the fields below, and orders the reports
	status source.Status
	// file is the one that is read, and done how much of it is stored.
	file entry
	done atomic.Int64
}

func follow(ctx context.Context, r *reader, dir string, ids *positions, sink source.Sink) error {
	f := &follower{reader: r, ids: ids, sink: sink, path: cursorPath(dir, r.File), memo: memo{reader: r}}
	if err := f.begin(ctx); err != nil {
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
	keeping.Go(func() { f.memo.tend(kept, f.stored.Load) })
	err := f.run(ctx)
	stop()
	keeping.Wait()
	f.mark(0)
	_ = sink.Flush(context.WithoutCancel(ctx)) // the pipeline reports what is not stored
	f.save()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastMemoTime)
	defer cancel()
	f.memo.keep(last, f.stored.Load())
	return err
}

// begin finds the cursor of the last run.
func (f *follower) begin(ctx context.Context) error {
	c, err := loadCursor(f.path)
	if err != nil {
		return err
	}
	recalled := false
	if c == nil {
		if c, err = f.memo.recall(ctx); err != nil {
			return err
		}
		recalled = c != nil
	}
	if !f.ReadOnly {
		f.cursor.Destination = f.Destination.String()
	}
	standing := f.standing(c)
	first, back := standing != source.Same, standing == source.Behind || standing == source.Again
	if c == nil {
		if err := doubt(ctx, f.ids.plain.dir, f.sink); err != nil {
			return err
		}
	} else if back {
		f.cursor.RotatedAs = c.RotatedAs
	} else if !first {
		f.cursor, f.saved = *c, *c
	}
	if isPattern(f.File) {
		f.order, err = newFileSet(f)
	} else {
		f.order, err = newChain(f, first)
	}
	if back && err == nil {
		err = f.goBack(standing == source.Behind)
	} else if first && err == nil {
		err = f.takeOver(c == nil)
	}
	if recalled && err == nil {
		f.Log.Info("the state directory has no place in this log: going on from the one that Spex remembers", "file", f.File)
		err = f.restoreChecksums(ctx)
		f.saved = cursor{}
	}
	if err == nil {
		f.stored.Store(new(f.cursor))
		f.save()
	}
	return err
}

// run reads until ctx ends or the sink fails.
func (f *follower) run(ctx context.Context) error {
	// A round of a pattern has only the lines that were there when it began.
	for round := time.Now(); ctx.Err() == nil; {
		f.partials = jsonrecords.Partials{} // their pieces are behind the cursor
		t, err := f.order.locate()
		found := t != nil
		for t != nil && err == nil {
			f.report(func(*source.Status) { f.file = t.entry })
			err = f.read(ctx, t)
			t.close()
			if err == nil || err == errLeft {
				err = cmp.Or(f.noteRotation(ctx, t), err)
			}
			if err == nil && t.next != nil && t.hasCursor {
				f.cursor.Left = f.cursor.Left.with(t, f.cursor.bookmark)
			}
			if t = t.next; err != nil && t != nil {
				t.close()
			}
		}
		if failure, ok := errors.AsType[sinkError](err); ok {
			return failure.error
		}
		switch {
		case errors.Is(err, errNoFile):
			return err
		case err == nil && !found:
			_ = f.caughtUp(ctx, round) // it fails only with ctx
			round = time.Now()
		case err != nil && err != errLeft:
			if ctx.Err() == nil && !errors.Is(err, errMoved) {
				f.noteOutage(err)
			}
			_ = signal.Sleep(ctx, pollEvery)
		}
	}
	return ctx.Err()
}

// noteRotation has the register know if a file that was read to its end is a rotated one.
func (f *follower) noteRotation(ctx context.Context, t *tail) error {
	name := f.order.lostName(t)
	if name == "" || !t.hasCursor {
		return nil
	}
	return f.ids.noteRotation(ctx, f.cursor.bookmark, name, inodeOf(t.FileInfo))
}

// caughtUp is the one place at which the follower has reached the end of all its files, as they were at a time. It
// waits for the next look at them.
func (f *follower) caughtUp(ctx context.Context, at time.Time) error {
	f.noteOutage(nil)
	source.Reached(f.sink, at, true)
	return signal.Sleep(ctx, pollEvery)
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
	f.report(func(s *source.Status) { s.Gaps, s.GapReason = s.Gaps+1, message })
}

// sinkError ends the run. Errors of files are waited out.
type sinkError struct{ error }

// read puts the records of a file into the sink, until the order ends the file.
func (f *follower) read(ctx context.Context, t *tail) error {
	start := t.offset
	if t.hasCursor {
		start = t.lineStart(f.cursor.First)
	}
	for {
		err := f.readOn(ctx, t, f.tailInput(t, start))
		if err != errRewind {
			return err
		}
		t.reported = max(t.reported, f.cursor.Last.Line, f.cursor.BadLine)
		t.rewind(start)
		f.partials = jsonrecords.Partials{}
	}
}

// readOn is read from the offset of the tail on.
func (f *follower) readOn(ctx context.Context, t *tail, in *input) error {
	line, after := int64(0), bookmark{}
	if t.hasCursor {
		line, after = f.cursor.Last.Line-1, f.cursor.bookmark
	} else if t.offset > t.start { // its first line has ended the file before it
		line = 1
	}
	f.ids.goOn(in, after)
	if err := t.begin(f.MaxLineBytes); err != nil {
		return err
	}
	if t.since = t.modified; t.hasCursor {
		t.since = after.Modified
	}
	f.done.Store(t.offset)
	base, prefix, known := t.offset, t.path+":", max(t.reported, after.BadLine)
	options := f.recordOptions()
	options.AfterRecord = t.hasCursor
	if options.LinesOnly = true; !t.over {
		options.Partials = &f.partials
	}
	records := jsonrecords.NewReader(readerFunc(func(p []byte) (int, error) { return f.fill(ctx, t, p) }), options)
	for {
		rec, err := records.Next()
		bad, isBad := errors.AsType[*jsonrecords.Error](err)
		if err == io.EOF {
			return nil
		} else if err != nil && !isBad {
			return err
		}
		number := line + int64(rec.Line)
		r, ok, err := f.ids.record(ctx, rec, bad, source.Place{Prefix: prefix, Number: number})
		if err != nil {
			return err
		}
		if ok && (!isBad || number > known) {
			if err := f.sink.Put(ctx, r); err != nil {
				return sinkError{err}
			}
			t.reported = number
		}
		if isBad && t.hasCursor {
			f.cursor.BadLine = max(f.cursor.BadLine, number)
		}
		// The cursor stays before a line that ends in the next file, and before the pieces of one that has no end yet.
		if offset := base + rec.Offset; rec.Text != "" && offset+int64(len(rec.Text)) <= t.offset && !records.Waiting() {
			f.cursor.advance(rec.Text, number, offset, f.ids, !t.hasCursor)
			f.cursor.Modified, t.hasCursor = t.modified, true
			f.cursor.Inode = in.inode
			f.noteOutage(nil)
		}
	}
}

// fill reads the next bytes of a file, and waits for them. Every whole line before them is in the sink by now.
func (f *follower) fill(ctx context.Context, t *tail, p []byte) (int, error) {
	f.ids.flush()
	f.mark(t.offset)
	for {
		n, err := t.read(p)
		if errors.Is(err, errDamaged) {
			f.noteGap("the rest of a rotated file is lost", "file", t.path, "error", err)
			continue
		} else if n > 0 || err != nil {
			return n, err
		}
		again, err := f.order.atEnd(t)
		switch {
		case again || err != nil:
		case t.next != nil: // a newer file waits until this one is quiet
			f.noteOutage(nil)
			err = signal.Sleep(ctx, pollEvery)
		default:
			at := time.Now()
			if c, ok := f.order.(*chain); ok {
				err = latecomers{c}.read(ctx, t)
			}
			if err == nil {
				err = f.caughtUp(ctx, at)
			}
		}
		if err != nil {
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
	f.status.Lag, f.status.LagUnit = f.order.lag(f.file, f.done.Load()), source.Bytes
	f.sink.Report(f.status)
}

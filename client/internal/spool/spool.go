package spool

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
)

// Times and sizes of the spool.
const (
	// spoolWriteAfter is how long an entry waits before it is written. An entry that is done by
	// then is never written. An entry that is not written yet is lost when the program is killed.
	spoolWriteAfter = 50 * time.Millisecond
	// spoolSyncAfter is how long written data waits for fsync. Data that is not synced yet may
	// be lost when the machine goes down.
	spoolSyncAfter = time.Second
	// spoolHurry is the number of waiting bytes at which the spool writes at once, before
	// spoolWriteAfter has passed.
	spoolHurry = 1 << 20
)

// Needs is all that a spool needs of its client.
type Needs struct {
	// Dir is the directory. MaxBytes bounds the size of its files, and must be at least 1 MiB.
	Dir      string
	MaxBytes int64
	Logger   *slog.Logger
	// Full and Closed are the errors for data that the spool has no room for, and that comes after its end.
	Full, Closed error
}

// errDirInUse means that another process, or another client of this process, uses the
// directory.
var errDirInUse = errors.New("another client uses the directory: give each client its own")

// Entry is one piece of data that the spool keeps until the caller marks it as done.
type Entry struct {
	// Data must not be changed. It is nil once the entry is done.
	Data []byte

	// The spool's mu guards the fields below; seq does not change.
	seq  uint64
	size int64 // of the entry's record, in bytes
	// file has the record; nil while no file does.
	file *spoolFile
	done bool
}

// Spool keeps short pieces of data in a directory until they are done, across restarts and
// crashes of the program. Adding data does not wait for the disk: one goroutine writes the data
// a little later, unless the data is done before that. All data is also in memory, so that reading
// it needs no disk. A spool is safe for concurrent use.
type Spool struct {
	dir    string
	max    int64
	logger *slog.Logger
	lock   io.Closer
	// unreadable does not change after Open.
	unreadable []error
	// errFull and errClosed are the errors of the client.
	errFull, errClosed error
	// wake tells the writer that there is something to write, hurry that there is much, and
	// stop that the writer must end.
	wake, hurry signal.Wake
	stop        chan struct{}
	writer      sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	closed bool
	last   uint64 // the number of the newest entry
	// unwritten has the entries for the next writes, in order. Some may be done by now.
	unwritten []*Entry
	// queued is how many entries are neither done nor in a file, queuedBytes their size.
	queued      int
	queuedBytes int64
	// marks has the numbers of written entries that are done, but have no mark in a file yet. A
	// mark is a record that states that an entry is done.
	marks []uint64
	// waiting is how many entries are not done, waitingBytes their size.
	waiting      int
	waitingBytes int64
	fileBytes    int64

	disk spoolDisk // belongs to the writer
}

// Stats describes the contents of a spool.
type Stats struct {
	// Waiting is how many entries are not done. Written is how many of these are in a file.
	Waiting, Written int
	// Bytes is the size of all files in the directory.
	Bytes int64
}

// Open creates a directory if there is none, locks it for this process, and returns the
// entries in it that are not done, oldest first.
func Open(n Needs) (*Spool, []*Entry, error) {
	l := &Spool{
		dir: n.Dir, max: n.MaxBytes, logger: n.Logger, errFull: n.Full, errClosed: n.Closed,
		wake: signal.NewWake(), hurry: signal.NewWake(), stop: make(chan struct{}),
	}
	entries, err := l.open()
	if err != nil {
		return nil, nil, fmt.Errorf("client: the directory of asynchronous calls, %s: %w", l.dir, err)
	}
	l.writer.Go(l.run)
	return l, entries, nil
}

// Unreadable returns an error for each file that Open has skipped. Such a file stays, and takes none of the room of the spool.
func (l *Spool) Unreadable() []error { return l.unreadable }

// Add stores data without waiting for the disk. The caller must not change data afterwards.
func (l *Spool) Add(data []byte) (*Entry, error) {
	e := &Entry{Data: data, size: spoolMark + int64(len(data))}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, l.errClosed
	}
	// Each entry also needs room for its mark, and rewriting an old file needs room for a new file.
	if l.fileBytes+l.queuedBytes+e.size+int64(l.waiting+1+len(l.marks))*spoolMark > l.max-l.fileLimit() {
		return nil, l.errFull
	}
	l.last++
	e.seq = l.last
	l.waiting++
	l.waitingBytes += e.size
	l.queued++
	l.queuedBytes += e.size
	if len(l.unwritten) > 1024 && len(l.unwritten) > 2*l.queued {
		l.unwritten = notDone(l.unwritten) // the writer hangs at the disk, and does not remove the entries that are done
	}
	l.unwritten = append(l.unwritten, e)
	l.wake.Set()
	if l.queuedBytes >= spoolHurry {
		l.hurry.Set()
	}
	return e, nil
}

func notDone(list []*Entry) []*Entry {
	var left []*Entry
	for _, e := range list {
		if !e.done {
			left = append(left, e)
		}
	}
	return left
}

// Done marks an entry as done: the spool need not keep it.
func (l *Spool) Done(e *Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.done {
		return
	}
	e.done, e.Data = true, nil
	l.waiting--
	l.waitingBytes -= e.size
	if e.file == nil {
		// Either the spool never writes the entry, or the writer is writing it now and marks it as
		// done afterwards.
		l.queued--
		l.queuedBytes -= e.size
		return
	}
	e.file.waiting--
	l.marks = append(l.marks, e.seq)
	l.wake.Set()
}

// Stats returns the size of the spool's contents.
func (l *Spool) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Stats{Waiting: l.waiting, Written: l.waiting - l.queued, Bytes: l.fileBytes}
}

// Close writes the entries that are not done, waits for the disk, and releases the directory.
// It returns the entries that it could not write.
func (l *Spool) Close() (lost []*Entry, err error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, nil
	}
	l.closed = true
	l.mu.Unlock()
	close(l.stop)
	l.writer.Wait()
	for l.pending() && err == nil {
		err = l.write()
	}
	err = errors.Join(err, l.sync(), l.disk.close())
	l.mu.Lock()
	lost = notDone(l.unwritten)
	l.mu.Unlock()
	if err = errors.Join(err, l.lock.Close()); err != nil {
		err = fmt.Errorf("client: close the directory of asynchronous calls, %s: %w", l.dir, err)
	}
	return lost, err
}

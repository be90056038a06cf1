package spool

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spexio/spex/internal/sys/safefile"
)

// spoolPause is how long the writer waits after a failed write.
const spoolPause = time.Second

// LockName is the file that a spool locks. It stays, and so marks a directory that a spool has used.
const LockName = "lock"

// spoolFile is one file of records. An entry belongs to the newest of the files that have it.
type spoolFile struct {
	path   string
	number uint64
	f      *os.File // nil for a file that is only read
	size   int64
	// entries has the entries that were written to the file, in order. waiting is how many of
	// them belong to this file and are not done; Spool.mu guards it.
	entries []*Entry
	waiting int
}

// spoolDisk is the writer's view of the directory. The writer removes the oldest file first, and an
// entry is never in a newer file than its mark. The mark therefore exists for as long as the entry.
type spoolDisk struct {
	files  []*spoolFile // oldest first
	number uint64       // of the newest file that was ever created
	// dirty is set while written data is not synced, and newName while the name of a new file
	// is not. syncedAt is the time of the last sync.
	dirty, newName bool
	syncedAt       time.Time
	failed         bool
}

// fileLimit returns the maximum size of a file.
func (l *Spool) fileLimit() int64 { return min(max(l.max/16, 64<<10), 4<<20) }

// open locks the directory and returns the entries in it that are not done.
func (l *Spool) open() (entries []*Entry, err error) {
	if err := os.MkdirAll(l.dir, 0o700); err != nil {
		return nil, err
	}
	if err := safefile.SyncDir(filepath.Dir(l.dir)); err != nil {
		return nil, err
	}
	switch l.lock, err = safefile.Lock(filepath.Join(l.dir, LockName)); {
	case errors.Is(err, safefile.ErrLocked):
		return nil, errDirInUse
	case errors.Is(err, safefile.ErrNoLocks): // two processes in one directory would send every call twice
		return nil, fmt.Errorf("%w: leave Async.Dir empty", err)
	case err != nil:
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.lock.Close())
		}
	}()
	names, err := filepath.Glob(filepath.Join(l.dir, "*.spool"))
	if err != nil {
		return nil, err
	}
	all, done := map[uint64]*Entry{}, map[uint64]bool{}
	for _, path := range names {
		f := &spoolFile{path: path}
		if _, err := fmt.Sscanf(filepath.Base(path), "%d.spool", &f.number); err != nil || f.name() != filepath.Base(path) {
			continue // not a spool file
		}
		l.disk.number = max(l.disk.number, f.number)
		if err := l.read(f, all, done); err != nil {
			l.unreadable = append(l.unreadable, err)
			// The file may be read again one day, so new entries must not get its numbers. No spool counts as fast as the clock.
			l.last = max(l.last, uint64(time.Now().UnixNano()))
			continue
		}
		l.disk.files = append(l.disk.files, f)
		l.fileBytes += f.size
	}
	slices.SortFunc(l.disk.files, func(a, b *spoolFile) int { return cmp.Compare(a.number, b.number) })
	for seq, e := range all {
		if !done[seq] {
			entries = append(entries, e)
			e.file.waiting++
			e.file.entries = append(e.file.entries, e)
			l.waitingBytes += e.size
		}
	}
	l.waiting = len(entries)
	slices.SortFunc(entries, func(a, b *Entry) int { return cmp.Compare(a.seq, b.seq) })
	l.disk.syncedAt = time.Now()
	return entries, l.clean()
}

func (f *spoolFile) name() string { return fmt.Sprintf("%08d.spool", f.number) }

// read adds the records of a file to the maps all (entries) and done (marks).
func (l *Spool) read(f *spoolFile, all map[uint64]*Entry, done map[uint64]bool) error {
	b, err := os.ReadFile(f.path)
	if err != nil {
		return err
	}
	list, good, ok := readSpool(b)
	if !ok {
		return fmt.Errorf("%s is not a file of waiting calls that this release can read: use the release that wrote the file; removing the file loses the calls in it", f.path)
	}
	if good < len(b) {
		// The program or the machine went down during the write, or the file is damaged.
		l.logger.Warn("the end of a file of waiting steps is incomplete or damaged; the client skips this part", "file", f.path, "at", good, "bytes", len(b)-good)
	}
	f.size = int64(len(b))
	for _, r := range list {
		l.last = max(l.last, r.seq)
		if r.kind == spoolDone {
			done[r.seq] = true
			continue
		}
		if e := all[r.seq]; e == nil || e.file.number < f.number {
			all[r.seq] = &Entry{Data: slices.Clone(r.data), seq: r.seq, size: spoolMark + int64(len(r.data)), file: f}
		}
	}
	return nil
}

// run writes entries and marks to the disk until stop is closed.
func (l *Spool) run() {
	for {
		select {
		case <-l.wake:
		case <-l.stop:
			return
		}
		for l.pending() || l.disk.dirty {
			hurry, pause := l.hurry, spoolWriteAfter
			if l.disk.failed {
				hurry, pause = nil, spoolPause
			}
			select {
			case <-time.After(pause):
			case <-hurry:
			case <-l.stop:
				return
			}
			err := l.write()
			if err == nil && time.Since(l.disk.syncedAt) >= spoolSyncAfter {
				err = l.sync()
			}
			if err != nil && !l.disk.failed {
				l.logger.Warn("the client cannot write waiting steps to the disk; it keeps them in memory and tries again", "dir", l.dir, "error", err)
			}
			l.disk.failed = err != nil
		}
	}
}

// pending reports whether there is something to write.
func (l *Spool) pending() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.unwritten) > 0 || len(l.marks) > 0
}

// write writes marks, and entries that are not done, up to the size of a file.
func (l *Spool) write() error {
	batch, moved, marks, records := l.collectWrites()
	var buf []byte
	for _, r := range records {
		buf = appendRecord(buf, r)
	}
	to, err := l.append(buf)
	if err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.marks = append(marks, l.marks...)
		l.unwritten = append(batch[moved:], l.unwritten...)
		return err
	}
	l.written(batch, to)
	return l.clean()
}

// collectWrites removes and returns what the writer must write now: entries and marks. moved is how
// many entries at the start of batch are already in the oldest file: the writer moves them to a
// newer one.
func (l *Spool) collectWrites() (batch []*Entry, moved int, marks []uint64, records []spoolRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting > 0 { // if no entry waits, clean removes all files, and no marks are needed
		marks = l.marks
	}
	l.marks = nil
	for _, seq := range marks {
		records = append(records, spoolRecord{kind: spoolDone, seq: seq})
	}
	bytes, n := int64(0), 0
	add := func(e *Entry) {
		if !e.done {
			batch, records = append(batch, e), append(records, spoolRecord{kind: spoolAdd, seq: e.seq, data: e.Data})
			bytes += e.size
		}
	}
	for _, e := range l.oldLocked() {
		add(e)
	}
	moved = len(batch)
	for ; n < len(l.unwritten) && bytes < l.fileLimit(); n++ {
		add(l.unwritten[n])
	}
	if l.unwritten = l.unwritten[n:]; len(l.unwritten) == 0 {
		l.unwritten = nil
	}
	return batch, moved, marks, records
}

// written records that the writer has written the entries of batch to a file.
func (l *Spool) written(batch []*Entry, to *spoolFile) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range batch {
		switch {
		case e.done: // the entry was done while the writer wrote it
			l.marks = append(l.marks, e.seq)
			continue
		case e.file != nil:
			e.file.waiting--
		default:
			l.queued--
			l.queuedBytes -= e.size
		}
		e.file = to
		to.waiting++
		to.entries = append(to.entries, e)
	}
}

// oldLocked returns the entries of the oldest file that must be written again, when the files
// are large and few of their entries wait. Without this, one instance that cannot be sent would
// fill the directory with entries that are done.
func (l *Spool) oldLocked() []*Entry {
	if len(l.disk.files) < 2 || l.fileBytes < l.max/2 || l.waitingBytes > l.fileBytes/2 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(l.disk.files[0].entries), func(e *Entry) bool { return e.file != l.disk.files[0] })
}

// append writes to the newest file, or to a new one. If a write fails, the next write overwrites
// the bytes that the failed one left.
func (l *Spool) append(buf []byte) (*spoolFile, error) {
	if len(buf) == 0 {
		return nil, nil
	}
	d := &l.disk
	var to *spoolFile
	if len(d.files) > 0 {
		to = d.files[len(d.files)-1]
	}
	if to == nil || to.f == nil || to.size+int64(len(buf)) > l.fileLimit() && to.size > int64(len(spoolMagic)) {
		var err error
		if to, err = l.createFile(); err != nil {
			return nil, err
		}
	}
	if _, err := to.f.WriteAt(buf, to.size); err != nil {
		return nil, err
	}
	d.dirty = true
	l.grow(to, int64(len(buf)))
	return to, nil
}

func (l *Spool) grow(f *spoolFile, by int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.size += by
	l.fileBytes += by
}

// createFile creates a new file, which becomes the newest.
func (l *Spool) createFile() (*spoolFile, error) {
	d := &l.disk
	if err := l.sync(); err != nil { // the previous file must be complete on the disk first
		return nil, err
	}
	next := &spoolFile{number: d.number + 1}
	next.path = filepath.Join(l.dir, next.name())
	f, err := os.OpenFile(next.path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt([]byte(spoolMagic), 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if n := len(d.files); n > 0 && d.files[n-1].f != nil {
		err = d.files[n-1].f.Close()
		d.files[n-1].f = nil
	}
	next.f = f
	d.number++
	d.files = append(d.files, next)
	d.dirty, d.newName = true, true
	l.grow(next, int64(len(spoolMagic)))
	return next, err
}

// sync makes everything that was written durable.
func (l *Spool) sync() error {
	d := &l.disk
	if !d.dirty {
		return nil
	}
	if f := d.files[len(d.files)-1].f; f != nil {
		if err := f.Sync(); err != nil {
			return err
		}
	}
	if d.newName {
		if err := safefile.SyncDir(l.dir); err != nil {
			return err
		}
	}
	d.dirty, d.newName, d.syncedAt = false, false, time.Now()
	return nil
}

// clean removes the oldest files as long as none of their entries wait. It removes the newest
// file only when no entry in any file waits.
func (l *Spool) clean() error {
	d := &l.disk
	for len(d.files) > 0 {
		oldest := d.files[0]
		l.mu.Lock()
		none, needed := l.waiting == l.queued, oldest.waiting > 0
		l.mu.Unlock()
		if needed || !none && len(d.files) == 1 {
			return nil
		}
		if !none {
			// The writer may have moved the entries of the file to a newer one, which must be
			// on the disk first.
			if err := l.sync(); err != nil {
				return err
			}
		}
		if oldest.f != nil {
			if err := oldest.f.Close(); err != nil {
				return err
			}
			oldest.f = nil
		}
		if err := os.Remove(oldest.path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		d.files = d.files[1:]
		d.dirty = d.dirty && len(d.files) > 0
		l.grow(oldest, -oldest.size)
	}
	return nil
}

// close closes the newest file, if it is open.
func (d *spoolDisk) close() error {
	if n := len(d.files); n > 0 && d.files[n-1].f != nil {
		return d.files[n-1].f.Close()
	}
	return nil
}

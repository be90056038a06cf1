package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spexio/spex/internal/sys/safefile"
)

// The files in Async.Dir for refused steps.
const (
	refusedName = "refused.jsonl"
	refusedLock = "refused.lock"
)

// refusedPatience is how long a process waits while another one changes the file.
const refusedPatience = 10 * time.Second

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// refusedLine is a line of the file: a step, or the number of steps that had to make room.
type refusedLine struct {
	Time time.Time `json:"time,omitzero"`
	// ID is there for those who search the file.
	ID      string `json:"id,omitempty"`
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
	// Call has the form of stepCall.encode, and Sum is its CRC-32C.
	Call    []byte `json:"call,omitempty"`
	Sum     uint32 `json:"sum,omitempty"`
	Dropped uint64 `json:"dropped,omitempty"`
}

// parseRefusedLine returns the zero line for a damaged one.
func parseRefusedLine(b []byte) (l refusedLine) {
	if json.Unmarshal(b, &l) != nil || crc32.Checksum(l.Call, castagnoli) != l.Sum {
		return refusedLine{}
	}
	return l
}

func (l refusedLine) encode() []byte {
	l.Sum = crc32.Checksum(l.Call, castagnoli)
	b, _ := json.Marshal(l) // all fields can be encoded
	return append(b, '\n')
}

// refusedFile appends to the file of refused steps. Whoever changes the file holds its lock, and appends or replaces the
// whole file. So a reader needs no lock, and a crash damages at most a line whose step is still in the queue.
type refusedFile struct {
	dir    string
	max    int64
	logger *slog.Logger
	// turn holds an element while a goroutine writes.
	turn chan struct{}

	mu sync.Mutex // guards next
	// next has the lines that arrived during the last write. They share one fsync.
	next *refusedWrite
}

type refusedWrite struct {
	lines []byte
	done  chan struct{} // closed once err is set
	err   error
}

// add returns when the line is on the disk.
func (r *refusedFile) add(l refusedLine) error {
	r.mu.Lock()
	first := r.next == nil
	if first {
		r.next = &refusedWrite{done: make(chan struct{})}
	}
	w := r.next
	w.lines = append(w.lines, l.encode()...)
	r.mu.Unlock()
	if first {
		r.turn <- struct{}{}
		r.mu.Lock()
		r.next = nil
		r.mu.Unlock()
		w.err = changeRefused(r.dir, func(path string) error { return r.write(path, w.lines) })
		<-r.turn
		close(w.done)
	}
	<-w.done
	return w.err
}

func (r *refusedFile) write(path string, lines []byte) error {
	info, err := os.Stat(path)
	if err == nil && info.Size() > 0 && info.Size()+int64(len(lines)) < r.max {
		return appendLines(path, info.Size(), lines)
	}
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if len(old) > 0 && old[len(old)-1] != '\n' {
		old = append(old, '\n')
	}
	return safefile.WriteFile(path, r.fit(append(old, lines...)), 0o600)
}

// fit drops the oldest lines of a full file, and counts them in its first line. If refused steps stayed in the queue
// instead, one mistake in a program would in the end stop all its steps.
func (r *refusedFile) fit(lines []byte) []byte {
	if int64(len(lines)) < r.max {
		return lines
	}
	var dropped uint64
	for int64(len(lines)) > r.max/4*3 {
		var line []byte
		line, lines, _ = bytes.Cut(lines, []byte("\n"))
		dropped += max(parseRefusedLine(line).Dropped, 1)
	}
	r.logger.Error("spex: the file of refused steps is full, and its oldest steps are dropped: see 'spex refused list'", "dir", r.dir, "dropped", dropped)
	return append(refusedLine{Dropped: dropped}.encode(), lines...)
}

// appendLines appends to a file of the given size, and syncs it.
func appendLines(path string, size int64, lines []byte) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	var last [1]byte
	if _, err := f.ReadAt(last[:], size-1); err != nil || last[0] != '\n' { // a crash has cut the last line
		lines = append([]byte("\n"), lines...)
	}
	if _, err = f.WriteAt(lines, size); err != nil {
		return errors.Join(err, f.Truncate(size), f.Close())
	}
	return errors.Join(f.Sync(), f.Close())
}

// changeRefused calls change with the path of the file, while no other process changes it.
func changeRefused(dir string, change func(path string) error) error {
	for begun := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		lock, err := safefile.Lock(filepath.Join(dir, refusedLock))
		switch {
		case err == nil:
			left, _ := fs.Glob(os.DirFS(dir), "."+refusedName+".*.tmp") // of a crash while the file was replaced
			for _, name := range left {
				_ = os.Remove(filepath.Join(dir, name))
			}
			return errors.Join(change(filepath.Join(dir, refusedName)), lock.Close())
		case !errors.Is(err, safefile.ErrLocked):
			return err
		case time.Since(begun) > refusedPatience:
			return fmt.Errorf("another process keeps %s locked", filepath.Join(dir, refusedLock))
		}
	}
}

// removeRefused removes the lines with these calls, and the file with its last step.
func removeRefused(path string, calls map[string]bool) error {
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var rest []byte
	steps := false
	for line := range bytes.Lines(old) {
		if call := parseRefusedLine(line).Call; !calls[string(call)] {
			rest, steps = append(rest, line...), steps || call != nil
		}
	}
	if !steps {
		return os.Remove(path)
	}
	if err := safefile.WriteFile(path, rest, info.Mode().Perm()); err != nil {
		return err
	}
	return keepOwner(path, info)
}

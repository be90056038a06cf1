package tape

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
)

// Each recorded entry costs a snapshot, now and in every replay. So the recorder gives up a machine once its state is larger than
// maxStateBytes, and a process once it has looked at maxCalls entries.
const (
	maxStateBytes = 48 << 10
	maxCalls      = 30_000
)

// Snapshot is machine.Snapshot. This package cannot import fsm, which imports it during a recording.
type Snapshot interface {
	io.WriterTo
	Index() uint64
	Release()
}

type hash = [sha256.Size]byte

// A move is an entry in a state. Replicas make the same moves, and only the first of them is recorded.
type move struct {
	from, data hash
	index      uint64
}

// A line is one entry in the journal of a process. Only the first line of a tape has Start.
type line struct {
	Tape    int
	Catalog bool
	Start   []byte
	Entry   Entry
}

// A recorder writes the journal of a process.
type recorder struct {
	// mu guards all fields.
	mu           sync.Mutex
	journal      *gob.Encoder
	calls, tapes int
	givenUp      map[any]bool
	seen         map[move]bool
	// endsIn finds the tape that an entry continues. It goes by the state, since tests also change machines without entries.
	endsIn map[hash]int
}

var process = sync.OnceValue(func() *recorder {
	file, err := os.Create(os.Getenv("SPEX_TAPE_JOURNAL"))
	if err != nil {
		panic(fmt.Errorf("SPEX_TAPE_JOURNAL: %w", err))
	}
	return &recorder{journal: gob.NewEncoder(file), givenUp: map[any]bool{}, seen: map[move]bool{}, endsIn: map[hash]int{}}
})

// Record adds an entry to the journal that SPEX_TAPE_JOURNAL names. A machine calls it before it applies the entry, and calls the
// result afterwards. Different machines may do so concurrently. It panics if it cannot write the journal.
func Record[S Snapshot](machine interface{ Snapshot() S }, catalog bool, index uint64, data []byte) (applied func()) {
	r, nothing := process(), func() {}
	if !r.follows(machine) {
		return nothing
	}
	before, last := r.dump(machine, machine.Snapshot())
	m := move{from: sha256.Sum256(before), data: sha256.Sum256(data), index: index}
	if before == nil || index <= last || !r.claim(m) {
		return nothing
	}
	return func() {
		after, reached := r.dump(machine, machine.Snapshot())
		if after == nil || reached != index {
			return
		}
		to := sha256.Sum256(after)
		r.write(m.from, to, line{Catalog: catalog, Start: before, Entry: Entry{Index: index, Data: data, State: to[:StateBytes]}})
	}
}

// follows counts a call, and reports whether it is within the limits.
func (r *recorder) follows(machine any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.givenUp[machine] {
		return false
	}
	r.calls++
	return r.calls <= maxCalls
}

// dump releases a snapshot, and returns its bytes and its index. If it is unreadable or too large, dump gives up the machine and returns nil.
func (r *recorder) dump(machine any, s Snapshot) ([]byte, uint64) {
	defer s.Release()
	var state bytes.Buffer
	size, err := s.WriteTo(&state)
	if err == nil && size <= maxStateBytes {
		return state.Bytes(), s.Index()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.givenUp[machine] = true
	return nil, 0
}

// claim reports whether the caller is the first to make a move.
func (r *recorder) claim(m move) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	first := !r.seen[m]
	r.seen[m] = true
	return first
}

// write appends a line to the tape that ends in the state from, or begins a tape with it.
func (r *recorder) write(from, to hash, l line) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if tape, continues := r.endsIn[from]; continues {
		l.Tape, l.Start = tape, nil
		delete(r.endsIn, from)
	} else {
		l.Tape = r.tapes
		r.tapes++
	}
	r.endsIn[to] = l.Tape
	if err := r.journal.Encode(l); err != nil {
		panic(fmt.Errorf("write the journal: %w", err))
	}
}

// ReadJournal returns the tapes that Record has written to a file. The name of the file is that of their test.
func ReadJournal(file string) ([]Tape, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var tapes []Tape
	journal := gob.NewDecoder(bytes.NewReader(data))
	for {
		var l line
		err := journal.Decode(&l)
		if errors.Is(err, io.EOF) {
			return tapes, nil
		}
		if err != nil {
			return nil, fmt.Errorf("decode %s: %w", file, err)
		}
		if l.Start != nil {
			tapes = append(tapes, Tape{Test: filepath.Base(file), Catalog: l.Catalog, Start: l.Start})
		}
		tapes[l.Tape].Entries = append(tapes[l.Tape].Entries, l.Entry)
	}
}

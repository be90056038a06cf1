// Package tape records the log entries that a release applies during its own tests, with the state after each entry. Package replay
// shows that a later build reaches the same states.
//
// .ci/record copies both packages into the source of a release. So they may use only what every recorded release has.
package tape

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"fmt"
	"os"
)

// A Recording has the tapes of one release. Its file is a compressed gob, so the fields of these types must keep their names.
type Recording struct {
	// Release is the commit, and Level is its newest feature level.
	Release string
	Level   uint32
	// Kinds names every kind of command that the release knows.
	Kinds []string
	Tapes []Tape
}

// A Tape is a piece of the log of one state machine.
type Tape struct {
	// Test is the package and the test of the release that made the entries.
	Test string
	// Catalog is false for a shard.
	Catalog bool
	// Start is the snapshot from before the first entry.
	Start   []byte
	Entries []Entry
}

// An Entry is a log entry, and what the release made of it.
type Entry struct {
	Index uint64
	Data  []byte
	// State has the first StateBytes of the SHA-256 of the snapshot after the entry.
	State []byte
	// Outcome sums up the results of the commands. Package replay fills it in.
	Outcome string
}

// StateBytes is the length of Entry.State. Whole hashes would be most of a file, since they do not compress.
const StateBytes = 4

// Load reads a file that Save has written.
func Load(file string) (*Recording, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("unpack %s: %w", file, err)
	}
	r := &Recording{}
	if err := gob.NewDecoder(unpacked).Decode(r); err != nil {
		return nil, fmt.Errorf("decode %s: %w", file, err)
	}
	return r, nil
}

// Save writes the recording to a file.
func (r *Recording) Save(file string) error {
	var data bytes.Buffer
	packed, _ := gzip.NewWriterLevel(&data, gzip.BestCompression) // the level is valid
	if err := gob.NewEncoder(packed).Encode(r); err != nil {
		return fmt.Errorf("encode %s: %w", file, err)
	}
	if err := packed.Close(); err != nil {
		return fmt.Errorf("pack %s: %w", file, err)
	}
	return os.WriteFile(file, data.Bytes(), 0o644)
}

package jsonl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/sys/safefile"
)

// cursor is how far a log is read. It knows its file by the content, since rotation renames, copies and packs files.
type cursor struct {
	// Destination is where the records went.
	Destination string `json:"destination"`
	bookmark
	// RotatedAs is the path that a rotated file had, if the usual names do not show it to be one.
	RotatedAs string `json:"rotated_as,omitempty"`
	// Left has the rotated files that were read to their ends, and may still get lines.
	Left *leftFiles `json:"left,omitempty"`
	// Set has the other files of a pattern.
	Set *setCursor `json:"set,omitempty"`
}

// bookmark is how far one file is read.
type bookmark struct {
	// Modified is when the file was last changed, as far as is known. Files that were changed later follow it.
	Modified time.Time `json:"modified"`
	// First and Last are the first record of the file and the last that was read. Their lines are 0 before there is one.
	First landmark `json:"first"`
	Last  landmark `json:"last"`
	// BadLine is the last line after Last that has counted as a bad record, or 0.
	BadLine int64 `json:"bad_line,omitempty"`
	// lastPosition is that of the last line up to Last that is JSON, and Prefixed that of the last one with a prefix.
	lastPosition
	Prefixed lastPosition `json:"prefixed,omitzero"`
	// Lead and PrefixedLead belong to these two kinds of lines.
	Lead         lead `json:"lead,omitzero"`
	PrefixedLead lead `json:"prefixed_lead,omitzero"`
	// Inode chooses among files that have the same records.
	Inode inode `json:"inode,omitempty"`
}

// lastPosition is the position of a line. It has no Stream before the first.
type lastPosition struct {
	Stream string `json:"stream"`
	Number uint64 `json:"number"`
}

func (b bookmark) valid() bool {
	for _, name := range []string{b.Stream, b.Prefixed.Stream, b.Lead.Register, b.PrefixedLead.Register} {
		if name != "" && !filepath.IsLocal(name) {
			return false
		}
	}
	return b.Last.Offset >= 0 && b.First.Offset >= 0
}

// landmark is a record in a file.
type landmark struct {
	Line   int64  `json:"line"`
	Offset int64  `json:"offset"`
	Bytes  int    `json:"bytes"`
	Sum    uint64 `json:"sum"`
}

func (l landmark) end() int64 { return l.Offset + int64(l.Bytes) }

func (l landmark) isIn(f *logFile) bool {
	in, err := f.from(l.Offset)
	if err != nil {
		return false
	}
	sum := xxhash.New()
	_, err = io.CopyN(sum, in, int64(l.Bytes))
	return err == nil && sum.Sum64() == l.Sum
}

func (b bookmark) isIn(f *logFile) bool { return b.Last.Line > 0 && b.First.isIn(f) && b.Last.isIn(f) }

// advance moves the bookmark behind the line that ids has taken last.
func (b *bookmark) advance(text string, line, offset int64, ids *positions, first bool) {
	b.Last = landmark{line, offset, len(text), xxhash.Sum64String(text)}
	ids.markIn(b)
	b.BadLine = 0
	if first {
		b.First = b.Last
	}
}

// cursorPath returns the file that keeps the cursor of a log, or "" without a directory.
func cursorPath(dir, log string) string {
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, nameOfLog(log)+".cursor")
}

// nameOfLog returns a hash of the absolute path.
func nameOfLog(log string) string {
	if absolute, err := filepath.Abs(log); err == nil {
		log = absolute
	}
	return fmt.Sprintf("%016x", xxhash.Sum64String(log))
}

// loadCursor returns nil if there is no cursor.
func loadCursor(path string) (*cursor, error) {
	text, err := os.ReadFile(path)
	if path == "" || errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	c := parseCursor(text)
	if c == nil {
		return nil, fmt.Errorf("%s is damaged: remove it, and the log is read from the place that Spex remembers, or else from the start of the present file", path)
	}
	return c, nil
}

// parseCursor returns nil if the text is damaged.
func parseCursor(text []byte) *cursor {
	var c cursor
	if json.Unmarshal(text, &c) != nil {
		return nil
	}
	if !c.valid() || !c.Set.valid() || !c.Left.valid() {
		return nil
	}
	return &c
}

func (c cursor) save(path string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return safefile.WriteFile(path, append(text, '\n'), 0o600)
}

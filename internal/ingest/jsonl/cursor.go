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

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/atomicfile"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// cursor is how far a log is read. It knows its file by the content, since rotation renames, copies and packs files.
type cursor struct {
	// Destination is where the records went.
	Destination string `json:"destination"`
	// Modified is when the file was last changed, as far as is known. Files that were changed later follow it.
	Modified time.Time `json:"modified"`
	// First and Last are the first record of the file and the last that was read. Their lines are 0 before there is one.
	First landmark `json:"first"`
	Last  landmark `json:"last"`
	// Stream and Number are the position of Last.
	Stream string `json:"stream"`
	Number uint64 `json:"number"`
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

func (c cursor) isIn(f *logFile) bool { return c.Last.Line > 0 && c.First.isIn(f) && c.Last.isIn(f) }

// advance moves the cursor behind a record.
func (c *cursor) advance(value jsonrecords.Value, line, offset int64, at source.Position, first bool) {
	c.Last, c.Stream, c.Number = landmark{line, offset, len(value), xxhash.Sum64String(string(value))}, at.Stream, at.Offset
	if first {
		c.First = c.Last
	}
}

// cursorPath returns the file that keeps the cursor of a log, or "" without a directory.
func cursorPath(dir, log string) string {
	if dir == "" {
		return ""
	}
	if absolute, err := filepath.Abs(log); err == nil {
		log = absolute
	}
	return filepath.Join(dir, fmt.Sprintf("%016x.cursor", xxhash.Sum64String(log)))
}

// loadCursor returns nil if there is no cursor.
func loadCursor(path string) (*cursor, error) {
	text, err := os.ReadFile(path)
	if path == "" || errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var c cursor
	if err := json.Unmarshal(text, &c); err != nil || c.Last.Offset < 0 || c.First.Offset < 0 || c.Stream != "" && !filepath.IsLocal(c.Stream) {
		return nil, fmt.Errorf("%s is damaged: remove it, and the present file is read from its start", path)
	}
	return &c, nil
}

func (c cursor) save(path string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(path, append(text, '\n'), 0o600)
}

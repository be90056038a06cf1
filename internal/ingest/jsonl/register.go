package jsonl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// registerSuffix ends the name of a register, which begins with that of the stream of the first record.
	registerSuffix = ".files"
	// registersLock is the file whose lock guards all registers of a directory.
	registersLock = "files.lock"
	// maxRegistered bounds the files of a register, and maxPaths the names of each. The oldest go first.
	maxRegistered, maxPaths = 1000, 8
	// lockEvery is how often a run tries to get the lock that another copy has.
	lockEvery = 10 * time.Millisecond
)

// A register has the files that begin with the same record, the oldest first.
type register struct {
	// Leads is the highest number of a lead.
	Leads int          `json:"leads"`
	Files []*knownFile `json:"files"`
}

// knownFile is a file that was read, with its copies.
type knownFile struct {
	// Mark ends with the first line that no earlier file had. While there is none, the file is Open, and Mark has all its lines.
	Mark beginning `json:"mark"`
	Open bool      `json:"open,omitempty"`
	// Lead is the number of the lead in which its first Shared lines count, or 0.
	Lead   int    `json:"lead,omitempty"`
	Shared uint64 `json:"shared,omitempty"`
	// Origin is its first name, or "" if only its checksums are known. Paths has the names under which no other was read since.
	Origin string   `json:"origin,omitempty"`
	Paths  []string `json:"paths,omitempty"`
	Inode  inode    `json:"inode,omitempty"`
	// Left is the name that it has lost by a rotation, and End the position of its last line then.
	Left string       `json:"left,omitempty"`
	End  lastPosition `json:"end,omitzero"`
	// Broken is set if its last reading ended with an error or within a line. So it may come again with that line changed.
	Broken bool `json:"broken,omitempty"`
}

// newest returns the last file that fits, or nil.
func (r *register) newest(fits func(*knownFile) bool) *knownFile {
	for _, file := range slices.Backward(r.Files) {
		if fits(file) {
			return file
		}
	}
	return nil
}

// put notes that a file, which may be new, is read under a name.
func (r *register) put(file *knownFile, path string) {
	if !slices.Contains(r.Files, file) {
		r.Files = append(r.Files[max(len(r.Files)+1-maxRegistered, 0):], file)
	}
	if slices.Contains(file.Paths, path) {
		return
	}
	for _, other := range r.Files {
		other.Paths = slices.DeleteFunc(other.Paths, func(name string) bool { return name == path })
	}
	file.Paths = append(file.Paths[max(len(file.Paths)+1-maxPaths, 0):], path)
}

// errUnkept says that a register cannot be read or written.
var errUnkept = errors.New("the state directory cannot keep which files were read")

// editRegister changes the register of a stream durably, unless edit fails. Copies that share the directory take turns.
func editRegister(ctx context.Context, dir, stream string, edit func(*register) error) error {
	lock, err := lockRegisters(ctx, dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	path := filepath.Join(dir, stream+registerSuffix)
	before, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", errUnkept, err)
	}
	var r register
	if err == nil && (json.Unmarshal(before, &r) != nil || slices.Contains(r.Files, nil)) {
		return fmt.Errorf("%w: %s is damaged", errUnkept, path)
	}
	if err := edit(&r); err != nil {
		return err
	}
	after, err := json.Marshal(r)
	if err == nil && !bytes.Equal(before, after) {
		err = safefile.WriteFile(path, after, 0o600)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errUnkept, err)
	}
	return nil
}

func lockRegisters(ctx context.Context, dir string) (io.Closer, error) {
	for {
		lock, err := safefile.Lock(filepath.Join(dir, registersLock))
		if err == nil {
			return lock, nil
		}
		if !errors.Is(err, safefile.ErrLocked) {
			return nil, fmt.Errorf("%w: %w", errUnkept, err)
		}
		if err := signal.Sleep(ctx, lockEvery); err != nil {
			return nil, err
		}
	}
}

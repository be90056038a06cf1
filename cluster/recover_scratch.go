package cluster

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Pebble, bolt and Raft's snapshots all write when they are opened. So a recovery is first tried on a scratch copy of the stores.

// errNoScratch is wrapped by the error of a scratch copy that could not be made.
var errNoScratch = errors.New("the logs could not be copied to a temporary directory: run this as the user of the server, and let TMPDIR name a directory with room")

// copyStores copies a file or a directory, and follows symbolic links. It only links the large files, which nobody changes.
func copyStores(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return linkOrCopy(from, to)
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == "lost+found" { // the logs may have a disk of their own
			continue
		}
		if err := copyStores(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

func linkOrCopy(from, to string) error {
	tableOrSnapshot := filepath.Ext(from) == ".sst" || filepath.Base(from) == "state.bin"
	if tableOrSnapshot && os.Symlink(from, to) == nil { // on Windows, a link needs a privilege
		return nil
	}
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// scratchError is an error about a scratch copy. Its text names the original files.
type scratchError struct {
	err               error
	scratch, original string
}

func (e scratchError) Error() string { return strings.ReplaceAll(e.err.Error(), e.scratch, e.original) }

func (e scratchError) Unwrap() error { return e.err }

// onScratchCopy calls use with a temporary copy of the stores in a directory.
func onScratchCopy(dir string, use func(dir string) error) (err error) {
	original, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "spex-recover-")
	if err != nil {
		return errors.Join(errNoScratch, err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	if err := copyStores(original, scratch); err != nil {
		return errors.Join(errNoScratch, err)
	}
	if err := use(scratch); err != nil {
		return scratchError{err, scratch, original}
	}
	return nil
}

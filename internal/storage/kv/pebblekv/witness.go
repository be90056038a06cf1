package pebblekv

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// witnessPrefix begins the name of an empty file that goes on with a manifest and its synced length. Pebble takes a damaged
// record of its manifest for a write that a crash cut off: it would open an earlier state, and delete the later tables.
// The witness tells the two apart. It needs no sync, since an earlier one is still true.
const witnessPrefix = "synced."

// noteSynced moves the witness, if it can. Pebble writes one manifest at a time.
func (g *guardedFS) noteSynced(manifest string, length int64) {
	next := g.PathJoin(g.dir, fmt.Sprint(witnessPrefix, manifest, ".", length))
	if g.witness != "" && g.Rename(g.witness, next) == nil {
		g.witness = next
	} else if f, err := g.FS.Create(next, vfs.WriteCategoryUnspecified); err == nil && f.Close() == nil {
		g.witness = next
	}
}

// checkManifest checks that all records of the manifest that were synced are whole. names are the files of the database.
func (g *guardedFS) checkManifest(names []string) error {
	desc, err := pebble.Peek(g.dir, g.FS)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, witnessPrefix) {
			continue
		}
		if text, ok := strings.CutPrefix(name, witnessPrefix+g.PathBase(desc.ManifestFilename)+"."); ok {
			length, _ := strconv.ParseInt(text, 10, 64)
			if err := checkRecords(g.FS, desc.ManifestFilename, length); err != nil {
				return fmt.Errorf("%s: %w", desc.ManifestFilename, err)
			}
		}
		if g.witness != "" {
			if err := g.Remove(g.witness); err != nil {
				return err
			}
		}
		g.witness = g.PathJoin(g.dir, name)
	}
	return nil
}

func checkRecords(files vfs.FS, path string, length int64) error {
	f, err := files.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	synced := &io.LimitedReader{R: f, N: length}
	for records := record.NewReader(synced, 0); err == nil; {
		var r io.Reader
		if r, err = records.Next(); err == nil {
			_, err = io.Copy(io.Discard, r)
		}
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if synced.N > 0 {
		return fmt.Errorf("its last %d bytes are missing", synced.N)
	}
	return nil
}

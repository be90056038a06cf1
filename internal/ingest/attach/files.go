package attach

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/sys/atomicfile"
	"github.com/spexio/spex/internal/text/termtext"
)

// A Dir is the directory of the files. The last line of each has a checksum, which shows whether somebody has edited it.
type Dir struct {
	Path string
	// Saved has the names under which edited files were kept when they were replaced.
	Saved []string
}

// Mapping returns the path of the mapping.
func (d *Dir) Mapping() string { return filepath.Join(d.Path, "mapping.yaml") }

// Prepare returns the path of the SQL that prepares the database.
func (d *Dir) Prepare() string { return filepath.Join(d.Path, "prepare.sql") }

// Trim returns the path of the SQL that takes back the preparation that the mapping does not need.
func (d *Dir) Trim() string { return filepath.Join(d.Path, "trim.sql") }

// Report returns the path of all that was found, for people.
func (d *Dir) Report() string { return filepath.Join(d.Path, "report.txt") }

// Spec returns the path of a specification.
func (d *Dir) Spec(name string) string { return filepath.Join(d.Path, "specs", name+".yaml") }

// Specs returns the paths of all files that are there as specifications.
func (d *Dir) Specs() (paths []string) {
	entries, _ := os.ReadDir(filepath.Join(d.Path, "specs")) // writing will say what is wrong
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ".yaml"); ok {
			paths = append(paths, d.Spec(name))
		}
	}
	return paths
}

// Check creates the directory, and finds out whether files can be written there.
func (d *Dir) Check() error {
	if err := os.MkdirAll(d.Path, 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(d.Path, ".attach-")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

const mark = " Written by spex attach. It notices edits by this checksum: "

func marked(path string, text []byte) []byte {
	comment := "#"
	if filepath.Ext(path) == ".sql" {
		comment = "--"
	}
	return fmt.Appendf(slices.Clip(text), "%s%s%08x\n", comment, mark, crc32.ChecksumIEEE(text))
}

// Edited reports whether there is a file that is not as it was written.
func Edited(path string) bool {
	text, err := os.ReadFile(path)
	last := bytes.LastIndexByte(bytes.TrimSuffix(text, []byte("\n")), '\n') + 1
	return !errors.Is(err, fs.ErrNotExist) && !bytes.Equal(text, marked(path, text[:last]))
}

// Write replaces a file. If that was edited, it is kept under another name.
func (d *Dir) Write(path string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if Edited(path) {
		kept := path + ".edited"
		for n := 2; exists(kept); n++ {
			kept = fmt.Sprintf("%s.edited-%d", path, n)
		}
		if err := os.Rename(path, kept); err != nil {
			return err
		}
		d.Saved = append(d.Saved, kept)
	}
	return atomicfile.WriteFile(path, marked(path, text), 0o644)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// WriteAll writes the mapping and the specifications. It removes the specifications and the Trim of earlier runs that nobody has edited.
func (d *Dir) WriteAll(mapping []byte, specs []*Spec) error {
	stale := d.Specs()
	if exists(d.Trim()) {
		stale = append(stale, d.Trim())
	}
	for _, s := range specs {
		path := d.Spec(s.Guard.Name)
		if err := d.Write(path, s.Text); err != nil {
			return err
		}
		stale = slices.DeleteFunc(stale, func(other string) bool { return other == path })
	}
	for _, path := range slices.DeleteFunc(stale, Edited) {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return d.Write(d.Mapping(), mapping)
}

// PrepareSQL returns the script for a database that is not ready, after the problems that were found.
func PrepareSQL(problems []string, sql string) []byte {
	text := []byte("-- spex attach has found:\n")
	for _, problem := range problems {
		text = fmt.Appendf(text, "--   %s\n", termtext.Visible(problem))
	}
	return fmt.Appendf(text, "--\n%s\n--\n", sql)
}

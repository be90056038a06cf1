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

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/text/safetext"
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

func (d *Dir) drafted() string { return filepath.Join(d.Path, "drafted.json") }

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
	return !errors.Is(err, fs.ErrNotExist) && !bytes.Equal(text, markedAgain(path, text))
}

// markedAgain replaces the last line of a text with the checksum of the others.
func markedAgain(path string, text []byte) []byte {
	last := bytes.LastIndexByte(bytes.TrimSuffix(text, []byte("\n")), '\n') + 1
	return marked(path, text[:last])
}

// KeepMark returns the next text of a file, which counts as edited only if the old text does. Both have the same last line.
func KeepMark(path string, old, next []byte) []byte {
	if bytes.Equal(old, markedAgain(path, old)) {
		return markedAgain(path, next)
	}
	return next
}

// rewrite gives a file an amended text. It keeps a link, and the permissions.
func rewrite(path string, next []byte) error {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(target)
	if err != nil || bytes.Equal(old, next) {
		return err
	}
	info, err := os.Stat(target)
	if err != nil {
		return err
	}
	return safefile.WriteFile(target, KeepMark(path, old, next), info.Mode().Perm())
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
	return safefile.WriteFile(path, marked(path, text), 0o644)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Replace writes the files of a result, which some options have led to, in the place of any others.
func (d *Dir) Replace(r *Result, o guess.Options) error {
	all, err := draftedOf(r)
	if err != nil {
		return err
	}
	all.Options = o
	text := r.Mapping()
	old, _ := os.ReadFile(d.Mapping()) // a first run has none
	// The next revision must be one that the running ingest has not had.
	if m, err := readMapping(d.Mapping(), old); err == nil && m.Revision != "" {
		text = fmt.Appendf(text, "revision: %q\n", m.Revision)
	}
	if err := d.WriteAll(text, r.Specs); err != nil {
		return err
	}
	return d.writeDrafted(all)
}

// WriteAll writes the mapping and the specifications, and removes what is stale.
func (d *Dir) WriteAll(mapping []byte, specs []*Spec) error {
	var written []string
	for _, s := range specs {
		path := d.Spec(s.Guard.Name)
		if err := d.Write(path, s.Text); err != nil {
			return err
		}
		written = append(written, path)
	}
	if err := d.removeStale(written); err != nil {
		return err
	}
	return d.Write(d.Mapping(), mapping)
}

// removeStale removes the Trim and all but some specifications, unless somebody has edited them.
func (d *Dir) removeStale(specs []string) error {
	for _, path := range append(d.Specs(), d.Trim()) {
		if !exists(path) || Edited(path) || slices.Contains(specs, path) {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// PrepareSQL returns the script for a database that is not ready, after the problems that were found.
func PrepareSQL(problems []string, sql string) []byte {
	text := []byte("-- spex attach has found:\n")
	for _, problem := range problems {
		text = fmt.Appendf(text, "--   %s\n", safetext.Visible(problem))
	}
	return fmt.Appendf(text, "--\n%s\n--\n", sql)
}

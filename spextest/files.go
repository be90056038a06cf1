package spextest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/sys/safefile"
)

const (
	// partsDir is the subdirectory of Dir that has the parts of all packages; see Shared.
	partsDir = "parts"
	// seenSuffix, appended to the name of a model file, names the file with the steps of a failed
	// run. Programs that look for models (*.spex) do not find this file.
	seenSuffix = ".seen"
)

// file returns the path of the model that this package writes.
func (c *config) file(name string) string {
	if c.part != "" {
		return filepath.Join(c.dir, partsDir, c.part, name+".spex")
	}
	return filepath.Join(c.dir, name+".spex")
}

// writeSeen writes the steps of the tests to a file beside each model, and leaves the models as
// they are.
func (c *config) writeSeen(all []seen) error {
	if c.dir == "" {
		return nil
	}
	for _, s := range all {
		if len(s.transitions) == 0 {
			if err := c.removeSeen(s.spec.Name); err != nil {
				return err
			}
			continue
		}
		path, err := filepath.Abs(c.file(s.spec.Name) + seenSuffix)
		if err != nil {
			return err
		}
		if err := write(path, s.spec.Name, s.transitions); err != nil {
			return err
		}
		fmt.Fprintf(c.output, "spextest: %s: its .spex file stays as it is; what the tests did is in %s\n", s.spec.Name, path)
	}
	return nil
}

// removeSeen removes the file with the steps of an earlier failed run, if there is one.
func (c *config) removeSeen(name string) error {
	if c.dir == "" {
		return nil
	}
	if err := os.Remove(c.file(name) + seenSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// store writes the model of this package and, when packages share the directory, the model of
// all packages. It returns the verdict about the whole model.
func (c *config) store(s seen, own []model.Transition, v verdict) (verdict, error) {
	if c.dir == "" {
		return v, nil
	}
	if len(own) > 0 || c.part != "" {
		if err := write(c.file(s.spec.Name), s.spec.Name, own); err != nil {
			return v, err
		}
	}
	if err := c.removeSeen(s.spec.Name); err != nil || c.part == "" {
		return v, err
	}
	return c.unite(s)
}

// unite writes the union of all parts as the model. Another package may do so at the same time.
// Each package therefore reads the parts again after its write, and repeats the write if they
// have changed. The last write then has all parts, and no package waits for another. unite does
// not write a model that fails the run.
func (c *config) unite(s seen) (verdict, error) {
	target := filepath.Join(c.dir, s.spec.Name+".spex")
	for {
		before, err := c.parts(s.spec.Name, "")
		if err != nil {
			return verdict{}, err
		}
		v, err := c.judge(s, before)
		if err != nil {
			return v, err
		}
		if !v.fails || c.report {
			err = write(target, s.spec.Name, before)
		} else {
			v.text += fmt.Sprintf("  This package's part alone is fine, and %s stays as it is. Run the tests of all packages; if this stays, remove %s and run them again.\n",
				target, filepath.Join(c.dir, partsDir))
		}
		if err != nil {
			return v, err
		}
		after, err := c.parts(s.spec.Name, "")
		if err != nil || slices.Equal(before, after) {
			return v, err
		}
	}
}

// parts returns the union of the steps of all packages, without the part whose name is except. It
// returns nothing if the packages do not share the directory.
func (c *config) parts(name, except string) ([]model.Transition, error) {
	if c.dir == "" || c.part == "" {
		return nil, nil
	}
	files, err := filepath.Glob(filepath.Join(escape(c.dir), partsDir, "*", escape(name)+".spex"))
	if err != nil {
		return nil, err
	}
	var all []model.Transition
	for _, f := range files {
		if filepath.Base(filepath.Dir(f)) == except {
			continue
		}
		list, err := read(f)
		if err != nil {
			return nil, err
		}
		all = append(all, list...)
	}
	return model.Union(all), nil
}

// escape returns a pattern that matches only the path itself.
func escape(path string) string {
	var out []rune
	for _, r := range path {
		if r == '*' || r == '?' || r == '[' {
			out = append(out, '[', r, ']')
			continue
		}
		out = append(out, r)
	}
	return string(out)
}

// read returns the transitions of a model file, none when there is no file.
func read(path string) ([]model.Transition, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	m, err := model.Decode(path, f)
	if err != nil {
		return nil, err
	}
	return m.Transitions, nil
}

// write replaces a model file atomically, unless its content stays the same: a changed file
// makes go test run the tests again. The file states that the model does not learn, since a
// program that imports the model elsewhere wants the model to check steps.
func write(path, name string, transitions []model.Transition) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	var data bytes.Buffer
	if err := model.Encode(&data, &model.File{Spec: name, Transitions: transitions}); err != nil {
		return err
	}
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data.Bytes()) {
		return nil
	}
	return safefile.WriteFile(path, data.Bytes(), 0o644)
}

package compare

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/spec/specfile"
	"github.com/spexio/spex/internal/verdict/happened"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// elixirPrefix is what the Elixir library puts before the name of a specification in its files.
const elixirPrefix = "Elixir."

// loadedSpec is a specification with the file that it came from.
type loadedSpec struct {
	file string
	spec *spec.Specification
}

// loadSpecs reads specifications from files and directories, and returns them by name. The error joins
// the errors of all files.
func loadSpecs(paths []string) (map[string]loadedSpec, error) {
	specs := map[string]loadedSpec{}
	var errs []error
	for _, path := range paths {
		files, err := filesIn(path, "specification", ".yaml", ".yml")
		if err != nil {
			errs = append(errs, err)
			continue
		}
		for _, file := range files {
			data, err := specfile.Read(file)
			if err != nil {
				errs = append(errs, err)
				continue
			}
			s, err := spec.Parse(file, data)
			if err != nil {
				errs = append(errs, err)
				continue
			}
			if other, twice := specs[s.Name]; twice && other.file != file {
				errs = append(errs, fmt.Errorf("%s: the specification %q is in %s too: keep one of them", file, s.Name, other.file))
				continue
			}
			specs[s.Name] = loadedSpec{file: file, spec: s}
		}
	}
	return specs, errors.Join(errs...)
}

// filesIn lists a file, or the files of a directory that have one of the suffixes, sorted. A directory
// without such a file is an error: it is probably the wrong one.
func filesIn(path, what string, suffixes ...string) ([]string, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: there is no such file or directory: give the path of the %ss", path, what)
	}
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	var files []string
	for _, e := range entries {
		if !e.IsDir() && slices.Contains(suffixes, strings.ToLower(filepath.Ext(e.Name()))) && !strings.HasPrefix(e.Name(), ".") {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s: the directory has no %s (*%s)", path, what, strings.Join(suffixes, ", *"))
	}
	return files, nil
}

// checkModels checks the models at path, a file or a directory. If name is not empty, path must be one
// file, and name is its specification.
func checkModels(path string, specs map[string]loadedSpec, name string) (checkJSON, error) {
	files, err := filesIn(path, "model", ".spex")
	if err != nil {
		return checkJSON{}, err
	}
	if name != "" && files[0] != path {
		return checkJSON{}, cli.Usagef("--spec is for one file, and %s is a directory: give the path of the file", path)
	}
	out := checkJSON{Models: []checkedModelJSON{}, SpecsWithoutModel: []string{}, Specifications: len(specs)}
	modelOf := map[string]string{}
	for _, file := range files {
		m := checkModel(file, specs, name, modelOf)
		out.Models = append(out.Models, m)
		switch {
		case m.Error != "":
			out.Failed++
		case *m.Equivalent:
			out.Equivalent++
		default:
			out.NotEquivalent++
		}
		if m.Learning {
			out.Learning++
		}
	}
	for _, name := range sortedKeys(specs) {
		// If path is a single file, the other specifications need no model.
		if modelOf[name] == "" && !(len(files) == 1 && files[0] == path) {
			out.SpecsWithoutModel = append(out.SpecsWithoutModel, name)
		}
	}
	return out, nil
}

// checkModel checks the model in one file against the specification called name. If name is empty, the
// file names the specification. modelOf records which file is the model of a specification: a second
// file for the same specification is an error.
func checkModel(path string, specs map[string]loadedSpec, name string, modelOf map[string]string) checkedModelJSON {
	out := checkedModelJSON{File: path}
	f, err := decodeFile(path)
	if err != nil {
		out.Error = err.Error()
		return out
	}
	out.Spec, out.Learning, out.Transitions = cmp.Or(name, f.Spec), f.Learning, len(f.Transitions)
	loaded, ok := specs[out.Spec]
	if !ok {
		loaded, ok = specs[strings.TrimPrefix(out.Spec, elixirPrefix)]
	}
	if !ok {
		out.Error = fmt.Sprintf("there is no specification %q: add its YAML file with --specs, or name the specification of the file with --spec; there are %s",
			out.Spec, strings.Join(sortedKeys(specs), ", "))
		return out
	}
	if other := modelOf[loaded.spec.Name]; other != "" {
		out.Error = fmt.Sprintf("%s is a model of %q too: keep one of them", other, loaded.spec.Name)
		return out
	}
	modelOf[loaded.spec.Name] = path
	var onlySpec bool
	out.compared, onlySpec, err = happened.Read(path, loaded.spec.Proto(), f.Transitions)
	if onlySpec {
		err = fmt.Errorf("nothing was checked, since the model only repeats its specification and %s is missing: "+
			"export again and keep both files, or add 'model: learned' to %s if your program has learned the model", happened.Path(path), loaded.file)
	}
	if err == nil {
		out.Transitions = len(out.compared)
		err = compareModel(&out, loaded.spec, out.compared)
	}
	if err != nil {
		out.Error = err.Error()
	}
	return out
}

// checkNames are the names of the two systems in sentences about a model.
var checkNames = explain.Options{
	Equivalence: lts.Branching, Left: "the specification", Right: "the model", Internal: spec.Internal,
}

// compareModel compares a model with its specification.
func compareModel(out *checkedModelJSON, s *spec.Specification, transitions []model.Transition) error {
	checker := model.NewChecker(s, transitions)
	equivalent, reason := checker.Equivalent()
	left := s.LTS()
	if right, _ := model.System(transitions, left.Alphabet); right != nil {
		r, err := explain.Compare(left, right, checkNames)
		if err != nil {
			return err
		}
		out.Report = reportDocument(s.Name, out.File, r, checkNames)
	}
	out.Equivalent = &equivalent
	if !equivalent {
		out.Reason, out.Explanation = reason, checker.Explain()
	}
	if reason, explanation := forbiddenByName(s, transitions); reason != "" {
		if equivalent { // the report would say so
			out.Report = nil
		}
		out.Equivalent, out.Reason, out.Explanation = new(false), reason, explanation
	}
	return nil
}

// forbiddenByName explains the first transition that a specification forbids that is its own model. Equivalence does not find all
// of them: it ignores the names of states, and what nothing leads to.
func forbiddenByName(s *spec.Specification, transitions []model.Transition) (reason, explanation string) {
	definition := s.Proto()
	if !lookup.Judges(definition) {
		return "", ""
	}
	table := lookup.New(definition)
	for _, t := range transitions {
		if _, reason := table.Find(t); reason != "" {
			return reason, table.Explain(t, reason)
		}
	}
	return "", ""
}

func decodeFile(path string) (*model.File, error) {
	r, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return model.Decode(path, r)
}

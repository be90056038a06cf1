package inputs

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/ltsfile"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/spec/specfile"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// NamesSpec reports whether a path has the ending of a specification.
func NamesSpec(path string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".mmd"}, strings.ToLower(filepath.Ext(path)))
}

// Stdio is the file name that stands for standard input or output.
const Stdio = "-"

// ParseSpecs reads all files, and shows the warnings of lint. The error joins the problems of all of them.
func ParseSpecs(a *cli.App, files []string) ([]*spec.Specification, error) {
	specs, _, err := ParseSpecsAndWarnings(a, files)
	return specs, err
}

// ParseSpecsAndWarnings is like ParseSpecs, and also returns the warnings of each specification.
func ParseSpecsAndWarnings(a *cli.App, files []string) (specs []*spec.Specification, warnings [][]string, err error) {
	var errs []error
	from := map[string]string{}
	for _, file := range files {
		s, err := parseSpec(a, file)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if other, twice := from[s.Name]; twice {
			errs = append(errs, fmt.Errorf("%s: the specification %q is in %s too: keep one of them", file, s.Name, other))
		}
		found := compile.Warnings(s)
		for _, warning := range found {
			a.Warnf("%s: %s", file, warning)
		}
		from[s.Name] = file
		specs, warnings = append(specs, s), append(warnings, found)
	}
	return specs, warnings, errors.Join(errs...)
}

// fromAnyState finds the transitions from "*" in a file. A specification has only the transitions that they stand for.
var fromAnyState = regexp.MustCompile(`(?m)^[^#\n]*(from"?:|\[)\s*["']\*["']`)

// noteAnyState tells which states "*" leaves out, since people read it as all of them.
func noteAnyState(a *cli.App, file string, data []byte, s *spec.Specification) {
	final := s.Terminal()
	if len(final) > 0 && fromAnyState.Match(data) && !slices.ContainsFunc(s.Transitions, func(t spec.Transition) bool { return t.From == "*" }) {
		a.Notef(`%s: "*" in from leaves out the final states (%s): list a state in from if the step may follow it too`, file, strings.Join(final[:min(len(final), 10)], ", "))
	}
}

func parseSpec(a *cli.App, file string) (*spec.Specification, error) {
	name, data, err := ReadSpecDocument(a, file)
	if err != nil {
		return nil, err
	}
	s, notes, err := DecodeSpec(name, data)
	if err == nil {
		NoteDiagram(a, name, notes)
		noteAnyState(a, name, data, s)
	}
	return s, err
}

// ReadSpecDocument reads a file, or standard input for "-", and returns its name for messages.
func ReadSpecDocument(a *cli.App, file string) (name string, data []byte, err error) {
	if file == "-" {
		data, err = specfile.ReadAll(a.Stdin)
		return "standard input", data, err
	}
	data, err = specfile.Read(file)
	return file, data, err
}

// DecodeSpec reads a specification from YAML, or from a Mermaid state diagram if the name of the file says so.
// The notes tell how it took the diagram.
func DecodeSpec(file string, data []byte) (s *spec.Specification, notes []ltsfile.Note, err error) {
	if format, _ := ltsfile.FormatOf(file); format != ltsfile.Mermaid && !(IsMarkdown(file) && bytes.Contains(data, []byte("stateDiagram"))) {
		s, err = compile.Parse(file, data)
		return s, nil, err
	}
	system, err := ltsfile.Read(file, bytes.NewReader(data), ltsfile.Mermaid, ltsfile.Options{
		MaxTransitions: spec.MaxTransitions, MaxName: spec.MaxNameBytes, Note: func(n ltsfile.Note) { notes = append(notes, n) },
	})
	if e, ok := errors.AsType[*ltsfile.SyntaxError](err); ok {
		return nil, nil, &spec.ParseError{File: file, Line: e.Line, Message: e.Message, Hint: e.Hint}
	} else if err != nil {
		return nil, nil, err
	}
	s, err = SpecOfSystem(file, system)
	return s, notes, err
}

// IsMarkdown reports whether a file has the name of a Markdown page, which may hold a Mermaid state diagram.
func IsMarkdown(file string) bool { return strings.EqualFold(filepath.Ext(file), ".md") }

// NoteDiagram shows how the diagram in a file was taken.
func NoteDiagram(a *cli.App, file string, notes []ltsfile.Note) {
	for _, n := range notes {
		a.Notef("%s:%d: %s (%s)", file, n.Line, n.Message, n.Hint)
	}
}

// SpecOfSystem returns a specification that checks every step against a system, and is named after a file.
func SpecOfSystem(file string, system *lts.System) (*spec.Specification, error) {
	s := &spec.Specification{
		Name:         strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)),
		InitialState: system.StateName(system.LTS.Initial()),
		FirstModel:   typesv1.FirstModel_FIRST_MODEL_SPECIFICATION,
	}
	named := map[string]bool{}
	for state := range lts.State(system.LTS.States()) {
		from := system.StateName(state)
		if named[from] {
			return nil, &spec.ParseError{File: file, Message: fmt.Sprintf("two states are called %q", from), Hint: "give each state its own name"}
		}
		named[from] = true
		for _, step := range system.LTS.Steps(state) {
			t := spec.Transition{From: from, Action: spec.Internal, To: system.StateName(step.To)}
			if step.Label != lts.Tau {
				t.Action = system.Alphabet.Name(step.Label)
			}
			s.Transitions = append(s.Transitions, t)
		}
	}
	s.Normalize()
	if err := s.Validate(); err != nil {
		return nil, &spec.ParseError{File: file, Message: err.Error()}
	}
	return s, nil
}

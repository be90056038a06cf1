package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/atomicfile"
	"github.com/spexio/spex/internal/rules/compile"
	"github.com/spexio/spex/lts"
	"github.com/spexio/spex/lts/ltsfile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// decodeSpec reads a specification from YAML, or from a Mermaid state diagram if the name of the file says so.
func decodeSpec(file string, data []byte) (*spec.Specification, error) {
	if format, _ := ltsfile.FormatOf(file); format != ltsfile.Mermaid {
		return compile.Parse(file, data)
	}
	system, err := ltsfile.Read(file, bytes.NewReader(data), ltsfile.Mermaid, ltsfile.Options{MaxTransitions: spec.MaxTransitions, MaxName: spec.MaxNameBytes})
	if e, ok := errors.AsType[*ltsfile.SyntaxError](err); ok {
		return nil, &spec.ParseError{File: file, Line: e.Line, Message: e.Message, Hint: e.Hint}
	} else if err != nil {
		return nil, err
	}
	return specOfSystem(file, system)
}

// specOfSystem returns a specification that checks every step against a system, and is named after a file.
func specOfSystem(file string, system *lts.System) (*spec.Specification, error) {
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

// wantsSpec reports whether the result for a path is a specification in YAML.
func (f *outputFlags) wantsSpec(path string) bool {
	ext := strings.ToLower(filepath.Ext(path))
	return strings.EqualFold(f.to, "yaml") || f.to == "" && (ext == ".yaml" || ext == ".yml")
}

// writeSpec writes the system from the file source as a specification.
func writeSpec(a *cli.App, source, path string, system *lts.System) error {
	s, err := specOfSystem(source, system)
	if err != nil {
		return err
	}
	text, err := s.YAML()
	if err != nil {
		return err
	}
	if path == stdio {
		return a.WriteDocument(func(w io.Writer) error { _, err := w.Write(text); return err })
	}
	return atomicfile.WriteFile(path, text, 0o644)
}

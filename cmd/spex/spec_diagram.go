package main

import (
	"io"
	"path/filepath"
	"strings"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/atomicfile"
	"github.com/spexio/spex/lts"
)

// wantsSpec reports whether the result for a path is a specification in YAML.
func (f *outputFlags) wantsSpec(path string) bool {
	ext := strings.ToLower(filepath.Ext(path))
	return strings.EqualFold(f.to, "yaml") || f.to == "" && (ext == ".yaml" || ext == ".yml")
}

// writeSpec writes the system from the file source as a specification.
func writeSpec(a *cli.App, source, path string, system *lts.System) error {
	s, err := inputs.SpecOfSystem(source, system)
	if err != nil {
		return err
	}
	text, err := s.YAML()
	if err != nil {
		return err
	}
	if path == inputs.Stdio {
		return a.WriteDocument(func(w io.Writer) error { _, err := w.Write(text); return err })
	}
	return atomicfile.WriteFile(path, text, 0o644)
}

package spec

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/examples"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/textin"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// This file finds and reads the files of spex spec test.

// suite is a specification with its examples.
type suite struct {
	spec *spec.Specification
	runs []filedRun
}

type filedRun struct {
	*examples.Run
	file string
}

// examplesEnding is that of a file of examples.
const examplesEnding = ".trace"

func besideSpec(file string) string {
	return strings.TrimSuffix(file, filepath.Ext(file)) + examplesEnding
}

func isSpec(file string) bool {
	return inputs.NamesSpec(file) || strings.EqualFold(filepath.Ext(file), ".json")
}

// isInput reports whether a file has the name of one that the command reads.
func isInput(file string) bool {
	return isSpec(file) || inputs.IsMarkdown(file) || filepath.Ext(file) == examplesEnding
}

// readSuites reads all files before a run is played, so that a malformed one leaves no partial result.
func readSuites(a *cli.App, args []string) (suites []*suite, err error) {
	var specs, pages, others []string
	for _, file := range args {
		switch {
		case isSpec(file):
			specs = append(specs, file)
		case inputs.IsMarkdown(file):
			pages = append(pages, file)
		default:
			others = append(others, file)
		}
	}
	if len(specs) == 1 && len(pages)+len(others) > 0 {
		return readNamed(a, specs[0], others, pages)
	}
	for _, file := range others { // a pattern such as specs/* names both files of each pair
		if !slices.ContainsFunc(specs, func(s string) bool { return besideSpec(s) == file }) {
			return nil, cli.Usagef("%s needs its specification: name exactly one, as in 'spex spec test order.yaml %[1]s'", file)
		}
	}
	for _, file := range specs {
		s, err := readSuite(a, file, besideSpec(file))
		if err != nil {
			return nil, err
		}
		suites = append(suites, s)
	}
	for _, page := range pages {
		found, err := readPage(a, page, nil)
		if err != nil {
			return nil, err
		}
		suites = append(suites, found...)
	}
	return suites, nil
}

// readNamed is readSuites for one specification with files of examples, and with pages.
func readNamed(a *cli.App, specFile string, files, pages []string) ([]*suite, error) {
	named, err := readSuite(a, specFile, files...)
	if err != nil {
		return nil, err
	}
	suites := []*suite{named}
	for _, page := range pages {
		found, err := readPage(a, page, named)
		if err != nil {
			return nil, err
		}
		suites = append(suites, found...)
	}
	if len(named.runs) == 0 {
		err = named.addFile(a, besideSpec(specFile))
	}
	return suites, err
}

func readSuite(a *cli.App, specFile string, files ...string) (*suite, error) {
	specs, err := inputs.ParseSpecs(a, []string{specFile})
	if err != nil {
		return nil, err
	}
	s := &suite{spec: specs[0]}
	for _, file := range files {
		if err := s.addFile(a, file); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *suite) addFile(a *cli.App, file string) error {
	name, text, err := readText(a, file)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: there is no such file (write correct and faulty runs into it: see 'spex spec test --help')", file)
	} else if err != nil {
		return err
	}
	return s.add(name, examples.Block{Line: 1, Text: text})
}

func (s *suite) add(file string, b examples.Block) error {
	runs, err := examples.Parse(file, b.Line, b.Text, s.spec)
	if err == nil && len(runs) == 0 {
		err = fmt.Errorf("%s:%d: there is no run (begin one with the line correct or faulty)", file, b.Line)
	}
	for _, r := range runs {
		s.runs = append(s.runs, filedRun{r, file})
	}
	return err
}

// readPage returns the specifications of a Markdown page. The examples above the first one go to named, which may be nil.
func readPage(a *cli.App, file string, named *suite) (suites []*suite, err error) {
	_, text, err := readText(a, file)
	if err != nil {
		return nil, err
	}
	sections, err := examples.Sections(file, text)
	if err != nil {
		return nil, err
	}
	if len(sections) == 0 {
		return nil, fmt.Errorf("%s: the page has no examples (put them into a block of the language trace)", file)
	}
	for _, section := range sections {
		s := named
		if section.Spec.Line > 0 {
			s, err = suiteOfBlock(a, file, section.Spec)
			suites = append(suites, s)
		} else if named == nil {
			err = fmt.Errorf("%s:%d: no specification stands above these examples (add a block of the language yaml, or name its file)", file, section.Examples[0].Line)
		}
		for i := 0; i < len(section.Examples) && err == nil; i++ {
			err = s.add(file, section.Examples[i])
		}
		if err != nil {
			return nil, err
		}
	}
	return suites, nil
}

func suiteOfBlock(a *cli.App, file string, b examples.Block) (*suite, error) {
	document := []byte(strings.Repeat("\n", b.Line-1) + b.Text) // so errors have the lines of the page
	s, err := compile.Parse(file, document)
	if err != nil {
		return nil, err
	}
	for _, warning := range compile.Warnings(s) {
		a.Warnf("%s:%d: %s", file, b.Line, warning)
	}
	return &suite{spec: s}, nil
}

// readText reads a file or standard input in the encoding that it has, and returns its name for messages.
func readText(a *cli.App, file string) (name, text string, err error) {
	name, data, err := inputs.ReadSpecDocument(a, file)
	if err != nil {
		return name, "", err
	}
	if len(data) > spec.MaxDocumentBytes {
		return name, "", fmt.Errorf("%s has more than %d MiB (divide it into several files)", name, spec.MaxDocumentBytes>>20)
	}
	r, err := textin.NewReader(bytes.NewReader(data))
	if err == nil {
		data, err = io.ReadAll(r)
	}
	if err != nil {
		return name, "", fmt.Errorf("%s: %w", name, err)
	}
	return name, string(data), nil
}

package compare

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/ltsfile"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/spec/specfile"
)

// systemFile is a transition system and the file that it comes from.
type systemFile struct {
	*lts.System
	path string
	// internal is the name of the internal action in this kind of file.
	internal string
	// notes tell how a diagram was taken.
	notes []ltsfile.Note
	// checks has the rules, timeouts and settings of a specification. It is nil for other files.
	checks map[string]string
}

// systemFormats lists the known endings, for messages about other files.
const systemFormats = ".aut, .dot, .gv, .mmd, .mermaid, .json, .spex, .yaml or .yml"

// systemOptions are the flags of commands that read transition systems.
type systemOptions struct {
	tau []string
	// visible means that no label of a file is internal.
	visible bool
}

func (o systemOptions) names() []string {
	switch {
	case o.visible:
		return []string{}
	case len(o.tau) > 0:
		return o.tau
	}
	return nil
}

// loadSystem reads one file of any kind that holds a transition system, and shows its notes.
func loadSystem(a *cli.App, path string, o systemOptions) (*systemFile, error) {
	f, err := readSystem(path, o)
	if err == nil {
		inputs.NoteDiagram(a, path, f.notes)
	}
	return f, err
}

// readSystem is loadSystem without output.
func readSystem(path string, o systemOptions) (*systemFile, error) {
	out := &systemFile{path: path, internal: "tau"}
	if len(o.tau) > 0 {
		out.internal = o.tau[0]
	}
	if err := out.read(o); err != nil {
		return nil, err
	}
	return out, nil
}

// read reads the file in the format that the ending of its name stands for.
func (out *systemFile) read(o systemOptions) error {
	path := out.path
	f, err := os.Open(path)
	if err != nil {
		return openError(path, err)
	}
	defer f.Close()
	switch ext := strings.ToLower(filepath.Ext(path)); ext {
	case ".yaml", ".yml":
		data, err := specfile.ReadAll(f)
		if err != nil {
			return err
		}
		s, err := spec.Parse(path, data)
		if err != nil {
			return err
		}
		out.System, out.internal, out.checks = s.LTS(), spec.Internal, spec.DescribeAll(s)
		return nil
	case ".spex":
		m, err := model.Decode(path, f)
		if err != nil {
			return err
		}
		sys, initials := model.System(m.Transitions, &lts.Alphabet{})
		if sys == nil {
			return fmt.Errorf("%s: %s", path, whyNoSystem(initials))
		}
		out.System, out.internal = sys, spec.Internal
		return nil
	default:
		format, known := ltsfile.FormatOf(path)
		if inputs.IsMarkdown(path) {
			format = ltsfile.Mermaid
		} else if !known {
			return fmt.Errorf("%s: the ending %q does not show the kind of the file: the name must end in %s", path, ext, systemFormats)
		}
		out.System, err = ltsfile.Read(path, f, format, ltsfile.Options{Tau: o.names(), Note: func(n ltsfile.Note) { out.notes = append(out.notes, n) }})
		return err
	}
}

func openError(path string, err error) error {
	if pathErr, ok := err.(*fs.PathError); ok {
		return fmt.Errorf("%s: %w", path, pathErr.Err)
	}
	return err
}

// whyNoSystem returns why a model has no transition system.
func whyNoSystem(initials []string) string {
	if len(initials) == 0 {
		return "the model has no initialisation, so it has no initial state"
	}
	return fmt.Sprintf("the model has %d initialisations (%s), and a system begins in one state", len(initials), strings.Join(initials, ", "))
}

// loadPair reads two systems concurrently and gives them a common alphabet.
func loadPair(app *cli.App, a, b string, o systemOptions) (left, right *systemFile, err error) {
	var files [2]*systemFile
	var errs [2]error
	runBoth(func(i int) { files[i], errs[i] = readSystem([]string{a, b}[i], o) })
	for _, err := range errs {
		if err != nil {
			return nil, nil, err
		}
	}
	left, right = files[0], files[1]
	inputs.NoteDiagram(app, a, left.notes)
	inputs.NoteDiagram(app, b, right.notes)
	left.System, right.System = lts.Align(left.System, right.System)
	return left, right, nil
}

// runBoth calls do(0) and do(1) concurrently, and returns when both are done.
func runBoth(do func(i int)) {
	var wg sync.WaitGroup
	for i := range 2 {
		wg.Go(func() { do(i) })
	}
	wg.Wait()
}

// sameLarge reports whether two systems are equivalent by e, which must be one of the equivalences for
// minimising. Two processors share most of the work. To save memory, the function replaces both systems
// by their minimal ones.
func sameLarge(left, right *systemFile, e lts.Equivalence) bool {
	// Nearly all memory is in a few large tables without pointers, which the garbage collector need
	// not scan. Collecting more often costs little and halves the peak.
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	runBoth(func(i int) {
		f := []*systemFile{left, right}[i]
		small, _ := lts.Minimize(f.LTS, e)
		f.System = &lts.System{LTS: small, Alphabet: f.Alphabet}
	})
	return lts.Equivalent(left.LTS, right.LTS, e)
}

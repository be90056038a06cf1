package model

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// File is the content of a .spex file.
type File struct {
	// Spec is the name of the specification as it is written in the file. Files of the Elixir
	// library name a module here ("Elixir.Foo"). The prefix is part of the name, and the caller
	// that imports such a file states which specification it belongs to.
	Spec string
	// Learning is the learning mode that the file asks for.
	Learning bool
	// Transitions are sorted by Compare and without duplicates.
	Transitions []Transition
}

const (
	specPrefix     = "Specification: "
	learningPrefix = "Learning mode: "
	// blanksPrefix begins the third line of the header, which only some files have; see
	// checkBlankCount.
	blanksPrefix = "Blanks that belong to names: "
	// nilState is written in place of the source of an initialisation. With any other action, or as
	// a target, it is an ordinary state that happens to have this name. This is unambiguous, since
	// the action of an initialisation is reserved.
	nilState = "nil"
	// maxLine bounds a line in bytes: three names of the greatest length and what
	// is written between them, or the first line, with room to spare.
	maxLine = 4096
)

// ErrSyntax matches, with errors.Is, every error about the content of a file.
var ErrSyntax = errors.New("not a model file")

// SyntaxError reports which line of a file is wrong and how to fix it.
type SyntaxError struct {
	File string
	// Line counts from 1.
	Line int
	// Text is the line, cut to a readable length.
	Text    string
	Message string
	// Hint says how to fix it; it may be empty.
	Hint string
}

// Error is file:line: message: text (hint).
func (e *SyntaxError) Error() string {
	text := fmt.Sprintf("%s:%d: %s", e.File, e.Line, e.Message)
	if e.Text != "" {
		text += fmt.Sprintf(": %q", e.Text)
	}
	if e.Hint != "" {
		text += " (" + e.Hint + ")"
	}
	return text
}

// Is makes errors.Is(err, ErrSyntax) true.
func (e *SyntaxError) Is(target error) bool { return target == ErrSyntax }

// transitionLine is the grammar of a transition. Its groups are greedy: of several ways to read a
// line it picks the one with the longest source, then the one with the longest action. Names have
// no tabs, so a tab next to a name counts as a space.
var transitionLine = regexp.MustCompile(`^(.+)[ \t]--\[(.+)\]->[ \t](.+)$`)

// parseLine reads a transition. ok is false if the line does not have the form of one.
func parseLine(line string) (t Transition, ok bool) {
	m := transitionLine.FindStringSubmatch(line)
	if m == nil {
		return Transition{}, false
	}
	return fromNames(m[1], m[2], m[3]), true
}

// fromNames returns the transition for three names as they are written in a file.
func fromNames(from, action, to string) Transition {
	if from == nilState && action == spec.Initialisation {
		return Init(to)
	}
	return Transition{From: from, Action: action, To: to}
}

// Decode reads a .spex file: a line "Specification: NAME", a line "Learning mode: true" or
// "Learning mode: false", then transitions, each in a line of its own, in any order. The text up to
// the colons may be left out, and blank lines are ignored. filename is used in errors only.
//
// Decode also reads files that people have edited: lines may end in LF, CRLF or CR, the text may be
// UTF-8 with a byte order mark or UTF-16 with one, and blanks around the names of states are
// ignored (settleBlanks describes the exceptions). If any line cannot be right, Decode refuses the
// whole file; errors about the content are *SyntaxError. Decode reads one line at a time and bounds
// its length.
func Decode(filename string, r io.Reader) (*File, error) {
	d := newDecoder(filename, r)
	if err := d.header(); err != nil {
		return nil, err
	}
	f := &File{Learning: d.learning}
	seen := make(map[Transition]struct{})
	for more := true; more; {
		line, rest, err := d.next()
		if err != nil {
			return nil, err
		}
		more = rest
		if trim(line) == "" {
			continue
		}
		t, ok := parseLine(line)
		if !ok {
			if err := d.lateHeader(line, len(seen) == 0); err != nil {
				return nil, err
			}
			continue
		}
		if _, known := seen[t]; known {
			continue
		}
		if len(seen) == spec.MaxModelTransitions {
			return nil, d.fail("", fmt.Sprintf("the model has more than %d transitions", spec.MaxModelTransitions), "split the specification")
		}
		seen[t] = struct{}{}
		if d.blanks == nil && hasBlanks(t) {
			d.unsettled = append(d.unsettled, unsettled{t, d.line, line})
			continue
		}
		if err := d.check(line, t); err != nil {
			return nil, err
		}
		f.Transitions = append(f.Transitions, t)
	}
	if err := d.settleBlanks(f); err != nil {
		return nil, err
	}
	f.Transitions = Union(f.Transitions)
	return f, d.checkBlankCount(f)
}

// check checks the names of a transition.
func (d *decoder) check(line string, t Transition) error {
	err := Check(t)
	var field *spec.FieldError
	if errors.As(err, &field) {
		return d.fail(line, field.Field+" "+field.Problem, field.Hint)
	}
	return err
}

// Encode writes a .spex file. The transitions are sorted by Compare and without duplicates, so
// equal models give equal bytes. Encode returns an error, and writes nothing, if Decode could not
// read a name back unchanged; the usual case is a name that contains " --[". If names begin or end
// with blanks, the third line counts these blanks; readers that do not know this line skip it.
func Encode(w io.Writer, f *File) error {
	if err := spec.CheckSpecName("the specification's name", f.Spec); err != nil {
		return err
	}
	if strings.ReplaceAll(specPrefix+f.Spec, specPrefix, "") != f.Spec {
		return &spec.FieldError{Field: "the specification's name", Problem: fmt.Sprintf("%q contains %q", f.Spec, specPrefix),
			Hint: "the .spex form cannot carry it; rename the specification", Kind: spec.Malformed}
	}
	transitions := Union(f.Transitions)
	for _, t := range transitions {
		if err := Check(t); err != nil {
			return fmt.Errorf("transition %s: %w", t, err)
		}
		if back, ok := parseLine(t.String()); !ok || back != t {
			return &spec.FieldError{Field: "transition", Problem: fmt.Sprintf("%q would be read back as %q to %q by %q", t.String(), back.From, back.To, back.Action),
				Hint: `the .spex form cannot carry names with " --[" or "]-> " in them; rename the state or action`, Kind: spec.Malformed}
		}
	}
	b := bufio.NewWriter(w)
	fmt.Fprintf(b, "%s%s\n%s%t\n", specPrefix, f.Spec, learningPrefix, f.Learning)
	if n := blanksOf(f.Spec, transitions); n > 0 {
		fmt.Fprintf(b, "%s%d", blanksPrefix, n)
	}
	b.WriteByte('\n')
	for _, t := range transitions {
		b.WriteString(t.String())
		b.WriteByte('\n')
	}
	if len(transitions) == 0 {
		b.WriteByte('\n')
	}
	if err := b.Flush(); err != nil {
		return fmt.Errorf("write model of %s: %w", f.Spec, err)
	}
	return nil
}

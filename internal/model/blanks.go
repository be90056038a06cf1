package model

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spexio/spex/internal/spec"
)

// isBlank reports whether a character is invisible at the end of a line: white space, and the marks
// without width that come along with copied text.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\uFEFF' || r == '\u200B' }

func trim(s string) string { return strings.TrimFunc(s, isBlank) }

// blanksOf counts the blanks at the beginning and the end of the names in a file. A name counts at
// every place where it occurs.
func blanksOf(name string, transitions []Transition) int {
	around := func(s string) int { return utf8.RuneCountInString(s) - utf8.RuneCountInString(trim(s)) }
	n := around(name)
	for _, t := range transitions {
		n += around(t.From) + around(t.Action) + around(t.To)
	}
	return n
}

// hasBlanks reports whether one of the names begins or ends with a blank.
func hasBlanks(t Transition) bool {
	return trim(t.From) != t.From || trim(t.Action) != t.Action || trim(t.To) != t.To
}

// unsettled is a transition whose blanks can be interpreted only when the whole file has been read.
type unsettled struct {
	t    Transition
	line int
	text string
}

// settleBlanks decides which blanks around names belong to the names, in a file whose header does
// not count them. A state keeps its blanks if the file spells it with the same blanks both as a
// target and as a source: files written before the header counted blanks contain such names. All
// other blanks around states come from editing, and are removed. Blanks around an action are
// visible between its brackets and stay, unless the action without them is a reserved name.
func (d *decoder) settleBlanks(f *File) error {
	entered, left := map[string]bool{}, map[string]bool{}
	for _, u := range d.unsettled {
		entered[u.t.To], left[u.t.From] = true, true
	}
	state := func(name string) string {
		if entered[name] && left[name] && !strings.ContainsFunc(name, unicode.IsControl) {
			return name
		}
		return trim(name)
	}
	for _, u := range d.unsettled {
		action := u.t.Action
		if a := trim(action); a == spec.Initialisation || a == spec.Internal {
			action = a
		}
		t := fromNames(state(u.t.From), action, state(u.t.To))
		d.line = u.line
		if err := d.check(u.text, t); err != nil {
			return err
		}
		f.Transitions = append(f.Transitions, t)
	}
	return nil
}

// checkBlankCount checks the blanks around names against the count in the header, and sets the name
// of the specification. Some editors remove blanks at line ends unasked: then the names differ from
// those that were written, and nothing in the file shows which ones.
func (d *decoder) checkBlankCount(f *File) error {
	if d.blanks == nil {
		f.Spec = trim(d.spec)
		return d.checkSpec(f.Spec)
	}
	f.Spec = d.spec
	if err := d.checkSpec(f.Spec); err != nil {
		return err
	}
	if n := blanksOf(f.Spec, f.Transitions); n != *d.blanks {
		return d.failAt(d.blanksLine, "", fmt.Sprintf("names begin and end with %d blanks here, but this line says %d", n, *d.blanks),
			"an editor may have changed them: write the model again, or correct this line")
	}
	return nil
}

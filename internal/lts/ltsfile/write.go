package ltsfile

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spexio/spex/internal/lts"
)

// WriteOptions says how to write. The zero value is ready to use.
type WriteOptions struct {
	// Tau is the name of the internal action. If Tau is empty, the name is "i". Exception: a JSON
	// file states the name, so Write chooses one that no visible action has.
	//
	// A visible action of the same name is an error, since a reader could not tell the two apart.
	// If Tau is empty, a visible action called "i" or "tau" is an error too, except in JSON: Read
	// would take it for the internal action unless Options.Tau says otherwise. A caller that sets
	// Tau must also set Options.Tau to read the file, except in JSON.
	Tau string
	// NoEscapes refuses actions that AUT can only hold with a backslash: those with a quote, a backslash or the
	// end of a line. Read knows these escapes, and mCRL2 does not: there a label ends at its first quote.
	// Other formats ignore NoEscapes.
	NoEscapes bool
}

// Write writes a system in a form that Read turns into an equal one: the same states, transitions
// and initial state, with the same names, except that AUT has no place for the names of states.
// States and transitions come in the order of their numbers, so the same system gives the same
// bytes. Any text can be a name if it is UTF-8 and not empty; otherwise Write returns an error and
// writes nothing. It wraps errors of w.
func Write(w io.Writer, s *lts.System, f Format, o WriteOptions) error {
	if !slices.Contains(Formats(), f) {
		_, err := ParseFormat(string(f))
		return err
	}
	e := &encoder{w: bufio.NewWriterSize(w, 64<<10), s: s}
	if err := e.checkNames(f, o); err != nil {
		return err
	}
	switch f {
	case AUT:
		e.aut()
	case DOT:
		e.dot()
	case Mermaid:
		e.mermaid()
	case JSON:
		e.json()
	}
	if err := e.w.Flush(); err != nil {
		return fmt.Errorf("write transition system: %w", err)
	}
	return nil
}

// encoder writes one system. The buffered writer w keeps errors until it is flushed.
type encoder struct {
	w *bufio.Writer
	s *lts.System
	// labels are the labels as they are written in the file.
	labels []string
	number []byte // buffer for formatting numbers
	tau    string
}

// checkNames checks that all names can be written and told apart, and prepares the labels.
func (e *encoder) checkNames(f Format, o WriteOptions) error {
	tau := o.Tau
	names := []string{""}
	for l := lts.Tau + 1; int(l) < e.s.Alphabet.Len(); l++ {
		names = append(names, e.s.Alphabet.Name(l))
	}
	used := make([]bool, len(names))
	for s := range lts.State(e.s.LTS.States()) {
		for _, step := range e.s.LTS.Steps(s) {
			if int(step.Label) >= len(used) {
				return fmt.Errorf("transition from state %d: its label is not in the alphabet", s)
			}
			used[step.Label] = true
		}
		if f == AUT || int(s) >= len(e.s.States) {
			continue
		}
		if name := e.s.States[s]; name == "" || !utf8.ValidString(name) {
			return fmt.Errorf("state %d is called %q: the name must be UTF-8 and not empty", s, name)
		}
	}
	taken := make(map[string]bool)
	for l, name := range names {
		if l == int(lts.Tau) || !used[l] {
			continue
		}
		if name == "" || !utf8.ValidString(name) {
			return fmt.Errorf("an action is called %q: the name must be UTF-8 and not empty", name)
		}
		if f == AUT && o.NoEscapes && strings.ContainsAny(name, "\"\\\n\r") {
			return fmt.Errorf("an action is called %q: %w", name, ErrEscape)
		}
		taken[name] = true
	}
	if !utf8.ValidString(tau) {
		return fmt.Errorf("the internal action is called %q: the name must be UTF-8", tau)
	}
	if err := e.chooseTau(f, tau, taken); err != nil {
		return err
	}
	names[lts.Tau] = e.tau
	for l, name := range names {
		if l == int(lts.Tau) || used[l] {
			name = quote(f, name)
		}
		e.labels = append(e.labels, name)
	}
	return nil
}

// chooseTau decides the name of the internal action.
func (e *encoder) chooseTau(f Format, tau string, taken map[string]bool) error {
	switch {
	case tau != "":
		if taken[tau] {
			return fmt.Errorf("a visible action and the internal action are both called %q: %w", tau, ErrInternalName)
		}
	case f == JSON:
		tau = "tau"
		for n := 1; taken[tau]; n++ {
			tau = "tau" + strconv.Itoa(n)
		}
	default:
		for _, name := range defaultTau {
			if taken[name] {
				return fmt.Errorf("a visible action is called %q, and programs that read the file may take it for the internal action: %w", name, ErrInternalName)
			}
		}
		tau = defaultTau[0]
	}
	e.tau = tau
	return nil
}

// quote writes a label in the form of the format.
func quote(f Format, name string) string {
	switch f {
	case AUT:
		return quoteAUT(name)
	case DOT:
		return quoteDOT(name)
	case Mermaid:
		return escapeMermaid(name)
	}
	return quoteJSON(name)
}

func (e *encoder) text(parts ...string) {
	for _, part := range parts {
		_, _ = e.w.WriteString(part) // Flush returns the error
	}
}

func (e *encoder) state(s lts.State) {
	e.number = strconv.AppendInt(e.number[:0], int64(s), 10)
	_, _ = e.w.Write(e.number) // Flush returns the error
}

func (e *encoder) aut() {
	l := e.s.LTS
	e.text("des (", strconv.Itoa(int(l.Initial())), ",", strconv.Itoa(l.Transitions()), ",", strconv.Itoa(l.States()), ")\n")
	for s := range lts.State(l.States()) {
		for _, step := range l.Steps(s) {
			e.text("(")
			e.state(s)
			e.text(",", e.labels[step.Label], ",")
			e.state(step.To)
			e.text(")\n")
		}
	}
}

func quoteAUT(name string) string {
	out := []byte{'"'}
	for _, c := range []byte(name) {
		switch c {
		case '"', '\\':
			out = append(out, '\\', c)
		case '\n':
			out = append(out, '\\', 'n')
		case '\r':
			out = append(out, '\\', 'r')
		default:
			out = append(out, c)
		}
	}
	return string(append(out, '"'))
}

func (e *encoder) dot() {
	l := e.s.LTS
	e.text("digraph lts {\n\trankdir=LR\n\tnode [shape=ellipse]\n")
	for s := range lts.State(l.States()) {
		e.text("\t")
		e.state(s)
		if int(s) < len(e.s.States) {
			e.text(" [label=", quoteDOT(e.s.States[s]), "]")
		}
		e.text("\n")
	}
	e.text("\tstart [shape=point]\n\tstart -> ")
	e.state(l.Initial())
	e.text("\n")
	for s := range lts.State(l.States()) {
		for _, step := range l.Steps(s) {
			e.text("\t")
			e.state(s)
			e.text(" -> ")
			e.state(step.To)
			e.text(" [label=", e.labels[step.Label], "]\n")
		}
	}
	e.text("}\n")
}

// quoteDOT writes a label. Graphviz replaces escapes and entities in labels. Therefore quoteDOT
// escapes the characters that could begin one, and those that Graphviz would lose or change.
func quoteDOT(name string) string {
	out := []byte{'"'}
	for _, r := range name {
		switch {
		case r == '"' || r == '\\':
			out = append(out, '\\', byte(r))
		case r == '\n':
			out = append(out, '\\', 'n')
		case r == '&' || unicode.IsControl(r):
			out = append(out, "&#"...)
			out = strconv.AppendInt(out, int64(r), 10)
			out = append(out, ';')
		default:
			out = utf8.AppendRune(out, r)
		}
	}
	return string(append(out, '"'))
}

func (e *encoder) mermaid() {
	l := e.s.LTS
	ids := e.mermaidIDs()
	e.text("stateDiagram-v2\n")
	for s := range lts.State(l.States()) {
		if name := e.s.StateName(s); ids[s] == name {
			e.text("    ", name, "\n")
		} else {
			e.text("    state \"", escapeMermaid(name), "\" as ", ids[s], "\n")
		}
	}
	e.text("    [*] --> ", ids[l.Initial()], "\n")
	for s := range lts.State(l.States()) {
		for _, step := range l.Steps(s) {
			e.text("    ", ids[s], " --> ", ids[step.To], " : ", e.labels[step.Label], "\n")
		}
	}
}

// mermaidIDs gives every state an id. This is the state's name if it can be an id and no earlier
// state has it. Otherwise it is s with the state's number, followed by as many _ as are needed to
// make it unique.
func (e *encoder) mermaidIDs() []string {
	ids := make([]string, e.s.LTS.States())
	taken := make(map[string]bool, len(ids))
	for s := range ids {
		if name := e.s.StateName(lts.State(s)); isMermaidID(name) && !taken[name] {
			ids[s], taken[name] = name, true
		}
	}
	for s := range ids {
		if ids[s] != "" {
			continue
		}
		id := "s" + strconv.Itoa(s)
		for taken[id] {
			id += "_"
		}
		ids[s], taken[id] = id, true
	}
	return ids
}

// mermaidPlain are the characters besides letters and digits that have no meaning in Mermaid, nor
// in HTML and Markdown inside it.
const mermaidPlain = " _.,()!?/=+'-@|"

// escapeMermaid writes a name or action, with #NUMBER; for each character that is not plain.
func escapeMermaid(name string) string {
	var out []byte
	for i, r := range name {
		plain := r < utf8.RuneSelf && (isDigit(byte(r)) || isDotLetter(byte(r)) || bytes.IndexByte([]byte(mermaidPlain), byte(r)) >= 0)
		switch {
		case r == ' ':
			// Mermaid loses spaces at the ends and repeated spaces, and has a rule for lines with
			// the word direction in them.
			before := out[max(len(out)-len("direction"), 0):]
			plain = i > 0 && i < len(name)-1 && name[i-1] != ' ' && !bytes.EqualFold(before, []byte("direction"))
		case r >= utf8.RuneSelf:
			// Mermaid uses these two letters internally to mark entities.
			plain = (unicode.IsLetter(r) || unicode.IsDigit(r)) && r != 'ﬂ' && r != 'ß'
		}
		if plain {
			out = utf8.AppendRune(out, r)
			continue
		}
		out = append(out, '#')
		out = strconv.AppendInt(out, int64(r), 10)
		out = append(out, ';')
	}
	return string(out)
}

func (e *encoder) json() {
	l := e.s.LTS
	e.text("{\n  \"initial\": ", strconv.Itoa(int(l.Initial())), ",\n  \"states\": ")
	if e.s.States == nil {
		e.text(strconv.Itoa(l.States()))
	} else {
		separator := "["
		for s := range lts.State(l.States()) {
			e.text(separator, quoteJSON(e.s.StateName(s)))
			separator = ", "
		}
		e.text("]")
	}
	e.text(",\n  \"tau\": ", quoteJSON(e.tau), ",\n  \"transitions\": [")
	separator := "\n    ["
	for s := range lts.State(l.States()) {
		for _, step := range l.Steps(s) {
			e.text(separator)
			e.state(s)
			e.text(", ", e.labels[step.Label], ", ")
			e.state(step.To)
			separator = "],\n    ["
		}
	}
	if l.Transitions() > 0 {
		e.text("]\n  ")
	}
	e.text("]\n}\n")
}

func quoteJSON(name string) string {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(name); err != nil {
		panic(fmt.Sprintf("ltsfile: a string as JSON: %v", err)) // a string can always be encoded
	}
	return string(bytes.TrimSuffix(out.Bytes(), []byte("\n")))
}

package ltsfile

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The reader of Mermaid accepts these statements of a stateDiagram-v2, one in a line:
//
//	ID --> ID : ACTION       an arrow; the action is optional, and either ID may be [*]
//	ID, state ID             a state
//	state "NAME" as ID       a state and its name
//	ID : TEXT                a state and a description, which does not name it
//	state ID <<choice>>      a choice
//	state ID { ... }         a state that contains others; the braces end their lines
//
// It collects them in a chart, which knows what they mean.
//
// #NUMBER; and #NAME; in names and actions stand for characters, as in Mermaid. So does #160; for a blank that does not
// break a line: the character itself is a usual blank, and so is <br/>.
// The reader skips comments, directives, front matter, notes, colours and directions, and the Markdown around a
// fenced block. It refuses forks, joins and concurrent regions, since a system is in one state at a time.

const (
	mermaidHint = "a Mermaid state diagram begins with stateDiagram-v2"
	arrowHint   = "write FROM --> TO : ACTION, and [*] --> S for the initial state"
	// edgeState is the symbol for the beginning and the end of a diagram, or of a state that contains others.
	edgeState = "[*]"
)

// noBreak is a blank that does not break a line. Pages and word processors put it into copied text.
var noBreak = []byte("\u00a0")

var (
	lineBreak = regexp.MustCompile(`(?i)(\s*<br\s*/?>)+\s*`)
	// stereotype matches what follows the word state in the declaration of a choice, a fork or a join.
	stereotype = regexp.MustCompile(`^(.*?)\s*(?:<<(\w+)>>|\[\[(\w+)\]\])$`)
)

type mermaidReader struct {
	src   *source
	chart *chart
	// open are the states whose braces are open, after the diagram itself.
	open []openState
	// While the reader skips lines, until is the text that ends them, and begun is the number of
	// the line where they began. Otherwise until is empty.
	until string
	begun int
}

type openState struct {
	node nodeID
	line int
}

func readMermaid(src *source, d *draft) error {
	p := &mermaidReader{src: src, chart: newChart(src, d.o), open: []openState{{node: wholeChart}}}
	var page mermaidPage
	for {
		line, ok, err := src.next()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if line = bytes.TrimSpace(line); bytes.Contains(line, noBreak) {
			line = bytes.ReplaceAll(line, noBreak, []byte(" "))
		}
		switch {
		case p.until != "":
			if p.ends(line) {
				p.until = ""
			}
		case bytes.HasPrefix(line, []byte("%%{")) && !bytes.Contains(line, []byte("}%%")) && bytes.Count(line, []byte("{")) > bytes.Count(line, []byte("}")):
			p.until, p.begun = "}%%", src.line
		case len(line) == 0 || bytes.HasPrefix(line, []byte("%%")):
		case !page.begun && string(line) == "---":
			p.until, p.begun, page.begun = "---", src.line, true
		default:
			inside, err := page.inDiagram(src, line)
			if inside {
				err = p.statement(line)
			}
			if err != nil {
				return err
			}
		}
	}
	if err := p.checkClosed(); err != nil {
		return err
	}
	if err := page.checkFound(src); err != nil {
		return err
	}
	return p.chart.flatten(d)
}

func (p *mermaidReader) fail(line []byte, message, hint string) error {
	return p.src.fail(p.src.line, line, message, hint)
}

// ends reports whether a line is the last one that the reader skips.
func (p *mermaidReader) ends(line []byte) bool {
	return bytes.EqualFold(line, []byte(p.until)) || p.until[0] == '}' && bytes.HasSuffix(line, []byte(p.until))
}

// checkClosed returns an error if a block is still open.
func (p *mermaidReader) checkClosed() error {
	until, begun := p.until, p.begun
	if until == "" && len(p.open) > 1 {
		until, begun = "}", p.open[len(p.open)-1].line
	}
	if until == "" {
		return nil
	}
	return p.src.fail(begun, nil, "the block that begins here does not end", fmt.Sprintf("end it with a line %s", until))
}

// scope is the state in whose braces the reader is.
func (p *mermaidReader) scope() nodeID { return p.open[len(p.open)-1].node }

// statement reads one line of the diagram that is not blank.
func (p *mermaidReader) statement(line []byte) error {
	line = withoutComment(line)
	if len(line) == 0 {
		return nil
	}
	arrow, colon := bytes.Index(line, []byte("-->")), descriptionAt(line)
	word, rest := "", []byte(nil)
	if blank := bytes.IndexAny(line, " \t"); blank >= 0 {
		word, rest = strings.ToLower(string(line[:blank])), bytes.TrimSpace(line[blank:])
	} else if bytes.EqualFold(line, []byte("accDescr{")) {
		word = "accdescr{"
	}
	isArrow := arrow >= 0 && (colon < 0 || arrow < colon)
	switch {
	case p.skipNote(word, rest) || !isArrow && p.skipDecoration(word, rest):
		return nil
	case word == "state" && (rest[0] == '"' || !isArrow && rest[0] != ':'):
		return p.declaration(line, rest)
	case isArrow:
		return p.arrow(line, arrow)
	case string(line) == "--":
		return p.fail(line, "an instance is in one state at a time, so it cannot be in concurrent regions", "give each region a diagram of its own")
	case string(line) == "}":
		if len(p.open) == 1 {
			return p.fail(line, "this brace closes nothing", "remove it, or begin the block with state ID {")
		}
		p.open = p.open[:len(p.open)-1]
		return nil
	}
	id, description := splitAt(line, colon)
	if string(bareID(id)) == edgeState {
		return nil
	}
	n, err := p.state(line, id)
	if err == nil && len(description) > 0 {
		p.chart.describe(n, description)
	}
	return err
}

// withoutComment removes a comment from a line. As in Mermaid, there is none in the text after a colon, or in quotes.
func withoutComment(line []byte) []byte {
	if bytes.HasPrefix(line, []byte("# ")) {
		return nil
	}
	quoted := false
	for i, c := range line {
		if c == '"' {
			quoted = !quoted
		} else if c == '%' && !quoted && i > 0 && (line[i-1] == ' ' || line[i-1] == '\t') && bytes.HasPrefix(line[i:], []byte("%%")) {
			if descriptionAt(line[:i]) < 0 || bytes.HasPrefix(line, []byte(`state "`)) {
				return bytes.TrimSpace(line[:i])
			}
			break
		}
	}
	return line
}

// splitAt returns the text before and after a colon. A negative index means that there is none.
func splitAt(text []byte, colon int) (before, after []byte) {
	if colon < 0 {
		return text, nil
	}
	return text[:colon], bytes.TrimSpace(text[colon+1:])
}

// bareID returns an id without its class, and without a semicolon that ends the statement.
func bareID(text []byte) []byte {
	id, _, _ := bytes.Cut(text, []byte(":::"))
	return bytes.TrimSpace(bytes.TrimSuffix(bytes.TrimSpace(id), []byte(";")))
}

// shownText returns a name or an action as the picture shows it, in one line.
func shownText(text []byte) []byte {
	if bytes.IndexByte(text, '<') >= 0 {
		text = lineBreak.ReplaceAll(text, []byte(" "))
	}
	if text = bytes.TrimSpace(text); bytes.IndexByte(text, '#') >= 0 {
		text = entities(bytes.Clone(text), '#')
	}
	return text
}

// descriptionAt returns the index of the first colon that is not part of :::, or -1.
func descriptionAt(line []byte) int {
	for i := 0; i < len(line); i++ {
		if line[i] != ':' {
			continue
		}
		if !bytes.HasPrefix(line[i:], []byte(":::")) {
			return i
		}
		i += 2
	}
	return -1
}

// skipNote reports whether a line belongs to a note. If the note has several lines, the reader
// skips the others.
func (p *mermaidReader) skipNote(word string, rest []byte) bool {
	beside := bytes.HasPrefix(rest, []byte("left of ")) || bytes.HasPrefix(rest, []byte("right of "))
	if word != "note" || !beside && !bytes.HasPrefix(rest, []byte(`"`)) {
		return false
	}
	if beside && descriptionAt(rest) < 0 {
		p.until, p.begun = "end note", p.src.line
	}
	return true
}

// skipDecoration reports whether a line with this first word only affects the looks of the diagram.
// If the statement has several lines, the reader skips the others.
func (p *mermaidReader) skipDecoration(word string, rest []byte) bool {
	switch word {
	case "direction", "classdef", "class", "style", "click", "scale", "hide", "title":
		return len(rest) > 0 && rest[0] != ':'
	case "acctitle", "acctitle:", "accdescr:":
		return len(rest) > 0
	case "accdescr", "accdescr{":
		if (word == "accdescr{" || bytes.HasPrefix(rest, []byte("{"))) && !bytes.HasSuffix(rest, []byte("}")) {
			p.until, p.begun = "}", p.src.line
		}
		return len(rest) > 0 || p.until != ""
	}
	return false
}

// declaration reads what follows the word state.
func (p *mermaidReader) declaration(line, rest []byte) error {
	var name []byte
	if rest[0] == '"' {
		quoted, after, ok := bytes.Cut(rest[1:], []byte(`"`))
		if !ok {
			return p.fail(line, "the name has no quote at its end", `write state "NAME" as ID, with #34; for a quote in the name`)
		}
		if rest, ok = bytes.CutPrefix(bytes.TrimSpace(after), []byte("as ")); !ok {
			return p.fail(line, "the state has no id", `write state "NAME" as ID`)
		}
		if name = shownText(quoted); len(name) == 0 {
			return p.fail(line, "the name is empty", `write state "NAME" as ID`)
		}
	}
	rest, description := splitAt(rest, descriptionAt(rest))
	rest, body, opens := bytes.Cut(rest, []byte("{"))
	if body = bytes.TrimSpace(body); opens && (len(description) > 0 || len(body) > 0 && string(body) != "}") {
		return p.fail(line, "the line goes on after the brace", "write each statement in a line of its own")
	}
	kind := ""
	if m := stereotype.FindSubmatch(bytes.TrimSpace(rest)); m != nil {
		rest, kind = m[1], strings.ToLower(string(m[2])+string(m[3]))
	}
	n, err := p.state(line, rest)
	if err == nil && name != nil {
		err = p.chart.name(n, name, line)
	}
	if err != nil {
		return err
	}
	if len(description) > 0 {
		p.chart.describe(n, description)
	}
	switch {
	case kind == "fork" || kind == "join":
		return p.fail(line, "an instance is in one state at a time, so it cannot fork or join",
			"write <<choice>> if it takes only one of the ways, or give each way a diagram of its own")
	case kind != "" && (kind != "choice" || opens):
		return p.fail(line, "this kind of state is not known", "write state ID, state ID <<choice>> or state ID {")
	case kind == "choice":
		return p.chart.declare(n, choiceNode, line)
	case opens && len(body) == 0:
		p.open = append(p.open, openState{n, p.src.line})
		return p.chart.declare(n, groupNode, line)
	}
	return nil
}

// state finds or adds a state, and puts it into the state whose braces are open.
func (p *mermaidReader) state(line, text []byte) (nodeID, error) {
	id := bareID(text)
	n, known := p.chart.ids[string(id)]
	if !known {
		if len(id) == 0 {
			return 0, p.fail(line, "a state is missing", arrowHint)
		}
		if string(id) == edgeState || bytes.ContainsAny(id, " \t:;\"{}<>") || bytes.Contains(id, []byte("--")) {
			return 0, p.fail(line, fmt.Sprintf("%q is not the id of a state", cut(id)), `declare it by state "NAME" as ID`)
		}
		var err error
		if n, err = p.chart.add(id); err != nil {
			return 0, err
		}
	}
	return n, p.chart.place(n, p.scope(), line)
}

// arrow reads a line with an arrow, which is at the index at.
func (p *mermaidReader) arrow(line []byte, at int) (err error) {
	left, right := line[:at], line[at+len("-->"):]
	right, label := splitAt(right, descriptionAt(right))
	begins, ends := string(bareID(left)) == edgeState, string(bareID(right)) == edgeState
	if begins && ends {
		return p.fail(line, "[*] is not a state, so this is not a transition", "write a state with a name instead of [*]")
	}
	a := arrow{from: p.scope(), enters: begins}
	if !begins {
		if a.from, err = p.state(line, left); err != nil {
			return err
		}
	}
	if ends {
		a.to = p.chart.endOf(p.scope())
	} else if a.to, err = p.state(line, right); err != nil {
		return err
	}
	return p.chart.connect(a, shownText(label))
}

// mermaidWords are words that Mermaid does not take for an id, in letters of any case.
var mermaidWords = []string{"state", "statediagram", "note", "class", "classdef", "style", "scale", "direction", "acctitle", "accdescr", "hide", "end", "click"}

// isMermaidID reports whether a name can be used as an id.
func isMermaidID(name string) bool {
	for _, c := range []byte(name) {
		if !isDigit(c) && c != '_' && !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z') {
			return false
		}
	}
	lower := strings.ToLower(name)
	return name != "" && !strings.HasPrefix(lower, "default") && !slices.Contains(mermaidWords, lower)
}

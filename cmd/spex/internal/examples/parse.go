package examples

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
)

const headingHint = "write correct, faulty or faulty: RULE, with | between runs that stand side by side, and no empty line within a run"

// Parse reads the runs in a text that begins in a line of a file. The error names the file and the line.
func Parse(file string, firstLine int, text string, s *spec.Specification) ([]*Run, error) {
	p := parser{names: namesOf(s), line: firstLine - 1}
	for line := range strings.Lines(text + "\n\n") {
		p.line++
		if err := p.read(strings.TrimRight(line, "\r\n")); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", file, p.line, err)
		}
	}
	return p.runs, nil
}

type parser struct {
	names
	runs []*Run
	line int
	// title is the comment in the line before.
	title string
	// open has the runs of the present heading, and firstBar the place of the first | in that heading.
	open     []*column
	firstBar int
}

// column is a run that is being read.
type column struct {
	*Run
	// now is the time of the line before. timed is set once a line has given a time, and dated if the last such line gave a full date.
	now          time.Time
	timed, dated bool
}

func (p *parser) read(line string) error {
	if !utf8.ValidString(line) {
		return errors.New("the line is not valid UTF-8 (save the file as UTF-8)")
	}
	content := strings.TrimSpace(line)
	if comment, isComment := strings.CutPrefix(content, "#"); isComment {
		p.title = strings.TrimSpace(comment)
		return nil
	}
	title := p.title
	p.title = ""
	switch {
	case content == "":
		return p.close()
	case p.open == nil:
		return p.readHeading(line, title)
	}
	return p.readSteps(line)
}

// close ends the runs of a heading.
func (p *parser) close() error {
	for _, c := range p.open {
		if len(c.steps) == 0 {
			p.line = c.Line
			return fmt.Errorf("the run %q has no step (write its steps right below the heading)", c.Heading())
		}
		p.runs = append(p.runs, c.Run)
	}
	p.open = nil
	return nil
}

func (p *parser) readHeading(line, title string) error {
	columns, err := cells(line, true)
	if err != nil {
		return err
	}
	for _, words := range columns {
		r := &Run{Line: p.line, Column: len(p.open) + 1, Title: title}
		switch {
		case len(words) == 1 && words[0].is(correct):
		case len(words) == 1 && words[0].is(faulty):
			r.Faulty = true
		case len(words) > 2 && words[0].is(faulty) && words[1].is(":"):
			r.Faulty = true
			r.Breaks, err = p.ruleNames(words[2:])
		default:
			err = fmt.Errorf("%.60q is no heading (%s)", strings.TrimSpace(line), headingHint)
		}
		if err != nil {
			return err
		}
		p.open = append(p.open, &column{Run: r, now: firstTime})
	}
	p.firstBar = strings.Index(line, "|")
	return nil
}

// ruleNames reads a list of rules.
func (p *parser) ruleNames(words []word) (names []string, err error) {
	for i, w := range words {
		isComma := i%2 == 1
		switch {
		case w.is(",") != isComma, w.value != nil, isComma && i == len(words)-1:
			return nil, errors.New("the rules after faulty are no list (put commas between them, and quotes around a name with a space)")
		case isComma:
		case !slices.Contains(p.rules, w.text):
			return nil, fmt.Errorf("the specification has no rule %.60q (%s)", w.text, cmp.Or(wording.Instead(w.text, p.rules), "write faulty alone"))
		default:
			names = append(names, w.text)
		}
	}
	return names, nil
}

func (p *parser) readSteps(line string) error {
	columns, err := cells(line, false)
	indent := len(line) - len(strings.TrimLeft(line, " \t"))
	switch {
	case err != nil:
		return err
	case len(columns) > len(p.open):
		return fmt.Errorf("the line has %d columns, and its heading %d (put a value with | into quotes)", len(columns), len(p.open))
	case len(columns) == 1 && len(p.open) > 1 && indent >= p.firstBar:
		return errors.New("the line stands below a later run, but has no | (put | between the columns)")
	}
	for i, words := range columns {
		if len(words) == 0 {
			continue
		}
		if err := p.readStep(p.open[i], words); err != nil {
			return err
		}
	}
	return nil
}

// readStep adds the words of a line to their run.
func (p *parser) readStep(c *column, words []word) error {
	if !c.end.IsZero() {
		return errors.New("a step follows the time at which its run ends (put the time in front of the step)")
	}
	words, err := p.cutTime(c, words)
	switch {
	case err != nil:
		return err
	case len(words) == 0 && len(c.steps) == 0:
		return errors.New("the run ends before it has a step (put the time in front of the step)")
	case len(words) == 0:
		c.end = c.now
		return nil
	}
	st := step{line: p.line, at: c.now, fields: map[string]string{}}
	if first := words[0]; first.value == nil && !first.is(arrow) {
		words = words[1:]
		st.kind, st.action, err = p.kindOf(first, len(c.steps) == 0)
	}
	if err == nil {
		err = p.readRest(&st, words)
	}
	if err != nil {
		return err
	}
	if len(c.steps) == 0 && st.kind == reported {
		c.steps = append(c.steps, step{line: p.line, kind: begins, at: c.now})
	}
	c.steps = append(c.steps, st)
	return nil
}

// kindOf returns what the word for the action of a step stands for.
func (p *parser) kindOf(w word, isFirst bool) (k kind, action string, err error) {
	isBeginning := w.is(beginning) || w.text == spec.Initialisation
	switch {
	case slices.Contains(p.actions, w.text), w.is(spec.Missed):
		return reported, w.text, nil
	case isBeginning && isFirst:
		return begins, "", nil
	case isBeginning:
		return 0, "", errors.New("the instance has begun already (init must be the first line of its run)")
	case w.is(unseen) && isFirst:
		return adopts, "", nil
	case w.is(unseen):
		return resyncs, "", nil
	case w.quoted:
		return reported, w.text, spec.CheckAction("the action", w.text)
	case w.is(correct), w.is(faulty), w.is(faulty + ":"):
		return 0, "", errors.New("a heading stands among the steps (put an empty line before it)")
	}
	hint := wording.Instead(w.text, p.actions)
	return 0, "", fmt.Errorf("the specification has no action %.60q (%s; put it in quotes if such a step is the fault)", w.text, hint)
}

// readRest reads the fields and the state of a step.
func (p *parser) readRest(st *step, words []word) error {
	for i := 0; i < len(words); i++ {
		w := words[i]
		_, twice := st.fields[w.text]
		switch {
		case w.is(arrow) && (st.state != "" || i+1 == len(words) || words[i+1].value != nil):
			return errors.New("-> needs one state after it (write for example pay -> paid)")
		case w.is(arrow):
			i++
			st.state = words[i].text
			if err := p.checkState(words[i]); err != nil {
				return err
			}
		case w.value == nil:
			return fmt.Errorf("%.60q is neither a field nor a state (write name=value or -> state, with quotes around a text that has a space)", w.text)
		case twice:
			return fmt.Errorf("the field %.60q is given twice (remove one of them)", w.text)
		default:
			st.fields[w.text] = *w.value
			if meant := p.meantField(w.text); meant != "" && !w.quoted {
				st.slips = append(st.slips, slip{w.text, meant})
			}
		}
	}
	needsState := st.kind != begins && st.action == "" || st.action == spec.Missed
	switch {
	case needsState && st.state == "":
		return errors.New("the line names neither an action nor a state (begin it with the action, or add -> and the state)")
	case st.kind == begins, st.kind == adopts:
		return spec.CheckMeta(st.fields)
	}
	return spec.CheckData(st.fields)
}

func (p *parser) checkState(w word) error {
	if w.quoted || slices.Contains(p.states, w.text) {
		return spec.CheckState("the state", w.text)
	}
	return fmt.Errorf("the specification has no state %.60q (%s; put it in quotes if that state is the fault)", w.text, wording.Instead(w.text, p.states))
}

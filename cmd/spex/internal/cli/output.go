package cli

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
)

// Emit writes a result to stdout: with --output json the JSON of value, otherwise the text that draw
// writes.
func (a *App) Emit(value any, draw func(w io.Writer, p Painter)) error {
	if a.Options.Output == OutputJSON {
		return WriteJSON(a.Stdout, value)
	}
	return a.EmitText(draw)
}

// EmitText writes the text that draw writes to stdout, all at once.
func (a *App) EmitText(draw func(w io.Writer, p Painter)) error {
	var text strings.Builder
	draw(&text, a.StdoutPainter())
	_, err := io.WriteString(a.Stdout, text.String())
	return err
}

// Style is the role of a text, which determines its colour.
type Style int

// The styles.
const (
	Plain Style = iota
	Header
	Good
	Warn
	Bad
	Faint
)

// Painter colours text, or leaves it unchanged if the output has no colours.
type Painter struct {
	colour bool
	// Markdown selects Markdown instead of plain text, for reports that have both.
	Markdown bool
	// Width is the largest number of columns of a line; 0 means no limit.
	Width int
}

// DefaultWidth is the width of lines if neither COLUMNS nor a terminal determines it.
const DefaultWidth = 100

// Width returns how many columns running text may take: COLUMNS, or the width of the terminal within
// readable limits, or DefaultWidth.
func (a *App) Width() int {
	if n, err := strconv.Atoi(a.Env("COLUMNS")); err == nil && n > 0 {
		return max(n, 40)
	}
	if a.StdoutTTY && a.Columns != nil {
		if n := a.Columns(); n > 0 {
			return min(max(n, 40), 120)
		}
	}
	return DefaultWidth
}

func (a *App) painterFor(tty bool) Painter {
	return Painter{colour: tty && a.Env("NO_COLOR") == "" && a.Env("TERM") != "dumb"}
}

func (a *App) StdoutPainter() Painter {
	p := a.painterFor(a.StdoutTTY)
	p.Width = a.Width()
	return p
}

func (a *App) stderrPainter() Painter { return a.painterFor(a.StderrTTY) }

// Paint escapes a text and colours it.
func (p Painter) Paint(s Style, text string) Painted {
	codes := [...]string{Plain: "", Header: "1", Good: "32", Warn: "33", Bad: "31", Faint: "2"}
	text = readable(text)
	if !p.colour || codes[s] == "" || text == "" {
		return Painted(text)
	}
	return Painted("\x1b[" + codes[s] + "m" + text + "\x1b[0m")
}

// Cell is one field of a table.
type Cell struct {
	Text  string
	Style Style
}

// Table writes aligned columns, with numbers on the right. It computes the widths before it colours
// the text, which text/tabwriter cannot do.
type Table struct {
	header []string
	// widths are those of the columns in the parts that were written.
	widths []int
	rows   [][]Cell
	// notes holds the lines below a row, by row index.
	notes map[int][]string
	Right []bool
	// sections holds the sentence above each row that begins a part of the table, by row index.
	sections map[int]Painted
	// Fit is the largest number of columns that the table may take; 0 means no limit.
	Fit int
}

func NewTable(header ...string) *Table {
	return &Table{header: header, Right: make([]bool, len(header)), notes: map[int][]string{}, sections: map[int]Painted{}}
}

// Row adds a row to the table. Each value is a Cell, a string, a time or a number.
func (t *Table) Row(values ...any) {
	cells := make([]Cell, len(values))
	for i, v := range values {
		switch v := v.(type) {
		case Cell:
			cells[i] = v
		case string:
			cells[i] = Cell{Text: v}
		case time.Time:
			cells[i] = Cell{Text: ShowTime(v)}
		default:
			cells[i] = Cell{Text: fmt.Sprint(v)}
			t.Right[i] = true
		}
		if cells[i].Text = readable(cells[i].Text); cells[i].Text == "" {
			cells[i] = Cell{Text: "-", Style: Faint}
		}
	}
	t.rows = append(t.rows, cells)
}

// Note adds an indented line below the last row.
func (t *Table) Note(text string) {
	last := len(t.rows) - 1
	t.notes[last] = append(t.notes[last], readable(text))
}

// markdown writes the table in Markdown, and its notes as a list below it.
func (t *Table) markdown(w io.Writer) {
	escape := func(s string) string { return safetext.Markdown(strings.ReplaceAll(s, "\n", " ")) }
	line := func(cells []string) { fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | ")) }
	line(t.header)
	rule := make([]string, len(t.header))
	for i := range rule {
		rule[i] = "---"
		if t.Right[i] {
			rule[i] = "---:"
		}
	}
	line(rule)
	for _, row := range t.rows {
		cells := make([]string, len(row))
		for i, c := range row {
			cells[i] = escape(c.Text)
		}
		line(cells)
	}
	if len(t.notes) > 0 {
		fmt.Fprintln(w)
	}
	for i, row := range t.rows {
		for _, n := range t.notes[i] {
			fmt.Fprintf(w, "- %s: %s\n", escape(row[0].Text), escape(n))
		}
	}
}

// WritePart writes the rows so far, and removes them. The header comes with the first part. Columns become wider with
// a later part if they must, so a long table needs no memory.
func (t *Table) WritePart(w io.Writer, p Painter) {
	t.Write(w, p)
	t.rows, t.notes = t.rows[:0], map[int][]string{}
}

// Write writes the table.
func (t *Table) Write(w io.Writer, p Painter) {
	if p.Markdown {
		t.markdown(w)
		return
	}
	isFirst := t.widths == nil
	if isFirst {
		t.widths = make([]int, len(t.header))
	}
	widths := t.widths
	head := make([]Cell, len(t.header))
	for i, h := range t.header {
		head[i] = Cell{Text: h, Style: Header}
		widths[i] = max(widths[i], Columns(h))
	}
	for _, row := range t.rows {
		for i, c := range row {
			widths[i] = max(widths[i], Columns(c.Text))
		}
	}
	t.narrow(widths)
	if len(t.sections) == 0 && isFirst {
		t.writeRow(w, p, head, widths)
	}
	for i, row := range t.rows {
		if text := t.sections[i]; text != "" {
			if i > 0 {
				fmt.Fprintln(w)
			}
			fmt.Fprintln(w, text)
			t.writeRow(w, p, head, widths)
		}
		t.writeRow(w, p, row, widths)
		for _, n := range t.notes[i] {
			for line := range strings.SplitSeq(Fold(n, "    ", "", t.Fit), "\n") {
				fmt.Fprintf(w, "    %s\n", p.Paint(Faint, strings.TrimPrefix(line, "    ")))
			}
		}
	}
}

func (t *Table) writeRow(w io.Writer, p Painter, row []Cell, widths []int) {
	var line strings.Builder
	for i, c := range row {
		if i == 0 && Columns(c.Text) > widths[0] {
			// The text is too long for its column: the other cells follow on the next line.
			fmt.Fprintln(w, p.Paint(c.Style, c.Text))
			c = Cell{}
		}
		pad := strings.Repeat(" ", widths[i]-Columns(c.Text))
		if i > 0 {
			line.WriteString("  ")
		}
		if t.Right[i] {
			line.WriteString(pad + string(p.Paint(c.Style, c.Text)))
			continue
		}
		line.WriteString(string(p.Paint(c.Style, c.Text)))
		if i < len(row)-1 {
			line.WriteString(pad)
		}
	}
	fmt.Fprintln(w, line.String())
}

// Pairs writes "name value" lines, for a result that is a single object.
type Pairs struct {
	names  []string
	values []Cell
}

func (l *Pairs) Add(name string, value any) {
	c, ok := value.(Cell)
	if !ok {
		switch v := value.(type) {
		case time.Time:
			c = Cell{Text: ShowTime(v)}
		default:
			c = Cell{Text: fmt.Sprint(v)}
		}
	}
	c.Text = readable(c.Text)
	if c.Text == "" {
		c = Cell{Text: "-", Style: Faint}
	}
	l.names, l.values = append(l.names, readable(name)), append(l.values, c)
}

func (l *Pairs) Write(w io.Writer, p Painter) {
	width := 0
	for _, n := range l.names {
		width = max(width, Columns(n))
	}
	for i, n := range l.names {
		pad := strings.Repeat(" ", width-Columns(n))
		fmt.Fprintf(w, "%s%s  ", p.Paint(Header, n), pad)
		indent := strings.Repeat(" ", width+2)
		for k, line := range strings.Split(Fold(l.values[i].Text, indent, "", p.Width), "\n") {
			if k > 0 {
				fmt.Fprint(w, indent)
			}
			fmt.Fprintln(w, p.Paint(l.values[i].Style, strings.TrimPrefix(line, indent)))
		}
	}
}

// Plural writes a count with its noun, for example "1 case" or "2 cases".
func Plural[N int | int64 | uint32 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// ShowTime writes a time for people: UTC, to the millisecond.
func ShowTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02 15:04:05.000Z")
}

// ShowSecond writes a time for people, to the second.
func ShowSecond(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}

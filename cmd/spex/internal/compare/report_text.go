package compare

import (
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
)

// The text shows this many steps from the beginning and the end of a long run. JSON has all steps.
const (
	firstRunSteps = 16
	lastRunSteps  = 4
)

// maxShownMissing is how many missing transitions the text lists. JSON has all of them.
const maxShownMissing = 20

// drawing has the options for writing a report.
type drawing struct {
	width   int
	formula string
	// indent goes before every line.
	indent string
}

// writeReport writes a report in the form that the flags ask for.
func writeReport(a *cli.App, flags *reportFlags, doc any, draw func(io.Writer, cli.Painter, drawing)) error {
	form := flags.reportFormat(a)
	if form == formatJSON {
		return cli.WriteJSON(a.Stdout, doc)
	}
	return a.EmitText(func(w io.Writer, p cli.Painter) {
		d := drawing{width: a.Width(), formula: flags.formula.value}
		if form == formatMarkdown {
			p, d.width = cli.Painter{Markdown: true}, 0
		}
		draw(w, p, d)
	})
}

// reportWriter writes the parts of a report as text or Markdown.
type reportWriter struct {
	w io.Writer
	p cli.Painter
	d drawing
}

// heading begins a part.
func (r *reportWriter) heading(text string) {
	if r.p.Markdown {
		cli.Printf(r.w, "\n**%s**\n\n", r.text(text))
		return
	}
	cli.Printf(r.w, "\n%s%s\n", r.d.indent, r.p.Paint(cli.Header, text))
}

// item writes one item of a list.
func (r *reportWriter) item(text string) { r.formattedItem(r.text(text)) }

// formattedItem is item for a text whose parts have passed through text or name.
func (r *reportWriter) formattedItem(text string) {
	if r.p.Markdown {
		cli.Printf(r.w, "- %s\n", text)
		return
	}
	cli.Printf(r.w, "%s\n", cli.Painted(cli.Fold(text, r.d.indent+"  ", "  ", r.d.width)))
}

// paragraph writes a sentence that belongs to no list. Its parts have passed through text or name.
func (r *reportWriter) paragraph(s cli.Style, text string) {
	if r.p.Markdown {
		cli.Printf(r.w, "%s\n", text)
		return
	}
	for _, line := range strings.Split(cli.Fold(text, r.d.indent, "", r.d.width), "\n") {
		cli.Printf(r.w, "%s\n", r.p.Paint(s, line))
	}
}

// code writes text that must not be wrapped or formatted.
func (r *reportWriter) code(text string) {
	text = strings.TrimRight(text, "\n")
	if r.p.Markdown {
		fence := "```"
		for strings.Contains(text, fence) {
			fence += "`"
		}
		cli.Printf(r.w, "%s\n%s\n%s\n", fence, cli.Painted(safetext.Lines(text)), fence)
		return
	}
	for _, line := range strings.Split(text, "\n") {
		cli.Printf(r.w, "%s  %s\n", r.d.indent, line)
	}
}

// text formats a sentence, in which the names of files, actions and states must not become markup.
func (r *reportWriter) text(text string) string {
	if !r.p.Markdown {
		return text
	}
	return safetext.Markdown(steptext.Prose(text))
}

// name formats the name of an action or a state, or a code.
func (r *reportWriter) name(text string) string {
	if !r.p.Markdown {
		return text
	}
	ticks := "`"
	for strings.Contains(text, ticks) {
		ticks += "`"
	}
	if len(ticks) > 1 {
		return ticks + " " + text + " " + ticks
	}
	return ticks + text + ticks
}

// arrow formats an action between two states.
func (r *reportWriter) arrow(action string) string {
	if !steptext.IsReserved(action) {
		action = r.name(action)
	}
	return steptext.Arrow(action)
}

// drawReport writes how two systems compare.
func drawReport(w io.Writer, p cli.Painter, d drawing, doc *reportJSON, o explain.Options) {
	r := &reportWriter{w: w, p: p, d: d}
	verdict, s := o.Left+" and "+o.Right+": undecided", cli.Warn
	if doc.Holds != nil {
		verdict, s = o.Left+" and "+o.Right+" are equivalent", cli.Good
		if !*doc.Holds {
			verdict, s = o.Left+" and "+o.Right+" are not equivalent", cli.Bad
		}
	}
	verdict += " (" + doc.Equivalence + ")"
	if s == cli.Good && len(doc.NotCompared) > 0 {
		verdict, s = verdict+" in their transitions, but their rules, timeouts or settings differ", cli.Warn
	}
	if p.Markdown {
		cli.Printf(w, "### %s\n\n", r.text(verdict))
	} else {
		r.paragraph(s, verdict)
	}
	drawReasons(r, doc, o)
	if len(doc.NotCompared) > 0 {
		r.heading("Not compared: - only in " + o.Left + ", + only in " + o.Right)
		r.code(strings.Join(doc.NotCompared, "\n"))
	}
}

// drawReasons writes everything except the verdict.
func drawReasons(r *reportWriter, doc *reportJSON, o explain.Options) {
	if doc.Grade != nil && !(doc.Holds != nil && *doc.Holds && *doc.Grade == string(explain.Equivalent)) {
		r.paragraph(cli.Plain, r.name(*doc.Grade)+": "+r.text(doc.Summary))
	}
	r.run("The run, which only "+o.Right+" has", doc.Extra)
	if doc.Missing != nil {
		r.run("A run that only "+o.Left+" has", doc.Missing)
		r.item(doc.missing)
	}
	if f := doc.Formula; f != nil {
		r.heading("What tells them apart")
		for _, line := range f.Words {
			r.item(line)
		}
		switch r.d.formula {
		case "hml":
			r.heading("Formula, true of " + o.Left + " only")
			r.code(f.HML)
		case "mcf":
			r.heading("Formula for the mCRL2 toolset, true of " + o.Left + " only")
			r.code(f.MCF)
		}
	}
	r.coverage(doc.Coverage, o)
	r.ladder(doc, o)
	if doc.LeftOut != nil {
		r.heading("Left out")
		r.item(*doc.LeftOut + ".")
	}
}

// run shows a run step by step.
func (r *reportWriter) run(title string, t *traceJSON) {
	if t == nil {
		return
	}
	r.heading(title)
	var run strings.Builder
	run.WriteString(r.name(t.Start))
	for i, s := range t.Run {
		if left := len(t.Run) - firstRunSteps - lastRunSteps; left > 1 && i >= firstRunSteps && i < firstRunSteps+left {
			if i == firstRunSteps {
				cli.Printf(&run, " ... %d more steps ...", left)
			}
			continue
		}
		cli.Printf(&run, " %s %s", r.arrow(s.Action), r.name(s.State))
	}
	r.formattedItem(run.String())
}

// coverage lists the transitions of the left system that the right one has not shown.
func (r *reportWriter) coverage(c *view.CoverageJSON, o explain.Options) {
	if c == nil || len(c.Missing) == 0 {
		return
	}
	r.heading(fmt.Sprintf("Not shown by %s: %d of %s of %s", o.Right, len(c.Missing), cli.Plural(c.Total, "transition"), o.Left))
	for i, t := range c.Missing {
		if i == maxShownMissing {
			r.item(fmt.Sprintf("... and %d more (all of them with --format json)", len(c.Missing)-i))
			break
		}
		r.formattedItem(fmt.Sprintf("%s %s %s", r.name(t.From), r.arrow(t.Action), r.name(t.To)))
	}
}

// ladder writes which equivalences hold, if the report has any.
func (r *reportWriter) ladder(doc *reportJSON, o explain.Options) {
	groups := map[string][]string{}
	for _, rung := range doc.Ladder {
		key := "not decided"
		if rung.Holds != nil {
			key = map[bool]string{true: "holds", false: "does not hold"}[*rung.Holds]
		}
		groups[key] = append(groups[key], rung.Equivalence)
	}
	if len(groups) == 0 {
		return
	}
	r.heading("Equivalences")
	for _, key := range []string{"holds", "does not hold", "not decided"} {
		if names := groups[key]; len(names) > 0 {
			r.item(key + ": " + strings.Join(names, ", "))
		}
	}
	r.halves(doc, "weak-simulation", "%s can answer every step of %s, but not the reverse", o)
	r.halves(doc, "weak-trace", "%s has every sequence of visible actions of %s, but not the reverse", o)
}

// halves adds a sentence if an equivalence does not hold, but one of its two directions does.
func (r *reportWriter) halves(doc *reportJSON, equivalence, sentence string, o explain.Options) {
	rung := doc.rung(equivalence)
	if rung == nil || rung.Holds == nil || *rung.Holds {
		return
	}
	switch {
	case rung.RightInLeft != nil && *rung.RightInLeft:
		r.item(fmt.Sprintf(sentence, o.Left, o.Right))
	case rung.LeftInRight != nil && *rung.LeftInRight:
		r.item(fmt.Sprintf(sentence, o.Right, o.Left))
	}
}

func (doc *reportJSON) rung(equivalence string) *rungJSON {
	for i := range doc.Ladder {
		if doc.Ladder[i].Equivalence == equivalence {
			return &doc.Ladder[i]
		}
	}
	return nil
}

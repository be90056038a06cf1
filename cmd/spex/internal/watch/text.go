package watch

import (
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxShownSteps is how many shown steps a watch remembers. The reports about one step come close
// together, so a few are enough.
const maxShownSteps = 1024

// shown remembers what a watch has printed, so that it prints each event once.
type shown struct {
	models modelChanges
	steps  map[stepOf]bool
	// order is a ring of the shown steps; the oldest is at next.
	order []stepOf
	next  int
}

type stepOf struct {
	shard                 uint32
	namespace, instance   string
	incarnation, sequence uint64
}

func newShown() *shown { return &shown{models: modelChanges{}, steps: map[stepOf]bool{}} }

// seen reports whether the watch has already shown what an event is about, and remembers the event if
// not. Stored reports may have a forbidden step as a run violation and as a deviation, without
// also_deviation.
func (s *shown) seen(e WatchJSON) bool {
	if e.Judgement == nil && e.RunViolation == nil && !e.withdrawsStep() {
		return s.models.seen(e)
	}
	step := stepOf{e.Shard, e.Namespace, e.Instance, e.Incarnation, e.Seq}
	if e.withdrawsStep() {
		delete(s.steps, step) // the step may be forbidden again
		return false
	}
	if s.steps[step] {
		return true
	}
	if len(s.order) < maxShownSteps {
		s.order = append(s.order, step)
	} else {
		delete(s.steps, s.order[s.next])
		s.order[s.next] = step
		s.next = (s.next + 1) % maxShownSteps
	}
	s.steps[step] = true
	return false
}

// withdrawsStep reports whether an event takes back the deviation of a step, and not that of a rule or a timeout.
func (e WatchJSON) withdrawsStep() bool {
	return e.Finding != nil && e.Finding.Kind == view.KindName(client.ReportDeviation) && e.Transition != nil
}

// modelChanges holds the newest revision of each model that was shown.
type modelChanges map[modelOf]uint64

type modelOf struct {
	namespace, spec string
	version         uint64
}

// seen reports whether the watch has already shown this change of a model, or a newer one: every shard
// reports the same change. seen remembers a change that is new.
func (c modelChanges) seen(e WatchJSON) bool {
	of := modelOf{e.Namespace, e.Spec, e.SpecVersion}
	if e.Mode == nil || e.ModeRevision <= c[of] {
		return e.Mode != nil
	}
	c[of] = e.ModeRevision
	return false
}

// caption returns the title of a report that is about no rule.
func (e WatchJSON) caption() string {
	switch {
	case e.Kind == view.KindName(client.ReportTimeout):
		return triage.TimeoutCaption(e.State)
	case e.Transition == nil:
		return e.Kind
	case e.Kind == view.KindName(client.ReportLostStep):
		return triage.Caption(&spexv1.DeviationInfo{Kind: triage.Lost, Transition: &typesv1.Transition{Action: e.Transition.Action}})
	}
	return triage.StepCaption(e.Conformance, model.Transition(*e.Transition)) + e.circumstance()
}

// circumstance continues the line of a step that does not deviate by itself.
func (e WatchJSON) circumstance() string {
	switch {
	case e.Consequence():
		return fmt.Sprintf(" as a consequence of #%d", e.Origin.Seq)
	case e.Joint != nil:
		return " together with others"
	}
	return ""
}

// drawEvent writes a report as text: one line, and the explanation below it.
func drawEvent(w io.Writer, p cli.Painter, e WatchJSON) {
	if e.Finding != nil && (e.Finding.Withdrawn || !e.Finding.Deadline.Time().IsZero()) {
		e.EventTime = view.JSONTime{} // it is that of an earlier step
	}
	missedDeadline := e.Kind == "timeout" || e.Kind == "rule_overdue"
	if missedDeadline && e.Deadline.Time().Before(e.Time.Time()) {
		e.EventTime = e.Deadline
	}
	what := e.State
	style := cli.Faint
	switch {
	case e.Possible != nil:
		what, style = e.Possible.Title, cli.Warn
		e.Explanation = strings.Join(e.Possible.Notes()[1:], " ") // the line has the title
	case e.withdrawsStep():
		what, style = "takes back "+e.Transition.Show(), cli.Good
	case e.Finding != nil && e.Kind != "timeout":
		what, style = e.Finding.Describe()
	case e.Conformance != "":
		what, style = e.caption(), view.ConformanceCell(e.Conformance).Style
	case e.Kind == "timeout":
		what, style = e.caption(), cli.Warn
	case e.Kind == "lost_step" && e.Transition != nil:
		what, style = e.caption(), cli.Bad
	case e.Mode != nil && *e.Mode == "sealed" && e.ModeRevision == 1: // nothing was learned, as with model: specification
		e.Kind, what = "checking", fmt.Sprintf("version %d", e.SpecVersion)
	case e.Mode != nil:
		what = fmt.Sprintf("version %d is %s, revision %d", e.SpecVersion, *e.Mode, e.ModeRevision)
	case e.State != "":
		what = "in " + e.State
	}
	about := e.Spec
	if e.Instance != "" {
		about += "  " + e.Instance
		if e.Kind != "lost_step" { // a lost step has no number
			about += fmt.Sprintf("#%d", e.Seq)
		}
	}
	const indent = "    "
	place, kind, about, what := fmt.Sprintf("%d/%d", e.Shard, *e.ID), fmt.Sprintf("%-11s", e.Kind), safetext.Visible(about), safetext.Visible(what)
	begin, between := cli.ShowSecond(view.Happened(e.EventTime, e.Time)), cli.Painted("  ")
	if p.Width > 0 && cli.Columns(begin+place+kind+about+what)+4*len(between) > p.Width {
		between = "\n" + indent
	}
	cli.Printf(w, "%s  %s  %s  %s%s%s\n", begin, p.Paint(cli.Faint, place), p.Paint(style, kind), about, between, what)
	for _, note := range []string{e.Explanation, view.ShowData(e.Data), view.ShowArrival(e.EventTime, e.Time, missedDeadline)} {
		if note == "" {
			continue
		}
		for line := range strings.SplitSeq(cli.Fold(note, indent, "", p.Width), "\n") {
			cli.Printf(w, "%s%s\n", indent, p.Paint(cli.Faint, strings.TrimPrefix(line, indent)))
		}
	}
}

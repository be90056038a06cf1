package logs

import (
	"fmt"
	"io"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/verdict/triage"
)

// LogCheckJSON is the result of checking an event log.
type LogCheckJSON struct {
	Summary         view.VerdictJSON `json:"summary"` // the deviations in one line, and what was not checked
	File            string           `json:"file"`
	Spec            string           `json:"spec"`             // the name of the specification
	Cases           int64            `json:"cases"`            // the sum of the next three
	ConformingCases int64            `json:"conforming_cases"` // cases without a finding
	DeviatingCases  int64            `json:"deviating_cases"`  // cases with a forbidden step, a broken or overdue rule, or a timeout
	IncompleteCases int64            `json:"incomplete_cases"` // other cases, in which a rule or an event could not be checked
	AdoptedCases    int64            `json:"adopted_cases"`    // cases that began before the log
	TiedCases       int64            `json:"tied_cases"`       // cases with a deviation that depends on the order of equal times
	SequenceColumn  string           `json:"sequence_column"`  // a column that would settle that order, or empty

	Events          int64                 `json:"events"`           // those by conformance, and the unchecked ones
	Conformance     ConformanceCountsJSON `json:"conformance"`      // the checked events by conformance
	UncheckedEvents int64                 `json:"unchecked_events"` // events that cannot be steps, and those after them in their cases
	RepeatedStates  int64                 `json:"repeated_states"`  // with states alone, rows that repeat the state of their case; they are not events
	Timeouts        int64                 `json:"timeouts"`         // how often a case waited longer than `timeouts` or `transition_timeout` allow
	Rules           []replayRuleJSON      `json:"rules"`            // the rules of the specification
	Findings        []findingGroupJSON    `json:"findings"`         // up to 10,000 kinds: deviations first, then the most frequent
	OtherFindings   int64                 `json:"other_findings"`   // findings of further kinds

	Reading logReadingJSON `json:"reading"` // how the log was read
	Lines   logLinesJSON   `json:"lines"`   // what became of its lines
	Until   view.JSONTime  `json:"until"`   // the end of the log for deadlines; null without deadlines or times
	Notes   []string       `json:"notes"`   // what the reader guessed or skipped
}

// logReadingJSON says how events became steps. A column that is not used is empty.
type logReadingJSON struct {
	Mode      string `json:"mode"`      // `actions_and_states`, `actions`, `states`, or `activities` if each activity is an action and a state
	Case      string `json:"case"`      // the column of cases
	Action    string `json:"action"`    // the column of actions
	State     string `json:"state"`     // the column of states
	OldState  string `json:"old_state"` // the column of the states before the events
	Timestamp string `json:"timestamp"` // the column of times
	Sequence  string `json:"sequence"`  // the column that decides the order
}

// findingGroupJSON counts the findings of one kind about one transition, rule or state. The fields from Transition on describe an example.
type findingGroupJSON struct {
	ID             string              `json:"id"`               // the id that the deviation has in a cluster; empty for what was not checked
	Finding        string              `json:"finding"`          // `forbidden`, `rule_broken`, `rule_overdue`, `timeout`, `rule_unchecked`, `rival_column` or `not_checked`
	Rule           string              `json:"rule"`             // empty for transitions and timeouts
	Count          int64               `json:"count"`            // the number of findings
	Cases          int64               `json:"cases"`            // the number of their cases
	DependsOnOrder int64               `json:"depends_on_order"` // findings that another order of equal times avoids
	Consequences   int64               `json:"consequences"`     // later steps that are forbidden only because these led to an unknown state
	Transition     view.TransitionJSON `json:"transition"`       // the step of one example; for a deadline, the step from which it counts
	Case           string              `json:"case"`             // the case of the example
	Line           int                 `json:"line"`             // its line
	Time           view.JSONTime       `json:"time"`             // its time; null if the log has none
	Reason         string              `json:"reason"`           // what is wrong with it

	RuleTitle string `json:"rule_title,omitempty"` // the first sentence of the description of its rule, if there is one

	caption string
}

func (c *logCheck) toJSON(path string, log *eventlog.Log, s *logcheck.Summary) LogCheckJSON {
	e, columns := s.Events, log.Columns()
	out := LogCheckJSON{
		File: path, Spec: c.definition.GetName(), Cases: s.Cases, ConformingCases: s.Conforming, DeviatingCases: s.Deviating, IncompleteCases: s.Incomplete,
		AdoptedCases: s.Adopted, TiedCases: s.Tied, SequenceColumn: log.SequenceColumn(),
		Events: e.OK + e.New + e.Unclear + e.Forbidden + e.Refused, UncheckedEvents: e.Refused, RepeatedStates: s.Repeats.Count,
		Conformance: ConformanceCountsJSON{OK: e.OK, New: e.New, Unclear: e.Unclear, Forbidden: e.Forbidden},
		Timeouts:    s.Findings[logcheck.Timeout], OtherFindings: s.Ungrouped, Rules: []replayRuleJSON{},
		Reading: logReadingJSON{Mode: string(c.reading.Mode()), Case: columns.Case, Timestamp: columns.Timestamp, Sequence: columns.Sequence},
		Lines:   linesToJSON(log.Counts()), Notes: log.Notes(), Summary: view.VerdictToJSON(s.List()),
	}
	out.Reading.Action, out.Reading.State, out.Reading.OldState = c.reading.Columns()
	if c.clock.on() {
		out.Until = view.JSONTime(c.clock.end)
	}
	for _, r := range c.definition.GetRules() {
		name := r.GetName()
		out.Rules = append(out.Rules, replayRuleJSON{
			Name: name, Broken: s.CasesOf(logcheck.Broken, name), Overdue: s.CasesOf(logcheck.Overdue, name), Unchecked: s.CasesOf(logcheck.Unchecked, name),
		})
	}
	for _, g := range s.Groups {
		if g.Example.Kind == logcheck.Rivalled {
			out.Notes = append(out.Notes, g.Example.Reason)
		}
	}
	for _, b := range out.limitsThatCannotFail() {
		out.Notes = append(out.Notes, b.Text)
	}
	out.Findings = cli.MapSlice(s.Groups, func(g *logcheck.Group) findingGroupJSON {
		f := &g.Example
		return findingGroupJSON{
			ID: s.ID(g), Finding: string(f.Kind), Rule: f.Rule, Count: g.Findings, Cases: g.Cases, DependsOnOrder: g.Tied, Consequences: g.Consequences,
			Transition: view.TransitionJSON{From: f.Step.From, Action: f.Step.Action, To: f.Step.To}, Case: f.Case, Line: f.Line, Time: view.JSONTime(f.Time), Reason: f.Reason,
			RuleTitle: f.RuleTitle, caption: s.Caption(g),
		}
	})
	return out
}

// limitsThatCannotFail returns the rules that are not checked although no single case shows that.
func (l *LogCheckJSON) limitsThatCannotFail() (rules []view.BlindSpotJSON) {
	for _, b := range l.Summary.BlindSpots {
		if b.Kind == triage.RuleCannotFail {
			rules = append(rules, b)
		}
	}
	return rules
}

func (c *logCheck) draw(w io.Writer, p cli.Painter, l *LogCheckJSON, log *eventlog.Log, headline string) {
	style := cli.Good
	if l.DeviatingCases > 0 {
		style = cli.Bad
	} else if l.IncompleteCases > 0 || len(l.limitsThatCannotFail()) > 0 {
		style = cli.Warn
	}
	verb := "conform"
	if l.Cases == 1 {
		verb = "conforms"
	}
	cli.Printf(w, "%s\n", p.Paint(style, fmt.Sprintf("%d of %s %s to %s", l.ConformingCases, cli.Plural(l.Cases, "instance"), verb, l.Spec)))
	drawFindingGroups(w, p, l, log.Counts().Unit)
	cli.Println(w, "")
	var pairs cli.Pairs
	pairs.Add("summary", headline)
	if l.IncompleteCases > 0 {
		pairs.Add("instances", fmt.Sprintf("%d deviating, %d not fully checked", l.DeviatingCases, l.IncompleteCases))
	}
	if l.AdoptedCases > 0 {
		pairs.Add("adopted", cli.Plural(l.AdoptedCases, "instance")+" that began before the log; step 1 is the adoption, and is not counted")
	}
	if n := l.Conformance.Unclear; n > 0 {
		pairs.Add("unclear", cli.Plural(n, "step"))
	}
	if l.UncheckedEvents > 0 {
		pairs.Add("not checked", cli.Plural(l.UncheckedEvents, "step"))
	}
	if l.RepeatedStates > 0 {
		pairs.Add("no step", cli.Plural(l.RepeatedStates, "row")+" with a repeated state")
	}
	if c.reading.Decided() { // log info has no specification, and cannot tell
		pairs.Add("read as", c.reading.String())
	}
	if counts := log.Counts(); counts.Skipped() {
		pairs.Add("file", counts.String())
	}
	pairs.Write(w, p)
}

// drawFindingGroups writes the most frequent kinds of findings. unit is what a line of the file is called.
func drawFindingGroups(w io.Writer, p cli.Painter, l *LogCheckJSON, unit string) {
	if unit != "row" {
		unit = "line"
	}
	hidden := l.OtherFindings
	hidden += drawGroups(w, p, l, true, unit)
	hidden += drawGroups(w, p, l, false, unit)
	if hidden > 0 {
		cli.Printf(w, "... and %d of other kinds; --out writes all\n", hidden)
	}
}

// drawGroups writes the table of the deviations, or that of what was not checked. It returns how many findings had no room.
func drawGroups(w io.Writer, p cli.Painter, l *LogCheckJSON, deviates bool, unit string) (hidden int64) {
	const most = 20
	heading, style := "NOT CHECKED", cli.Warn
	if deviates {
		heading, style = "DEVIATION", cli.Bad
	}
	t, shown := cli.NewTable(heading, "COUNT", "INSTANCES", "EXAMPLE"), 0
	t.Fit = p.Width
	if !deviates {
		for _, b := range l.limitsThatCannotFail() {
			t.Row(cli.Cell{Text: fmt.Sprintf("rule %s: cannot fail", b.Rule), Style: style}, "", "", "")
			t.Note(b.Text)
			shown++
		}
	}
	for _, g := range l.Findings {
		if logcheck.Kind(g.Finding).Deviates() != deviates {
			continue
		}
		if shown++; shown > most {
			hidden += g.Count + g.Consequences
			continue
		}
		t.Row(cli.Cell{Text: g.caption, Style: style}, g.Count, g.Cases, fmt.Sprintf("%s, %s %d", g.Case, unit, g.Line))
		if logcheck.Kind(g.Finding) == logcheck.Refused {
			g.Reason = eventlog.Reword(g.Reason)
		}
		t.Note(g.Reason)
		if g.Consequences > 0 {
			t.Note(fmt.Sprintf("This led to %s.", cli.Plural(g.Consequences, "more forbidden step")))
		}
		if g.DependsOnOrder > 0 {
			t.Note(fmt.Sprintf("Depends on the order of equal times: %d of %d.", g.DependsOnOrder, g.Count))
		}
	}
	if shown > 0 {
		cli.Println(w, "")
		t.Write(w, p)
	}
	return hidden
}

package logs

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/possible"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// LogCheckJSON is the result of checking an event log, directly or through a mapping.
type LogCheckJSON struct {
	Summary         view.VerdictJSON `json:"summary"`          // the deviations in one line, and what was not checked
	File            string           `json:"file"`             // the log, or the file or pattern of the mapping
	Spec            string           `json:"spec"`             // the name of the specification; those of a mapping are joined by ", "
	Cases           int64            `json:"cases"`            // the sum of the next three
	ConformingCases int64            `json:"conforming_cases"` // cases without a finding
	DeviatingCases  int64            `json:"deviating_cases"`  // cases with a forbidden step, a broken or overdue rule, or a timeout
	IncompleteCases int64            `json:"incomplete_cases"` // other cases, in which a rule or an event could not be checked
	AdoptedCases    int64            `json:"adopted_cases"`    // cases that began before the log
	TiedCases       int64            `json:"tied_cases"`       // cases with a possible deviation that depends on the order of steps
	SequenceColumn  string           `json:"sequence_column"`  // a column that would settle that order, or empty

	Events          int64                 `json:"events"`           // those by conformance, and the unchecked ones
	Conformance     ConformanceCountsJSON `json:"conformance"`      // the checked events by conformance
	UncheckedEvents int64                 `json:"unchecked_events"` // events that cannot be steps, and those after them in their cases
	RepeatedStates  int64                 `json:"repeated_states"`  // with states alone, rows that repeat the state of their case; they are not events
	Timeouts        int64                 `json:"timeouts"`         // how often a case waited longer than `timeouts` or `transition_timeout` allow
	Rules           []replayRuleJSON      `json:"rules"`            // the rules of the specification
	Findings        []findingGroupJSON    `json:"findings"`         // up to 10,000 kinds: deviations first, then the most frequent
	OtherFindings   int64                 `json:"other_findings"`   // findings of further kinds

	Reading logReadingJSON `json:"reading"` // how the log was read; empty with a mapping
	Lines   logLinesJSON   `json:"lines"`   // what became of its lines
	Until   view.JSONTime  `json:"until"`   // the end of the log for deadlines; null without deadlines or times
	Notes   []string       `json:"notes"`   // what the reader guessed or skipped

	*MappingCheckJSON

	// headline sums up the result in one line, such as "2 deviations in 4 steps of 1 instance". facts has a label and a text for each
	// further line about the input.
	headline string
	facts    [][2]string
	// spots has what was not checked, and what no single case shows.
	spots []*spexv1.BlindSpot
}

// MappingCheckJSON has the fields that only the check of a mapping has.
type MappingCheckJSON struct {
	Mapping    string                 `json:"mapping"`    // only with a mapping, like the next three: its name
	Records    int64                  `json:"records"`    // records that were read
	Steps      int64                  `json:"steps"`      // the steps that they gave
	Deviations []mappingDeviationJSON `json:"deviations"` // the worst first; `findings` has them with their lines
}

// mappingDeviationJSON is one kind of deviation.
type mappingDeviationJSON struct {
	ID       string `json:"id"`       // the id that the deviation has in a cluster
	Spec     string `json:"spec"`     // the name of its specification
	Title    string `json:"title"`    // what deviates
	Count    uint64 `json:"count"`    // how often it has happened
	Instance string `json:"instance"` // the last instance that had it
	Reason   string `json:"reason"`   // what is wrong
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
	ID             string              `json:"id"`               // the id of its entry, as in a cluster, for `--known`; empty if no entry stands for it
	Finding        string              `json:"finding"`          // `forbidden`, `rule_broken`, `rule_overdue`, `timeout`, `rule_unchecked`, `possible`, `rival_column` or `not_checked`; with a mapping also `lost`, for a held step that could not be applied
	Rule           string              `json:"rule"`             // empty for transitions and timeouts
	Count          int64               `json:"count"`            // the number of findings
	Cases          int64               `json:"cases"`            // the number of their cases
	DependsOnOrder int64               `json:"depends_on_order"` // possible deviations that another order of the steps may avoid
	Consequences   int64               `json:"consequences"`     // later steps that are forbidden only because these led to an unknown state
	Transition     view.TransitionJSON `json:"transition"`       // the step of one example; for a deadline, the step from which it counts
	Case           string              `json:"case"`             // the case of the example
	Line           int                 `json:"line"`             // its line
	Time           view.JSONTime       `json:"time"`             // its time; null if the log has none
	Reason         string              `json:"reason"`           // what is wrong with it

	Spec      string `json:"spec"`                 // the name of its specification; empty if a bad record does not tell
	Known     bool   `json:"known,omitempty"`      // whether `--known` has accepted it
	File      string `json:"file,omitempty"`       // with a mapping, the file that has the line
	RuleTitle string `json:"rule_title,omitempty"` // the first sentence of the description of its rule, if there is one

	// remedy says what would decide a possible deviation.
	caption, remedy string
}

// newReport returns the part of a result that does not depend on how the events were read.
func (c *logCheck) newReport(s *logcheck.Summary, list *spexv1.ListDeviationsResponse, specs ...*typesv1.Specification) LogCheckJSON {
	e := s.Events
	out := LogCheckJSON{
		Spec:  strings.Join(cli.MapSlice(specs, (*typesv1.Specification).GetName), ", "),
		Cases: s.Cases, ConformingCases: s.Conforming, DeviatingCases: s.Deviating, IncompleteCases: s.Incomplete,
		AdoptedCases: s.Adopted, TiedCases: s.Unordered,
		Events: e.OK + e.Unchecked + e.New + e.Unclear + e.Forbidden + e.Refused, UncheckedEvents: e.Refused, RepeatedStates: s.Repeats.Count,
		Conformance: ConformanceCountsJSON{OK: e.OK, Unchecked: e.Unchecked, New: e.New, Unclear: e.Unclear, Forbidden: e.Forbidden},
		Timeouts:    s.Findings[logcheck.Timeout], OtherFindings: s.Ungrouped, Rules: []replayRuleJSON{},
		Summary: view.VerdictToJSON(list), Notes: []string{},
	}
	if c.clock.wanted {
		out.Until = view.JSONTime(c.clock.end)
	}
	for _, def := range specs {
		for _, r := range def.GetRules() {
			cases := func(kind logcheck.Kind) int64 { return s.CasesOf(kind, def.GetName(), r.GetName()) }
			out.Rules = append(out.Rules, replayRuleJSON{
				Name: r.GetName(), Broken: cases(logcheck.Broken), Overdue: cases(logcheck.Overdue), Unchecked: cases(logcheck.Unchecked),
			})
		}
	}
	for _, g := range s.Groups {
		if g.Example.Kind == logcheck.Rivalled {
			out.Notes = append(out.Notes, g.Example.Reason)
		}
	}
	spots, shown := triage.AllBlindSpots(list), map[*spexv1.BlindSpot]bool{}
	out.Findings = cli.MapSlice(s.Groups, func(g *logcheck.Group) findingGroupJSON {
		f, caption, id := &g.Example, s.Caption(g), s.ID(g)
		known := slices.ContainsFunc(list.GetList(), func(d *spexv1.DeviationInfo) bool { return d.GetId() == id && d.GetState() == triage.Known })
		for _, b := range spots {
			if logcheck.StandsFor(b, g) {
				id, known, shown[b] = b.GetId(), b.GetState() == triage.Known, true
			}
		}
		var unordered int64
		if f.DependsOnOrder() {
			unordered = g.Findings
		}
		if len(specs) > 1 && f.Spec != "" {
			caption = f.Spec + ": " + caption
		}
		return findingGroupJSON{
			ID: id, Known: known, Finding: string(f.Kind), Rule: f.Rule, Count: g.Findings, Cases: g.Cases, DependsOnOrder: unordered, Consequences: g.Consequences,
			Transition: view.TransitionJSON{From: f.Step.From, Action: f.Step.Action, To: f.Step.To}, Case: f.Case, Line: f.Line, Time: view.JSONTime(f.Time), Reason: f.Reason,
			Spec: f.Spec, File: f.File, RuleTitle: f.RuleTitle, caption: caption, remedy: f.Possible.GetRemedy(),
		}
	})
	for _, b := range spots {
		switch {
		case b.GetNote():
			out.facts = append(out.facts, [2]string{"note", b.GetSpec() + ": " + b.GetTitle()})
		case !shown[b] && b.GetId() != "":
			out.spots = append(out.spots, b)
		}
		if b.GetKind() == triage.RuleCannotFail {
			out.Notes = append(out.Notes, b.GetText())
		}
	}
	return out
}

// logReport returns the result for a log that is read directly.
func (c *logCheck) logReport(path string, log *eventlog.Log, s *logcheck.Summary, list *spexv1.ListDeviationsResponse) LogCheckJSON {
	out, columns, counts := c.newReport(s, list, c.definition), log.Columns(), log.Counts()
	out.File, out.SequenceColumn, out.Lines = path, log.SequenceColumn(), linesToJSON(counts)
	out.Notes = append(log.Notes(), out.Notes...)
	out.Reading = logReadingJSON{Mode: string(c.reading.Mode()), Case: columns.Case, Timestamp: columns.Timestamp}
	out.Reading.Sequence = columns.Sequence
	out.Reading.Action, out.Reading.State, out.Reading.OldState = c.reading.Columns()
	for i, g := range out.Findings {
		if g.DependsOnOrder > 0 {
			out.Findings[i].remedy = sequenceAdvice(log)
		}
	}
	if c.reading.Decided() { // log info has no specification, and cannot tell
		out.facts = append(out.facts, [2]string{"read as", c.reading.String()})
	}
	if counts.Skipped() {
		out.facts = append(out.facts, [2]string{"file", counts.String()})
	}
	return out
}

// sequenceAdvice says how to prove the order of rows with equal times.
func sequenceAdvice(log *eventlog.Log) string {
	if column := log.SequenceColumn(); column != "" {
		return fmt.Sprintf("If %q numbers the rows in the order in which they happened, give --sequence %s.", column, view.ShellWord(column))
	}
	return possible.NumberRows
}

func (l *LogCheckJSON) draw(w io.Writer, p cli.Painter) {
	style := cli.Good
	if l.DeviatingCases > 0 || l.Summary.Open > 0 {
		style = cli.Bad
	} else if len(l.Findings)+len(l.spots) > 0 {
		style = cli.Warn
	}
	verb := "conform"
	if l.Cases == 1 {
		verb = "conforms"
	}
	cli.Printf(w, "%s\n", p.Paint(style, fmt.Sprintf("%d of %s %s to %s", l.ConformingCases, cli.Plural(l.Cases, "instance"), verb, l.Spec)))
	drawFindingGroups(w, p, l, l.Lines.Unit)
	cli.Println(w, "")
	var pairs cli.Pairs
	pairs.Add("summary", l.headline)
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
	for _, fact := range l.facts {
		pairs.Add(fact[0], fact[1])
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

// example returns the case and the line of the example, as far as they are known.
func (g findingGroupJSON) example(unit string) string {
	place := fmt.Sprintf("%s %d", unit, g.Line)
	switch {
	case g.Line == 0:
		return g.Case
	case g.File != "":
		place = fmt.Sprintf("%s:%d", g.File, g.Line)
	}
	return strings.TrimPrefix(g.Case+", "+place, ", ")
}

func idCell(id string, known bool) string {
	if known {
		return id + " known"
	}
	return id
}

// drawGroups writes the table of the deviations, or that of what was not checked. It returns how many findings had no room.
func drawGroups(w io.Writer, p cli.Painter, l *LogCheckJSON, deviates bool, unit string) (hidden int64) {
	const most = 20
	heading, style := "NOT CHECKED", cli.Warn
	if deviates {
		heading, style = "DEVIATION", cli.Bad
	}
	t, shown := cli.NewTable(heading, "COUNT", "INSTANCES", "EXAMPLE", "ID"), 0
	t.Fit = p.Width
	if !deviates {
		for _, b := range l.spots {
			t.Row(cli.Cell{Text: b.GetTitle(), Style: style}, "", "", "", idCell(b.GetId(), b.GetState() == triage.Known))
			if b.GetKind() == triage.Input {
				t.Note(b.GetAdvice())
			} else {
				t.Note(b.GetText())
			}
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
		t.Row(cli.Cell{Text: g.caption, Style: style}, g.Count, g.Cases, g.example(unit), idCell(g.ID, g.Known))
		t.Note(g.Reason)
		if g.Consequences > 0 {
			t.Note(fmt.Sprintf("This led to %s.", cli.Plural(g.Consequences, "more forbidden step")))
		}
		if g.remedy != "" {
			t.Note(g.remedy)
		}
	}
	if shown > 0 {
		cli.Println(w, "")
		t.Write(w, p)
	}
	return hidden
}

package ingest

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ingestJSON is the summary of a run of a mapping.
type ingestJSON struct {
	Mapping       string              `json:"mapping"`        // its name
	Records       int64               `json:"records"`        // records that were read
	Unmatched     int64               `json:"unmatched"`      // records that the mapping leaves out on purpose
	Bad           int64               `json:"bad"`            // records that could not be read or mapped
	Incomplete    int64               `json:"incomplete"`     // changes that were mapped without a column or an old value that the mapping needs
	Edited        int64               `json:"edited"`         // changes and deletions of rows that the mapping has no meaning for
	UnknownValues int64               `json:"unknown_values"` // records with a value that no step of the mapping knows
	Orphans       int64               `json:"orphans"`        // existing rows whose instance has no row
	Unaccounted   int64               `json:"unaccounted"`    // records that were dropped without a reason, which is a fault of Spex
	Steps         int64               `json:"steps"`          // the steps of the records that are not bad: the sum of the next three
	Refused       int64               `json:"refused"`        // steps that Spex refused
	Waiting       int64               `json:"waiting"`        // steps that had no response when the run ended
	Effects       map[string]int64    `json:"effects"`        // the other steps: `step`, `began`, `adopted`, `resynced`, `unchanged`, `already_read`, `unknown`, `forgotten`, `out_of_order`, `maybe_erased`, `maybe_repeated`
	Conformance   map[string]int64    `json:"conformance"`    // the steps that this run stored: `ok`, `unchecked`, `new`, `pending`, `unclear`, `forbidden`
	Deviations    int64               `json:"deviations"`     // the sum of `unclear` and `forbidden`
	Gaps          int                 `json:"gaps"`           // how often the source had lost records before they were read
	OtherMapping  int64               `json:"other_mapping"`  // steps of records that were read before with another mapping
	Misread       int64               `json:"misread"`        // amounts that were read with a decimal point before their field showed a decimal comma
	DroppedFields int64               `json:"dropped_fields"` // unusable fields that the steps of an outbox were sent without
	Replaced      int64               `json:"replaced"`       // instances that `--read-again` has judged anew
	Kept          int64               `json:"kept"`           // instances that it could not
	Specs         []view.StandingJSON `json:"specs"`          // how the specifications of the mapping stand now
}

func ingestToJSON(name string, c ingest.Counts) ingestJSON {
	out := ingestJSON{
		Mapping: name, Records: c.Records, Unmatched: c.Unmatched, Bad: c.Bad, Steps: c.Steps, Refused: c.Refused, Waiting: c.Waiting,
		Effects: map[string]int64{}, Conformance: map[string]int64{}, Deviations: c.Deviations(), Gaps: c.Source.Gaps,
		OtherMapping: c.OtherMapping, Incomplete: c.Incomplete, Misread: c.Misread, Replaced: c.Replaced, Kept: c.Kept,
		Edited: c.Edited, UnknownValues: c.UnknownValues, Orphans: c.Orphans, Unaccounted: c.Unaccounted, DroppedFields: c.DroppedFields,
	}
	for i, effect := range ingest.Effects {
		out.Effects[effect] = c.Effects[i]
	}
	for _, conformance := range ingest.Conformances {
		out.Conformance[conformance] = c.Conformance[conformance]
	}
	return out
}

// tallies lists the numbers that are not 0, each before its words.
type tallies []string

func (t *tallies) add(n int64, words string) {
	if n > 0 {
		*t = append(*t, fmt.Sprintf("%d %s", n, words))
	}
}

// after returns the total, and the list in brackets.
func (t tallies) after(total any) string {
	if len(t) == 0 {
		return fmt.Sprint(total)
	}
	return fmt.Sprintf("%v (%s)", total, strings.Join(t, ", "))
}

var effectWords = map[string]string{
	"step": "taken", "already_read": "already read", "unknown": "of unknown instances", "out_of_order": "dropped as out of order", "maybe_erased": "dropped as perhaps erased",
	"maybe_repeated": "dropped as perhaps repeated",
}

// uncheckedRecords is a number of records, with the words that stand before and after "record".
type uncheckedRecords struct {
	count         int64
	before, after string
}

func (s ingestJSON) uncheckedRecords() []uncheckedRecords {
	return []uncheckedRecords{
		{s.Bad, "bad ", ""}, {s.Incomplete, "incomplete ", ""}, {s.Edited, "", "of edited or deleted rows"},
		{s.UnknownValues, "", "with an unknown value"}, {s.Orphans, "", "without a parent"}, {s.Unaccounted, "", "not accounted for"},
	}
}

// records lists the records that are left out or not checked.
func (s ingestJSON) records() (t tallies) {
	t.add(s.Unmatched, "without a step")
	for _, u := range s.uncheckedRecords() {
		t.add(u.count, strings.TrimSpace(u.before+u.after))
	}
	return t
}

func (s ingestJSON) draw(w io.Writer, p cli.Painter) {
	var steps, checked tallies
	for _, effect := range ingest.Effects {
		steps.add(s.Effects[effect], cmp.Or(effectWords[effect], effect))
	}
	steps.add(s.Refused, "refused")
	steps.add(s.Waiting, "without an answer")
	var stored, total uint64
	for _, conformance := range ingest.Conformances {
		checked.add(s.Conformance[conformance], conformance)
		stored += uint64(s.Conformance[conformance])
	}
	for _, spec := range s.Specs {
		for _, c := range spec.Checked {
			total += c.Steps
		}
	}
	var l cli.Pairs
	l.Add("records", s.records().after(s.Records))
	l.Add("steps", steps.after(s.Steps))
	l.Add("checked", cmp.Or(strings.Join(checked, ", "), "none"))
	if stored > 0 && total > stored {
		l.Add("note", "the total below also counts earlier steps, and the beginning of an instance that had no record of its own")
	}
	if s.OtherMapping > 0 {
		l.Add("mapping", cli.Cell{Text: fmt.Sprintf("has changed: the records of %s count as they were mapped before, see --read-again", cli.Plural(s.OtherMapping, "step")), Style: cli.Warn})
	}
	if s.Misread > 0 {
		l.Add("amounts", cli.Cell{Text: fmt.Sprintf("%d may have been misread: give decimal_mark, and use --read-again", s.Misread), Style: cli.Warn})
	}
	if s.DroppedFields > 0 {
		l.Add("fields", cli.Cell{Text: fmt.Sprintf("%d dropped as unusable, see the log", s.DroppedFields), Style: cli.Warn})
	}
	if s.Replaced+s.Kept > 0 {
		var instances tallies
		instances.add(s.Replaced, "judged anew")
		instances.add(s.Kept, "left as they were")
		l.Add("instances", strings.Join(instances, ", "))
	}
	if s.Gaps > 0 {
		l.Add("gaps", cli.Cell{Text: fmt.Sprintf("%d: records are missing, see the log", s.Gaps), Style: cli.Warn})
	}
	l.Write(w, p)
}

// DescribeRecords says how many records a run has read, and how many steps they gave.
func DescribeRecords(c ingest.Counts) string {
	records := ingestToJSON("", c).records()
	return records.after(cli.Plural(c.Records, "record")) + ", " + cli.Plural(c.Steps, "step")
}

func ingestProgress(c ingest.Counts) string {
	line := DescribeRecords(c)
	if c.Deviations() > 0 {
		line += ", " + cli.Plural(c.Deviations(), "deviation")
	}
	switch s := c.Source; {
	case c.WaitsForShard != 0:
		line += fmt.Sprintf("; waiting for shard %d of Spex", c.WaitsForShard)
	case c.WaitsFor != "":
		line += "; waiting for Spex"
	case s.Err != nil:
		line += "; waiting for the source"
	case s.Standby:
		line += "; standing by"
	case s.Lag > 0:
		line += fmt.Sprintf("; %d %s to go", s.Lag, s.LagUnit)
	}
	return line
}

// mappedStepJSON is a step that a mapping makes of a record.
type mappedStepJSON struct {
	Place     string            `json:"place"` // where the record is
	Spec      string            `json:"spec"`
	ID        string            `json:"id"`         // the instance
	Kind      string            `json:"kind"`       // `step`, `begins`, `snapshot`, `resync`, `forget`, or `about` if it has only a past or links
	From      string            `json:"from"`       // the state before; empty if the record names none
	Action    string            `json:"action"`     // likewise
	State     string            `json:"state"`      // the state after, likewise
	Time      *time.Time        `json:"time"`       // the event time
	RequestID string            `json:"request_id"` // empty unless the event has an id
	After     []string          `json:"after"`      // the request ids that the step follows from
	Data      map[string]string `json:"data"`       // the values that rules read
	Meta      map[string]string `json:"meta"`       // the metadata, should the step begin or adopt its instance
	Once      bool              `json:"once"`       // the step stands for a row, and counts once
	Past      map[string]int    `json:"past"`       // how many earlier steps with each action the existing rows give
	Links     []string          `json:"links"`      // the related instances
}

func mappedStepToJSON(at source.Place, step *spexv1.TransitionRequest) mappedStepJSON {
	out := mappedStepJSON{
		Place: at.String(), Spec: step.Spec, ID: step.Id, Kind: "step", From: step.FromState, Action: step.Action, State: step.ToState,
		RequestID: step.RequestId, After: append([]string{}, step.After...), Data: map[string]string{}, Meta: map[string]string{},
	}
	out.Once, out.Past, out.Links = step.Once != nil, map[string]int{}, append([]string{}, step.Links...)
	for _, earlier := range step.Past.GetSteps() {
		out.Past[earlier.Action]++
	}
	maps.Copy(out.Data, step.Data)
	maps.Copy(out.Meta, step.Meta)
	if step.EventTime != nil {
		out.Time = new(step.EventTime.AsTime())
	}
	switch {
	case step.Begins:
		out.Kind = "begins"
	case step.Snapshot:
		out.Kind = "snapshot"
	case step.Resync:
		out.Kind = "resync"
	case step.Forget:
		out.Kind = "forget"
	case step.Action == "" && step.ToState == "":
		out.Kind = "about"
	}
	return out
}

// stepPrinter returns the function that prints the steps of a dry run, each at once.
func stepPrinter(a *cli.App) func(source.Place, *spexv1.TransitionRequest) error {
	return func(at source.Place, step *spexv1.TransitionRequest) error {
		s := mappedStepToJSON(at, step)
		if a.Options.Output == cli.OutputJSON {
			return cli.WriteJSONLine(a.Stdout, s)
		}
		return a.EmitText(func(w io.Writer, _ cli.Painter) {
			cli.Printf(w, "%s: %s: %s\n", s.Place, strings.TrimSpace(s.Spec+" "+s.ID), s.describe())
		})
	}
}

func (s mappedStepJSON) describe() string {
	var words []string
	add := func(prefix, value string) {
		if value != "" {
			words = append(words, prefix+value)
		}
	}
	if s.Kind != "step" {
		add("", s.Kind)
	}
	add("", s.From)
	if s.Action != "" {
		add("", "--["+s.Action+"]->")
		add("", s.State)
	} else {
		add("-> ", s.State)
	}
	if s.Time != nil {
		add("time=", cli.ShowTime(*s.Time))
	}
	if s.Once {
		add("", "once")
	}
	for _, action := range slices.Sorted(maps.Keys(s.Past)) {
		add("past.", fmt.Sprintf("%s=%d", action, s.Past[action]))
	}
	add("links=", strings.Join(s.Links, ","))
	add("request_id=", s.RequestID)
	add("after=", strings.Join(slices.DeleteFunc(s.After, func(id string) bool { return id == client.Begin }), ","))
	for _, name := range slices.Sorted(maps.Keys(s.Data)) {
		add("data.", fmt.Sprintf("%s=%q", name, s.Data[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(s.Meta)) {
		add("meta.", fmt.Sprintf("%s=%q", name, s.Meta[name]))
	}
	return strings.Join(words, " ")
}

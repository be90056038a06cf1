package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ruleFindingJSON is what a rule, or the timeout of a state, found at a step.
type ruleFindingJSON struct {
	Kind        string   `json:"kind"` // `rule_broken`, `rule_overdue`, `rule_unchecked` or `timeout`
	Rule        string   `json:"rule"` // the name of the rule; empty for a timeout
	Seq         uint64   `json:"seq"`  // the step that was checked, or that opened the deadline
	Action      string   `json:"action"`
	Key         []string `json:"key"`       // the values of the fields of `per`; for a timeout, the state
	Values      []string `json:"values"`    // for `rule_broken`, the operands from left to right, without constants
	Deadline    jsonTime `json:"deadline"`  // the deadline that passed
	Withdrawn   bool     `json:"withdrawn"` // a late step has shown that it was in time
	Reason      *string  `json:"reason"`    // for `rule_unchecked`: `missing`, `malformed`, `overflow`, `no_step`, `no_totals` or `limit`
	Explanation string   `json:"explanation"`
}

func ruleFindingToJSON(f *client.Finding) ruleFindingJSON {
	out := ruleFindingJSON{
		Kind: kindName(f.GetKind()), Rule: f.GetRule(), Seq: f.GetSeq(), Action: f.GetAction(), Key: listJSON(f.GetKey()), Values: listJSON(f.GetValues()),
		Deadline: timeJSON(f.GetDeadline()), Withdrawn: f.GetWithdrawn(), Explanation: f.GetExplanation(),
	}
	if f.GetKind() == client.ReportRuleUnchecked {
		out.Reason = new(enumName(f.GetReason().String(), "UNCHECKED_REASON_"))
	}
	return out
}

// expectationJSON is a deadline of a rule whose step has not come.
type expectationJSON struct {
	Rule     string   `json:"rule"`     // the name of the rule
	Key      []string `json:"key"`      // the values of the fields of `per`
	Seq      uint64   `json:"seq"`      // the step that opened the deadline
	Deadline jsonTime `json:"deadline"` // the last instant that is in time
	Overdue  bool     `json:"overdue"`  // it has passed, and was reported
}

func expectationToJSON(e *spexv1.Expectation) expectationJSON {
	return expectationJSON{Rule: e.GetRule(), Key: listJSON(e.GetKey()), Seq: e.GetSeq(), Deadline: timeJSON(e.GetDeadline()), Overdue: e.GetOverdue()}
}

// listJSON and dataJSON return their argument, but never nil.
func listJSON(list []string) []string { return append([]string{}, list...) }

func dataJSON(data map[string]string) map[string]string {
	if data == nil {
		return map[string]string{}
	}
	return data
}

// showData writes data in one line, with quotes where fields could not be told apart.
func showData(data map[string]string) string {
	word := func(s string) string {
		if s == "" || strings.ContainsAny(s, " =\"\n") {
			return strconv.Quote(s)
		}
		return s
	}
	return strings.Join(cli.MapSlice(slices.Sorted(maps.Keys(data)), func(k string) string { return word(k) + "=" + word(data[k]) }), " ")
}

// addNotes puts the texts that are not empty below the last row.
func addNotes(t *cli.Table, texts ...string) {
	for _, text := range texts {
		if text != "" {
			t.Note(text)
		}
	}
}

// notes returns what a history shows below a step.
func (s stepJSON) notes() []string {
	notes, unexplained := []string{showData(s.Data), s.Explanation}, s.TimedOut
	for _, f := range s.Findings {
		if !f.Deadline.time().IsZero() { // the explanation of the step has the others
			notes, unexplained = append(notes, f.Explanation), unexplained && f.Rule != ""
		}
	}
	if unexplained {
		notes = append(notes, "timed out in "+s.State+": the next step did not come in time")
	}
	return notes
}

// eachRuleOutcome calls show with the rules of the instance that are broken, overdue and unchecked, if there are any.
func (i instanceJSON) eachRuleOutcome(show func(outcome string, rules cli.Cell)) {
	some := func(outcome string, rules []string, style cli.Style) {
		if len(rules) > 0 {
			show(outcome, cli.Cell{Text: strings.Join(rules, ", "), Style: style})
		}
	}
	some("broken", i.BrokenRules, cli.Bad)
	some("overdue", i.OverdueRules, cli.Bad)
	some("unchecked", i.UncheckedRules, cli.Warn)
}

func (e expectationJSON) cell() cli.Cell {
	rule := e.Rule
	if len(e.Key) > 0 {
		rule += " (" + strings.Join(e.Key, ", ") + ")"
	}
	text := fmt.Sprintf("a step for %s by %s, after step %d", rule, cli.ShowSecond(e.Deadline.time()), e.Seq)
	if e.Overdue {
		return cli.Cell{Text: text + ": overdue", Style: cli.Bad}
	}
	return cli.Cell{Text: text}
}

// describe returns the end of the line of a watch, and its style.
func (f ruleFindingJSON) describe() (string, cli.Style) {
	switch {
	case f.Withdrawn && f.Rule == "":
		return "left " + strings.Join(f.Key, "") + " in time", cli.Good
	case f.Withdrawn:
		return f.Rule + " was met in time", cli.Good
	case f.Kind == kindName(client.ReportRuleOverdue):
		return f.Rule + ", due " + cli.ShowSecond(f.Deadline.time()), cli.Bad
	case f.Kind == kindName(client.ReportRuleUnchecked):
		return f.Rule + " at " + f.Action, cli.Warn
	}
	return f.Rule + " at " + f.Action, cli.Bad
}

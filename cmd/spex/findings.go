package main

import (
	"fmt"
	"strings"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// expectationJSON is a deadline of a rule whose step has not come.
type expectationJSON struct {
	Rule     string        `json:"rule"`     // the name of the rule
	Key      []string      `json:"key"`      // the values of the fields of `per`
	Seq      uint64        `json:"seq"`      // the step that opened the deadline
	Deadline view.JSONTime `json:"deadline"` // the last instant that is in time
	Overdue  bool          `json:"overdue"`  // it has passed, and was reported
}

func expectationToJSON(e *spexv1.Expectation) expectationJSON {
	return expectationJSON{Rule: e.GetRule(), Key: view.ListJSON(e.GetKey()), Seq: e.GetSeq(), Deadline: view.TimeJSON(e.GetDeadline()), Overdue: e.GetOverdue()}
}

// notes returns what a history shows below a step.
func (s stepJSON) notes() []string {
	notes, unexplained := []string{view.ShowData(s.Data), s.Explanation}, s.TimedOut
	for _, f := range s.Findings {
		if !f.Deadline.Time().IsZero() { // the explanation of the step has the others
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
	text := fmt.Sprintf("a step for %s by %s, after step %d", rule, cli.ShowSecond(e.Deadline.Time()), e.Seq)
	if e.Overdue {
		return cli.Cell{Text: text + ": overdue", Style: cli.Bad}
	}
	return cli.Cell{Text: text}
}

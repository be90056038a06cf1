package view

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/report/triage"
)

// RuleFindingJSON is what a rule, or the timeout of a state, found at a step.
type RuleFindingJSON struct {
	Kind         string   `json:"kind"` // `rule_broken`, `rule_overdue`, `rule_unchecked` or `timeout`; `deviation` if a forbidden step is withdrawn
	Rule         string   `json:"rule"` // the name of the rule; empty for a timeout
	Seq          uint64   `json:"seq"`  // the step that was checked, or that opened the deadline
	Action       string   `json:"action"`
	Key          []string `json:"key"`       // the values of the fields of `per`; for a timeout, the state
	Values       []string `json:"values"`    // for `rule_broken`, the operands from left to right, without constants
	Deadline     JSONTime `json:"deadline"`  // the deadline that passed
	Withdrawn    bool     `json:"withdrawn"` // a late step has shown that it was in time, or no fault
	Reason       *string  `json:"reason"`    // for `rule_unchecked`: `missing`, `malformed`, `overflow`, `no_step`, `no_totals`, `limit` and others
	Explanation  string   `json:"explanation"`
	ExistingRows bool     `json:"existing_rows,omitempty"` // only if it is about rows that are in no history; `seq` is then the step before they were read
	Revised      bool     `json:"revised,omitempty"`       // only if it is withdrawn because the steps were judged again in another order

	FailedKeys     [][]string `json:"failed_keys,omitempty"`      // only for a broken rule with `for_every`: up to 20 keys that fail; `values` belongs to the first
	MoreFailedKeys uint32     `json:"more_failed_keys,omitempty"` // only if more keys fail: their number

	RuleTitle    string `json:"rule_title,omitempty"`     // the first sentence of the description of its rule, if there is one
	CauseAndCure string `json:"cause_and_cure,omitempty"` // only if unseen steps leave the rule unchecked: `explanation` with the one cause, and what to do

	// caption is the title of its deviation, or empty if it is none.
	caption string
}

// RuleFindingToJSON converts a finding.
func RuleFindingToJSON(f *client.Finding) RuleFindingJSON {
	out := RuleFindingJSON{
		Kind: KindName(f.GetKind()), Rule: f.GetRule(), Seq: f.GetSeq(), Action: f.GetAction(), Key: ListJSON(f.GetKey()), Values: ListJSON(f.GetValues()),
		Deadline: TimeJSON(f.GetDeadline()), Withdrawn: f.GetWithdrawn(), Explanation: f.GetExplanation(), ExistingRows: f.GetExistingRows(),
		Revised: f.GetRevised(), MoreFailedKeys: f.GetMoreFailedKeys(), RuleTitle: f.GetRuleTitle(), CauseAndCure: f.GetCauseAndCure(),
		caption: triage.FindingCaption(f),
	}
	for _, key := range f.GetFailedKeys() {
		out.FailedKeys = append(out.FailedKeys, key.GetValues())
	}
	if f.GetKind() == client.ReportRuleUnchecked {
		out.Reason = new(EnumName(f.GetReason().String(), "UNCHECKED_REASON_"))
	}
	return out
}

// WithCauses returns an explanation in which each unchecked rule among some findings has its one cause, and the cure.
func WithCauses(explanation string, findings ...RuleFindingJSON) string {
	for _, f := range findings {
		if f.CauseAndCure != "" {
			explanation = strings.Replace(explanation, f.Explanation, f.CauseAndCure, 1)
		}
	}
	return explanation
}

// ListJSON and DataJSON return their argument, but never nil.
func ListJSON(list []string) []string { return append([]string{}, list...) }

// DataJSON returns its argument, but never nil.
func DataJSON(data map[string]string) map[string]string {
	if data == nil {
		return map[string]string{}
	}
	return data
}

// ShowData writes data in one line, with quotes where fields could not be told apart.
func ShowData(data map[string]string) string {
	word := func(s string) string {
		if s == "" || strings.ContainsAny(s, " =\"\n") {
			return strconv.Quote(s)
		}
		return s
	}
	return strings.Join(cli.MapSlice(slices.Sorted(maps.Keys(data)), func(k string) string { return word(k) + "=" + word(data[k]) }), " ")
}

// AddNotes puts the texts that are not empty below the last row.
func AddNotes(t *cli.Table, texts ...string) {
	for _, text := range texts {
		if text != "" {
			t.Note(text)
		}
	}
}

// Headline returns the title to show above the explanation. It is empty unless the finding stands and its rule has a description:
// any other title would only repeat the explanation.
func (f RuleFindingJSON) Headline() string {
	if f.RuleTitle == "" || f.Withdrawn {
		return ""
	}
	return f.caption
}

// Describe returns the end of the line of a watch, and its style.
func (f RuleFindingJSON) Describe() (string, cli.Style) {
	if f.ExistingRows {
		f.Action = "existing rows for " + f.Action
	}
	unchecked := f.Kind == KindName(client.ReportRuleUnchecked)
	switch {
	case unchecked && f.Withdrawn:
		return "takes back unchecked " + f.Rule + " at " + f.Action, cli.Good
	case unchecked:
		return f.Rule + " at " + f.Action, cli.Warn
	case f.Withdrawn:
		return "takes back " + f.caption, cli.Good
	}
	return f.caption, cli.Bad
}

package webhook

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/webhook/digest"
)

// titles has the words for a message about one rule, for one that many share, and those before the description of a rule.
type titles struct{ one, many, verdict string }

var findingTitles = map[string]titles{
	digest.RuleBroken:    {"rule %s is broken", "broken rules", "broken"},
	digest.RuleOverdue:   {"overdue by rule %s", "rules with overdue steps", "overdue"},
	digest.RuleUnchecked: {"rule %s could not be checked", "unchecked rules", "not checked"},
	digest.Withdrawn:     {"a finding of rule %s is withdrawn", "withdrawn findings", "a finding is withdrawn"},
}

func (t titles) title(m *Message, spec string, show func(string) string) string {
	switch {
	case m.Spec == "":
		return "More specifications have " + t.many
	case m.Remaining > 0:
		return spec + ": " + partlyWithdrawn(m, show)
	case m.Rule != "":
		return spec + ": " + fmt.Sprintf(t.one, show(m.Rule))
	case m.Transition != nil:
		return spec + ": a deviation is withdrawn: " + m.Transition.write(show)
	case m.State != "":
		return spec + ": a timeout in " + show(m.State) + " is withdrawn"
	}
	return spec + ": more " + t.many
}

// describedTitle is title for a message with a RuleTitle. The verdict stands first, since a description alone reads as if the rule held.
func describedTitle(m *Message, show func(string) string) string {
	verdict := findingTitles[m.Kind].verdict
	if m.Remaining > 0 {
		verdict = remainingVerdict(m)
	}
	return backPrefix(m) + specLabel(m, show) + ": " + verdict + ": " + show(m.RuleTitle)
}

// ruleNote returns a sentence with the name of the rule, unless the explanation has the name. It may be cut, withdrawn or erased.
func ruleNote(m *Message, show func(string) string) string {
	if strings.Contains(m.Explanation, strconv.Quote(m.Rule)) {
		return ""
	}
	return " Rule: " + show(m.Rule) + "."
}

func (m *Message) allWithdrawn() bool { return m.Withdrawn > 0 && m.Withdrawn == m.Count }

// SetRemaining makes a message about withdrawals say how many findings still stand.
func (m *Message) SetRemaining(n uint64) {
	m.Remaining = n
	m.Title = title(m, safetext.Visible)
	m.Link, m.Command = link(m), command(m)
}

// partlyWithdrawn must not read as if all were well.
func partlyWithdrawn(m *Message, show func(string) string) string {
	words := remainingVerdict(m)
	switch {
	case m.Rule != "":
		return words + ": rule " + show(m.Rule)
	case m.Transition != nil:
		return words + ": deviation " + m.Transition.write(show)
	case m.State != "":
		return words + ": timeout in " + show(m.State)
	}
	return words
}

func remainingVerdict(m *Message) string {
	return "partly withdrawn, with " + wording.Count(m.Remaining, "finding") + " remaining"
}

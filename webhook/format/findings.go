package format

import (
	"fmt"

	"github.com/spexio/spex/internal/text/termtext"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/webhook/digest"
)

// titles has the words for a message about one rule, and for one that many share.
type titles struct{ one, many string }

var findingTitles = map[string]titles{
	digest.RuleBroken:    {"rule %s is broken", "broken rules"},
	digest.RuleOverdue:   {"overdue by rule %s", "rules with overdue steps"},
	digest.RuleUnchecked: {"rule %s could not be checked", "unchecked rules"},
	digest.Withdrawn:     {"a finding of rule %s is withdrawn", "withdrawn findings"},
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

func (m *Message) allWithdrawn() bool { return m.Withdrawn > 0 && m.Withdrawn == m.Count }

// SetRemaining makes a message about withdrawals say how many findings still stand.
func (m *Message) SetRemaining(n uint64) {
	m.Remaining = n
	m.Title = title(m, termtext.Visible)
}

// partlyWithdrawn must not read as if all were well.
func partlyWithdrawn(m *Message, show func(string) string) string {
	words := "partly withdrawn, with " + wording.Count(m.Remaining, "finding") + " remaining"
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

package spec

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// plainText matches texts that are written without quotes. It is narrow on purpose: scalar
// quotes every text that a YAML reader could take for something else.
var plainText = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*(?: [A-Za-z0-9_.-]+)*$`)

// ambiguous has the words that some YAML reader takes for null or a boolean.
var ambiguous = map[string]bool{
	"null": true, "true": true, "false": true, "yes": true, "no": true, "on": true, "off": true, "y": true, "n": true,
}

// scalar writes a text so that every YAML reader gets the same text back.
func scalar(v string) string {
	if plainText.MatchString(v) && !ambiguous[strings.ToLower(v)] {
		return v
	}
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range v {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r == ' ' || unicode.IsGraphic(r) && !unicode.IsSpace(r):
			b.WriteRune(r)
		case r <= 0xffff:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			fmt.Fprintf(&b, `\U%08x`, r)
		}
	}
	b.WriteByte('"')
	return b.String()
}

// YAML returns the specification in its canonical form: fields in a fixed order, without those that
// have their default value, and one transition or stay per line. A specification with parts has the parts
// in place of the transitions. A model that was named is always written, since a cluster may choose
// another without the line. Two specifications with the same meaning give the same bytes, from
// which Parse returns the normalised specification. The error is that of Validate.
func (s *Specification) YAML() ([]byte, error) {
	n := *s
	n.Normalize()
	if err := n.Validate(); err != nil {
		return nil, fmt.Errorf("write specification %s: %w", quote(s.Name), err)
	}
	var b bytes.Buffer
	field := func(name, value string) { fmt.Fprintf(&b, "%s: %s\n", name, value) }
	field("name", scalar(n.Name))
	if n.Description != "" {
		field("description", phrase(n.Description))
	}
	if len(n.Parts) == 0 {
		writeSystem(&b, "", &n)
	} else {
		b.WriteString("parts:\n")
		for _, p := range n.Parts {
			field("  - name", scalar(p.Name))
			writeSystem(&b, "    ", p.alone())
		}
	}
	n.writeSettings(&b, field)
	n.writeRules(&b)
	return b.Bytes(), nil
}

// writeSystem writes a transition system, with indent before each line.
func writeSystem(b *bytes.Buffer, indent string, s *Specification) {
	initial, transitions := s.InitialState, s.Moves()
	if initial != "" && (len(transitions) == 0 || initial != transitions[0].From) {
		fmt.Fprintf(b, "%sinitial_state: %s\n", indent, scalar(initial))
	}
	if len(s.Transitions) == 0 {
		fmt.Fprintf(b, "%stransitions: []\n", indent)
		return
	}
	fmt.Fprintf(b, "%stransitions:\n", indent)
	entered := entersStar(initial, transitions)
	for _, t := range transitions {
		from := scalar(t.From)
		if t.From == anyState && !entered {
			from = "[" + from + "]" // otherwise Parse would take it for any state
		}
		fmt.Fprintf(b, "%s  - {from: %s, action: %s, to: %s}\n", indent, from, scalar(t.Action), scalar(t.To))
	}
	for _, stay := range s.Stays {
		fmt.Fprintf(b, "%s  - %s\n", indent, stay)
	}
}

// writeSettings writes the fields that apply to all states and steps.
func (s *Specification) writeSettings(b *bytes.Buffer, field func(name, value string)) {
	if s.TransitionTimeout > 0 {
		field("transition_timeout", formatDuration(s.TransitionTimeout))
	}
	if s.CauseTimeout != DefaultCauseTimeout {
		field("cause_timeout", formatDuration(s.CauseTimeout))
	}
	if text := s.ClockToleranceText(); text != "" {
		field("clock_tolerance", text)
	}
	if text := s.EventTimesText(); text != "" {
		field("event_times", text)
	}
	if s.TimeoutInTerminalStates {
		field("timeout_in_terminal_states", "true")
	}
	if s.PruneTimeout > 0 {
		field("prune_timeout", formatDuration(s.PruneTimeout))
	}
	switch s.Prunable.Kind {
	case PrunableNone:
	case PrunableList:
		b.WriteString("prunable_states:\n")
		for _, v := range s.Prunable.States {
			fmt.Fprintf(b, "  - %s\n", scalar(v))
		}
	default:
		field("prunable_states", word(s.Prunable.Kind, prunableChoices))
	}
	if !s.ModelByDefault {
		field("model", word(s.FirstModel, modelChoices))
	}
	if w := word(s.OnMissingModel, missingChoices); w != missingChoices[0].word {
		field("on_missing_model", w)
	}
	if def := DefaultPolicy(); s.Policy != def || s.RulePolicy != 0 {
		b.WriteString("on_error:\n")
		if v := s.Policy.DeviationStillEquivalent; v != def.DeviationStillEquivalent {
			field("  deviation_still_equivalent", word(v, actionChoices))
		}
		if v := s.Policy.DeviationNotEquivalent; v != def.DeviationNotEquivalent {
			field("  deviation_not_equivalent", word(v, actionChoices))
		}
		if v := s.Policy.TransitionTimeout; v != def.TransitionTimeout {
			field("  transition_timeout", word(v, actionChoices))
		}
		if v := s.Policy.CoverageGap; v != s.Policy.DeviationStillEquivalent {
			field("  coverage_gap", word(v, actionChoices))
		}
		if v := s.RulePolicy; v != 0 {
			field("  rule", word(v, actionChoices))
		}
	}
	if s.HistoryLimit != DefaultHistoryLimit {
		field("history_limit", fmt.Sprint(s.HistoryLimit))
	}
}

package rules

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// Explain returns a copy of a finding about an instance with its explanation. s may be nil, or lack the rule.
func (s *Set) Explain(f *typesv1.Finding, id string) *typesv1.Finding {
	f = proto.CloneOf(f)
	r, form := &rule{}, typesv1.DataType_DATA_TYPE_UNSPECIFIED
	if s != nil && s.Index(f.Rule) >= 0 {
		r, form = s.rules[s.Index(f.Rule)], s.types[f.Field]
	}
	name, within := strconv.Quote(f.Rule)+r.forKey(f.Key), spec.FormatDuration(f.Within.AsDuration())
	switch gap := f.Withdrawn && f.Reason == noTotals; {
	case f.Reason == MissingStep && !(f.Withdrawn && f.Kind == Unchecked):
		f.Explanation = explainMissing(f, id, name)
		return f
	case f.Revised:
		f.Explanation = revisedSubject(f, id, name) + " is withdrawn: the steps were judged again, in the order in which they happened."
		return f
	case gap && f.Kind == Timeout:
		f.Explanation = fmt.Sprintf("The timeout of %q in state %q is withdrawn: its source had a gap, so nobody knows when it left that state.", id, strings.Join(f.Key, ""))
	case gap:
		f.Explanation = fmt.Sprintf("The finding that %q is overdue by rule %s is withdrawn: its source had a gap, so nobody knows whether the step came within %s of step %d %q.", id, name, within, f.Seq, f.Action)
	case f.Withdrawn && f.Reason == ambiguous:
		f.Explanation = fmt.Sprintf("The finding that %q is overdue by rule %s is withdrawn: a step that happened within %s of step %d %q may be the expected one.", id, name, within, f.Seq, f.Action)
	case f.Reason == ImpossibleTime:
		f.Explanation = fmt.Sprintf("The event time of step %d %q of %q is after its arrival, before its instance began, or before the step that opened its deadline. Check the clock and the time zone of its sender, and which field it sends.", f.Seq, f.Action, id)
	case f.Withdrawn && f.Kind == Timeout:
		f.Explanation = fmt.Sprintf("The timeout of %q in state %q is withdrawn: the next step arrived late, but happened within %s.", id, strings.Join(f.Key, ""), within)
	case f.Withdrawn:
		f.Explanation = fmt.Sprintf("The finding that %q is overdue by rule %s is withdrawn: the step arrived late, but happened within %s of step %d %q.", id, name, within, f.Seq, f.Action)
	case f.Kind == Timeout && f.CountsFrom != 0:
		f.Explanation = fmt.Sprintf("%q stayed in state %q for more than %s. %s", id, strings.Join(f.Key, ""), within, countedFrom(f))
	case f.Kind == Overdue && f.CountsFrom != 0:
		f.Explanation = fmt.Sprintf("%q is overdue by rule %s: %s within %s. %s", id, name, noneCame(r.GetExpect()), within, countedFrom(f))
	case f.Kind == Timeout:
		f.Explanation = fmt.Sprintf("%q stayed in state %q for more than %s after step %d.", id, strings.Join(f.Key, ""), within, f.Seq)
	case f.Kind == Overdue:
		f.Explanation = fmt.Sprintf("%q is overdue by rule %s: %s within %s of step %d %q.", id, name, noneCame(r.GetExpect()), within, f.Seq, f.Action)
	case f.Kind == Unchecked && f.ExistingRows:
		f.Explanation = fmt.Sprintf("Rule %s was not checked for the existing rows of %q: %s", name, id, whyUnchecked(f, form))
	case f.Kind == Unchecked:
		f.Explanation = fmt.Sprintf("Rule %s was not checked for %q: %s", name, id, whyUnchecked(f, form))
	default:
		f.Explanation = fmt.Sprintf("Step %d %q of %q breaks rule %s", f.Seq, f.Action, id, name)
		if f.ExistingRows {
			f.Explanation = fmt.Sprintf("Existing rows of %q for %q break rule %s", id, f.Action, name)
		}
		if filled, ok := r.withValues(f.Values); ok {
			f.Explanation += fmt.Sprintf(", which requires %s%s: %s is false", strings.Join(strings.Fields(r.Require), " "), r.condition(), filled)
		}
		f.Explanation += "."
	}
	if f.InGap && !f.Withdrawn {
		f.Explanation += " Its source had a gap, which may have begun before that time ran out. Nothing shows that the step came in time."
	}
	if len(f.MissingCauses) > 0 {
		f.Explanation += fmt.Sprintf(" The step had waited in vain for %s: if that only comes late, nothing may be wrong.", strings.Join(f.MissingCauses, ", "))
	}
	return f
}

// countedFrom says from when a deadline counts whose step nobody has seen.
func countedFrom(f *typesv1.Finding) string {
	switch f.CountsFrom {
	case typesv1.CountsFrom_COUNTS_FROM_ROWS:
		return fmt.Sprintf("That counts from %s, the time in its rows.", f.Deadline.AsTime().Add(-f.Within.AsDuration()).Format(time.RFC3339))
	case typesv1.CountsFrom_COUNTS_FROM_ADOPTION:
		return "That counts from its adoption, because nothing tells since when it has waited."
	}
	return fmt.Sprintf("That counts from step %d, the end of a gap, because nothing tells since when it has waited.", f.Seq)
}

// revisedSubject names a finding that does not hold in the true order. rule is the quoted name of its rule, with the key.
func revisedSubject(f *typesv1.Finding, id, rule string) string {
	switch f.Kind {
	case Timeout:
		return fmt.Sprintf("The timeout of %q in state %q", id, strings.Join(f.Key, ""))
	case Overdue:
		return fmt.Sprintf("The report that %q is overdue by rule %s after step %d %q", id, rule, f.Seq, f.Action)
	case Unchecked:
		return fmt.Sprintf("The report that rule %s was not checked for step %d %q of %q", rule, f.Seq, f.Action, id)
	case Broken:
		return fmt.Sprintf("The report that step %d %q of %q breaks rule %s", f.Seq, f.Action, id, rule)
	}
	return fmt.Sprintf("The deviation of step %d %q of %q", f.Seq, f.Action, id)
}

func (r *rule) forKey(key []string) string {
	if len(key) == 0 || len(key) != len(r.GetPer()) {
		return ""
	}
	parts := make([]string, len(key))
	for i, v := range key {
		parts[i] = fmt.Sprintf("%s %q", r.Per[i], v)
	}
	return " for " + strings.Join(parts, " and ")
}

// condition returns when as the end of a sentence, or "".
func (r *rule) condition() string {
	if r.GetWhen() == "" {
		return ""
	}
	return " when " + strings.Join(strings.Fields(r.When), " ")
}

func noneCame(actions []string) string {
	switch len(actions) {
	case 0:
		return "the expected step did not come"
	case 1:
		return fmt.Sprintf("%q did not come", actions[0])
	case 2:
		return fmt.Sprintf("neither %q nor %q came", actions[0], actions[1])
	}
	return "none of " + wording.List(actions, "and") + " came"
}

var howToWrite = map[typesv1.DataType]string{
	typesv1.DataType_DATA_TYPE_NUMBER:   " Write a number like 60.00, with up to 20 digits before the point and 18 after.",
	typesv1.DataType_DATA_TYPE_TIME:     " Write a time like 2026-03-14T09:00:00Z.",
	typesv1.DataType_DATA_TYPE_DURATION: " Write a duration like 90s or 1h30m.",
	typesv1.DataType_DATA_TYPE_BOOL:     " Write true or false.",
}

func whyUnchecked(f *typesv1.Finding, form typesv1.DataType) string {
	place := fmt.Sprintf("step %d", f.FieldSeq)
	if f.FieldSeq == 1 {
		place = "its metadata"
	} else if f.FieldSeq == 0 {
		place = "an existing row"
	}
	switch {
	case f.ExistingRows && f.Reason == noStep:
		return fmt.Sprintf("no %q came before one of them. If that is allowed, let the rule test for it with count.", f.Field)
	case f.ExistingRows && f.Reason == overLimit && f.Field != "":
		return fmt.Sprintf("they have more than %d KiB of data. The totals have them all, and later steps are checked.", maxKeptBytes>>10)
	}
	switch f.Reason {
	case missing:
		if f.Text != "" { // leftout.Key, unless it is erased
			return fmt.Sprintf("%s has no %q, and its sender has left out fields that were malformed or over a limit. Send fewer or shorter fields, in UTF-8.", place, f.Field)
		}
		return fmt.Sprintf("%s has no %q.", place, f.Field)
	case malformed:
		return fmt.Sprintf("%q of %s is %q.%s", f.Field, place, f.Text, howToWrite[form])
	case overflow:
		return "a sum has more than 20 digits before the point."
	case noStep:
		return fmt.Sprintf("no %q came before step %d. If that is allowed, let the rule test for it with count.", f.Field, f.Seq)
	case noTotals:
		return "its totals lack earlier steps. One had no key, or the instance was adopted, resynchronised, mocked, or migrated without its whole history."
	case pastTime:
		return fmt.Sprintf("the existing rows for %q do not tell when they happened, or which was the last. Give them an event time.", f.Field)
	case pastState:
		return "the rule reads the state after a step, which a row does not tell. Later steps are checked."
	case ambiguous:
		return fmt.Sprintf("step %d may have had one of these actions: %s. Send its action and its old state.", f.Seq, f.Text)
	case unseen:
		if f.Field == ofMigration {
			return "it was migrated, and its history lacks steps or data that may have opened or met a deadline."
		}
		if f.Seq == 1 { // no deadline is open before an adoption
			return "step 1 stands for steps that nobody has seen, and one of them may have opened a deadline."
		}
		return fmt.Sprintf("step %d stands for steps that nobody has seen, and one of them may have opened or met a deadline.", f.Seq)
	case overLimit:
		return fmt.Sprintf("the instance has reached the limit of %d keys or %d KiB of totals. Divide it into several instances.", spec.MaxKeys, spec.MaxTotalsBytes>>10)
	}
	return "its stored form is not valid. Apply the specification again."
}

// term is a part of an expression in words, and how loosely its last operator binds.
type term struct {
	text  string
	loose int
}

var looseness = map[string]int{"+": 1, "-": 1, "in": 2, "==": 2, "!=": 2, "<": 2, "<=": 2, ">": 2, ">=": 2, "&&": 3, "||": 4}

func (t term) within(loose int) string {
	if t.loose > loose {
		return "(" + t.text + ")"
	}
	return t.text
}

// withValues writes the expression with the values of a finding in the places of its operands, if they fit.
func (p *program) withValues(values []string) (text string, ok bool) {
	var stack []term
	for _, in := range p.code {
		args, loose := stack[len(stack)-in.operands:], looseness[in.Op]
		switch {
		case in.Op == "const":
			text = literals(in.Type, in.Literals)
		case in.operands == 0 && len(values) == 0:
			return "", false
		case in.operands == 0:
			text, values = literals(in.Type, values[:1]), values[1:]
		case in.Op == "has":
			text = "has(" + strings.Replace(args[0].text, unknownOperand, "nothing", 1) + ")"
		case in.Op == "in":
			text = args[0].within(loose) + " in [" + literals(in.Type, in.Literals) + "]"
		case in.operands == 1:
			text = strings.Replace(in.Op, "neg", "-", 1) + args[0].within(0)
		default:
			text = args[0].within(loose) + " " + in.Op + " " + args[1].within(loose-1)
		}
		stack = append(stack[:len(stack)-in.operands], term{text, loose})
	}
	return text, text != "" && len(values) == 0
}

func literals(t typesv1.DataType, values []string) string {
	values = slices.Clone(values)
	for i, v := range values {
		if t == typesv1.DataType_DATA_TYPE_TEXT && v != unknownOperand && v != leftOutOperand {
			values[i] = strconv.Quote(v)
		}
	}
	return strings.Join(values, ", ")
}

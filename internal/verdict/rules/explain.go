package rules

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	marks "github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Explain returns a copy of the finding f with its explanation in words. id is the identifier of the instance. s may be nil, or lack the
// finding's rule.
func (s *Set) Explain(f *typesv1.Finding, id string) *typesv1.Finding {
	f = copyOf(f)
	r, form := &rule{}, typesv1.DataType_DATA_TYPE_UNSPECIFIED
	if s != nil && s.Index(f.Rule) >= 0 {
		r, form = s.rules[s.Index(f.Rule)], s.types[f.Field]
	}
	f.RuleTitle = wording.Title(r.GetDescription())
	name, within := strconv.Quote(f.Rule)+r.keyPhrase(f.Key), spec.FormatDuration(f.Within.AsDuration())
	switch gap := f.Withdrawn && f.Reason == noTotals; {
	case f.Reason == MissingStep && !(f.Withdrawn && f.Kind == Unchecked):
		f.Explanation = explainMissing(f, id, name)
		f.Text = marks.LegacyReason(f.Text)
		return f
	case f.Purged:
		f.Explanation = revisedSubject(f, id, name) + " is withdrawn: the step was part of a purge, which has deleted the finished instance too."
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
	case f.Withdrawn && f.Kind == Overdue && f.Reason == unseen:
		f.Explanation = fmt.Sprintf("The finding that %q is overdue by rule %s is withdrawn: steps were not reported, "+
			"and the expected one may have come within %s of step %d %q.", id, name, within, f.Seq, f.Action)
	case f.Withdrawn && f.Deadline != nil && f.Reason == ImpossibleTime:
		f.Explanation = revisedSubject(f, id, name) + " is withdrawn: the awaited step is dated in the future, and may have happened in time."
	case f.Reason == ImpossibleTime:
		f.Explanation = fmt.Sprintf("The event time of step %d %q of %q is after its arrival, before its instance began, or before the step that opened its deadline. Check the clock and the time zone of its sender, and which field it sends.", f.Seq, f.Action, id)
	case f.Withdrawn && f.Kind == Timeout:
		f.Explanation = fmt.Sprintf("The timeout of %q in state %q is withdrawn: the next step arrived late, but happened within %s.", id, strings.Join(f.Key, ""), within)
	case f.Withdrawn:
		f.Explanation = fmt.Sprintf("The finding that %q is overdue by rule %s is withdrawn: the step arrived late, but happened within %s of step %d %q.", id, name, within, f.Seq, f.Action)
	case f.Kind == Timeout && f.Within == nil:
		f.Explanation = ExplainTransitionTimeout(id, f.Seq)
	case f.Kind == Timeout && f.CountsFrom != 0:
		f.Explanation = fmt.Sprintf("%q stayed in state %q for more than %s. %s", id, strings.Join(f.Key, ""), within, countedFrom(f))
	case f.Kind == Overdue && f.CountsFrom != 0:
		f.Explanation = fmt.Sprintf("%q is overdue by rule %s: %s within %s. %s", id, name, s.describeAwaited(r), within, countedFrom(f))
	case f.Kind == Timeout:
		f.Explanation = fmt.Sprintf("%q stayed in state %q for more than %s after step %d.", id, strings.Join(f.Key, ""), within, f.Seq)
	case f.Kind == Overdue && s.Encoding().Has(f.Action):
		f.Explanation = fmt.Sprintf("%q is overdue by rule %s: %s within %s.", id, name, s.describeAwaited(r), within)
	case f.Kind == Overdue:
		f.Explanation = fmt.Sprintf("%q is overdue by rule %s: %s within %s of step %d %q.", id, name, noneCame(r.GetExpect()), within, f.Seq, f.Action)
	case f.Kind == Unchecked:
		r.explainUnchecked(f, id, name, form)
	case f.Action == "": // the step had left the history when its finding became a possible deviation
		f.Explanation = fmt.Sprintf("Step %d of %q breaks rule %s.", f.Seq, id, name)
	case s.Encoding().Has(f.Action):
		f.Explanation = s.explainRows(r, f, id, name)
	default:
		f.Explanation = fmt.Sprintf("Step %d %q of %q breaks rule %s", f.Seq, f.Action, id, name)
		if f.ExistingRows {
			f.Explanation = fmt.Sprintf("Existing rows of %q for %q break rule %s", id, f.Action, name)
		}
		failed, first := r.failedKeysPhrase(f)
		f.Explanation += failed
		if filled, ok := r.withValues(f.Values); ok {
			filled = first + filled
			f.Explanation += fmt.Sprintf(", which requires %s%s: %s is false", strings.Join(strings.Fields(r.Require), " "), r.whenPhrase(), filled)
			f.Explanation += r.workedOut(f.Values)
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

// ExplainTransitionTimeout says that the instance id has missed the transition timeout after its step seq.
func ExplainTransitionTimeout(id string, seq uint64) string {
	return fmt.Sprintf("%q took no further step in time after step %d.", id, seq)
}

// explainUnchecked fills in the explanation of an unchecked finding, and its CauseAndCure if the finding says why steps are unseen. id
// identifies the instance, name is the quoted name of the rule with its key, and form the declared type of the finding's field.
func (r *rule) explainUnchecked(f *typesv1.Finding, id, name string, form typesv1.DataType) {
	subject := strconv.Quote(id)
	if f.ExistingRows {
		subject = "the existing rows of " + subject
	}
	head := fmt.Sprintf("Rule %s was not checked for %s: ", name, subject)
	f.Explanation = head + r.whyUnchecked(f, form)
	if why := whyUnseenInWords(f); why != "" {
		f.CauseAndCure = head + why
	}
}

// copyOf returns a deep copy of a finding, several times as fast as proto.CloneOf. That matters because each step after a missing step may
// have a finding.
func copyOf(f *typesv1.Finding) *typesv1.Finding {
	c := &typesv1.Finding{}
	raw, err := f.MarshalVT()
	if err != nil || c.UnmarshalVT(raw) != nil {
		return proto.CloneOf(f)
	}
	return c
}

// countedFrom returns a sentence that says from when a deadline counts, for a deadline that an unseen step has opened.
func countedFrom(f *typesv1.Finding) string {
	switch f.CountsFrom {
	case typesv1.CountsFrom_COUNTS_FROM_ROWS:
		return fmt.Sprintf("That counts from %s, the time in its rows.", f.Deadline.AsTime().Add(-f.Within.AsDuration()).Format(time.RFC3339))
	case typesv1.CountsFrom_COUNTS_FROM_ADOPTION:
		return "That counts from its adoption, because nothing tells since when it has waited."
	}
	return fmt.Sprintf("That counts from step %d, the end of a gap, because nothing tells since when it has waited.", f.Seq)
}

// revisedSubject returns the subject of a sentence that withdraws a finding, such as `The timeout of "o-1" in state "paid"`. id identifies
// the instance, and rule is the quoted name of the finding's rule with its key.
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

// keyPhrase returns the words that name a key after the rule's name, such as ` for currency "EUR"`. It returns "" if the key is empty or
// does not fit the rule's per.
func (r *rule) keyPhrase(key []string) string {
	if len(key) == 0 || len(key) != len(r.GetPer()) {
		return ""
	}
	return " for " + namedKey(r.Per, key, " and ")
}

// namedKey formats a key as pairs of field and value, such as `currency "EUR"`, joined by separator.
func namedKey(fields, values []string, separator string) string {
	parts := make([]string, min(len(fields), len(values)))
	for i := range parts {
		parts[i] = fmt.Sprintf("%s %q", fields[i], values[i])
	}
	return strings.Join(parts, separator)
}

// failedKeysPhrase returns two phrases for the finding of a rule with for_every. failed names the keys that fail. If there are several,
// first names the key to which the finding's values belong. Both may be empty.
func (r *rule) failedKeysPhrase(f *typesv1.Finding) (failed, first string) {
	if len(f.FailedKeys) == 0 || len(r.GetForEvery()) == 0 {
		return "", ""
	}
	var keys []string
	for _, key := range f.FailedKeys {
		keys = append(keys, namedKey(r.ForEvery, key.Values, " with "))
	}
	if f.MoreFailedKeys > 0 {
		keys = append(keys, fmt.Sprintf("%d more", f.MoreFailedKeys))
	}
	failed = keys[0]
	if last := len(keys) - 1; last > 0 {
		failed = strings.Join(keys[:last], ", ") + " and " + keys[last]
		first = "for " + keys[0] + ", "
	}
	if len(f.Key) > 0 {
		return ", with " + failed, first
	}
	return " for " + failed, first
}

// whenPhrase returns the rule's condition as the end of a sentence, such as " when data.amount > 0", or "" if it has none.
func (r *rule) whenPhrase() string {
	if r.GetWhen() == "" {
		return ""
	}
	return " when " + strings.Join(strings.Fields(r.When), " ")
}

// noneCame returns a clause which says that no step with one of the expected actions came.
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

// howToWrite has, for each type of field, the advice that follows the explanation of a malformed value.
var howToWrite = map[typesv1.DataType]string{
	typesv1.DataType_DATA_TYPE_NUMBER:   " Write a number like 60.00, with up to 20 digits before the point and 18 after.",
	typesv1.DataType_DATA_TYPE_TIME:     " Write a time like 2026-03-14T09:00:00Z.",
	typesv1.DataType_DATA_TYPE_DURATION: " Write a duration like 90s or 1h30m.",
	typesv1.DataType_DATA_TYPE_BOOL:     " Write true or false.",
}

// whyUnchecked returns why the rule of a finding was not checked, as the words after "Rule ... was not checked for ...: ". form is the
// declared type of the finding's field.
func (r *rule) whyUnchecked(f *typesv1.Finding, form typesv1.DataType) string {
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
		if f.Text != "" { // the text is spec.LeftOutKey, unless it was erased
			return fmt.Sprintf("%s has no %q, and its sender has left out fields that were malformed or over a limit. Send fewer or shorter fields, in UTF-8.", place, f.Field)
		}
		if slices.Contains(r.GetPer(), f.Field) && f.FieldSeq == f.Seq && MayMeanEvery(r.Rule, f.Action) {
			return fmt.Sprintf("%s has no %q. If the rule is meant for all keys at once, write for_every in place of per.", place, f.Field)
		}
		return fmt.Sprintf("%s has no %q.", place, f.Field)
	case malformed:
		if f.Field == "event_time" && f.Text == "" {
			return fmt.Sprintf("step %d is dated in the future. Check the clock and the time zone of its sender.", f.FieldSeq)
		}
		return fmt.Sprintf("%q of %s is %q.%s", f.Field, place, f.Text, howToWrite[form])
	case overflow:
		if slices.ContainsFunc(Instructions(r.GetProgram()), func(in *typesv1.Instruction) bool { return in.Op == "*" }) {
			return "a result has more than 20 digits before the point or 18 after, or is a duration with a part of a nanosecond."
		}
		return "a sum has more than 20 digits before the point."
	case noStep:
		return fmt.Sprintf("no %q came before step %d. If that is allowed, let the rule test for it with count.", f.Field, f.Seq)
	case noPrevious:
		return fmt.Sprintf("no step before step %d has %q. If that is allowed, let the rule test for it with has(%s).", f.Seq, f.Field, LastSource(f.Field))
	case previousUnknown:
		if f.FieldSeq != 0 {
			return fmt.Sprintf("it depends on %s, which has no valid %q.", place, f.Field)
		}
		return fmt.Sprintf("the previous %q is unknown. A step came late, a record without a step may include this one, or the instance was adopted, resynchronised, mocked or migrated.", f.Field)
	case noTotals:
		return "its totals lack earlier steps. One had no key, or the instance was adopted, resynchronised, mocked, or migrated without its whole history."
	case noBackfillTime:
		return fmt.Sprintf("the existing rows for %q do not tell when they happened, or which was the last. Give them an event time.", f.Field)
	case noBackfillState:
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

// ofRecord is the Text of an unchecked finding whose previous value is unsure because it comes from a record that is no step.
const ofRecord = "record"

// whyUnseenInWords returns the specific cause and its cure for an unchecked finding that says why steps are unseen, as the end of a
// sentence. It returns "" for any other finding.
func whyUnseenInWords(f *typesv1.Finding) string {
	switch {
	case f.Reason == previousUnknown && f.Text == ofRecord:
		return fmt.Sprintf("the previous %q is unknown, since it comes from a record that may include this step. Send the field only with the steps that change it.", f.Field)
	case !marks.IsReason(f.Text):
	case f.Reason == previousUnknown:
		return fmt.Sprintf("the previous %q is unknown, since a step %s. The next step with that field makes it known.", f.Field, marks.Why(f.Text))
	case f.Reason == noTotals:
		return fmt.Sprintf("its totals lack earlier steps: one %s. To check the rule, %s.", marks.Why(f.Text), marks.Cure(f.Text))
	}
	return ""
}

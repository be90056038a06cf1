package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/verdict/rowsteps"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file words the findings of specifications whose steps encode changes of database rows, as spex attach writes them. It speaks of
// transactions, columns and child rows instead of actions; see package rowsteps.

// Encoding returns what the specification's actions say about database rows, or nil if they do not encode rows. s may be nil.
func (s *Set) Encoding() rowsteps.Encoding {
	if s == nil {
		return nil
	}
	return s.encoding
}

// Amount is what a step adds to a sum that a rule reads.
type Amount struct {
	// Name is a field, or an expression such as "quantity * price". Value is a decimal, or empty if it is not known.
	Name, Value string
}

// Amounts returns what a step with the given action and data adds to each sum that a rule reads of that action. The names and their order
// are the same for any data.
func (s *Set) Amounts(action string, data Data) (list []Amount) {
	for _, u := range s.byAction[action] {
		for _, t := range u.totals {
			if t.Op != "sum" || t.Action != action || t.Type == typesv1.DataType_DATA_TYPE_DURATION {
				continue
			}
			if slices.ContainsFunc(t.Term, func(in *typesv1.TermInstruction) bool { return in.Op == "?:" }) { // it selects rows, and is no amount
				continue
			}
			a := Amount{Name: summand(t)}
			c := stepCheck{Step: &Step{Action: action, Data: data}}
			if v := c.totalWithStep(u.rule, t, value{}); v.unknown == nil {
				a.Value = v.n.decimal()
			}
			if !slices.Contains(list, a) {
				list = append(list, a)
			}
		}
	}
	return list
}

// summand returns what a total adds up, in terms of columns: a field, or an expression such as "quantity * price".
func summand(t *typesv1.Instruction) string {
	if len(t.Term) == 0 {
		return t.Field
	}
	return write(load(termOf(t)).code, func(in *instruction) string { return strings.TrimPrefix(in.source(), "data.") }).text
}

// An operandValue pairs an operand of a rule with the value that a finding has recorded for it.
type operandValue struct {
	*instruction
	value string
}

// operandValues pairs the operands of the program, except constants, with the values of a finding. It returns nil if their numbers differ.
func (p *program) operandValues(values []string) (list []operandValue) {
	for i, in := range p.code {
		if in.operands == 0 && in.Op != "const" {
			list = append(list, operandValue{instruction: &p.code[i]})
		}
	}
	if len(list) != len(values) {
		return nil
	}
	for i := range list {
		list[i].value = values[i]
	}
	return list
}

// explainRows returns the explanation of a broken rule in terms of the columns and the sums over child rows that the rule has read. id
// identifies the instance, and rule is the rule's quoted name with its key.
func (s *Set) explainRows(r *rule, f *typesv1.Finding, id, rule string) string {
	text := fmt.Sprintf("A transaction of %q breaks rule %s", id, rule)
	if f.ExistingRows {
		text = fmt.Sprintf("Existing rows of %q break rule %s", id, rule)
	}
	failed, first := r.failedKeysPhrase(f)
	all := r.operandValues(f.Values)
	var facts []string
	for _, one := range all {
		if fact := s.describeOperand(one, all, f.Action); !slices.Contains(facts, fact) {
			facts = append(facts, fact)
		}
	}
	if len(facts) == 0 {
		return text + failed + "."
	}
	if last := len(facts) - 1; last > 0 {
		facts[last] = "and " + facts[last]
	}
	return text + failed + ": " + first + strings.Join(facts, ", ") + "."
}

// describeOperand returns a clause such as "the sum of items.price is 70" for the operand one. all has every operand of the finding, and
// action is the action of the checked step. The totals of the added and of the removed rows of a selection give the same clause.
func (s *Set) describeOperand(one operandValue, all []operandValue, action string) string {
	step, of := s.encoding[action], s.encoding[one.Action]
	subject, value := one.source(), one.value
	// A total does not include the step at which it is read.
	isEarlier := one.Action == action || one.Op == "previous"
	switch ofChild := of.Kind == rowsteps.Add || of.Kind == rowsteps.Remove; {
	case one.Op == "state":
		subject = "the state"
	case one.Op == "time":
		subject = "the time"
	case one.Op == "data" && step.Name != "":
		subject = step.Name + "." + one.Field
	case one.Op == "data", one.Op == "previous", one.Op == "last" && of.Kind == rowsteps.Row:
		subject = one.Field
	case ofChild && (one.Op == "sum" || one.Op == "count"):
		subject, value = netRowTotal(one, all, of)
		isEarlier = step.Name == of.Name
	case ofChild && one.Op == "last":
		subject = "the latest " + of.Name + "." + one.Field
	case one.Op == "last_time" && of.Kind != rowsteps.Other:
		subject = "the time of the last change of " + describeChanged(of)
	case one.Op == "count" && of.Kind != rowsteps.Other:
		subject = "the number of changes of " + describeChanged(of)
	}
	if value == unknownOperand || value == leftOutOperand {
		value = "unknown"
	} else if _, words, isMark := rowsteps.DescribePresence(one.Field, value); isMark {
		subject, value = strings.Replace(subject, "has_", "", 1), words
	} else {
		value = literals(one.Type, []string{value})
	}
	if isEarlier {
		return subject + " was " + value + " before"
	}
	return subject + " is " + value
}

// describeChanged names what the steps with the meaning m change, such as "the row" or `payment from "open" to "paid"`.
func describeChanged(m rowsteps.Meaning) string {
	switch {
	case m.Kind == rowsteps.Status:
		return fmt.Sprintf("%s from %q to %q", m.Name, m.From, m.To)
	case m.Name == "":
		return "the row"
	}
	return m.Name
}

// netRowTotal returns the description and the value of a count or a sum over the child rows that exist at present: what was added, less
// what was removed. one is either of those two totals, and the other is looked up in all. If the rule reads only one of the two, the
// subject says which.
func netRowTotal(one operandValue, all []operandValue, of rowsteps.Meaning) (subject, value string) {
	switch {
	case one.Op == "count":
		subject = "the number of " + of.Name + " rows"
	case len(one.Term) > 0:
		subject = "the sum of " + summand(one.Instruction) + " over " + of.Name
	default:
		subject = "the sum of " + of.Name + "." + one.Field
	}
	half := func(action string) int {
		return slices.IndexFunc(all, func(r operandValue) bool {
			return r.Action == action && r.Op == one.Op && summand(r.Instruction) == summand(one.Instruction)
		})
	}
	add, remove := rowsteps.Actions(of.Name)
	added, removed := half(add), half(remove)
	if removed < 0 {
		return subject + " ever added or changed", one.value
	}
	if added < 0 {
		return subject + " ever changed or removed", one.value
	}
	plus, knowsPlus := parseNumber(all[added].value)
	minus, knowsMinus := parseNumber(all[removed].value)
	if !knowsPlus || !knowsMinus {
		return subject, unknownOperand
	}
	return subject, plus.plus(minus.negated()).decimal()
}

// describeAwaited returns a clause that says what failed to happen by the deadline of r, such as `"ship" did not come`. s may be nil.
func (s *Set) describeAwaited(r *rule) string {
	expected := r.GetExpect()
	if len(expected) == 1 && s.Encoding()[expected[0]].Kind == rowsteps.Row {
		return "its row did not change"
	}
	return noneCame(expected)
}

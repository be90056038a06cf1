package falsealarm

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A trait is something that an instance has, and that may set it apart from those that keep a rule.
type trait struct {
	// is and isNot are conditions of rules, and says is the first in words.
	is, isNot, says string
	// field, unless it is empty, must be declared: as a number if isAmount is set, and else as a text.
	field    string
	isAmount bool
	// meta is the value of that field if the trait is one of the metadata.
	meta *string
	// lasts is set if instances keep it. Any other trait may be only a symptom of the fault, such as "nothing is paid yet", which
	// all instances have at some time.
	lasts bool
	// isNew is set for states and transitions that the specification has only just got. No correct instance can have had them.
	isNew bool
	// values counts those that other instances have in its place. The fewer there are, the more it stands out.
	values int
	// id is set if the trait is to be that instance.
	id string
	// action is set if the trait is a transition. renamed, unless it is nil, is the draft in which only that transition has the action.
	action  string
	renamed *amend.Draft
	// isRelease is set for a release of the program. That excuses nothing, but shows that the program has changed for good.
	isRelease bool
}

// A field with more than fewValues names things, and not kinds of them.
const fewValues = 12

// A traitFinder looks for what sets an instance apart that has broken a rule.
type traitFinder struct {
	draft *amend.Draft
	rule  spec.Rule
	// failed has the conditions of the rule that the instance has broken.
	failed []string
	// added has the transitions that the acceptance has allowed.
	added []spec.Transition
	// others is a sample, and states has those that the specification had before the acceptance.
	others []run
	states []string
	// isMapped is set if a mapping gives the steps.
	isMapped bool
}

// traits returns those that an instance has at the steps which break the rule, the likeliest causes first:
//
//  1. States that the acceptance has just added.
//  2. A value of the metadata, or of a child row.
//  3. A value of the step, or of the last earlier step with each action.
//  4. An earlier action that the rule does not count.
//  5. An accepted transition.
//  6. The state.
//  7. The release, for which the failed condition is switched off.
func (f traitFinder) traits(r run, places []int) []trait {
	var lasting, passing []trait
	for _, name := range slices.Sorted(maps.Keys(r.GetMeta())) {
		lasting = append(lasting, f.ofMeta(name, r.GetMeta()[name])...)
	}
	first := r.steps[places[0]]
	passing = append(passing, f.ofData("data", first, first)...)
	var states []string
	for _, place := range places {
		states = append(states, r.steps[place].GetState())
	}
	ofStates := f.ofStates(slices.Compact(slices.Sorted(slices.Values(states))), first)
	var counts []trait
	seen := map[string]bool{}
	table := lookup.New(f.draft.Spec.Proto())
	encoding := rowsteps.Of(lookup.Stays(f.draft.Spec.Proto()))
	for _, step := range slices.Backward(r.steps[:places[0]]) {
		action := step.GetAction()
		hasTotals := len(f.rule.Per)+len(f.rule.ForEvery) == 0 && slices.Contains(f.draft.Spec.Actions(), action)
		// Existing rows do not tell which transitions came before, so a rule that asks for one would be unchecked for all of them.
		if !hasTotals || f.isMapped && table.Moves(action) {
			continue
		}
		lasting = append(lasting, f.ofRows(step)...)
		if seen[action] {
			continue
		}
		seen[action] = true
		if encoding[action].Kind != rowsteps.Remove { // a row that has gone excuses nothing by its values
			passing = append(passing, f.ofData(rules.Path("last", action), step, first)...)
		}
		counts = append(counts, f.ofAction(action, encoding[action])...)
	}
	byValues := func(a, b trait) int { return cmp.Compare(a.values, b.values) }
	slices.SortStableFunc(lasting, byValues)
	slices.SortStableFunc(passing, byValues)
	var all []trait
	if ofStates.isNew {
		all = append(all, ofStates)
	}
	found := slices.Concat(lasting, passing, counts, f.ofTransitions(r.steps[:places[0]]), []trait{ofStates})
	var releases []trait
	for _, t := range found {
		if t.isRelease {
			releases = append(releases, t)
			continue
		}
		isListed := slices.ContainsFunc(all, func(o trait) bool { return o.is == t.is })
		if !isListed && t.values <= fewValues && len(all) < spec.MaxRules-1 {
			all = append(all, t)
		}
	}
	return append(all, releases...)
}

// literal writes the value of a field for a rule. It returns "" for a value that is no kind of anything, such as a host, or an amount
// but 0.
func (f traitFinder) literal(field, value string) string {
	if mayTellOrigin(field, value) {
		return ""
	}
	number, notNumber := strconv.ParseFloat(value, 64)
	switch f.draft.Spec.Data[field] {
	case typesv1.DataType_DATA_TYPE_TEXT:
		return strconv.Quote(value)
	case typesv1.DataType_DATA_TYPE_BOOL:
		return strconv.FormatBool(value == "true")
	case typesv1.DataType_DATA_TYPE_NUMBER:
		if number == 0 && notNumber == nil {
			return "0"
		}
	case typesv1.DataType_DATA_TYPE_UNSPECIFIED:
		if notNumber != nil {
			return strconv.Quote(value)
		}
	}
	return ""
}

func (f traitFinder) ofMeta(field, value string) []trait {
	literal := f.literal(field, value)
	if literal == "" {
		return f.ofOtherValue("meta", field, value)
	}
	values := map[string]bool{}
	mayLack := false
	for _, r := range f.others {
		v, has := r.GetMeta()[field]
		values[v] = true
		mayLack = mayLack || !has
	}
	t := comparison(rules.Path("meta", field), literal, mayLack)
	t.says, t.field, t.meta = field+" is "+value, field, &value
	t.lasts, t.values = true, len(values)
	return []trait{t}
}

// comparison guards an operand that may be missing, for which the rule would be unchecked.
func comparison(operand, literal string, mayLack bool) trait {
	if mayLack {
		is := fmt.Sprintf("has(%s) && %[1]s == %s", operand, literal)
		return trait{is: is, isNot: "!(" + is + ")"}
	}
	return trait{is: operand + " == " + literal, isNot: operand + " != " + literal}
}

// valuesOf counts those that a field has in the steps of the sample with an action.
func (f traitFinder) valuesOf(action, field string) int {
	values := map[string]bool{}
	for _, r := range f.others {
		for _, s := range r.steps {
			if s.GetAction() == action {
				values[s.GetData()[field]] = true
			}
		}
	}
	return len(values)
}

// ofData returns a trait for each field of a step, which rules read as a member of an operand at the offending step.
func (f traitFinder) ofData(operand string, step, offending *spexv1.Step) (traits []trait) {
	isEarlier := step != offending
	for _, field := range slices.Sorted(maps.Keys(step.GetData())) {
		value := step.GetData()[field]
		literal := f.literal(field, value)
		if field == "time" && isEarlier {
			continue
		}
		if literal == "" {
			traits = append(traits, f.ofOtherValue(operand, field, value)...)
			continue
		}
		t := comparison(rules.Path(operand, field), literal, true)
		t.says, t.field = field+" is "+value, field
		if isEarlier && field == "state" && value == offending.GetState() { // the state itself needs no earlier steps
			t = comparison("state", literal, false)
			t.says = "the state is " + value
		}
		t.values = fewValues // an amount has many, and only its 0 is tried
		if literal != "0" {
			t.values = f.valuesOf(step.GetAction(), field)
		}
		traits = append(traits, t)
	}
	return traits
}

// ofOtherValue returns the trait of a value without a literal: a release, or an amount that the other instances may never have.
func (f traitFinder) ofOtherValue(operand, field, value string) []trait {
	path := rules.Path(operand, field)
	if tellsRelease(field, value) && len(f.failed) > 0 {
		t := comparison(path, strconv.Quote(value), true)
		t.says, t.field = field+" is "+value, field
		t.isRelease, t.lasts = true, true
		if operand == "meta" {
			t.meta = &value
		}
		return []trait{t}
	}
	amount, _ := strconv.ParseFloat(value, 64) // 0 for a text
	if amount == 0 || mayTellOrigin(field, value) || f.limits(path) {
		return nil
	}
	operator, side := ">", "above"
	if amount < 0 {
		operator, side = "<", "below"
	}
	is := fmt.Sprintf("has(%s) && %[1]s %s 0", path, operator)
	return []trait{{is: is, isNot: "!(" + is + ")", says: field + " is " + side + " 0", field: field, isAmount: true, values: fewValues}}
}

// limits reports whether a failed condition says more of an amount than that it is 0. To excuse all such amounts would end that check.
func (f traitFinder) limits(path string) bool {
	reads := regexp.MustCompile(regexp.QuoteMeta(path) + `(\W|$)`)
	return slices.ContainsFunc(f.failed, func(condition string) bool { return reads.MatchString(condition) && condition != path+" == 0" })
}

// ofRows returns a trait for each text of a step that adds a child row, such as its means of payment.
func (f traitFinder) ofRows(step *spexv1.Step) (traits []trait) {
	row, adds := strings.CutPrefix(step.GetAction(), "add_")
	if !adds {
		return nil
	}
	add, remove := rowsteps.Actions(row)
	for _, field := range slices.Sorted(maps.Keys(step.GetData())) {
		value := step.GetData()[field]
		literal := f.literal(field, value)
		if literal == "" || literal == "0" {
			continue
		}
		has := comparison(rules.Path("data", field), literal, true).is
		count := fmt.Sprintf("sum(%q, %s ? 1 : 0)", add, has)
		if slices.Contains(f.draft.Spec.Actions(), remove) { // a row that has gone excuses nothing
			count += fmt.Sprintf(" - sum(%q, %s ? 1 : 0)", remove, has)
		}
		traits = append(traits, trait{
			is: count + " > 0", isNot: count + " == 0", says: fmt.Sprintf("a row of %s has the %s %s", row, field, value),
			field: field, lasts: true, values: f.valuesOf(step.GetAction(), field),
		})
	}
	return traits
}

// ofAction leaves out an action that the rule counts: that it has happened is the fault itself.
func (f traitFinder) ofAction(action string, m rowsteps.Meaning) []trait {
	if strings.Contains(f.rule.Require, action) || slices.Contains(f.rule.Actions, action) {
		return nil
	}
	count := rules.Path("count", action)
	t := trait{is: count + " > 0", isNot: count + " == 0", says: "a step " + action + " came before"}
	switch m.Kind {
	case rowsteps.Add:
		t.says = "it has ever had a row of " + m.Name
	case rowsteps.Remove:
		t.says = "a row of " + m.Name + " was ever changed or removed"
	}
	return []trait{t}
}

// ofStates takes the state of a step from its data if it has it there, as the step of a row does.
func (f traitFinder) ofStates(states []string, step *spexv1.Step) trait {
	operand := "state"
	if step.GetData()["state"] != "" && f.draft.Spec.Data["state"] == typesv1.DataType_DATA_TYPE_TEXT {
		operand = "data.state"
	}
	var quoted []string
	for _, state := range states {
		quoted = append(quoted, strconv.Quote(state))
	}
	t := comparison(operand, quoted[0], false)
	if len(states) > 1 {
		t.is = operand + " in [" + strings.Join(quoted, ", ") + "]"
		t.isNot = "!(" + t.is + ")"
	}
	t.says, t.lasts = "the state is "+strings.Join(states, " or "), true
	t.isNew = !slices.ContainsFunc(states, func(state string) bool { return slices.Contains(f.states, state) })
	return t
}

package attach

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// An offer gives a file the conditions of the draft that it lacks, and that undo nobody's decision.
type offer struct {
	*specAmendment
	// living has the conditions of the file, and obsolete those that this run has switched off.
	living, obsolete []*condition
	// edited has the earlier proposals that the file no longer had as they were.
	edited []draftedCondition
}

// take decides on the conditions of a drafted rule.
func (o *offer) take(r mine.Rule, conditions []*condition) {
	var wanted []*condition
	for _, c := range conditions {
		alone := withOnly(r.Rule, []*condition{c})
		twins := slices.DeleteFunc(slices.Clone(o.living), func(other *condition) bool { return !c.varies(other) })
		for _, twin := range twins {
			o.standsFor[r.Name] = append(o.standsFor[r.Name], twin.rule.Name)
		}
		if len(twins) > 0 {
			o.extend(c, alone, twins)
		} else if why := o.objection(c, r); why != "" {
			o.decline(alone, why)
		} else {
			wanted = append(wanted, c)
		}
	}
	if len(wanted) == 0 {
		return
	}
	rule := withOnly(r.Rule, wanted)
	for _, namesake := range o.living {
		if stem(namesake.rule.Name) == stem(r.Name) && namesake.isWhole && !o.proposed.has(namesake) {
			rule = withExcusesOf(namesake, rule)
		}
	}
	o.add(rule, withOnly(r.Rule, wanted))
}

func (o *offer) decline(r spec.Rule, why string) {
	o.note(Declined, "%s, since %s: %s", r.Name, why, says(r))
}

// isNew reports whether a condition is about a state, a table or a column that the earlier files did not know.
func (s *specAmendment) isNew(c *condition) bool {
	isNewInput := func(input string) bool {
		action, field, _ := strings.Cut(input, ".")
		i := slices.IndexFunc(s.amended.Steps, func(step amend.MappingStep) bool {
			return step.Spec == s.was.Name && (step.ActionName() == action || step.Undo == action)
		})
		if i < 0 || field == "state" {
			return false
		}
		return !slices.ContainsFunc(s.mapping.Steps, func(old amend.MappingStep) bool {
			return old.Table == s.amended.Steps[i].Table && (field == "" || old.Data[field] != "")
		})
	}
	namesNewState := slices.ContainsFunc(s.file.Spec.States(), func(state string) bool { return !s.isOld(state) && c.names(state) })
	return namesNewState || slices.ContainsFunc(s.mapping.parsed.Lacks(s.amended.parsed, s.was.Name, c.compiled), isNewInput)
}

// objection says why the file does not get a condition of a rule, or returns "".
func (o *offer) objection(c *condition, r mine.Rule) string {
	const onPurpose = "such a rule may have been changed or removed on purpose"
	lacking := o.amended.parsed.Lacks(o.fresh.parsed, o.was.Name, c.compiled)
	switch {
	case len(lacking) > 0:
		return "the mapping does not send " + lacking[0]
	case c.compiled == nil, c.evidence.Broken > r.Broken, c.evidence.Unchecked > r.Unchecked:
		return "it does not hold with the amended mapping"
	case slices.ContainsFunc(o.obsolete, c.varies):
	case slices.ContainsFunc(o.edited, c.resembles), o.bypassesEditedTimeout(c):
		return onPurpose
	case o.isNew(c):
	case o.isUnknown:
		o.proposed.Conditions = append(o.proposed.Conditions, c.draftedCondition) // so the next run decides alike
		return onPurpose
	case c.evidence.Broken > 0:
		return c.evidence.Exceptions[0].ID + " breaks it, and may be right"
	}
	return ""
}

// extend adds a condition for the states in which the file's versions of it do not apply, with the edits of those.
func (o *offer) extend(c *condition, r spec.Rule, twins []*condition) {
	isSettled := func(state string) bool {
		applies := func(twin *condition) bool { return twin.stateTerm() == "" || twin.names(state) }
		wasRemoved := func(d draftedCondition) bool { return c.resembles(d) && d.names(state) }
		isInDoubt := o.isOld(state) && (o.isUnknown || c.evidence.Broken > 0)
		return isInDoubt || slices.ContainsFunc(twins, applies) || slices.ContainsFunc(o.edited, wasRemoved)
	}
	states := slices.DeleteFunc(o.file.Spec.States(), func(state string) bool {
		return !strings.Contains(c.stateTerm(), strconv.Quote(state)) || isSettled(state)
	})
	if len(states) == 0 {
		return
	}
	drafted := c.inStates(r, states)
	r = drafted
	if twin := twins[0]; !o.proposed.has(twin) {
		r.Require = twin.rule.Require
		r = withExcusesOf(twin, r)
	}
	had := len(o.file.Spec.Rules)
	o.add(r, drafted)
	o.living = append(o.living, conditionsOf(o.file.Spec, o.file.Spec.Rules[had:]...)...)
}

// add gives the file a rule, which is a drafted one with the edits that it has inherited.
func (o *offer) add(r, drafted spec.Rule) {
	for n := 2; o.placeOf(r.Name) >= 0; n++ {
		r.Name = fmt.Sprint(stem(drafted.Name), "-", n)
	}
	file, err := o.with(r)
	if err != nil {
		o.decline(drafted, err.Error())
		return
	}
	*o.file = file
	for _, c := range conditionsOf(o.withAllFields(), drafted) {
		o.proposed.Conditions = append(o.proposed.Conditions, c.draftedCondition)
	}
	o.standsFor[drafted.Name] = append(o.standsFor[drafted.Name], r.Name)
	o.note(Added, "%s: %s", r.Name, says(r))
}

// with returns the file with a further rule, unless the specification would be invalid or get a warning.
func (o *offer) with(r spec.Rule) (amend.Draft, error) {
	file := *o.file
	needs := rules.NeedsOf(compiled(o.withAllFields(), r))
	for _, name := range slices.Concat(needs.Fields, needs.Meta) {
		if _, has := file.Spec.Data[name]; has {
			continue
		}
		if err := file.Declare(name, o.draft.Spec.Data[name]); err != nil {
			return file, err
		}
	}
	if err := file.AddRule(r, o.comment); err != nil {
		return file, err
	}
	if _, err := compile.Specification(file.Spec.Proto()); err != nil {
		return file, err
	}
	known := compile.Warnings(o.file.Spec)
	for _, warning := range compile.Warnings(file.Spec) {
		if !slices.Contains(known, warning) {
			return file, fmt.Errorf("it does not fit the file (%s)", warning)
		}
	}
	return file, nil
}

package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// joinRules adds the rules of the old and the new version (ends) to the rollout version both, joined so that a step breaks a rule only if
// neither version allows the step. It returns the names of the rules that it had to suspend, entirely or for some actions. For checksNew,
// see Plan.ChecksNewRules.
func joinRules(both *spec.Specification, ends []*indexedVersion, checksNew bool) (suspended []string) {
	vague := map[string]bool{} // the actions that may lead to a joined state
	for _, t := range both.Transitions {
		vague[t.Action] = vague[t.Action] || strings.Contains(t.To, lookup.Or)
	}
	for _, p := range pairRules(ends[0], ends[1]) {
		r, ok := p.join()
		forBoth := checksNew && p.own == ends[1] && p.other.reportsInputsOf(p.rule)
		var left []string
		for _, action := range union(p.rule.Actions, p.counterpart.GetActions()) {
			needsState := vague[action] && (rules.NeedsOf(p.rule).State || rules.NeedsOf(p.counterpart).State)
			if needsState || !forBoth && !p.checks(action) {
				left = append(left, action)
			}
		}
		r.Actions = slices.DeleteFunc(r.Actions, func(action string) bool { return slices.Contains(left, action) })
		if !ok || !compiles(both, r) {
			suspended = append(suspended, fmt.Sprintf("rule %q", r.Name))
			continue
		}
		both.Rules = append(both.Rules, r)
		for _, action := range left {
			suspended = append(suspended, fmt.Sprintf("rule %q at %q", r.Name, action))
		}
	}
	return suspended
}

// compiles reports whether a rule is valid in a specification. A joined rule may have no action left, or be too long.
func compiles(s *spec.Specification, r spec.Rule) bool {
	small := &spec.Specification{Name: s.Name, Data: s.Data, Rules: []spec.Rule{r}}
	for _, action := range s.Actions() {
		small.Transitions = append(small.Transitions, spec.Transition{From: s.InitialState, Action: action, To: s.InitialState})
	}
	_, err := compile.Specification(small.Proto())
	return err == nil
}

// rulePair is a rule of the version own, with its counterpart in the version other. The counterpart is nil if other has no such rule.
type rulePair struct {
	rule, counterpart *typesv1.Rule
	own, other        *indexedVersion
}

// pairRules matches the rules of two versions by their names, and renamed rules by their meaning.
func pairRules(old, next *indexedVersion) (pairs []rulePair) {
	rest := slices.Clone(next.def.GetRules())
	take := func(matches func(*typesv1.Rule) bool) *typesv1.Rule {
		i := slices.IndexFunc(rest, matches)
		if i < 0 {
			return nil
		}
		r := rest[i]
		rest = slices.Delete(rest, i, i+1)
		return r
	}
	for _, r := range old.def.GetRules() {
		pairs = append(pairs, rulePair{r, take(func(o *typesv1.Rule) bool { return o.Name == r.Name }), old, next})
	}
	for i, p := range pairs {
		if p.counterpart == nil {
			pairs[i].counterpart = take(func(o *typesv1.Rule) bool { return sameMeaning(o, p.rule) })
		}
	}
	for _, r := range rest {
		pairs = append(pairs, rulePair{r, nil, next, old})
	}
	return pairs
}

// checks reports whether both versions apply the rule to an action. A version that does not have the action at all counts as applying it.
func (p rulePair) checks(action string) bool {
	byOwn := slices.Contains(p.rule.Actions, action) || p.own.lacks(action)
	byOther := slices.Contains(p.counterpart.GetActions(), action) || p.other.lacks(action)
	return byOwn && byOther
}

// join returns one rule that holds wherever the rule or its counterpart holds, and that applies to the actions of both. ok is false if no
// rule can express that.
func (p rulePair) join() (r spec.Rule, ok bool) {
	a, b := p.rule, p.counterpart
	r = spec.Rule{
		Name: a.Name, Description: a.Description, Actions: extend(a.Actions, b.GetActions()), Per: a.Per, ForEvery: a.ForEvery,
		Require: a.Require, Expect: extend(a.Expect, b.GetExpect()), Within: a.Within, When: a.When,
	}
	switch {
	case countsWhatLacks(a, p.other) && !countsAllOf(a, b), countsWhatLacks(b, p.own) && !countsAllOf(b, a):
		return r, false
	case !slices.Equal(union(rules.NeedsOf(a).Previous), union(rules.NeedsOf(b).Previous)):
		// The code of one version may change such a field without reporting it.
		return r, false
	case b == nil && len(a.Expect) > 0:
		// The code of the other version may go on with the instance, and do so by an action of its own.
		return r, !slices.ContainsFunc(a.Expect, p.other.lacks) && !slices.ContainsFunc(p.other.actions, p.own.lacks)
	case b == nil:
		return r, true
	case !sameKeys(a, b) || (a.Require == "") != (b.Require == ""):
		return r, false
	}
	r.When, r.Require = combine(a.When, "&&", b.When), combine(a.Require, "||", b.Require)
	if a.Within == b.Within {
		return r, true
	}
	first, errFirst := spec.ParseDuration(a.Within)
	second, errSecond := spec.ParseDuration(b.Within)
	r.Within = spec.FormatDuration(max(first, second))
	return r, errFirst == nil && errSecond == nil
}

// countsWhatLacks reports whether the rule r reads the totals of an action that the code of the version v never takes. The actions to which
// r itself applies do not count.
func countsWhatLacks(r *typesv1.Rule, v *indexedVersion) bool {
	return slices.ContainsFunc(rules.NeedsOf(r).Totals, func(action string) bool {
		return v.lacks(action) && !slices.Contains(r.Actions, action)
	})
}

// countsAllOf reports whether the rule r reads the totals of every action that its counterpart twin reads. Then r sees all steps that
// matter, whichever code has taken them. It is false if twin is nil or has no require.
func countsAllOf(r, twin *typesv1.Rule) bool {
	read := rules.NeedsOf(r).Totals
	unread := func(action string) bool { return !slices.Contains(read, action) }
	return twin.GetRequire() != "" && !slices.ContainsFunc(rules.NeedsOf(twin).Totals, unread)
}

// extend returns a copy of list, followed by the names in further that it lacks. It keeps the order, since that matters when rules are
// compared.
func extend(list, further []string) []string {
	list = slices.Clone(list)
	for _, name := range further {
		if !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	return list
}

// combine joins two expressions with an operator. If they are equal or one is empty, it returns just one.
func combine(a, operator, b string) string {
	if a == b || a == "" || b == "" {
		return cmp.Or(a, b)
	}
	return fmt.Sprintf("(%s) %s (%s)", a, operator, b)
}

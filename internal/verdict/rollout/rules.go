package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// joinRules gives both the rules that a step breaks only if neither version allows it. It names the rules that are suspended.
func joinRules(both *spec.Specification, ends []*version) (suspended []string) {
	vague := map[string]bool{} // the actions after which the state may be joined
	for _, t := range both.Transitions {
		vague[t.Action] = vague[t.Action] || strings.Contains(t.To, lookup.Or)
	}
	for _, p := range pairRules(ends[0], ends[1]) {
		r, ok := p.join()
		var left []string
		for _, action := range union(p.rule.Actions, p.twin.GetActions()) {
			needsState := vague[action] && (rules.NeedsOf(p.rule).State || rules.NeedsOf(p.twin).State)
			if needsState || !p.checks(action) {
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

// compiles reports whether a rule is valid in a specification. A joined one may have no action left, or be too long.
func compiles(s *spec.Specification, r spec.Rule) bool {
	small := &spec.Specification{Name: s.Name, Data: s.Data, Rules: []spec.Rule{r}}
	for _, action := range s.Actions() {
		small.Transitions = append(small.Transitions, spec.Transition{From: s.InitialState, Action: action, To: s.InitialState})
	}
	_, err := compile.Specification(small.Proto())
	return err == nil
}

// pair is a rule of the version own, with its twin in the other version, which may be nil.
type pair struct {
	rule, twin *typesv1.Rule
	own, other *version
}

// pairRules matches the rules of two versions by their names, and renamed rules by their meaning.
func pairRules(old, next *version) (pairs []pair) {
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
		pairs = append(pairs, pair{r, take(func(o *typesv1.Rule) bool { return o.Name == r.Name }), old, next})
	}
	for i, p := range pairs {
		if p.twin == nil {
			pairs[i].twin = take(func(o *typesv1.Rule) bool { return sameMeaning(o, p.rule) })
		}
	}
	for _, r := range rest {
		pairs = append(pairs, pair{r, nil, next, old})
	}
	return pairs
}

// checks reports whether each version that has an action applies the rule to it.
func (p pair) checks(action string) bool {
	byOwn := slices.Contains(p.rule.Actions, action) || p.own.lacks(action)
	byOther := slices.Contains(p.twin.GetActions(), action) || p.other.lacks(action)
	return byOwn && byOther
}

// join returns the rule that holds where one of the pair does, for the actions of both. ok is false if no rule says that.
func (p pair) join() (r spec.Rule, ok bool) {
	a, b := p.rule, p.twin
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

// countsWhatLacks reports whether a rule depends on earlier steps that the code of a version does not take, other than those that
// the rule checks itself.
func countsWhatLacks(r *typesv1.Rule, v *version) bool {
	return slices.ContainsFunc(rules.NeedsOf(r).Totals, func(action string) bool {
		return v.lacks(action) && !slices.Contains(r.Actions, action)
	})
}

// countsAllOf reports whether a condition reads every action that its twin reads. It then sees all steps that matter, whichever code
// has taken them. twin may be nil.
func countsAllOf(r, twin *typesv1.Rule) bool {
	read := rules.NeedsOf(r).Totals
	unread := func(action string) bool { return !slices.Contains(read, action) }
	return twin.GetRequire() != "" && !slices.ContainsFunc(rules.NeedsOf(twin).Totals, unread)
}

// extend returns a copy of a list, with the further names that it lacks. It keeps the order, by which rules are compared.
func extend(list, further []string) []string {
	list = slices.Clone(list)
	for _, name := range further {
		if !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	return list
}

// combine joins two expressions, each of which may be missing.
func combine(a, operator, b string) string {
	if a == b || a == "" || b == "" {
		return cmp.Or(a, b)
	}
	return fmt.Sprintf("(%s) %s (%s)", a, operator, b)
}

package triage

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rollout"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func sameRule(a, b *typesv1.Rule) bool {
	return a.GetName() == b.GetName() && a.GetRequire() == b.GetRequire() && a.GetWithin() == b.GetWithin() && a.GetWhen() == b.GetWhen() &&
		slices.Equal(a.GetActions(), b.GetActions()) && slices.Equal(a.GetExpect(), b.GetExpect()) && slices.Equal(a.GetPer(), b.GetPer()) &&
		slices.Equal(a.GetForEvery(), b.GetForEvery())
}

// descriptionOf returns the description of a rule that was last violated in the given version, or "". It takes the wording from the newest
// version in which the rule itself is unchanged. If the given version is retired, a change cannot be detected, and the newest wording is
// used.
func (s Spec) descriptionOf(rule string, version uint64) string {
	if rule == "" {
		return ""
	}
	var violated *typesv1.Rule
	for _, v := range s.Versions {
		if v.Number == version {
			violated = v.rule(rule)
		}
	}
	for _, v := range s.Versions {
		r := v.rule(rule)
		if r != nil && (violated == nil || sameRule(r, violated)) {
			return r.GetDescription()
		}
	}
	return ""
}

// RuleTitle returns the title that the list gives a rule which was last violated in a version, or "".
func (s Spec) RuleTitle(rule string, version uint64) string {
	return wording.Title(s.descriptionOf(rule, version))
}

// rule returns the rule with a name, or nil.
func (v *Version) rule(name string) *typesv1.Rule {
	for _, r := range v.Definition.GetRules() {
		if r.GetName() == name {
			return r
		}
	}
	return nil
}

// HasRule reports whether a version has the rule r unchanged. Only the description may differ.
func HasRule(version *typesv1.Specification, r *typesv1.Rule) bool {
	return slices.ContainsFunc(version.GetRules(), func(o *typesv1.Rule) bool { return sameRule(o, r) })
}

// Lacks reports whether newest has a rule or a timeout that version does not have in the same form.
func Lacks(version, newest *typesv1.Specification) bool {
	return slices.ContainsFunc(newest.GetRules(), func(r *typesv1.Rule) bool { return !HasRule(version, r) }) ||
		slices.ContainsFunc(newest.GetTimeouts(), func(t *typesv1.StateTimeout) bool {
			return !slices.ContainsFunc(version.GetTimeouts(), func(o *typesv1.StateTimeout) bool { return proto.Equal(o, t) })
		}) || newest.GetTransitionTimeout() != nil && !proto.Equal(newest.GetTransitionTimeout(), version.GetTransitionTimeout())
}

// cannotMove is the reason of an OlderVersion whose instances stay although the newest file is applied.
const cannotMove = "cannot_move"

// maxNamedStates bounds the states in the expression that selects the instances of an OlderVersion.
const maxNamedStates = 10

// OlderParts returns a function that gives the internal parts for some instances of the version own that are in one state: one if newest
// could judge them in another way, and else none.
func OlderParts(own, newest *typesv1.Specification, reopened rollout.Reopened) func(state string, instances uint64) []*spexv1.BlindSpot {
	differs, stuck := misses(own, newest), func(string) bool { return false }
	if lookup.Judges(own) && lookup.Judges(newest) {
		stuck = rollout.Stuck(own, newest, reopened)
		if own.GetRollout() != nil {
			differs = rollout.Differs(own, newest, reopened)
		} else {
			missed, exposed := differs, rollout.Exposed(own, newest)
			differs = func(state string) bool { return missed(state) || exposed(state) }
		}
	}
	return func(state string, instances uint64) []*spexv1.BlindSpot {
		if !differs(state) {
			return nil
		}
		part := &spexv1.BlindSpot{Kind: OlderVersion, Spec: own.GetName(), Count: instances, Text: state}
		if stuck(state) {
			part.Reason = cannotMove
		}
		return []*spexv1.BlindSpot{part}
	}
}

// olderSpots returns the blind spots for the instances of a specification that follow older versions.
func (f ListInput) olderSpots(name string) (list []*spexv1.BlindSpot) {
	newest, what := f.Specs[name].newest(), "transitions"
	if slices.ContainsFunc(f.Specs[name].Versions, func(v *Version) bool { return Lacks(v.Definition, newest.Definition) }) {
		what = "rules or timeouts"
	}
	for _, reason := range []string{"", cannotMove} {
		b, states := &spexv1.BlindSpot{Kind: OlderVersion, Spec: name, Reason: reason}, map[string]bool{}
		for _, part := range f.BlindSpots {
			if part.Kind == OlderVersion && part.Spec == name && part.Reason == reason {
				b.Count, states[part.Text] = b.Count+part.Count, true
			}
		}
		if b.Count == 0 {
			continue
		}
		b.Text = fmt.Sprintf("The newest %s do not reach %s of older versions.", what, wording.Count(b.Count, "instance"))
		if b.Where = fmt.Sprintf("spec_version != %d", newest.Number); !states[""] && len(states) <= maxNamedStates {
			b.Where += " && " + rollout.InStates(slices.Sorted(maps.Keys(states)))
		}
		list = append(list, b)
	}
	return list
}

// misses returns a function that reports whether an instance of a version, in a state, may take steps that the newest version would
// find wrong: by a rule, by a timeout, or since it has removed their transition.
func misses(version, newest *typesv1.Specification) func(state string) bool {
	table, lacks, removed := lookup.New(version), Lacks(version, newest), removedActions(version, newest)
	return func(state string) bool {
		if table.Final(state) && len(table.Staying(state)) == 0 {
			return false
		}
		if lacks || len(removed) == 0 {
			return lacks
		}
		ahead, known := table.Ahead(state)
		return !known || slices.ContainsFunc(ahead, func(action string) bool { return removed[action] })
	}
}

// removedActions returns the actions of the transitions that version has and newest lacks. It returns nil if newest is a learned model, to
// which the names of states mean nothing.
func removedActions(version, newest *typesv1.Specification) map[string]bool {
	if !lookup.Judges(newest) {
		return nil
	}
	removed, kept := map[string]bool{}, writtenTransitions(newest)
	for t := range writtenTransitions(version) {
		staysAnywhere := t.From == t.To && kept[model.Transition{Action: t.Action}]
		if !kept[t] && !staysAnywhere {
			removed[t.Action] = true
		}
	}
	return removed
}

// writtenTransitions returns the set of the transitions and stays of a specification and of its parts. An action that keeps any state
// appears as a transition with empty From and To.
func writtenTransitions(s *typesv1.Specification) map[model.Transition]bool {
	all := map[model.Transition]bool{}
	for _, t := range s.GetTransitions() {
		all[transitionOf(t)] = true
	}
	for _, p := range s.GetParts() {
		for _, t := range p.GetTransitions() {
			all[transitionOf(t)] = true
		}
	}
	for _, stay := range lookup.Stays(s) {
		states := stay.GetStates()
		if len(states) == 0 {
			states = []string{""}
		}
		for _, action := range stay.GetActions() {
			for _, state := range states {
				all[model.Transition{From: state, Action: action, To: state}] = true
			}
		}
	}
	return all
}

// renames reports whether the version v may have the rule of the deviation d under another name: v has a rule of the same kind, on one of
// the same actions, which the last version with the old name did not have.
func (s Spec) renames(v *Version, d *spexv1.DeviationInfo) bool {
	beside, actions := d.RulesOfVersion, []string{d.Transition.GetAction()}
	for _, old := range s.Versions {
		rules := old.Definition.GetRules()
		i := slices.IndexFunc(rules, func(r *typesv1.Rule) bool { return r.GetName() == d.Rule })
		if i < 0 {
			continue
		}
		beside, actions = nil, rules[i].GetActions()
		for _, r := range rules {
			beside = append(beside, r.GetName())
		}
		break
	}
	return len(beside) > 0 && slices.ContainsFunc(v.Definition.GetRules(), func(r *typesv1.Rule) bool {
		sameKind := (len(r.GetExpect()) > 0) == (d.Kind == RuleOverdue)
		sameAction := slices.ContainsFunc(r.GetActions(), func(action string) bool { return slices.Contains(actions, action) })
		return sameKind && sameAction && !slices.Contains(beside, r.GetName())
	})
}

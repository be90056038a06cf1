package rollout

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Exposed returns a function that reports whether an instance of the version own, in a state, could later be accused of something that
// newest allows: a transition, a step that breaks a changed rule, or a longer stay.
func Exposed(own, newest *typesv1.Specification) func(state string) bool {
	old, next := newIndexedVersion(own), newIndexedVersion(newest)
	changed := map[string]bool{} // the actions of the rules that are changed or gone
	for _, r := range own.GetRules() {
		if !next.hasRule(r) {
			for _, action := range slices.Concat(r.Actions, r.Expect) {
				changed[action] = true
			}
		}
	}
	var todo []string
	sources := map[string][]string{}
	for _, t := range newest.GetTransitions() {
		sources[t.To] = append(sources[t.To], t.From)
		_, forbidden := old.table.Find(transitionOf(t))
		if forbidden != "" || changed[t.Action] {
			todo = append(todo, t.From)
		}
	}
	for _, state := range old.states {
		isGone := !next.table.HasState(state) && !old.table.Final(state)
		if isGone || next.table.HasState(state) && old.timeoutIn(state).stricter(next.timeoutIn(state)) {
			todo = append(todo, state)
		}
	}
	exposed := map[string]bool{}
	for ; len(todo) > 0; todo = todo[1:] {
		if state := todo[0]; !exposed[state] {
			exposed[state] = true
			todo = append(todo, sources[state]...)
		}
	}
	return func(state string) bool { return exposed[state] }
}

// Movable says which instances a rollout may migrate from the compiled version own to target, without accusing them of their earlier steps
// and without having them time out or be pruned sooner. If ok is false, none may move. Otherwise all may, but for those in one of the
// states in except.
func Movable(own, target *typesv1.Specification) (except []string, ok bool) {
	from, to := newIndexedVersion(own), newIndexedVersion(target)
	for _, r := range target.GetRules() {
		needs := rules.NeedsOf(r)
		// A migration to a rollout version leaves totals and deadlines unchecked if the code of another version may have caused them.
		judgesPast := len(needs.Meta) > 0 || needs.WholePast && target.GetRollout() == nil
		if judgesPast && !from.hasRule(r) {
			return nil, false
		}
	}
	for _, state := range to.states {
		sooner := to.timeoutIn(state).stricter(from.timeoutIn(state)) || to.retentionIn(state) < from.retentionIn(state)
		if sooner && from.table.HasState(state) {
			except = append(except, state)
		}
	}
	return except, true
}

// Dropped returns, as text, a transition of version that other forbids, or "" if there is none.
func Dropped(version, other *typesv1.Specification) string {
	table := lookup.New(other)
	for _, t := range version.GetTransitions() {
		if _, forbidden := table.Find(transitionOf(t)); forbidden != "" {
			return transitionOf(t).String()
		}
	}
	return ""
}

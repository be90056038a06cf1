package rollout

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/spec"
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

// Needed reports whether the compiled version to could accuse or refuse the code of the version from for what that code does.
func Needed(from, to *typesv1.Specification) bool {
	old, next := newIndexedVersion(from), newIndexedVersion(to)
	for _, t := range from.GetTransitions() {
		_, forbidden := next.table.Find(transitionOf(t))
		if forbidden != "" || len(next.table.Targets(t.From, t.Action)) > 1 && len(old.table.Targets(t.From, t.Action)) == 1 {
			return true
		}
	}
	for _, r := range to.GetRules() {
		appliesToOld := slices.ContainsFunc(r.Actions, func(action string) bool { return !old.lacks(action) })
		awaitsNew := len(r.Expect) > 0 && !slices.ContainsFunc(r.Expect, old.table.HasAction)
		if appliesToOld && (awaitsNew || countsWhatLacks(r, old)) {
			return true
		}
	}
	return slices.ContainsFunc(old.states, func(state string) bool { return timesOutFinished(old, next, state) })
}

// timesOutFinished reports whether next goes on from a state in which the instances of old have finished, and has them time out there.
func timesOutFinished(old, next *indexedVersion, state string) bool {
	goesOn := old.table.HasState(state) && old.table.Final(state) && next.table.HasState(state) && !next.table.Final(state)
	return goesOn && next.timeoutIn(state).stricter(old.timeoutIn(state))
}

// A Wait holds instances in a state back from a move: those whose last step is at least Limit old. A Limit of 0 holds all.
type Wait struct {
	State string
	Limit time.Duration
}

// Movable says which instances may move from the compiled version own to target, without being accused of what their code was allowed
// to do. If ok is false, none may move. Otherwise all may, but for those that wait. It disregards the retention.
func Movable(own, target *typesv1.Specification) (waits []Wait, ok bool) {
	from, to := newIndexedVersion(own), newIndexedVersion(target)
	oldCode, leaves, enters := from, own.GetRollout() != nil, target.GetRollout() != nil
	if leaves {
		old, _, _ := Ends(own) // an old version that cannot be read lacks everything
		oldCode = newIndexedVersion(old)
	}
	for _, r := range target.GetRules() {
		needs := rules.NeedsOf(r)
		// A migration to a rollout version leaves totals and deadlines unchecked if the code of another version may have caused them.
		judgesPast := len(r.Expect)+len(r.ForEvery) > 0 || countsWhatLacks(r, oldCode)
		if (leaves || enters) && !from.hasRule(r) && (!oldCode.readsMeta(needs.Meta) || judgesPast && !enters) {
			return nil, false
		}
	}
	for _, state := range to.states {
		switch timeout := to.timeoutIn(state); {
		case !from.table.HasState(state) || !timeout.stricter(from.timeoutIn(state)):
		case timesOutFinished(oldCode, to, state):
			waits = append(waits, Wait{State: state})
		case leaves || enters:
			waits = append(waits, Wait{state, timeout.after})
		}
	}
	return waits, true
}

// PrunedSooner returns the states of both versions in which target prunes instances sooner than own does.
func PrunedSooner(own, target *typesv1.Specification) (states []string) {
	from, to := newIndexedVersion(own), newIndexedVersion(target)
	for _, state := range to.states {
		if from.table.HasState(state) && to.retentionIn(state) < from.retentionIn(state) {
			states = append(states, state)
		}
	}
	return states
}

// OldWay returns the transitions of a rollout version that only old code takes. Those that leave a removed state are not among them,
// since the new code may have to finish what the old code began.
func OldWay(bridge, to *typesv1.Specification) (old []spec.Transition) {
	both, next := lookup.New(bridge), lookup.New(to)
	for _, t := range bridge.GetTransitions() {
		known, allowed := false, false
		for _, from := range both.Members(t.From) {
			known = known || next.HasState(from)
			for _, target := range both.Members(t.To) {
				_, forbidden := next.Find(spec.Transition{From: from, Action: t.Action, To: target})
				allowed = allowed || forbidden == ""
			}
		}
		if known && !allowed {
			old = append(old, transitionOf(t))
		}
	}
	return old
}

// Settles returns a function that reports whether nobody need migrate the instances of own in a state to newest, since own is a rollout
// version. Either they have finished under its old version, or they lack no rule and move by themselves once newest has their state.
func Settles(own, newest *typesv1.Specification) func(state string) bool {
	from, _, err := Ends(own)
	if own.GetRollout() == nil || err != nil {
		return func(string) bool { return false }
	}
	old, both, next := newIndexedVersion(from), newIndexedVersion(own), newIndexedVersion(newest)
	sameRules := !slices.ContainsFunc(newest.GetRules(), func(r *typesv1.Rule) bool { return !both.hasRule(r) })
	return func(state string) bool {
		lacksTimeout := next.table.HasState(state) && next.timeoutIn(state).stricter(both.timeoutIn(state))
		return sameRules && !lacksTimeout || timesOutFinished(old, next, state)
	}
}

package rollout

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Exposed returns a function that reports whether an instance of the version own, in a state, could later be accused of something that
// newest allows: a transition, a step that breaks a changed rule, or a longer stay.
func Exposed(own, newest *typesv1.Specification) func(state string) bool {
	old, next := newIndexedVersion(own), newIndexedVersion(newest)
	states := slices.Concat(old.stricterSteps(next), old.stricterTimeouts(next))
	for _, state := range old.states {
		if !next.table.HasState(state) && !old.table.Final(state) {
			states = append(states, state)
		}
	}
	exposed := next.before(states)
	return func(state string) bool { return exposed[state] }
}

// stricterSteps returns the states of other in which v could find fault with a step that other allows.
func (v *indexedVersion) stricterSteps(other *indexedVersion) (states []string) {
	ruled := v.actionsOfRulesNotIn(other)
	for _, t := range other.def.GetTransitions() {
		if !v.allows(transitionOf(t)) || ruled[t.Action] {
			states = append(states, t.From)
		}
	}
	return states
}

// stricterTimeouts returns the states of both versions in which v could find fault with a stay that other allows.
func (v *indexedVersion) stricterTimeouts(other *indexedVersion) []string {
	return slices.DeleteFunc(slices.Clone(v.states), func(state string) bool {
		return !other.table.HasState(state) || !v.timeoutIn(state).stricter(other.timeoutIn(state))
	})
}

// actionsOfRulesNotIn returns the actions that are checked or expected by the rules of v which other lacks.
func (v *indexedVersion) actionsOfRulesNotIn(other *indexedVersion) map[string]bool {
	var actions []string
	for _, r := range v.def.GetRules() {
		if !other.hasRule(r) {
			actions = slices.Concat(actions, r.Actions, r.Expect)
		}
	}
	return setOf(actions)
}

// before returns some states, and those from which v leads to them.
func (v *indexedVersion) before(states []string) map[string]bool {
	sources := map[string][]string{}
	for _, t := range v.def.GetTransitions() {
		sources[t.To] = append(sources[t.To], t.From)
	}
	return reachable(states, sources)
}

// after returns some states, and those to which v leads from them by some of its transitions.
func (v *indexedVersion) after(states []string, by func(spec.Transition) bool) map[string]bool {
	targets := map[string][]string{}
	for _, t := range v.def.GetTransitions() {
		if by(transitionOf(t)) {
			targets[t.From] = append(targets[t.From], t.To)
		}
	}
	return reachable(states, targets)
}

func (v *indexedVersion) allows(t spec.Transition) bool {
	_, forbidden := v.table.Find(t)
	return forbidden == ""
}

func reachable(todo []string, next map[string][]string) map[string]bool {
	found := map[string]bool{}
	for ; len(todo) > 0; todo = todo[1:] {
		if state := todo[0]; !found[state] {
			found[state] = true
			todo = append(todo, next[state]...)
		}
	}
	return found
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

// goesOn reports whether next goes on from a state in which the instances of old have finished.
func goesOn(old, next *indexedVersion, state string) bool {
	isTerminal := old.table.HasState(state) && old.table.Final(state)
	return isTerminal && next.table.HasState(state) && !next.table.Final(state)
}

// timesOutFinished reports whether next goes on from a state in which the instances of old have finished, and has them time out there.
func timesOutFinished(old, next *indexedVersion, state string) bool {
	return goesOn(old, next, state) && next.timeoutIn(state).stricter(old.timeoutIn(state))
}

// Reopened has the states that were terminal in some version of a specification, each with the time at which a version last went on from
// it. An instance that began before that time may have finished there.
type Reopened map[string]time.Time

// Add takes the version next, which replaced old at the given time.
func (r Reopened) Add(old, next *typesv1.Specification, at time.Time) {
	from, to := newIndexedVersion(old), newIndexedVersion(next)
	for _, state := range from.states {
		if goesOn(from, to, state) && at.After(r[state]) {
			r[state] = at
		}
	}
}

// A Wait holds instances in a state back from a move: those whose last step is at least Limit old. A Limit of 0 holds all.
type Wait struct {
	State string
	Limit time.Duration
	// Timed also holds those with event times, since a step of the old code may still be on its way to meet a deadline.
	Timed bool
	// BeganBefore, unless it is zero, takes the place of Limit: it holds those that began before this time.
	BeganBefore time.Time
}

// Movable says which instances may move from the compiled version own to target, without being accused of what their code was allowed
// to do. If ok is false, none may move. Otherwise all may, but for those that wait. It disregards the retention.
func Movable(own, target *typesv1.Specification, reopened Reopened) (waits []Wait, ok bool) {
	from, to := newIndexedVersion(own), newIndexedVersion(target)
	oldCode, leaves, enters := from, own.GetRollout() != nil, target.GetRollout() != nil
	isEnd := false
	if leaves {
		old, next, _ := Ends(own) // an old version that cannot be read lacks everything
		oldCode, isEnd = newIndexedVersion(old), proto.Equal(target, old) || proto.Equal(target, next)
	}
	limits, timed := map[string]time.Duration{}, map[string]bool{}
	wait := func(state string, limit time.Duration) {
		if other, ok := limits[state]; !ok || limit < other {
			limits[state] = limit
		}
	}
	for _, r := range target.GetRules() {
		if leaves {
			for state := range from.awaitingOnlyHere(r, to) {
				wait(state, 0)
			}
		}
		switch {
		case !leaves && !enters || from.hasRule(r):
		case !oldCode.readsMeta(rules.NeedsOf(r).Meta):
			return nil, false
		case enters: // such a migration leaves totals and deadlines unchecked if the code of another version may have caused them
		case len(r.ForEvery) > 0, len(r.Expect) > 0 && countsWhatLacks(r, oldCode) && !tellsOldWay(r, oldCode, to):
			return nil, false
		case countsWhatLacks(r, oldCode) && !tellsOldWay(r, oldCode, to): // only an instance at its beginning has missed nothing
			for state := range from.afterAny(func(t spec.Transition) bool { return t.From != t.To || slices.Contains(r.Actions, t.Action) }) {
				wait(state, 0)
			}
		case len(r.Expect) > 0 && !from.demands(r):
			// A move leaves the deadline unchecked after a step that target lacks. That is worth it only for what a later file brings.
			open := from.awaiting(r, func(t spec.Transition) bool { return isEnd || to.allows(t) })
			limit := from.limitFor(r)
			for state := range open {
				wait(state, limit(state))
				timed[state] = true
			}
		}
	}
	for _, state := range to.states {
		timeout := to.timeoutIn(state)
		isStricter := from.table.HasState(state) && timeout.stricter(from.timeoutIn(state))
		if isStricter && !reopened[state].IsZero() && from.timeoutIn(state).after == forever {
			waits = append(waits, Wait{State: state, BeganBefore: reopened[state]})
		}
		switch {
		case !isStricter:
		case timesOutFinished(oldCode, to, state):
			wait(state, 0)
		case leaves || enters:
			wait(state, timeout.after)
		}
		if limit, ok := limits[state]; ok {
			waits = append(waits, Wait{State: state, Limit: limit, Timed: timed[state]})
		}
	}
	return waits, true
}

// deadlineLike returns the deadline of v that has the name of r or demands the same, or nil.
func (v *indexedVersion) deadlineLike(r *typesv1.Rule) *typesv1.Rule {
	for _, own := range v.def.GetRules() {
		if len(own.Expect) > 0 && len(r.Expect) > 0 && (own.Name == r.Name || sameMeaning(own, r)) {
			return own
		}
	}
	return nil
}

// awaitingOnlyHere returns the states in which v may have the deadline r of other open after an action that other lacks. A move would
// drop that deadline.
func (v *indexedVersion) awaitingOnlyHere(r *typesv1.Rule, other *indexedVersion) map[string]bool {
	own := proto.CloneOf(v.deadlineLike(r))
	if own == nil {
		return nil
	}
	own.Actions = slices.DeleteFunc(own.Actions, func(action string) bool { return !other.lacks(action) })
	return v.awaiting(own, anyTransition)
}

// limitFor returns a function that gives the Limit of a state in which the deadline r of another version may be open. It is 0, unless v
// has that deadline open too, since an instance there cannot have met it in another way.
func (v *indexedVersion) limitFor(r *typesv1.Rule) func(state string) time.Duration {
	own := v.deadlineLike(r)
	within, err := spec.ParseDuration(r.Within)
	if own == nil || err != nil || own.When != r.When || len(own.Per)+len(r.Per) > 0 || len(extend(own.Actions, r.Actions)) > len(own.Actions) {
		return func(string) time.Duration { return 0 }
	}
	met := v.afterAny(func(t spec.Transition) bool {
		return slices.Contains(own.Expect, t.Action) && !slices.Contains(r.Expect, t.Action)
	})
	return func(state string) time.Duration {
		if met[state] {
			return 0
		}
		return within
	}
}

// afterAny returns the states in which an instance of v may have taken one of some transitions.
func (v *indexedVersion) afterAny(of func(spec.Transition) bool) map[string]bool {
	var reached []string
	for _, t := range v.def.GetTransitions() {
		if of(transitionOf(t)) {
			reached = append(reached, t.To)
		}
	}
	return v.after(reached, anyTransition)
}

func anyTransition(spec.Transition) bool { return true }

// demands reports whether v has the deadline r already, perhaps after further actions.
func (v *indexedVersion) demands(r *typesv1.Rule) bool {
	return slices.ContainsFunc(v.def.GetRules(), func(own *typesv1.Rule) bool {
		wider := proto.CloneOf(r)
		wider.Actions = extend(r.Actions, own.Actions)
		return sameMeaning(own, wider)
	})
}

// awaiting returns the states of v in which the deadline of the rule r may be open, after some of its transitions.
func (v *indexedVersion) awaiting(r *typesv1.Rule, by func(spec.Transition) bool) map[string]bool {
	var opened []string
	if slices.Contains(r.Actions, spec.Initialisation) {
		opened = append(opened, v.def.GetInitialState())
	}
	for _, t := range v.def.GetTransitions() {
		if slices.Contains(r.Actions, t.Action) {
			opened = append(opened, t.To)
		}
	}
	return v.after(opened, func(t spec.Transition) bool { return by(t) && (len(r.Per) > 0 || !slices.Contains(r.Expect, t.Action)) })
}

// tellsOldWay reports whether the history of an instance shows if old code has kept it from the new actions that the rule r of next counts.
// It does if these actions change the state, and old code gets to the rule only by a transition that next lacks. A migration leaves the
// totals unknown after such a transition, and rebuilds them otherwise.
func tellsOldWay(r *typesv1.Rule, old, next *indexedVersion) bool {
	shared := next.after([]string{next.def.GetInitialState()}, old.allows)
	reachesRule := func(t *typesv1.Transition) bool { return shared[t.From] && slices.Contains(r.Actions, t.Action) }
	leavesNoTrace := func(action string) bool { return old.lacks(action) && !next.table.Moves(action) }
	return !slices.ContainsFunc(next.def.GetTransitions(), reachesRule) && !slices.ContainsFunc(rules.NeedsOf(r).Totals, leavesNoTrace)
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

// Stuck returns a function that reports whether applying newest may leave instances of own in a state where they are, since newest lacks
// the state or could accuse them of what their code was allowed to do.
func Stuck(own, newest *typesv1.Specification, reopened Reopened) func(state string) bool {
	waits, ok := Movable(own, newest, reopened)
	table := lookup.New(newest)
	return func(state string) bool {
		return !ok || !table.HasState(state) || slices.ContainsFunc(waits, func(w Wait) bool { return w.State == state })
	}
}

// Differs returns a function that reports whether newest could judge an instance of the rollout version own, in a state, in another way
// than own does before the instance moves by itself.
func Differs(own, newest *typesv1.Specification, reopened Reopened) func(state string) bool {
	from, to, _ := Ends(own) // an end that cannot be read is empty
	old, both, next := newIndexedVersion(from), newIndexedVersion(own), newIndexedVersion(newest)
	steps := slices.DeleteFunc(next.stricterSteps(both), func(state string) bool { return !next.table.HasState(state) })
	timeouts := slices.DeleteFunc(next.stricterTimeouts(both), func(state string) bool { return timesOutFinished(old, next, state) })
	missed := both.before(slices.Concat(steps, timeouts))
	exposed := map[string]bool{}
	if !proto.Equal(newest, from) && !proto.Equal(newest, to) { // own allows what its ends allow
		exposed = next.before(slices.Concat(both.stricterSteps(next), both.stricterTimeouts(next)))
	}
	waits, movable := Movable(own, newest, reopened)
	follows, pruned, ruled := movable && len(waits) == 0, prunedSooner(both, next), next.actionsOfRulesNotIn(both)
	return func(state string) bool {
		if next.table.HasState(state) {
			return (missed[state] || exposed[state]) && (!follows || slices.Contains(pruned, state))
		}
		// It is on its way out of a removed state, so only its next step counts.
		forbids := func(action string) bool { return !both.table.Enables(state, action) }
		return slices.ContainsFunc(both.table.Actions(state), func(action string) bool { return ruled[action] }) ||
			slices.ContainsFunc(lookup.Stays(newest), func(s *typesv1.Stay) bool { return len(s.States) == 0 && slices.ContainsFunc(s.Actions, forbids) })
	}
}

package lookup

import (
	"slices"
	"strings"
)

// The two versions of a rollout may lead an action to different states. A step that names no state then leads to a joined state,
// such as "paid | review", which allows what its members allow. With parts, each part has its own joined states.

// Or stands between the members of a joined state.
const Or = " | "

// Members returns the states that a state of a rollout stands for: itself, unless it is joined.
func (t *Table) Members(state string) []string {
	all := []string{state}
	for i, s := range t.split(state) {
		all = t.moved(all, i, strings.Split(s, Or))
	}
	return all
}

// Joins reports whether joined is a joined state of a rollout that has all members of state, as "paid | review" has "paid".
func (t *Table) Joins(joined, state string) bool {
	if !strings.Contains(joined, Or) || !t.HasState(joined) {
		return false
	}
	return slices.EqualFunc(t.split(joined), t.split(state), func(all, some string) bool {
		members := strings.Split(all, Or)
		return !slices.ContainsFunc(strings.Split(some, Or), func(s string) bool { return !slices.Contains(members, s) })
	})
}

// Joined narrows the targets of an action in a rollout to the joined state that has all of them as members. If there is no such target, it
// returns them all.
func (t *Table) Joined(targets []string) []string {
	for i, joined := range targets {
		if !slices.ContainsFunc(targets, func(s string) bool { return !t.Joins(joined, s) }) {
			return targets[i : i+1]
		}
	}
	return targets
}

package guess

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/spec"
)

// A Stay is an action that keeps the state of an instance.
type Stay struct {
	Action string
	// Of has the rows that it stands for.
	Of *Node
	// Means says what has happened, without a full stop.
	Means string
	// States has those that allow it, after Settle. If it is nil, all do, or a rule forbids the action.
	States []string
	// Anywhere is set after Settle if it changes an amount, and nothing forbids that.
	Anywhere bool

	kind stayKind
	// partner is the action that adds what this one removes, or the reverse, or the same edit without a change of state.
	partner string
}

type stayKind uint8

const (
	// bookkeeping only brings values to the rules.
	bookkeeping stayKind = iota
	editing
	editingWithState
	adding
	removing
)

// IsEvent reports whether the action is something that happens in the workflow, and not a way to keep its amounts.
func (s Stay) IsEvent() bool { return s.kind == adding && !s.Of.isLine() }

// An edit is a change of some columns of an instance's row, or of a child that is no instance.
type edit struct {
	action  string
	of      *Node
	columns []string
}

// withState ends the action of an edit that comes with a change of state.
const withState = "_and_state"

// addEdits adds one for the amounts that never changed, and one for each amount of an instance that changed often.
func (gs *Guards) addEdits(g *Guard, n *Node) {
	var fixed []string
	for _, m := range n.measures {
		for _, column := range m.columns {
			matters := m.main || isAmount(*n.Table.Column(column)) || slices.Contains(g.compared, place{n, column})
			action := "edit_" + column
			if !matters || slices.ContainsFunc(g.edits, func(e edit) bool { return e.action == action && e.of == n }) {
				continue
			}
			// A column that begins at 0 waits for something that may be rare.
			isGiven := len(where(n.seen.inserts, func(row schema.Row) bool { return numberIn(row, column) != 0 })) >= few
			switch changes := len(n.seen.changesOf(column)); {
			case changes == 0 && (m.main || isGiven):
				fixed = append(fixed, column)
			case n != g.Node, changes < 2*few && !m.main:
			case gs.hasRoom(1, action):
				g.edits = append(g.edits, edit{action, n, []string{column}})
			}
		}
	}
	// The edit of a child removes it and adds it again. That says enough, unless its other amounts change as a rule.
	isBusy := slices.ContainsFunc(n.numbers, func(column string) bool { return len(n.seen.changesOf(column)) > 0 })
	if len(fixed) > 0 && (n == g.Node || isBusy) {
		g.edits = append(g.edits, edit{"edit_" + n.Name + "_amount", n, sortedSet(fixed)})
	}
}

// sideAction is that of a change of a status outside the state. The values follow it, with sideWord between them.
func sideAction(a *axis) string { return a.column + " " }

const sideWord = " to "

// listStays sets Stays.
func (gs *Guards) listStays(g *Guard) {
	add := func(kind stayKind, action, partner string, of *Node, means string) {
		g.Stays = append(g.Stays, Stay{Action: action, Of: of, Means: means, kind: kind, partner: partner})
	}
	for _, a := range g.sides {
		var actions []string
		for m := range (state{a}).moves(g.seen) {
			if action := sideAction(a) + m.from + sideWord + m.to; m.from != "" && spec.CheckAction("", action) == nil {
				actions = append(actions, action)
			}
		}
		for _, action := range sortedSet(actions) {
			add(bookkeeping, action, "", g.Node, "a change of "+a.column+" that was seen")
		}
	}
	for _, e := range g.edits {
		subject := strings.Join(e.columns, " or ") + " of " + e.of.Table.Name
		add(editing, e.action, "", e.of, subject+" changes within a state")
		if e.of == g.Node && g.journal == nil {
			add(editingWithState, e.action+withState, e.action, e.of, subject+" changes on the way into a state")
		}
	}
	for _, t := range slices.Concat(g.tallies, gs.keyless(g)) {
		comes, goes := bookkeeping, bookkeeping
		if t.isBase() && (t.of.main() != nil || t.of.HasInstances()) {
			comes, goes = adding, removing
		}
		row := t.qualified("a row of " + t.of.Table.Name)
		add(comes, t.add(), t.remove(), t.of, row+" is added")
		add(goes, t.remove(), t.add(), t.of, row+" is changed or removed")
	}
	for _, action := range []string{rowAction, marksAction} {
		if len(g.dataOf(action)) > 0 {
			add(bookkeeping, action, "", g.Node, "columns that rules read get new values")
		}
	}
	if len(g.Stays) > 0 {
		add(bookkeeping, commitAction, "", g.Node, "a transaction ends, and the rules are checked")
	}
}

// keyless returns tallies for the children without a primary key. Their changes are steps, but they have no totals.
func (gs *Guards) keyless(g *Guard) (tallies []*tally) {
	for _, n := range gs.children(g.Node) {
		if len(n.Table.Key) == 0 && n.main() != nil && n.keyOfParent() != nil {
			tallies = append(tallies, &tally{owner: g.Node, of: n, name: n.Name})
		}
	}
	return tallies
}

func (g *Guard) dataOf(action string) []*datum {
	return where(g.data, func(d *datum) bool { return d.action == action })
}

// Steps is what the mapping has made of the watch for the instances of a node.
type Steps struct {
	States      []string
	Transitions []spec.Transition
	// Entered counts how often each state was entered, and Stays how often each action happened in each state.
	Entered map[string]int64
	Stays   map[string]map[string]int64
	// DeletedIn has the states in which rows were deleted.
	DeletedIn []string
}

func (s Steps) isFinal(state string) bool {
	enters := func(t spec.Transition) bool { return t.To == state && t.From != state && t.Action != spec.Internal }
	leaves := func(t spec.Transition) bool { return t.From == state && t.To != state }
	return slices.ContainsFunc(s.Transitions, enters) && !slices.ContainsFunc(s.Transitions, leaves)
}

// Settle decides which states allow each stay, and a deletion. A stay that no state allows becomes a rule.
func (g *Guard) Settle(steps Steps) {
	for i := range g.Stays {
		s := &g.Stays[i]
		states := where(steps.States, func(state string) bool { return !s.isForbidden(state, steps) })
		switch {
		case len(states) == 0 && s.kind != adding && len(s.Of.Table.Key) > 0:
			g.forbid("no-"+s.Action, field("count", s.Action), "It never happens that "+s.Means)
		case len(states) == 0 || len(states) == len(steps.States):
			s.Anywhere = s.kind != bookkeeping && !s.IsEvent()
		default:
			s.States = states
		}
	}
	if g.Parent == nil { // the deletion of a child's row is a matter of its owner
		g.DeletedIn = where(steps.States, func(state string) bool {
			return steps.isFinal(state) || isCalledOff(state) || slices.Contains(steps.DeletedIn, state)
		})
	}
}

// isForbidden decides for one state. A short watch shows little, so many instances, the transitions or its name must speak for that.
func (s Stay) isForbidden(state string, steps Steps) bool {
	actions := []string{s.Action}
	isLine := s.kind >= adding && s.Of.isLine()
	if isLine { // where lines come, they may go
		actions = append(actions, s.partner)
	}
	var times, here int64
	for _, action := range actions {
		here += steps.Stays[action][state]
		for _, n := range steps.Stays[action] {
			times += n
		}
	}
	entered := steps.Entered[state]
	switch {
	case s.kind == bookkeeping, here > 0:
		return false
	case s.kind == editingWithState: // an application may fix an amount on the way into a state, and clear it when it calls something off
		plain := Stay{Action: s.partner, Of: s.Of, kind: editing}
		return plain.isForbidden(state, steps) && (entered >= many || entered >= few && !isCalledOff(state))
	case s.kind == removing && (endedWords.in(state) || times == 0 && s.Of.takesBack()): // what was called off may be cleared away
		return false
	case s.IsEvent():
		mayReturn := refundWords.in(s.Of.Table.Name) || len(s.Of.parts()) > 1
		return times >= many && entered >= 2*few || endedWords.in(state) && (!mayReturn || entered >= 2*few)
	}
	isSeldom := times > 0 && times < 2*few || isLine && times == 0
	isShown := !isSeldom && (entered >= many || times >= many && entered >= 2*few)
	return isShown || steps.isFinal(state) || soundsDone(state) || isCalledOff(state)
}

// takesBack reports whether rows are known to stop counting.
func (n *Node) takesBack() bool {
	stops := func(from, to string) bool {
		return slices.Contains(n.fates.done, from) && to != Gap && !slices.Contains(n.fates.done, to)
	}
	if n.History != nil {
		for _, life := range n.History.Lives {
			for i := 1; i < len(life); i++ {
				if stops(life[i-1], life[i]) {
					return true
				}
			}
		}
	}
	return !n.isLine() && slices.ContainsFunc(n.seen.latest, n.isDeleted)
}

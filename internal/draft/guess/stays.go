package guess

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// A Stay is an action of the mapping. None changes the state, and every state allows it: rules say where it is wrong.
type Stay struct {
	Action string
	// Of has the rows that it stands for.
	Of *Node
	// IsMove is set for a change of a status outside the state.
	IsMove bool
	// Why says why the action is allowed although the watch has not seen it. It is empty for one that was seen.
	Why string
	// column and unseen are the status and its change, for an action with Why.
	column *axis
	unseen move
}

// OpensNewValue reports whether the action is left open, and leads from or to a value that none of some earlier actions names.
func (s Stay) OpensNewValue(earlier []string) bool {
	isNew := func(value string) bool {
		return !slices.ContainsFunc(earlier, func(action string) bool {
			change, isOfColumn := strings.CutPrefix(action, sideAction(s.column))
			return isOfColumn && (strings.HasPrefix(change, value+sideWord) || strings.HasSuffix(change, sideWord+value))
		})
	}
	return s.Why != "" && (isNew(s.unseen.from) || isNew(s.unseen.to))
}

// sideAction is that of a change of a status outside the state. The values follow it, with sideWord between them.
func sideAction(a *axis) string { return a.column + " " }

const sideWord = " to "

// Stays returns the actions of the mapping.
func (g *Guard) Stays() (stays []Stay) {
	for _, a := range g.sides {
		var actions []string
		for m := range (state{a}).moves(g.seen) {
			if action := sideAction(a) + m.from + sideWord + m.to; m.from != "" && spec.CheckAction("", action) == nil {
				actions = append(actions, action)
			}
		}
		for _, action := range sortedSet(actions) {
			stays = append(stays, Stay{Action: action, Of: g.Node, IsMove: true})
		}
		for _, o := range g.sideOpenings(a) {
			if action := sideAction(a) + o.From + sideWord + o.To; spec.CheckAction("", action) == nil {
				stays = append(stays, Stay{Action: action, Of: g.Node, IsMove: true, Why: o.Why, column: a, unseen: move{o.From, o.To}})
			}
		}
	}
	for _, action := range g.rowActions() {
		stays = append(stays, Stay{Action: action, Of: g.Node})
	}
	for _, t := range g.tallies {
		stays = append(stays, Stay{Action: t.add(), Of: t.of}, Stay{Action: t.remove(), Of: t.of})
	}
	if len(stays) > 0 {
		stays = append(stays, Stay{Action: commitAction, Of: g.Node})
	}
	return stays
}

// baseTallies returns one for each direct child that has amounts or states, or that an option names. The changes of a child without
// a primary key are steps, but they have no totals.
func (p *Plan) baseTallies(n *Node) []*tally {
	tallies := where(n.measured.tallies, func(t *tally) bool {
		isWanted := p.isForced(t.of) || t.of.main() != nil || t.of.HasInstances()
		return t.isBase() && isWanted
	})
	for _, child := range p.children(n) {
		if len(child.Table.Key) == 0 && child.main() != nil && child.keyOfParent() != nil {
			tallies = append(tallies, &tally{owner: n, of: child, name: child.Name})
		}
	}
	return tallies
}

func (p *Plan) isForced(n *Node) bool {
	_, forced := p.chosen[flagChild][n.Table]
	return forced
}

func (g *Guard) dataOf(action string) []*datum {
	return where(g.data, func(d *datum) bool { return d.action == action })
}

// rowActions returns the actions that send columns of an instance's own row.
func (g *Guard) rowActions() []string {
	return where([]string{rowAction, dueAction}, func(action string) bool { return len(g.dataOf(action)) > 0 })
}

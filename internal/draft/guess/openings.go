package guess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/spec"
)

// An existing row shows states in which it has been: its present one, and each whose time it has. If the known moves do not lead through
// them, the row took a way that nobody has seen. The draft then allows each move that may have been that way, and no other.

// An Opening is a move that is allowed although it was not seen. A new row moves from "".
type Opening struct {
	From, To string
	// Why says which moves are open, and names a row that needs one of them.
	Why string
}

// maxOpenings leaves a specification room for its other transitions.
const maxOpenings = spec.MaxTransitions / 2

// ways are the known moves of a state, or of a status beside it.
type ways struct {
	moves  map[move]int
	states []string
	// stamp has the column that each move into a state sets, and no other move does.
	stamp map[string]string
}

// openings returns those of the state of a node.
func (n *Node) openings(u usage, stamp map[string]string) []Opening {
	if n.journal != nil { // the entries of each row tell its whole way
		return nil
	}
	w := ways{moves: maps.Clone(u.moves), states: u.states, stamp: stamp}
	isBegun := slices.ContainsFunc(u.states, func(state string) bool { return u.moves[move{"", state}] > 0 })
	if n.History != nil && !isBegun {
		for _, life := range n.History.Lives {
			w.moves[move{"", life[0]}]++
		}
	}
	return w.openings(n, n.state, "")
}

// sideOpenings returns those of a status outside the state. Its first value is not checked.
func (n *Node) sideOpenings(a *axis) []Opening {
	side := state{a}
	w := ways{moves: side.moves(n.seen), states: side.values(n.seen.versions)}
	return where(w.openings(n, side, a.column+" "), func(o Opening) bool { return o.From != "" })
}

// openings takes the words that stand before the name of a state.
func (w ways) openings(n *Node, s state, prefix string) (all []Opening) {
	w.states = where(w.states, func(state string) bool {
		return spec.CheckState("", state) == nil && spec.CheckAction("", state) == nil
	})
	isOpen, isTried := map[move]bool{}, map[string]bool{}
	for _, row := range n.seen.existing {
		present := s.of(row)
		life, skipped := w.lifeOf(row, present)
		shape := fmt.Sprintf("%q %q", life, skipped)
		if isTried[shape] || !slices.Contains(w.states, present) {
			continue
		}
		isTried[shape] = true
		open := func(m move, direction, state string) {
			if !isOpen[m] && w.moves[m] == 0 {
				isOpen[m] = true
				why := fmt.Sprintf("%s %s%s for %s-%s", direction, prefix, state, n.Name, identity(n.Table, row))
				all = append(all, Opening{From: m.from, To: m.to, Why: why})
			}
		}
		for i, to := range life[1:] {
			for _, from := range w.sourcesOf(move{life[i], to}, skipped) {
				open(move{from, to}, "into", to)
			}
		}
		for _, to := range w.exitsOf(present) {
			open(move{present, to}, "out of", present)
		}
	}
	return all[:min(len(all), maxOpenings)]
}

// lifeOf returns "" and the states in which a row has surely been, in their order, and the states in which it has not.
func (w ways) lifeOf(row schema.Row, present string) (life, skipped []string) {
	for _, state := range w.states {
		switch column := w.stamp[state]; {
		case column == "" || state == present:
		case sampledTime(row[column]).IsZero():
			skipped = append(skipped, state)
		default:
			life = append(life, state)
		}
	}
	slices.SortStableFunc(life, func(a, b string) int {
		byTime := sampledTime(row[w.stamp[a]]).Compare(sampledTime(row[w.stamp[b]]))
		return cmp.Or(byTime, len(reach(w.moves, b))-len(reach(w.moves, a)))
	})
	return slices.Concat([]string{""}, life, []string{present}), skipped
}

func (w ways) isEntered(state string) bool {
	return slices.ContainsFunc(append([]string{""}, w.states...), func(from string) bool { return w.moves[move{from, state}] > 0 })
}

// sourcesOf returns the states from which a row may have come to the end of a part of its life, or nil if known moves lead there.
func (w ways) sourcesOf(part move, skipped []string) []string {
	usable := maps.Clone(w.moves)
	maps.DeleteFunc(usable, func(m move, _ int) bool { return slices.Contains(skipped, m.to) })
	sources := reach(usable, part.from)
	for _, state := range without(w.states, append(skipped, part.to)) {
		if !w.isEntered(state) { // any state may lead there
			sources = append(sources, reach(usable, state)...)
		}
	}
	isEntered := w.isEntered(part.to)
	if isEntered && slices.Contains(sources, part.to) {
		return nil
	}
	// Only its own time shows that a row has gone on after it was called off. Otherwise it may at most be put away.
	mayBePutAway := !isEntered && (isCalledOff(part.to) || !soundsDone(part.to))
	return where(sortedSet(sources), func(from string) bool {
		if from == "" {
			return !isEntered || len(sources) == 1
		}
		return from != part.to && (from == part.from || mayBePutAway || !isCalledOff(from))
	})
}

// exitsOf returns the states to which rows may go on from one that no known move touches. There are none if its name is that of an end.
func (w ways) exitsOf(state string) []string {
	isKnown := w.isEntered(state) || len(reach(w.moves, state)) > 1
	if isKnown || isCalledOff(state) || lastWords.in(state) {
		return nil
	}
	return without(w.states, []string{state})
}

// lastWords name the states after which no work is left. A paid or shipped order still goes on.
var lastWords = vocabularyOf("done completed succeeded delivered finished closed archived")

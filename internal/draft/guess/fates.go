package guess

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

var (
	doneWords   = vocabularyOf("settled paid succeeded success captured completed done shipped delivered refunded")
	endedWords  = vocabularyOf("failed rejected declined cancelled canceled expired voided void reversed deleted aborted withdrawn revoked")
	undoneWords = vocabularyOf("refunded returned")
)

func isCalledOff(state string) bool {
	return endedWords.in(state) || undoneWords.in(state) && !vocabularyOf("partial partially partly").in(state)
}

func soundsDone(state string) bool { return doneWords.in(state) && !(vocabulary{"not"}).in(state) }

// fates sorts the states of a child by what they mean to its parent. A row in any other state is under way.
type fates struct {
	known []string
	// In done a row has taken place, and in ended it never will, or no longer counts.
	done, ended []string
}

func (f fates) live() []string { return without(f.known, f.ended) }

// Counts returns the states in which a row has taken place.
func (n *Node) Counts() []string { return n.fates.done }

// fatesOf assumes that most rows end well. What follows that end has taken place too, and the other ends have failed.
func (p *Plan) fatesOf(n *Node) (f fates) {
	if n.Parent == nil || len(n.state) == 0 {
		return f
	}
	f.known = n.state.values(n.seen.versions)
	if len(n.state) == 1 {
		f.known = sortedSet(slices.Concat(f.known, n.state[0].labels))
	}
	f.known = where(f.known, func(state string) bool { return spec.CheckState("", state) == nil })
	f.ended = where(f.known, endedWords.in)
	if chosen, ok := p.chosen[flagCounts][n.Table]; ok {
		f.done = strings.Split(chosen, ",")
		f.known = sortedSet(slices.Concat(f.known, f.done))
		f.ended = without(f.ended, f.done)
		return f
	}
	moves := n.state.moves(n.seen)
	resting := map[string]int{}
	for _, row := range n.seen.latest {
		resting[n.state.of(row)]++
	}
	ends := where(f.live(), func(state string) bool {
		left := 0
		for m, count := range moves {
			if m.from == state && !isCalledOff(m.to) {
				left += count
			}
		}
		isFirst := state == n.state[0].initial || moves[move{"", state}] > 0 && left > 0
		return resting[state] > left && (!isFirst || soundsDone(state))
	})
	f.done = where(f.live(), soundsDone)
	named := where(ends, func(state string) bool { return soundsDone(state) && !undoneWords.in(state) })
	if len(named) > 0 {
		ends = named
	}
	if len(ends) == 0 {
		f.done = f.live()
		return f
	}
	good := slices.MaxFunc(ends, func(a, b string) int { return resting[a] - resting[b] })
	if undoneWords.in(good) {
		f.done = f.live()
		return f
	}
	for _, state := range without(f.live(), f.done) {
		switch onward := reach(moves, state); {
		case state == good, slices.Contains(reach(moves, good), state) && !slices.Contains(onward, good):
			f.done = append(f.done, state)
		case len(onward) == 1 && slices.Contains(reach(moves, ""), state):
			f.ended = append(f.ended, state)
		}
	}
	slices.Sort(f.done)
	return f
}

// reach returns a state, and those to which some moves lead from it.
func reach(moves map[move]int, from string) []string {
	reached := []string{from}
	for i := 0; i < len(reached); i++ {
		for m := range moves {
			if m.from == reached[i] && !slices.Contains(reached, m.to) {
				reached = append(reached, m.to)
			}
		}
	}
	return reached
}

// unfinished returns the states in which a row has taken place and still goes on, as a parcel does that is shipped.
func (n *Node) unfinished() (states []string) {
	for m, count := range n.state.moves(n.seen) {
		goesOn := slices.Contains(n.fates.done, m.to) && !undoneWords.in(m.to)
		if slices.Contains(n.fates.done, m.from) && goesOn && count >= few {
			states = append(states, m.from)
		}
	}
	return sortedSet(states)
}

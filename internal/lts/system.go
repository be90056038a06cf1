package lts

import "strconv"

// System is a labelled transition system with names for people. Package ltsfile reads and writes
// it. Like an LTS, it is immutable. Exception: labels may be added to its Alphabet while no other
// goroutine uses the Alphabet.
type System struct {
	LTS *LTS
	// Alphabet names the visible labels. The internal action has no name.
	Alphabet *Alphabet
	// States has the names of the states. If it is too short to have a name for a state, the state
	// is called by its number.
	States []string
}

// StateName returns the name of a state.
func (s *System) StateName(state State) string {
	if int(state) < len(s.States) {
		return s.States[state]
	}
	return strconv.Itoa(int(state))
}

package lts

import "testing"

// smallSystems are the smallest systems on which nearly right engines fail: engines that stop
// refining too early, take an internal loop for a difference, or forget what an internal step leads
// to.
var smallSystems = []struct{ name, text string }{
	{"a loop beside a choice", "0 tau 0, 0 a 0, 1 tau 0"},
	{"a choice that ends", "0 tau 0, 0 a 1"},
	{"a choice that only one of two states has", "0 tau 0, 0 a 0, 1 a 2"},
	{"the way to an end, and back to it", "0 tau 0, 0 a 2, 1 tau 0"},
	{"internal steps in a circle, with a way out", "0 tau 0, 0 tau 1, 0 a 0, 1 tau 0"},
	{"a circle through three states", "0 tau 0, 0 tau 1, 0 a 0, 1 tau 2, 2 tau 0"},
	{"two ways into an end by the same action", "0 tau 0, 0 tau 1, 0 a 1, 2 a 1"},
	{"an internal step that gives nothing up", "1 tau 0, 0 tau 0, 1 a 0, 2 tau 0, 2 tau 1"},
	{"an internal step that gives a choice up", "0 tau 0, 0 tau 3, 1 tau 0, 1 a 2, 3 tau 1"},
	{"two actions in turn", "0 tau 0, 0 a 1, 1 b 0"},
	{"two actions, one of them after an internal step", "1 b 0, 0 tau 0, 0 a 0, 2 tau 1, 3 tau 1, 4 a 1"},
	{"many ways to the same", "1 a 3, 1 tau 3, 2 tau 1, 2 a 1, 2 a 5, 3 tau 0, 3 tau 4"},
}

func TestSmallSystems(t *testing.T) {
	for _, a := range smallSystems {
		t.Run(a.name, func(t *testing.T) {
			alphabet := new(Alphabet)
			l := parse(t, alphabet, a.text)
			checkAgainstOracle(t, l)
			checkSignatures(t, l)
			if !BranchingBisimilar(l, quotient(l)) {
				t.Errorf("the quotient makes a difference: %s", show(quotient(l)))
			}
			for _, b := range smallSystems {
				checkBisimilar(t, l, parse(t, alphabet, b.text))
			}
		})
	}
}

package model

import (
	"slices"

	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/spec"
)

// System returns a model as a transition system. Its labels are those of the alphabet, to which
// System adds the actions that are missing. initials has the names of the states where instances
// begin, sorted. A model without exactly one initialisation has no system: then sys is nil.
func System(transitions []Transition, alphabet *lts.Alphabet) (sys *lts.System, initials []string) {
	sys = &lts.System{Alphabet: alphabet}
	index := map[string]lts.State{}
	var b lts.Builder
	state := func(name string) lts.State {
		s, known := index[name]
		if !known {
			s = b.AddState()
			index[name] = s
			sys.States = append(sys.States, name)
		}
		return s
	}
	for _, t := range Union(transitions) {
		if isInit(t) {
			initials = append(initials, t.To)
			state(t.To)
			continue
		}
		b.Add(state(t.From), spec.Label(alphabet, t.Action), state(t.To))
	}
	slices.Sort(initials)
	if len(initials) != 1 {
		return nil, initials
	}
	sys.LTS = b.Build(index[initials[0]])
	return sys, initials
}

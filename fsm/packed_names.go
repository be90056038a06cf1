package fsm

import (
	"strings"

	"github.com/spexio/spex/model"
)

// sharedNames lets unpacked records share their names. Otherwise every report would keep the packed form of its instance in memory.
// With a nil value, each record has its own.
type sharedNames struct {
	specs       map[SpecKey]SpecKey
	transitions map[model.Transition]*model.Transition
}

// maxNames bounds each map of names.
const maxNames = 4096

func (n *sharedNames) spec(key SpecKey) SpecKey {
	if n == nil {
		return key
	}
	known, ok := n.specs[key]
	if !ok {
		if len(n.specs)%maxNames == 0 {
			n.specs = map[SpecKey]SpecKey{}
		}
		known = SpecKey{strings.Clone(key.Namespace), strings.Clone(key.Name), key.Version}
		n.specs[known] = known
	}
	return known
}

func (n *sharedNames) transition(t model.Transition) *model.Transition {
	if n == nil {
		return new(t)
	}
	known := n.transitions[t]
	if known == nil {
		if len(n.transitions)%maxNames == 0 {
			n.transitions = map[model.Transition]*model.Transition{}
		}
		known = &model.Transition{From: strings.Clone(t.From), Action: strings.Clone(t.Action), To: strings.Clone(t.To)}
		n.transitions[*known] = known
	}
	return known
}

package lookup

import (
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
)

// maxMatchWork bounds the states of the specification that Match visits, since a state machine waits for it.
const maxMatchWork = 500_000

// Match relates the states of a learned model, which has its own names for them, to the states of the specification.
type Match struct {
	// StandsFor has, for each state of the model that allowed steps reach, the states in which the specification may be.
	StandsFor map[string][]string
	// Misnamed has each transition of the model whose target is named like one state of the specification, but stands for other states. The
	// value lists these other states.
	Misnamed map[model.Transition][]string
}

// Match follows the transitions of a model and the specification together, from their beginnings. It returns false if
// that is too much work.
func (t *Table) Match(transitions []model.Transition) (Match, bool) {
	from := map[string][]model.Transition{}
	for _, step := range transitions {
		from[step.From] = append(from[step.From], step)
	}
	// pair is a state of the model, and a state in which the specification may be at the same time.
	type pair struct{ model, spec string }
	m := Match{StandsFor: map[string][]string{}, Misnamed: map[model.Transition][]string{}}
	seen, named, work := map[pair]bool{}, map[model.Transition]bool{}, 0
	for todo := []pair{{"", t.initial}}; len(todo) > 0; todo = todo[1:] {
		silent := t.whole.closure([]string{todo[0].spec}, nil)
		for _, step := range from[todo[0].model] {
			to := silent
			if step.Action != spec.Internal && step.Action != spec.Initialisation {
				to = t.whole.closure(t.whole.after(todo[0].spec, step.Action), nil)
			}
			if work += len(silent) + len(to); work > maxMatchWork {
				return Match{}, false
			}
			switch {
			case slices.Contains(to, step.To):
				to, named[step] = []string{step.To}, true
				delete(m.Misnamed, step)
			case len(to) > 0 && t.whole.knows(step.To) && !named[step]:
				m.Misnamed[step] = to
			}
			for _, s := range to {
				if p := (pair{step.To, s}); !seen[p] {
					seen[p], todo = true, append(todo, p)
					m.StandsFor[p.model] = append(m.StandsFor[p.model], s)
				}
			}
		}
	}
	return m, true
}

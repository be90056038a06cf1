package examples

import (
	"maps"
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
)

// names has those of a specification. A run may use other actions and states, since that can be its fault. But it must put
// them in quotes, or a typing error could make a faulty run pass.
type names struct {
	actions, states, fields, rules []string
}

func namesOf(s *spec.Specification) names {
	n := names{actions: s.Actions(), states: s.States(), fields: slices.Sorted(maps.Keys(s.Data))}
	for _, r := range s.Rules {
		n.rules = append(n.rules, r.Name)
	}
	return n
}

// meantField returns the declared field of which a name may be a misspelling, or "".
func (n names) meantField(name string) string {
	if slices.Contains(n.fields, name) {
		return ""
	}
	return wording.Suggest(name, n.fields)
}

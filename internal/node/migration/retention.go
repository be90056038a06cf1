package migration

import (
	"slices"
	"strings"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Retention says in words when a specification prunes instances, and is empty for never. Specifications that prune alike get the same
// words.
func Retention(s *typesv1.Specification) string {
	after := s.GetPruneTimeout().AsDuration()
	if after <= 0 {
		return ""
	}
	switch states := s.GetPrunableStates(); states.GetKind() {
	case typesv1.PrunableStates_KIND_ALL:
		return spec.FormatDuration(after) + " in all states"
	case typesv1.PrunableStates_KIND_TERMINAL:
		return spec.FormatDuration(after) + " in terminal states"
	case typesv1.PrunableStates_KIND_LIST:
		return spec.FormatDuration(after) + " in [" + strings.Join(slices.Sorted(slices.Values(states.GetStates())), ", ") + "]"
	}
	return ""
}

// RetentionDiffers reports whether another version that the catalog keeps prunes in another way than a version.
func RetentionDiffers(cat *catalog.Catalog, to machine.SpecKey) bool {
	target, _ := cat.Spec(to.Namespace, to.Name, to.Version)
	first := cat.FirstVersion(to)
	return slices.ContainsFunc(cat.Models(), func(m catalog.ModelStatus) bool {
		if m.Key.Namespace != to.Namespace || m.Key.Name != to.Name || m.Key.Version < first {
			return false
		}
		other, ok := cat.Spec(to.Namespace, to.Name, m.Key.Version)
		return ok && Retention(other.Definition) != Retention(target.Definition)
	})
}

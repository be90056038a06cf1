package migration

import (
	"slices"
	"strings"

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

package rollout

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// prunedSooner returns the states of both versions in which to prunes instances sooner than from does.
func prunedSooner(from, to *indexedVersion) []string {
	return slices.DeleteFunc(slices.Clone(to.states), func(state string) bool {
		return !from.table.HasState(state) || to.retentionIn(state) >= from.retentionIn(state)
	})
}

// released returns the states that to prunes, and in which a deadline that only from has may keep instances from being pruned.
func released(from, to *indexedVersion) (states []string) {
	for _, r := range from.def.GetRules() {
		if len(r.Expect) > 0 && to.deadlineLike(r) == nil {
			states = slices.AppendSeq(states, maps.Keys(from.awaiting(r, anyTransition)))
		}
	}
	return slices.DeleteFunc(states, func(state string) bool { return !to.table.HasState(state) || to.retentionIn(state) == forever })
}

// Expired returns an expression for the instances of own that a move to target would prune at once. It is empty if there can be none.
func Expired(own, target *typesv1.Specification) string {
	from, to := newIndexedVersion(own), newIndexedVersion(target)
	states := union(prunedSooner(from, to), released(from, to))
	if len(states) == 0 {
		return ""
	}
	old := fmt.Sprintf("age >= duration(%q)", target.GetPruneTimeout().AsDuration())
	switch kind := target.GetPrunableStates().GetKind(); {
	case lookup.Judges(target): // a learned model may have its own names for states
	case kind == typesv1.PrunableStates_KIND_ALL:
		return old
	case kind == typesv1.PrunableStates_KIND_TERMINAL:
		return "(terminal || " + InStates(states) + ") && " + old
	}
	return InStates(states) + " && " + old
}

// InStates returns an expression for the instances in some states.
func InStates(states []string) string {
	var quoted []string
	for _, state := range states {
		quoted = append(quoted, strconv.Quote(state))
	}
	return "state in [" + strings.Join(quoted, ", ") + "]"
}

// WithRetentionOf returns a copy of file that prunes instances only when other does.
func WithRetentionOf(file, other *typesv1.Specification) *typesv1.Specification {
	kept := proto.CloneOf(file)
	kept.PruneTimeout, kept.PrunableStates = other.GetPruneTimeout(), other.GetPrunableStates()
	from, to := newIndexedVersion(other), newIndexedVersion(kept)
	if sooner := prunedSooner(from, to); len(sooner) > 0 { // file has further terminal states
		kept.PrunableStates = &typesv1.PrunableStates{Kind: typesv1.PrunableStates_KIND_NONE}
		for _, state := range to.states {
			if to.retentionIn(state) != forever && !slices.Contains(sooner, state) {
				kept.PrunableStates.Kind, kept.PrunableStates.States = typesv1.PrunableStates_KIND_LIST, append(kept.PrunableStates.States, state)
			}
		}
	}
	return kept
}

// SameButForRetention reports whether two versions differ at most in when they prune instances.
func SameButForRetention(a, b *typesv1.Specification) bool {
	a = proto.CloneOf(a)
	a.PruneTimeout, a.PrunableStates = b.GetPruneTimeout(), b.GetPrunableStates()
	return proto.Equal(a, b)
}

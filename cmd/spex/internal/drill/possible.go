package drill

import (
	"slices"

	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// dropCleared removes the possible deviations that the lists no longer have. A fault delays steps that clear them, and no report tells
// of that.
func (s *standing) dropCleared(found *drill.Deviations) {
	cleared := func(p drill.Possible) bool {
		list := s.lists[specName{p.First.Namespace, p.First.Spec}]
		if list == nil || triage.Incomplete(list) != nil {
			return false
		}
		return !slices.ContainsFunc(triage.AllBlindSpots(list), func(b *spexv1.BlindSpot) bool { return b.GetId() == p.First.ID })
	}
	found.Outside.Possible = slices.DeleteFunc(found.Outside.Possible, cleared)
	for i := range found.ByFault {
		found.ByFault[i].Possible = slices.DeleteFunc(found.ByFault[i].Possible, cleared)
	}
}

package drill

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/safetext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// possible returns a line for each possible deviation that is open or back, also if it began before the drill.
func (s *standing) possible() (lines []string) {
	for _, key := range s.specs {
		for _, b := range s.lists[key].GetBlindSpots() {
			if view.IsPossible(b) {
				words := strings.TrimSpace(b.GetText()+" "+triage.Evidence(b)) + " " + b.GetAdvice()
				text := fmt.Sprintf("%s/%s: %s: %s", key.namespace, key.name, b.GetId(), words)
				lines = append(lines, safetext.Visible(text))
			}
		}
	}
	return lines
}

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

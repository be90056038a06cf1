package placer

import (
	"time"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/internal/node/backoff"
)

// transfers judges the transfers of leadership by who leads afterwards. The old leader's response proves nothing: it
// reports a success as soon as it is deposed, also by an heir that then loses its election.
//
// Unlike memory, transfers outlasts a term: a failed transfer of the catalog ends the term.
type transfers struct {
	// heirs has, by group, the receiver of the transfer that is not judged yet. Only the loop uses it.
	heirs  map[uint32]string
	pauses backoff.Pauses
}

func newTransfers() *transfers { return &transfers{heirs: map[uint32]string{}} }

// begin notes a transfer.
func (t *transfers) begin(c plan.Change) { t.heirs[c.Group] = c.Node }

// judge looks at each group that has a leader again after its transfer.
func (t *transfers) judge(groups []plan.Group, now time.Time) {
	for _, g := range groups {
		heir, open := t.heirs[g.ID]
		if !open || g.Busy || g.Leader == "" {
			continue
		}
		delete(t.heirs, g.ID)
		if g.Leader == heir {
			t.pauses.Succeeded(heir)
		} else {
			t.pauses.Failed(heir, now)
		}
	}
}

// mark tells the planner which nodes get no leadership for now.
func (t *transfers) mark(nodes []plan.Node, now time.Time) {
	for i := range nodes {
		nodes[i].TransferPause = t.pauses.Left(nodes[i].ID, now)
	}
}

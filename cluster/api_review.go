package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// notePatience is how long a list of deviations waits for the newest notes of the
// reviewers. After that the list has the notes that this node knows.
const notePatience = 2 * time.Second

// noteRejections adds to each deviation the notes of the reviewers, and the catalog's
// judgement of the deviation together with the earlier deviations. If the catalog's leader
// does not answer, noteRejections uses the notes that this node has: a list of deviations with
// older notes is better than no list.
func (n *Node) noteRejections(ctx context.Context, req *spexv1.ListDeviationsRequest, list []*spexv1.DeviationInfo) {
	if len(list) == 0 {
		return
	}
	if !stale(req.GetConsistency()) {
		short, cancel := context.WithTimeout(ctx, notePatience)
		defer cancel()
		if err := n.catalog.refresh(short); err != nil && !errors.Is(err, context.Canceled) {
			n.log.Info("could not read the newest notes of the reviewers: the list of deviations has the notes that this node knows", "error", err)
		}
	}
	for _, d := range list {
		api.Note(n.catalog.machine, fsm.SpecKey{Namespace: req.GetNamespace(), Name: d.GetSpec(), Version: d.GetSpecVersion()}, d)
	}
}

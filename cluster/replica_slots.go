package cluster

import (
	"context"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// serveSlots is the other side of onSlots.
func (r *replica) serveSlots(ctx context.Context, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	asked := machine.Slots{First: req.GetSlots().GetFirst(), End: req.GetSlots().GetEnd()}
	for {
		before := r.machine.Splits()
		if len(before) > 0 && before[len(before)-1].GetFirst() <= asked.First {
			return &peerv1.ForwardResponse{Splits: before}, nil
		}
		resp, err := r.serveKind(ctx, req)
		after := r.machine.Splits()
		switch {
		case len(after) != len(before) && route.EffectOf(req) == route.Reads:
			continue
		case err != nil:
			return nil, err
		case !r.ownsAtMost(asked, after):
			return nil, r.behindSplit()
		case req.GetMigrate() == nil: // a migration knows which splits its entry has seen
			resp.Splits = after
		}
		return resp, nil
	}
}

// ownsAtMost reports whether the shard, after some splits, has no other slots than the given ones.
func (r *replica) ownsAtMost(slots machine.Slots, splits []*statev1.Split) bool {
	owned := r.node.catalog.machine.FirstSlots(r.id)
	if len(splits) > 0 {
		last := splits[len(splits)-1]
		owned = machine.Slots{First: last.GetParentFirst(), End: last.GetFirst()}
	} else if origin := r.machine.Origin(); origin != nil {
		owned = machine.ChildSlots(origin)
	} else if owned.Len() == 0 { // this node has no catalog yet
		_, leading := r.group.Leading()
		return leading
	}
	return owned.Overlap(slots) == owned
}

// behindSplit is the error of a replica that has yet to apply a split which its caller knows. Another replica may have.
func (r *replica) behindSplit() error {
	e := refusal.Errorf(typesv1.Reason_REASON_WRONG_TARGET, "the replica of shard %d on this node has not caught up with a split yet: try again", r.id)
	e.Shard = r.id
	return e
}

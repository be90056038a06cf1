package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

// The leaders of three groups take a split forward, each from the state that it finds. The catalog's leader notes the split
// (package placer). The parent's leader logs it (followSplits), and each replica divides (split_replica.go). The child's leader has
// the catalog publish the child (finishSplit).

var errUnsettled = errors.New("its members are being changed")

// followSplits logs the splits of this shard that the catalog has and the shard lacks.
func (r *replica) followSplits(ctx context.Context) error {
	finished, splitting := r.node.catalog.machine.Splits()
	for _, s := range finished {
		if s.GetParent() == r.id && r.splitInto(s.GetChild()) == nil {
			// The shard was recovered from a replica that had missed the split. The child exists, so no node may seed it.
			s = proto.CloneOf(s)
			s.Voters = nil
			if err := r.proposeSplit(ctx, s); err != nil {
				return err
			}
		}
	}
	if s := splitting; s.GetParent() == r.id && r.splitInto(s.GetChild()) == nil {
		if err := r.split(ctx, proto.CloneOf(s)); err != nil {
			return fmt.Errorf("split the shard: %w", err)
		}
	}
	return nil
}

// splitInto returns the split in which the shard has made a child, or nil if this replica has not applied it.
func (r *replica) splitInto(child uint32) *statev1.Split {
	for _, s := range r.machine.Splits() {
		if s.GetChild() == child {
			return s
		}
	}
	return nil
}

// split logs a split, and gives the child its first leader. Writes pause from the entry until then.
func (r *replica) split(ctx context.Context, s *statev1.Split) error {
	// The checkpoint during the pause then has little to write.
	if err := r.state.Checkpoint(ctx); err != nil {
		return err
	}
	failpoint.Hit("cluster/split-before-propose")
	if err := r.node.cfg.AtSplit(ctx, "before-propose"); err != nil {
		return err
	}
	if err := r.splitAmongVoters(ctx, s); err != nil {
		return err
	}
	// Followers learn with the next entry that the split is committed. The repetition is one, and changes nothing.
	if err := r.proposeSplit(ctx, s); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.node.cfg.RouteBudget)
	defer cancel()
	if child := r.set.awaitReplica(ctx, s.GetChild()); child != nil {
		if g, ok := child.group.(*shard.Group); ok {
			return g.LeadFirst(ctx)
		}
	}
	return nil
}

// splitAmongVoters logs a split whose child has the present voters of the shard.
func (r *replica) splitAmongVoters(ctx context.Context, s *statev1.Split) error {
	if !r.reshaping.TryLock() {
		return errUnsettled
	}
	defer r.reshaping.Unlock()
	status := r.group.Status()
	if !status.Settled {
		return errUnsettled
	}
	s.Voters = slices.Sorted(slices.Values(status.Voters))
	return r.proposeSplit(ctx, s)
}

// holdSplits keeps the shard from splitting until release is called, so that its members can change. It fails during a split.
func (r *replica) holdSplits() (release func(), err error) {
	if r.dividing() || !r.reshaping.TryRLock() {
		return nil, refusal.Errorf(typesv1.Reason_REASON_PLACEMENT_CHANGED, "the members were not changed: shard %d is being split", r.id)
	}
	return r.reshaping.RUnlock, nil
}

// dividing reports whether the catalog here has a split under way of which the shard is the parent or the child.
func (r *replica) dividing() bool {
	s := r.node.catalog.machine.Splitting()
	return s.GetParent() == r.id || s.GetChild() == r.id
}

func (r *replica) proposeSplit(ctx context.Context, s *statev1.Split) error {
	return r.propose(ctx, []*statev1.Command{{Principal: shard.SyncPrincipal, Kind: &statev1.Command_SplitShard{SplitShard: s}}})
}

// finishSplit has the catalog publish this shard, which a split has made.
func (r *replica) finishSplit(ctx context.Context, origin *statev1.Split) {
	for pause := shortPause; !r.node.catalog.machine.Placement(r.id).GetFormed(); pause = min(2*pause, time.Second) {
		failpoint.Hit("cluster/split-before-finish")
		if r.node.cfg.AtSplit(ctx, "before-finish") != nil {
			return
		}
		call, cancel := context.WithTimeout(ctx, r.node.cfg.RouteBudget)
		_, err := r.node.catalog.propose(call, &statev1.Command{Principal: shard.SyncPrincipal, Kind: &statev1.Command_FinishSplit{FinishSplit: origin}})
		cancel()
		if err == nil {
			r.log.Info("the split has finished", "parent", origin.GetParent())
			failpoint.Hit("cluster/split-finished")
			return
		}
		if signal.Sleep(ctx, pause) != nil {
			return
		}
		r.log.Info("the new shard serves, but could not record that in the catalog yet; the node tries again", "error", err)
	}
}

package local

import (
	"context"
	"slices"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/models"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// newFollower describes the engine to the code that keeps the shard in step with the catalog. Only the loop calls the
// methods of the follower, and it gives nothing up when a context ends.
func (e *engine) newFollower() *models.Follower {
	propose := func(_ context.Context, cmds []*statev1.Command) error { return e.applyEach(toShard, cmds) }
	return &models.Follower{ID: shardID, Machine: e.shard, Catalog: e.catalog, Principal: principal, Propose: propose, Upload: propose, Report: e.report, Now: e.clock}
}

// report applies a report of the shard to the catalog.
func (e *engine) report(_ context.Context, report *statev1.ReportShard) error {
	cmd := &statev1.Command{Principal: principal, Kind: &statev1.Command_ReportShard{ReportShard: report}}
	if len(report.GetDropped()) > 0 {
		cmd.Principal = "spex/retire"
	}
	// Items reach the disk with the entry that takes them out of the outbox, which follows at once.
	_, err := e.apply(toCatalog, len(report.GetItems()) == 0, cmd)
	return err
}

// sync exchanges changes between the shard and the catalog until none are left: the
// catalog adds what the shard has learned to the models, the shard gets the new content
// and modes of the models, and a seal in progress completes. Only the loop calls it.
func (e *engine) sync() error {
	ctx := context.Background()
	for first := e.index; ; {
		before := e.index
		if _, err := e.follower.SendOutbox(ctx); err != nil {
			return err
		}
		for one := range slices.Chunk(e.catalog.Models(), 1) {
			if err := e.follower.FollowModels(ctx, one); err != nil {
				return err
			}
			// Nothing waits for the only shard to learn again, so it acknowledges only seals.
			if m := one[0]; models.NeedsEveryShard(m) && !slices.Contains(m.Acknowledged, shardID) {
				if err := e.follower.Acknowledge(ctx, one); err != nil {
					return err
				}
			}
		}
		if e.index == before {
			if e.index != first {
				e.judgeTogether()
			}
			return nil
		}
	}
}

// install installs a version of a specification with its model on the shard.
func (e *engine) install(key machine.SpecKey) error {
	if st, ok := e.shard.Spec(key); ok && st.Installed {
		return nil
	}
	view, ok := e.catalog.Spec(key.Namespace, key.Name, key.Version)
	if !ok {
		return catalog.NoSpec(key.Namespace, key.Name, key.Version)
	}
	if err := e.follower.Install(context.Background(), view); err != nil {
		return err
	}
	return e.sync()
}

package models

import (
	"context"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// retireBatch bounds how many versions one round begins to retire.
const retireBatch = 100

// RetireOldVersions begins to retire the oldest versions of the specifications that have more versions than the catalog
// is set to keep, and all versions of deleted specifications. propose has the catalog apply a command. It returns the versions that it has marked, also with an error.
func RetireOldVersions(ctx context.Context, catalog *catalog.Catalog, propose func(context.Context, *statev1.Command) (*catalog.Result, error)) (begun []machine.SpecKey, err error) {
	for _, key := range catalog.Retirable(retireBatch) {
		res, err := propose(ctx, &statev1.Command{Principal: "spex/retire", Kind: &statev1.Command_RetireSpecification{
			RetireSpecification: &statev1.RetireSpecification{Spec: key.Proto()},
		}})
		if err != nil {
			return begun, err
		}
		if res.Changed {
			begun = append(begun, key)
		}
	}
	return begun, nil
}

// Drops returns the commands for the versions that are being retired and that nothing on the shard refers to.
//
// Tombstones refer to their version until a log entry removes them, and an idle shard logs nothing. So if no version can be dropped
// while tombstones are old enough to go, Drops returns a command all the same: its entry removes some.
func (r *Follower) Drops(models []catalog.ModelStatus) (cmds []*statev1.Command) {
	var waiting *machine.SpecKey
	for i := range models {
		m := &models[i]
		if !m.Retiring || r.hasForgotten(m) {
			continue
		}
		if r.Machine.Droppable(m.Key) {
			cmds = append(cmds, r.drop(m.Key))
		} else if !m.DroppedByShard(r.ID) {
			waiting = &m.Key
		}
	}
	if len(cmds) == 0 && waiting != nil && r.Machine.HasOldTombstones(r.Now()) {
		cmds = append(cmds, r.drop(*waiting))
	}
	return cmds
}

// hasForgotten reports whether the shard has dropped a version so long ago that its note has expired. The catalog keeps the version
// while other shards need it.
func (r *Follower) hasForgotten(m *catalog.ModelStatus) bool {
	if !m.DroppedByShard(r.ID) {
		return false
	}
	_, known := r.Machine.Spec(m.Key)
	return !known
}

func (r *Follower) drop(key machine.SpecKey) *statev1.Command {
	drop := &statev1.DropSpecification{Spec: key.Proto(), DeletedAt: r.Catalog.DeletedAt(key.Namespace, key.Name)}
	return &statev1.Command{Principal: "spex/retire", Kind: &statev1.Command_DropSpecification{DropSpecification: drop}}
}

// DropRetired drops the versions that are being retired and that nothing on the shard
// refers to, and reports them to the catalog.
func (r *Follower) DropRetired(ctx context.Context, models []catalog.ModelStatus) error {
	cmds := r.Drops(models)
	if len(cmds) > 0 {
		if err := r.Propose(ctx, cmds[:min(len(cmds), syncBatch)]); err != nil {
			return err
		}
	}
	report := &statev1.ReportShard{Shard: r.ID}
	for _, m := range models {
		if st, _ := r.Machine.Spec(m.Key); m.Retiring && st.Dropped && !m.DroppedByShard(r.ID) && len(report.Dropped) < syncBatch {
			report.Dropped = append(report.Dropped, m.Key.Proto())
		}
	}
	if len(report.Dropped) == 0 {
		return nil
	}
	return r.Report(ctx, report)
}

package models

import (
	"context"

	"github.com/spexio/spex/fsm"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// retireBatch bounds how many versions one round begins to retire.
const retireBatch = 100

// RetireOldVersions begins to retire the oldest versions of the specifications that have more versions than the catalog
// is set to keep. propose has the catalog apply a command. It returns the versions that it has marked, also with an error.
func RetireOldVersions(ctx context.Context, catalog *fsm.Catalog, propose func(context.Context, *statev1.Command) (*fsm.CatalogResult, error)) (begun []fsm.SpecKey, err error) {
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

// DropRetired drops the versions that are being retired and that nothing on the shard
// refers to, and reports them to the catalog.
func (r *Follower) DropRetired(ctx context.Context, models []fsm.ModelStatus) error {
	var cmds []*statev1.Command
	for _, m := range models {
		if m.Retiring && r.Machine.Droppable(m.Key) {
			cmds = append(cmds, &statev1.Command{Principal: "spex/retire", Kind: &statev1.Command_DropSpecification{
				DropSpecification: &statev1.DropSpecification{Spec: m.Key.Proto()},
			}})
		}
	}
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

package models

import (
	"context"

	"github.com/spexio/spex/fsm"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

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

package fsm

import (
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// No shard can know that deviations of different shards violate a specification together. So the catalog reports
// this, in its own report log.

// reportJoint reports a deviation that violates its specification together with other deviations.
// After a change of the model, all deviations are judged again: reportJoint does not repeat the
// report if the previous judgement had the same result.
func (c *Catalog) reportJoint(m *versionModel, old, now *deviationCount) {
	if !now.joint.GetJoint() || old.joint.GetJoint() {
		return
	}
	c.reports.Add(&statev1.ReportRecord{
		Kind: typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION, Spec: m.key.Proto(), Step: now.first.Proto(), State: now.t.To,
		Transition: transitionProto(now.t), Joint: now.joint,
	}, c.machine.now)
}

// Reports lists reports of the catalog; see Shard.Reports.
func (c *Catalog) Reports(after uint64, filter ReportFilter, limit int) ReportPage {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.reports.Page(after, filter, limit)
}

// LastReport returns the id of the newest report, 0 if there was none yet.
func (c *Catalog) LastReport() uint64 {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.reports.Last()
}

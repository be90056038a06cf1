package judge

import (
	"cmp"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// AffectedInstanceCounter tracks the impact of each deviation: which instances and which releases of services it concerns (package impact).
// Wherever the judge counts or withdraws a finding, this type records that both at the instance and in the shard's counters. It leaves out
// consequences, the steps that are forbidden only because an earlier step has led to an unknown state: their instance is counted for that
// earlier step, and their release is not to blame.
type AffectedInstanceCounter struct {
	// Counts has the shard's totals for each deviation, which must outlast the instances, such as the number of findings by release.
	Counts impact.Counters
	// Entry describes the log entry that is being applied. It is nil in a dry run, which tracks no impact.
	Entry *machine.EntryInfo
	// lastKey and lastID cache the last deviation whose id was computed, and that id. A bad deploy brings the same deviation again and
	// again.
	lastKey ledger.Key
	lastID  string
}

// Active reports whether the instances and releases that deviations affect are tracked: from feature.Impact on, and not in a dry run.
func (c *AffectedInstanceCounter) Active() bool {
	return c.Entry != nil && c.Entry.Level >= feature.Impact
}

// KeyOf converts k, by which the shard's ledger counts a deviation, into the key by which its affected instances are counted: the
// namespace, the specification and the deviation's id.
func (c *AffectedInstanceCounter) KeyOf(k ledger.Key) impact.Key {
	if k != c.lastKey {
		c.lastKey, c.lastID = k, k.ID()
	}
	return impact.Key{Namespace: k.Namespace, Spec: k.Spec, Deviation: c.lastID}
}

// ObserveRelease records at what time the release of the service that sent req was seen running. That is when the step arrived, since a new
// release may report old events. But a source or an event log tells of earlier releases, in any order, so for their steps the event time
// counts.
func (c *AffectedInstanceCounter) ObserveRelease(spec machine.SpecKey, req *StepRequest) {
	if req.Stamp == "" || !c.Active() {
		return
	}
	at := req.Arrived
	if req.Sourced || req.FromLog {
		at = min(cmp.Or(req.EventTime, at), at)
	}
	if release := req.Stamp.Release(); release != "" {
		c.Counts.RecordRelease(spec.Namespace, spec.Name, release, at)
	}
}

// Count records the finding f in the shard's totals, and in the list of deviations that its instance has. in is nil if there is no
// instance.
func (c *AffectedInstanceCounter) Count(in *Instance, f impact.Finding) {
	if in == nil {
		c.Counts.Count(f)
		return
	}
	in.Deviations = c.Counts.AddFinding(in.Deviations, f)
}

// stepFinding describes the step seq of an instance, which deviated with the transition t, in the form in which affected instances are
// counted: its deviation, its sequence number and its sender's release. The times are left empty.
func (c *AffectedInstanceCounter) stepFinding(spec machine.SpecKey, in *Instance, seq uint64, t model.Transition) impact.Finding {
	key := ledger.Key{Namespace: spec.Namespace, Spec: spec.Name, Kind: ledger.Step, Transition: t}
	return impact.Finding{Key: c.KeyOf(key), Seq: seq, Release: in.releaseAt(seq)}
}

// countStep records that the deviation of the step o affects the instance in, and the release that sent the step. in is nil if the instance
// is gone.
func (c *AffectedInstanceCounter) countStep(spec machine.SpecKey, in *Instance, o DeviatingStep) {
	if c.Active() {
		f := c.stepFinding(spec, in, o.Ref.Seq, o.T)
		f.Happened, f.Stored = o.happened(), o.StoredAt
		c.Count(in, f)
	}
}

// withdrawStep takes the step seq, which deviated with the transition t, out of the counts of affected instances and releases.
func (c *AffectedInstanceCounter) withdrawStep(in *Instance, seq uint64, t model.Transition) {
	if c.Active() {
		in.Deviations = c.Counts.Withdraw(in.Deviations, c.stepFinding(in.Spec, in, seq, t))
	}
}

// applyReport adds the broken rule, missed deadline or timeout that the report r tells of to the counts of affected instances and releases,
// or takes it out if r is a withdrawal. The report must have its time already, which Judge.Report sets.
func (c *AffectedInstanceCounter) applyReport(in *Instance, r *statev1.ReportRecord) {
	key, ok := ledger.KeyOf(r)
	if !c.Active() || !ok || key.Kind == ledger.Unchecked {
		return
	}
	f := impact.Finding{Key: c.KeyOf(key), Happened: ledger.Happened(r), Stored: r.Time}
	if !r.GetFinding().GetExistingRows() {
		f.Seq = r.GetStep().GetSeq()
		f.Release = in.releaseAt(f.Seq)
	}
	if r.GetFinding().GetWithdrawn() {
		in.Deviations = c.Counts.Withdraw(in.Deviations, f)
	} else {
		c.Count(in, f)
	}
}

// countInstanceEnd counts, for each deviation of an instance, that an affected instance is gone. how says in which way it was removed.
func (c *AffectedInstanceCounter) countInstanceEnd(in *Instance, how impact.Ending) {
	c.Counts.CountEnd(in.Spec.Namespace, in.Spec.Name, in.Deviations, how)
}

package judge

import (
	"cmp"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// AffectedInstanceCounter tracks the impact of each deviation: which instances and which releases it concerns (package impact). Wherever the judge
// counts or withdraws a finding, AffectedInstanceCounter records that both at the instance and in the shard's counters. It leaves out consequences:
// their instance already has the step that led to them, and their release is not to blame.
type AffectedInstanceCounter struct {
	// Counts has what must outlast the instances, such as the findings by release.
	Counts impact.Counters
	// Entry describes the log entry that is being applied. It is nil in a dry run, which tracks no impact.
	Entry *machine.EntryInfo
	// lastKey and lastID cache the last deviation id that KeyOf computed. A bad deploy brings the same deviation again and again.
	lastKey ledger.Key
	lastID  string
}

// Active reports whether the impact of deviations is tracked: from feature.Impact on, and not in a dry run.
func (c *AffectedInstanceCounter) Active() bool {
	return c.Entry != nil && c.Entry.Level >= feature.Impact
}

// KeyOf converts the ledger's key of a deviation into the key of the impact counters, which has the deviation's id.
func (c *AffectedInstanceCounter) KeyOf(k ledger.Key) impact.Key {
	if k != c.lastKey {
		c.lastKey, c.lastID = k, k.ID()
	}
	return impact.Key{Namespace: k.Namespace, Spec: k.Spec, Deviation: c.lastID}
}

// ObserveRelease records when the release that has sent a stored request was seen. That is when the step arrived, since a new release may
// report old events. But a source or an event log tells of earlier releases, in any order, so there the event time counts.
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

// Count records a finding in the shard's counters and among the deviations of its instance. in is nil if there is no instance.
func (c *AffectedInstanceCounter) Count(in *Instance, f impact.Finding) {
	if in == nil {
		c.Counts.Count(f)
		return
	}
	in.Deviations = c.Counts.AddFinding(in.Deviations, f)
}

// stepFinding describes the deviating step seq with the transition t as a finding for package impact, without its times.
func (c *AffectedInstanceCounter) stepFinding(spec machine.SpecKey, in *Instance, seq uint64, t model.Transition) impact.Finding {
	key := ledger.Key{Namespace: spec.Namespace, Spec: spec.Name, Kind: ledger.Step, Transition: t}
	return impact.Finding{Key: c.KeyOf(key), Seq: seq, Release: in.releaseAt(seq)}
}

// countStep records the impact of a deviating step. in is nil if the instance is gone.
func (c *AffectedInstanceCounter) countStep(spec machine.SpecKey, in *Instance, o DeviatingStep) {
	if c.Active() {
		f := c.stepFinding(spec, in, o.Ref.Seq, o.T)
		f.Happened, f.Stored = o.happened(), o.StoredAt
		c.Count(in, f)
	}
}

// withdrawStep takes back what countStep has recorded for the step seq of an instance, which deviated with the transition t.
func (c *AffectedInstanceCounter) withdrawStep(in *Instance, seq uint64, t model.Transition) {
	if c.Active() {
		in.Deviations = c.Counts.Withdraw(in.Deviations, c.stepFinding(in.Spec, in, seq, t))
	}
}

// applyReport records or withdraws the impact of the broken rule, the missed deadline or the timeout that a report tells of. The report
// must have its time already, which Judge.Report sets.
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

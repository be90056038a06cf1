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

// ImpactCounter notes each finding at its instance and in the book of the shard, wherever the judge counts or withdraws the finding.
// A consequence is not noted: its instance has the step that led to it, and its release is not to blame.
type ImpactCounter struct {
	Counts impact.Counters
	// Entry is nil in a trial, which lists no instances.
	Entry *machine.EntryInfo
	// lastID is the id of lastKey. A bad deploy brings the same deviation again and again.
	lastKey ledger.Key
	lastID  string
}

func (c *ImpactCounter) Active() bool { return c.Entry != nil && c.Entry.Level >= feature.Impact }

func (c *ImpactCounter) KeyOf(k ledger.Key) impact.Key {
	if k != c.lastKey {
		c.lastKey, c.lastID = k, k.ID()
	}
	return impact.Key{Namespace: k.Namespace, Spec: k.Spec, Deviation: c.lastID}
}

// ObserveRelease notes the release of a stored request. A release is seen when its step arrives, since a new release may report old
// events. But a source or a log tells of the releases of the past, in any order.
func (c *ImpactCounter) ObserveRelease(spec machine.SpecKey, req *StepRequest) {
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

// Count notes a finding. in is nil if there is no instance.
func (c *ImpactCounter) Count(in *Instance, f impact.Finding) {
	if in == nil {
		c.Counts.Count(f)
		return
	}
	in.Deviations = c.Counts.AddFinding(in.Deviations, f)
}

func (c *ImpactCounter) stepFinding(spec machine.SpecKey, in *Instance, seq uint64, t model.Transition) impact.Finding {
	key := ledger.Key{Namespace: spec.Namespace, Spec: spec.Name, Kind: ledger.Step, Transition: t}
	return impact.Finding{Key: c.KeyOf(key), Seq: seq, Release: in.releaseAt(seq)}
}

// countStep notes a deviating step. in is nil if the instance is gone.
func (c *ImpactCounter) countStep(spec machine.SpecKey, in *Instance, o DeviatingStep) {
	if c.Active() {
		f := c.stepFinding(spec, in, o.Ref.Seq, o.T)
		f.Happened, f.Stored = o.happened(), o.At
		c.Count(in, f)
	}
}

// withdrawStep is the inverse of countStep.
func (c *ImpactCounter) withdrawStep(in *Instance, seq uint64, t model.Transition) {
	if c.Active() {
		in.Deviations = c.Counts.Withdraw(in.Deviations, c.stepFinding(in.Spec, in, seq, t))
	}
}

// applyReport notes or withdraws the broken rule, the missed deadline or the timeout of a report that has its time.
func (c *ImpactCounter) applyReport(in *Instance, r *statev1.ReportRecord) {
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

// countInstanceEnd counts the end of an instance for its deviations.
func (c *ImpactCounter) countInstanceEnd(in *Instance, how impact.Ending) {
	c.Counts.CountEnd(in.Spec.Namespace, in.Spec.Name, in.Deviations, how)
}

package fsm

import (
	"cmp"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// impactCounter notes each finding at its instance and in the book of the shard, wherever the judge counts or withdraws the finding.
// A consequence is not noted: its instance has the step that led to it, and its release is not to blame.
type impactCounter struct {
	counts impact.Counters
	// entry is nil in a trial, which lists no instances.
	entry *entryInfo
	// lastID is the id of lastKey. A bad deploy brings the same deviation again and again.
	lastKey ledger.Key
	lastID  string
}

func (c *impactCounter) active() bool { return c.entry != nil && c.entry.level >= feature.Impact }

func (c *impactCounter) keyOf(k ledger.Key) impact.Key {
	if k != c.lastKey {
		c.lastKey, c.lastID = k, k.ID()
	}
	return impact.Key{Namespace: k.Namespace, Spec: k.Spec, Deviation: c.lastID}
}

// observeRelease notes the release of a stored request. A release is seen when its step arrives, since a new release may report old
// events. But a source or a log tells of the releases of the past, in any order.
func (c *impactCounter) observeRelease(spec SpecKey, req *stepRequest) {
	if req.stamp == "" || !c.active() {
		return
	}
	at := req.arrived
	if req.sourced || req.fromLog {
		at = min(cmp.Or(req.eventTime, at), at)
	}
	if release := req.stamp.Release(); release != "" {
		c.counts.RecordRelease(spec.Namespace, spec.Name, release, at)
	}
}

// count notes a finding. in is nil if there is no instance.
func (c *impactCounter) count(in *instance, f impact.Finding) {
	if in == nil {
		c.counts.Count(f)
		return
	}
	in.deviations = c.counts.AddFinding(in.deviations, f)
}

func (c *impactCounter) stepFinding(spec SpecKey, in *instance, seq uint64, t model.Transition) impact.Finding {
	key := ledger.Key{Namespace: spec.Namespace, Spec: spec.Name, Kind: ledger.Step, Transition: t}
	return impact.Finding{Key: c.keyOf(key), Seq: seq, Release: in.releaseAt(seq)}
}

// countStep notes a deviating step. in is nil if the instance is gone.
func (c *impactCounter) countStep(spec SpecKey, in *instance, o deviatingStep) {
	if c.active() {
		f := c.stepFinding(spec, in, o.ref.Seq, o.t)
		f.Happened, f.Stored = o.happened(), o.at
		c.count(in, f)
	}
}

// withdrawStep is the inverse of countStep.
func (c *impactCounter) withdrawStep(in *instance, seq uint64, t model.Transition) {
	if c.active() {
		in.deviations = c.counts.Withdraw(in.deviations, c.stepFinding(in.spec, in, seq, t))
	}
}

// applyReport notes or withdraws the broken rule, the missed deadline or the timeout of a report that has its time.
func (c *impactCounter) applyReport(in *instance, r *statev1.ReportRecord) {
	key, ok := ledger.KeyOf(r)
	if !c.active() || !ok || key.Kind == ledger.Unchecked {
		return
	}
	f := impact.Finding{Key: c.keyOf(key), Happened: ledger.Happened(r), Stored: r.Time}
	if !r.GetFinding().GetExistingRows() {
		f.Seq = r.GetStep().GetSeq()
		f.Release = in.releaseAt(f.Seq)
	}
	if r.GetFinding().GetWithdrawn() {
		in.deviations = c.counts.Withdraw(in.deviations, f)
	} else {
		c.count(in, f)
	}
}

// countInstanceEnd counts the end of an instance for its deviations.
func (c *impactCounter) countInstanceEnd(in *instance, how impact.Ending) {
	c.counts.CountEnd(in.spec.Namespace, in.spec.Name, in.deviations, how)
}

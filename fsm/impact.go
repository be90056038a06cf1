package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/provenance"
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

// releaseAt returns the release of a step, if the history has the step. in may be nil.
func (in *instance) releaseAt(seq uint64) provenance.Release {
	if in == nil || !in.history.has(seq) {
		return ""
	}
	return in.history.at(seq).stamp.Release()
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

// countLostImpact notes the lost step of a report that has its time. in is nil if the step has no instance.
func countLostImpact(c *impactCounter, in *instance, r *statev1.ReportRecord, st heldStep) {
	key, _ := ledger.KeyOf(r)
	if c.active() && key.Spec != "" {
		c.count(in, impact.Finding{Key: c.keyOf(key), Release: inputOf(st.cmd).stamp.Release(), Happened: ledger.Happened(r), Stored: r.Time})
	}
}

// countInstanceEnd counts the end of an instance for its deviations.
func (c *impactCounter) countInstanceEnd(in *instance, how impact.Ending) {
	c.counts.CountEnd(in.spec.Namespace, in.spec.Name, in.deviations, how)
}

// Story returns what a diagnosis reads of the instance. Unlike Step, it puts nothing into words.
func (v *InstanceView) Story() impact.Story {
	order := v.InOrder()
	story := impact.Story{Meta: v.Meta, Involved: v.deviations, Steps: make([]impact.Step, len(order))}
	story.Retention = int64(v.spec.definition.GetPruneTimeout().AsDuration())
	story.Rules = v.spec.ruleSet
	for i, seq := range order {
		st := v.history.at(seq)
		story.Steps[i] = impact.Step{
			Transition: *st.t, Seq: seq, Happened: st.timelineStep(seq, 0).Time, Stored: st.time, Data: st.data, Stamp: st.stamp, Causes: st.extra.GetCauses(),
			Inferred: st.kind == stepInferred, Adopted: st.kind == stepAdopted,
		}
	}
	return story
}

// RowStory is Story for an instance whose steps encode rows, and empty for any other. whole reports whether the story has every
// step with an action since the instance began.
func (v *InstanceView) RowStory() (story impact.Story, whole func(action string) bool) {
	if v.spec.ruleSet.Encoding() == nil {
		return impact.Story{}, nil
	}
	isCut := v.Adopted || v.FirstKept > 1 || len(v.versionSpans) > 0 // an earlier version may have had other actions
	lacksSteps := v.LacksStep || len(v.Lost) > 0 || len(v.Held) > 0
	unrecorded := v.rows.Unrecorded()
	return v.Story(), func(action string) bool { return !isCut && !lacksSteps && !slices.Contains(unrecorded, action) }
}

package triage

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/lookup"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Class is the key by which Counts groups deviations and blind spots. State is empty for blind spots.
type Class struct{ Spec, Kind, State string }

// Counts summarises the list of a namespace for metrics. Its size does not depend on the number of deviations.
type Counts struct {
	// Deviations counts the deviations in all states, and BlindSpots the blind spots that fail the gate.
	Deviations, BlindSpots map[Class]int
	// Failing counts the deviations that fail a gate, by specification. It also has the specifications without any.
	Failing map[string]int
	// Unreviewed counts, by specification and over all versions, the deviating transitions that have a settled finding and that nobody has
	// rejected. It has entries only for the specifications whose findings late steps can withdraw, and is nil if the list is incomplete.
	Unreviewed map[string]int
}

// Count returns the numbers of deviations and blind spots for a request without filters. failures are the shards that did not respond. It
// is cheaper than List, since it neither sorts nor describes the deviations, and it has no limit.
func Count(failures []*spexv1.ShardFailure, req *spexv1.ListDeviationsRequest, f ListInput, now time.Time) Counts {
	resp := &spexv1.ListDeviationsResponse{Failures: failures, Checked: f.sumChecked()}
	unreviewed := f.unreviewed() // first, since adding up the parts may change f.Steps
	resp.List = f.deviations(resp.Checked, req, now)
	f.addBlindSpots(resp, req, f.blindSpots(resp, req, now), now)
	counts := CountsOf(resp)
	if Incomplete(resp) == nil {
		counts.Unreviewed = unreviewed
	}
	return counts
}

// unreviewed counts, by specification, the deviating transitions that have a settled finding and that nobody has rejected. It leaves out
// learned models, and the specifications with more distinct deviations than a shard keeps.
func (f ListInput) unreviewed() map[string]int {
	counts := map[string]int{}
	for name, s := range f.Specs {
		if slices.ContainsFunc(s.Versions, func(v *Version) bool { return lookup.Judges(v.Definition) }) {
			counts[name] = 0
		}
	}
	// part identifies a deviation within one version.
	type part struct {
		id      string
		version uint64
	}
	restored := map[part]uint64{} // unsettled findings that were restored from a backup come as separate parts
	for _, d := range f.Parts {
		if d.Kind == Step && hasUnsettled(d) {
			restored[part{d.Id, d.SpecVersion}] += d.Unsettled
		}
	}
	for _, d := range f.Steps {
		young := d.Unsettled
		if len(restored) > 0 {
			young += restored[part{ID(StepKey(d)), d.SpecVersion}]
		}
		if _, revisable := counts[d.Spec]; revisable && d.Rejection == nil && d.Count > young {
			counts[d.Spec]++
		}
	}
	for _, o := range f.Overflow {
		delete(counts, o.Spec)
	}
	return counts
}

// CountsOf counts the deviations and blind spots in a finished list. It does not set Unreviewed.
func CountsOf(resp *spexv1.ListDeviationsResponse) Counts {
	c := Counts{Deviations: map[Class]int{}, BlindSpots: map[Class]int{}, Failing: map[string]int{}}
	for _, checked := range resp.GetChecked() {
		c.Failing[checked.GetSpec()] = 0
	}
	for _, d := range resp.GetList() {
		c.Deviations[Class{d.GetSpec(), d.GetKind(), d.GetState()}]++
		fails := 0
		if d.GetFails() {
			fails = 1
		}
		c.Failing[d.GetSpec()] += fails
	}
	for _, b := range resp.GetBlindSpots() {
		if !b.GetNote() {
			c.BlindSpots[Class{Spec: b.GetSpec(), Kind: b.GetKind()}]++
		}
	}
	if resp.GetListTruncated() { // the counts lack the deviations beyond the limit of the list
		c.BlindSpots[Class{Kind: Truncated}] = 1
	}
	return c
}

package triage

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func hasUnsettled(d *spexv1.DeviationInfo) bool {
	return d.GetUnsettled()+d.GetUnsettledConsequences() > 0
}

// lastSettled returns when the newest settled finding of d was stored, in Unix nanoseconds. d is a part or a sum.
func lastSettled(d *spexv1.DeviationInfo) int64 {
	if hasUnsettled(d) {
		return nanos(d.GetLastSettledTime())
	}
	return nanos(d.GetLastStoredTime())
}

// addSettling adds the counts of the unsettled findings of the part d to into, and updates into.LastSettledTime. Add calls it before it
// changes into.LastStoredTime.
func addSettling(into, d *spexv1.DeviationInfo) {
	if hasUnsettled(into) || hasUnsettled(d) {
		into.LastSettledTime = Timestamp(max(lastSettled(into), lastSettled(d)))
		into.Unsettled += d.GetUnsettled()
		into.UnsettledConsequences += d.GetUnsettledConsequences()
	}
}

// awaits reports whether the unsettled findings of a specification stay in the list for req. They stay until all findings up to
// Settling.AwaitThrough have settled, and always if req has no such time.
func awaits(req *spexv1.ListDeviationsRequest, checked []*spexv1.Checked, spec string) bool {
	through := req.GetSettling().GetAwaitThrough()
	return through == nil || SettledUntil(checked, spec).Before(through.AsTime())
}

// SettledUntil returns the time up to which the findings of a specification have settled, or the Unix epoch if no shard has said so.
func SettledUntil(checked []*spexv1.Checked, spec string) time.Time {
	for _, c := range checked {
		if c.GetSpec() == spec {
			return c.GetSettledUntil().AsTime()
		}
	}
	return time.Unix(0, 0)
}

// leaveOutUnsettled subtracts the unsettled findings from the counts of a deviation, and moves its last times back to the newest settled
// finding.
func leaveOutUnsettled(d *spexv1.DeviationInfo) {
	d.Count -= min(d.Count, d.Unsettled)
	if c := d.Consequences; c != nil {
		d.Consequences = &typesv1.Consequences{Count: c.Count - min(c.Count, d.UnsettledConsequences), Examples: c.Examples}
	}
	if d.LastSettledTime != nil {
		d.LastStoredTime = d.LastSettledTime
		d.LastHappenedTime = Timestamp(min(lastHappened(d), nanos(d.LastSettledTime)))
	}
	d.Unsettled, d.UnsettledConsequences = 0, 0
}

// ForUsers clears the fields of a deviation that are only for messages between nodes.
func ForUsers(d *spexv1.DeviationInfo) {
	d.LastHappenedTime, d.LastSettledTime, d.Unsettled, d.UnsettledConsequences = nil, nil, 0, 0
	d.RulesOfVersion = nil
}

// unsettledFindings describes the unchecked findings of a rule that a list leaves out, since they have not settled.
type unsettledFindings struct {
	// first counts those that are the first of their instance, and repeats the others.
	first, repeats uint64
	// after is the time after which they were stored, in Unix nanoseconds, or 0 if there are none.
	after int64
}

// mayHave reports whether a finding that was stored at a time may be among them.
func (u unsettledFindings) mayHave(at int64) bool { return u.after != 0 && at > u.after }

// UnsettledPart returns the part that counts the unchecked findings of a rule that have not settled: how many are the first of their
// instance, and how many are repeats. listedAs is their typesv1.Finding.ListedAs.
func UnsettledPart(spec, rule, listedAs string, first, repeats uint64) *spexv1.BlindSpot {
	return &spexv1.BlindSpot{Kind: Unsettled, Spec: spec, Rule: rule, Reason: listedAs, Count: first, Total: repeats}
}

// unsettledUnchecked returns the findings of a rule that the list for req leaves out of the blind spot of a kind.
func (f ListInput) unsettledUnchecked(
	req *spexv1.ListDeviationsRequest, checked []*spexv1.Checked, kind, spec, rule string,
) (u unsettledFindings) {
	if awaits(req, checked, spec) {
		return u
	}
	for _, part := range f.partsOf(Unsettled, spec) {
		if part.Rule == rule && cmp.Or(part.Reason, RuleUnchecked) == kind {
			u = unsettledFindings{u.first + part.Count, u.repeats + part.Total, SettledUntil(checked, spec).UnixNano()}
		}
	}
	return u
}

// unsettledSpots returns a blind spot of the kind Unsettled for each specification with unsettled findings for which a gate must wait. Its
// Total is the number of failing deviations with such findings, and its Count the number of these that might not fail without them. Both
// are 0 if only unchecked rules are unsettled.
func (f ListInput) unsettledSpots(checked []*spexv1.Checked, req *spexv1.ListDeviationsRequest, list []*spexv1.DeviationInfo, now time.Time) (spots []*spexv1.BlindSpot) {
	for _, c := range checked {
		if req.GetSettling() == nil || !awaits(req, checked, c.Spec) {
			continue
		}
		// A late step that withdraws one finding may make another, so the gate also waits for the findings of the next seconds.
		b := &spexv1.BlindSpot{Kind: Unsettled, Spec: c.Spec, Since: timestamppb.New(now.Add(settle.Quiet))}
		for _, d := range list {
			if d.Spec != c.Spec || !d.Fails || !hasUnsettled(d) {
				continue
			}
			b.Total++
			if d.Count <= d.Unsettled || d.State == Back || req.GetSince() != nil {
				b.Count++
			}
		}
		unchecked := slices.ContainsFunc(f.BlindSpots, func(part *spexv1.BlindSpot) bool { return part.Kind == Unsettled && part.Spec == c.Spec })
		switch {
		case b.Total > 0:
			b.Text = fmt.Sprintf("Late steps may still withdraw new findings of %s: try again in a moment.", wording.Count(b.Total, "deviation"))
		case unchecked:
			b.Text = "Late steps may still decide rules that are unchecked: try again in a moment."
		default:
			continue
		}
		spots = append(spots, b)
	}
	return spots
}

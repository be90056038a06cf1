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

// IsCondition reports whether a blind spot describes something that holds at present, such as a source that is behind, and does not count
// dated cases, such as refused steps.
func IsCondition(b *spexv1.BlindSpot) bool {
	return !slices.Contains(guideOf(b).marks, Fixed) || b.GetCount() == 0
}

// HasSettled reports whether a condition that has been listed without a break for some time is unlikely to pass by itself. Steps and
// findings that only wait never settle as such: they end as a verdict, or as another blind spot.
func HasSettled(b *spexv1.BlindSpot, listedFor time.Duration) bool {
	switch {
	case b.GetGroup() == groupWait:
		return false
	case b.GetKind() == NoSteps && b.GetFirstTime() == nil: // the specification may be new
		return listedFor >= maxQuietTime
	case b.GetTask() == taskWait, b.GetKind() == OlderVersion: // a restart, a failover or a migration may be under way
		return listedFor >= settle.Longest
	}
	return listedFor >= settle.Quiet
}

// heldSpots returns the blind spot for the held steps that c counts, if any. A busy system always has some. So a gate disregards those that
// have arrived well after its first request, and waits for the others until they are as old as a settled finding.
func (f ListInput) heldSpots(c *spexv1.Checked, req *spexv1.ListDeviationsRequest, now time.Time) []*spexv1.BlindSpot {
	isGate := req.GetSettling() != nil && !req.GetSettling().GetOnlyTime() && !settle.AwaitsNone(req.GetSettling())
	through, since := req.GetSettling().GetAwaitThrough(), c.HeldSince.AsTime()
	if c.Held == 0 || isGate && through != nil && since.After(through.AsTime().Add(-settle.Quiet/2)) {
		return nil
	}
	text := fmt.Sprintf("Not judged yet, since earlier steps have not arrived: %s.", wording.Count(c.Held, "held step"))
	spots := []*spexv1.BlindSpot{{Kind: Held, Count: c.Held, Text: text, Where: "held > 0"}}
	if isGate && now.Sub(since) < cmp.Or(f.SettleTime, settle.Quiet) {
		text = "The earlier steps of held steps may still come: try again in a moment."
		spots = append(spots, &spexv1.BlindSpot{Kind: Unsettled, Since: timestamppb.New(now.Add(settle.Quiet)), Text: text})
	}
	return spots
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
		case c.Pending > 0:
			b.Text = "Steps await their verdicts: try again in a moment."
		case unchecked:
			b.Text = "Late steps may still decide rules that are unchecked: try again in a moment."
		default:
			continue
		}
		spots = append(spots, b)
	}
	return spots
}

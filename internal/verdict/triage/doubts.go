package triage

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Shards send parts of these kinds about their instances as they are now. No user sees them.
const (
	// inDoubt has the kind of its blind spot as the reason. Its total is the number of further instances that may be in doubt.
	inDoubt = "in_doubt"
	// unrecorded is about overdue instances that an earlier release has left without a finding. It has a rule, or else the state of
	// a timeout as the reason. Its count certainly has no findings, and its total perhaps.
	unrecorded = "unrecorded"
)

// byRecovery is the text of a part about restored instances whose shard was recovered.
const byRecovery = "recovery"

// DoubtParts returns the parts for the doubts of a shard. definition returns a version of a specification, the newest for 0, or nil.
func DoubtParts(doubts []ledger.Doubt, definition func(spec string, version uint64) *typesv1.Specification) (parts []*spexv1.BlindSpot) {
	found := map[[4]string]*spexv1.BlindSpot{}
	part := func(kind, spec, rule, reason string) *spexv1.BlindSpot {
		name := [4]string{kind, spec, rule, reason}
		if found[name] == nil {
			found[name] = &spexv1.BlindSpot{Kind: kind, Spec: spec, Rule: rule, Reason: reason}
			parts = append(parts, found[name])
		}
		return found[name]
	}
	part(inDoubt, "", "", "") // for HasDoubts
	for _, d := range doubts {
		doubt := func(kind, rule string, certain bool) {
			switch {
			case certain:
				part(inDoubt, d.Spec, rule, kind).Instances += d.Instances
			case d.Unknown:
				part(inDoubt, d.Spec, rule, kind).Total += d.Instances
			}
		}
		newest := definition(d.Spec, 0)
		for _, r := range definition(d.Spec, d.Version).GetRules() {
			if HasRule(newest, r) { // else OlderVersion has the instances
				doubt(RuleUnchecked, r.GetName(), slices.Contains(d.Unchecked, r.GetName()))
			}
		}
		doubt(ImpossibleTime, "", d.ImpossibleTime)
		if d.OrderUnknown {
			doubt(OrderUnknown, "", true)
		}
		if d.Excused {
			doubt(LacksStep, "", true)
		}
		if d.Restored {
			doubt(Restored, "", true)
			part(inDoubt, d.Spec, "", Restored).LastTime = Timestamp(d.RestoreTime)
		}
		if d.Restored && d.Recovered {
			part(inDoubt, d.Spec, "", Restored).Text = byRecovery
		}
		for _, rule := range d.Unreported {
			part(unrecorded, d.Spec, rule, "").Count += d.Instances
		}
		if d.TimeoutUnreported {
			part(unrecorded, d.Spec, "", d.State).Count += d.Instances
		} else if d.TimedOut {
			part(unrecorded, d.Spec, "", d.State).Total += d.Instances
		}
	}
	return parts
}

// HasDoubts reports whether the response of a shard has DoubtParts. That of an earlier release has none.
func HasDoubts(resp *spexv1.ListDeviationsResponse) bool {
	return slices.ContainsFunc(resp.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == inDoubt })
}

// doubtSum counts the instances that a blind spot is still about, and those that it may be about.
type doubtSum struct{ instances, unknown uint64 }

func (f Findings) doubtsOf(b *spexv1.BlindSpot) (sum doubtSum) {
	if b.Possible != nil {
		return doubtSum{instances: b.Count - min(b.Count, f.goneOf(b))}
	}
	for _, part := range f.BlindSpots {
		same := part.Reason == b.Kind && part.Spec == b.Spec && part.Rule == b.Rule
		if part.Kind == inDoubt && same {
			sum = doubtSum{sum.instances + part.Instances, sum.unknown + part.Total}
		}
	}
	return sum
}

// restoredSpots returns the blind spot for the instances of a specification that a restore has marked, if there are any.
func (f Findings) restoredSpots(spec string, req *spexv1.ListDeviationsRequest) []*spexv1.BlindSpot {
	b := &spexv1.BlindSpot{Kind: Restored, Spec: spec, Where: "lacks_step"}
	loss := "The restore at %s has lost the steps since its backup"
	for _, part := range f.BlindSpots {
		if part.Kind == inDoubt && part.Reason == Restored && part.Spec == spec {
			b.Count += part.Instances
			b.LastTime = Timestamp(max(nanos(b.LastTime), nanos(part.LastTime)))
			if part.Text == byRecovery {
				loss = "The recovery of a shard at %s may have lost steps"
			}
		}
	}
	if b.Count == 0 || nanos(b.LastTime) < nanos(req.GetSince()) {
		return nil
	}
	b.Text = fmt.Sprintf(loss+": %s under way may lack a step.",
		b.LastTime.AsTime().Format("2006-01-02 15:04:05Z"), wording.Count(b.Count, "instance"))
	return []*spexv1.BlindSpot{b}
}

// hasEnded reports whether a blind spot is about instances, none of which is in doubt any more.
func (f Findings) hasEnded(b *spexv1.BlindSpot, req *spexv1.ListDeviationsRequest, checked []*spexv1.Checked) bool {
	ofInstances := slices.Contains([]string{RuleUnchecked, ImpossibleTime, OrderUnknown, LacksStep}, b.Kind)
	asksForThePast := req.GetWithEnded() || req.GetSince() != nil || req.GetUntil() != nil
	if !ofInstances || asksForThePast || !f.KnowsDoubts {
		return false
	}
	if f.prunedLossOf(b).recurs() || f.goesOn(b, checked) {
		return false
	}
	sum := f.doubtsOf(b)
	return sum.unknown == 0 && sum.instances <= f.unsettledUnchecked(req, checked, b.Spec, b.Rule)
}

// unrecordedParts returns parts for the overdue instances without findings. recorded reports whether a deviation has any finding.
func (f Findings) unrecordedParts(recorded func(id string) bool) (parts []*spexv1.DeviationInfo) {
	for _, b := range f.BlindSpots {
		if b.Kind != unrecorded {
			continue
		}
		d := Part(ledger.Key{Spec: b.Spec, Kind: ledger.Overdue, Rule: b.Rule})
		if b.Rule == "" {
			d = Part(ledger.Key{Spec: b.Spec, Kind: ledger.Timeout, Transition: model.Transition{From: b.Reason}})
		}
		d.Count, d.Explanation = b.Count, "These instances are overdue now. That began before their migration, or before an upgrade, so it has no time."
		// A crowded index has instances without their states. Their findings may be those of any state.
		underItsState := b.Rule == "" && b.Reason == "" && slices.ContainsFunc(f.Parts, func(p *spexv1.DeviationInfo) bool {
			return p.Spec == b.Spec && p.Kind == Timeout && recorded(p.Id)
		})
		if !recorded(d.Id) && !underItsState {
			d.Count += b.Total
		}
		if d.Count > 0 {
			parts = append(parts, d)
		}
	}
	return parts
}

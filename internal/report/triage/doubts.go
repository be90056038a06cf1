package triage

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The kinds of internal parts, in which shards describe the present status of their instances. They travel as blind spots, but no user sees
// them.
const (
	// stillUnchecked counts the existing instances that a blind spot is still about. Reason is the kind of that blind spot, and
	// Instances their number.
	stillUnchecked = "in_doubt"
	// unrecorded counts overdue instances that an older Spex release has left without a finding. Rule is the overdue rule; for a timeout,
	// Reason is the state instead. Count is the number of instances that certainly have no finding, and Total the number that may have
	// none.
	unrecorded = "unrecorded"
	// restoredGone counts the instances that were under way at a restore and no longer exist, in the form of OutcomePart.
	restoredGone = "restored_gone"
)

// byRecovery is the Text of a part that counts restored instances, if they come from the recovery of a shard and not from an ordinary
// restore.
const byRecovery = "recovery"

// DoubtParts converts a shard's counts of instances that are unchecked, or overdue without a finding, to the internal parts that the shard
// sends with its response. definition returns a version of a specification, the newest for 0, or nil.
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
	part(stillUnchecked, "", "", "") // always present: without it, a node of v0.8.0 reports an unfinished upgrade
	for _, d := range doubts {
		doubt := func(kind, rule string, holds bool) {
			if holds {
				part(stillUnchecked, d.Spec, rule, kind).Instances += d.Instances
			}
		}
		newest := definition(d.Spec, 0)
		for _, r := range definition(d.Spec, d.Version).GetRules() {
			if HasRule(newest, r) { // otherwise the blind spot OlderVersion counts these instances
				doubt(RuleUnchecked, r.GetName(), slices.Contains(d.Unchecked, r.GetName()))
			}
		}
		doubt(ImpossibleTime, "", d.ImpossibleTime)
		doubt(OrderUnknown, "", d.OrderUnknown)
		doubt(LacksStep, "", d.Excused)
		doubt(Adoption, "", d.Adoption)
		doubt(Unseen, "", d.Unseen)
		doubt(Restored, "", d.Restored)
		if d.Restored {
			part(stillUnchecked, d.Spec, "", Restored).LastTime = Timestamp(d.RestoreTime)
		}
		if d.Restored && d.Recovered {
			part(stillUnchecked, d.Spec, "", Restored).Text = byRecovery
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

// instancesInDoubt counts the existing instances that a blind spot is certainly still about.
func (f ListInput) instancesInDoubt(b *spexv1.BlindSpot) (n uint64) {
	if b.Possible != nil {
		return b.Count - min(b.Count, f.goneOf(b))
	}
	for _, part := range f.partsOf(stillUnchecked, b.Spec) {
		if part.Reason == b.Kind && part.Rule == b.Rule {
			n += part.Instances
		}
	}
	return n
}

// restoredSpots returns one blind spot for the instances of a specification that may lack steps because they were running at a restore. It
// returns nil if there are none, or if the restore is older than the time range of req.
func (f ListInput) restoredSpots(spec string, req *spexv1.ListDeviationsRequest) []*spexv1.BlindSpot {
	b := &spexv1.BlindSpot{Kind: Restored, Spec: spec, Where: "lacks_step"}
	loss := "The restore or recovery at %s may have lost steps"
	for _, part := range f.partsOf(restoredGone, spec) {
		b.Count += part.Total
		b.LastTime = Timestamp(max(nanos(b.LastTime), nanos(part.Example.GetTime())))
	}
	recovered := false
	for _, part := range f.partsOf(stillUnchecked, spec) {
		if part.Reason == Restored {
			b.Count += part.Instances
			b.LastTime = Timestamp(max(nanos(b.LastTime), nanos(part.LastTime)))
			loss, recovered = "The restore at %s has lost the steps since its backup", recovered || part.Text == byRecovery
		}
	}
	if recovered {
		loss = "The recovery of a shard at %s may have lost steps"
	}
	if b.Count == 0 || nanos(b.LastTime) < nanos(req.GetSince()) {
		return nil
	}
	b.Text = fmt.Sprintf(loss+": %s under way may lack a step.",
		b.LastTime.AsTime().Format("2006-01-02 15:04:05Z"), wording.Count(b.Count, "instance"))
	return []*spexv1.BlindSpot{b}
}

// unrecordedParts returns parts of deviations for the instances that are overdue but have no finding. recorded reports whether the
// deviation with an id has any finding.
func (f ListInput) unrecordedParts(recorded func(id string) bool) (parts []*spexv1.DeviationInfo) {
	for _, b := range f.BlindSpots {
		if b.Kind != unrecorded {
			continue
		}
		d := Part(ledger.Key{Spec: b.Spec, Kind: ledger.Overdue, Rule: b.Rule})
		if b.Rule == "" {
			d = Part(ledger.Key{Spec: b.Spec, Kind: ledger.Timeout, Transition: model.Transition{From: b.Reason}})
		}
		d.Count, d.Explanation = b.Count, "These instances are overdue now. That began before their migration, or before an upgrade, so it has no time."
		// A crowded index counts some instances without their states. A timeout finding in any state may belong to them.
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

package triage

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Rules count steps that Spex has never seen, such as the payments before an adoption. A rule that holds for the steps that it has seen is
// then still open, at each later step. Nothing can be done about that, so a specification has one blind spot of the kind Adoption for all
// its adopted instances and rules, and one of the kind Unseen for gaps, migrations and missing steps. The first also stands for the possible
// deviations that the steps before an adoption could explain, since a correct refund of an unseen payment looks like a wrong one. A mark
// hides nothing else: a fault among the steps that Spex has seen is a deviation, and a missing field belongs to the blind spot of its rule.

// The kinds of internal parts, in the form of OutcomePart, that count the instances which a shard has adopted: all of them, and those that
// nobody has asked it to adopt.
const (
	adoptedInstances = "adopted"
	adoptedUnasked   = "adopted_unasked"
)

// unknownPast is what the parts of the kind Adoption or Unseen say about one specification.
type unknownPast struct {
	// parts has the parts of the rules that still exist, and instances counts by rule the instances for which the rule was left open.
	parts     []*spexv1.BlindSpot
	instances map[string]uint64
}

func (f ListInput) unknownPastOf(kind, spec string) unknownPast {
	past := unknownPast{instances: map[string]uint64{}}
	for _, part := range f.partsOf(kind, spec) {
		if part.Count > 0 && !f.Specs[spec].isRemoved(part.Rule) {
			past.parts = append(past.parts, part)
			past.instances[part.Rule] += part.Count
		}
	}
	for _, part := range f.partsOf(kind, spec) {
		if past.instances[part.Rule] > part.Instances {
			past.instances[part.Rule] -= part.Instances
		} else {
			delete(past.instances, part.Rule)
		}
	}
	return past
}

// cases returns the highest number of instances for which one rule was left open.
func (p unknownPast) cases() (n uint64) {
	for _, instances := range p.instances {
		n = max(n, instances)
	}
	return n
}

// unknownPastSpots returns the blind spots of the kinds Adoption and Unseen for a specification, if the past has left a rule open for a
// further instance in the time range of req. others has the possible deviations of that time.
func (f ListInput) unknownPastSpots(
	spec string, others []*spexv1.BlindSpot, req *spexv1.ListDeviationsRequest, checked []*spexv1.Checked, now time.Time,
) (list []*spexv1.BlindSpot) {
	for _, kind := range []string{Adoption, Unseen} {
		past := f.unknownPastOf(kind, spec)
		var young unsettledFindings
		for rule, n := range past.instances {
			ofRule := f.unsettledUnchecked(req, checked, kind, spec, rule)
			past.instances[rule] = n - min(n, ofRule.first)
			young.after = max(young.after, ofRule.after)
		}
		b := &spexv1.BlindSpot{Kind: kind, Spec: spec, Where: "size(unchecked_rules) > 0"}
		addCases(b, past.parts, 0, young)
		b.Occurrences = slices.CompactFunc(b.Occurrences, func(o, p *spexv1.Occurrence) bool { return o.Instance == p.Instance && o.Seq == p.Seq })
		for _, p := range others {
			if rule := p.Possible.GetRule(); kind == Adoption && p.Spec == spec && f.comesOfAdoption(p, now) {
				past.instances[rule] = max(past.instances[rule], p.Count)
				b.LastTime = Timestamp(max(nanos(b.LastTime), nanos(p.LastTime)))
				if precedes(nanos(p.FirstTime), nanos(b.FirstTime)) {
					b.FirstTime = p.FirstTime
				}
			}
		}
		b.Count = past.cases()
		if b.Count == 0 || b.LastTime != nil && nanos(b.LastTime) < nanos(req.GetSince()) {
			continue
		}
		names := slices.Sorted(maps.Keys(past.instances))
		open := wording.Count(len(names), "rule") + " (" + NameSuspended(names) + ")"
		if inDoubt := f.instancesInDoubt(b); inDoubt > 0 { // an instance is a case again whenever its rule changes
			b.Count = min(b.Count, inDoubt)
		}
		text := "Spex lacks earlier steps of %s, and can check %s only against the others."
		if kind == Adoption {
			adopted, _ := f.adoptionsOf(spec)
			b.Count = max(b.Count, adopted)
			text = "Spex has adopted %s, and can check %s only against the steps since then."
		}
		b.Text = fmt.Sprintf(text, wording.Count(b.Count, "instance"), open)
		list = append(list, b)
	}
	b := f.unaskedAdoption(spec)
	isListed := slices.ContainsFunc(list, func(b *spexv1.BlindSpot) bool { return b.Kind == Adoption })
	if b.Count > 0 && !isListed && nanos(b.LastTime) >= nanos(req.GetSince()) {
		list = append(list, b)
	}
	return list
}

// unaskedAdoption returns the blind spot of the kind Adoption for the instances that a mapping has adopted only because that is the default.
// They need no rule to be listed: an order that first appears as shipped may have skipped its payment.
func (f ListInput) unaskedAdoption(spec string) *spexv1.BlindSpot {
	b := &spexv1.BlindSpot{Kind: Adoption, Spec: spec}
	var counted, withdrawn uint64
	for _, part := range f.partsOf(adoptedUnasked, spec) {
		if part.Total > 0 {
			addFirstTime(b, part, counted == 0)
		}
		counted, withdrawn = counted+part.Total, withdrawn+part.Count
		b.Occurrences = newestCases(b.Occurrences, part.Occurrences)
		b.LastTime = Timestamp(max(nanos(b.LastTime), nanos(part.Example.GetTime())))
	}
	b.Count = counted - min(counted, withdrawn)
	b.Text = fmt.Sprintf("Spex has first seen %s after the initial state, and has not checked the steps that led there. "+
		"If older instances are expected, write 'unknown: adopt' in the mapping.", wording.Count(b.Count, "instance"))
	return b
}

// comesOfAdoption reports whether the adoption stands for a blind spot: it is a possible deviation from a rule that only the steps before an
// adoption cause, and has no mark of its own that holds. Spex cannot name that cause if pruning may have lost the steps.
func (f ListInput) comesOfAdoption(b *spexv1.BlindSpot, now time.Time) bool {
	s, rule := f.Specs[b.Spec], b.Possible.GetRule()
	if b.Possible.GetReason() != missingstep.Adoption || rule == "" || s.isRemoved(rule) || f.pruningLossOf(b).instances > 0 {
		return false
	}
	d := AsDeviation(b)
	d.Triage = nil // b may have been judged already
	s.judgePossible(d, b, now)
	return isOpenOrBack(d) && s.decision(b.Id).GetState() != Open
}

// coverByAdoption lets the blind spot of the kind Adoption among spots stand for b, if b comes of that adoption. b is then a note while the
// adoption fails the gate, and known once the adoption is marked. The adoption must have its state.
func (f ListInput) coverByAdoption(b *spexv1.BlindSpot, spots []*spexv1.BlindSpot, now time.Time) {
	if !f.comesOfAdoption(b, now) {
		return
	}
	i := slices.IndexFunc(spots, func(a *spexv1.BlindSpot) bool { return a.Kind == Adoption && a.Spec == b.Spec })
	switch {
	case i < 0:
	case isOpenOrBack(AsDeviation(spots[i])):
		b.Note = true
		b.Advice = fmt.Sprintf("The mark of the adoption %s covers this too.", spots[i].Id)
	default:
		b.State, b.Triage = Known, proto.CloneOf(spots[i].Triage)
		b.Triage.State, b.Triage.Note = Known, "covered by the mark of the adoption "+spots[i].Id
	}
}

// adoptionsOf returns how many instances of a specification were adopted, and when the last one was adopted by its state alone, in Unix
// nanoseconds.
func (f ListInput) adoptionsOf(spec string) (n uint64, lastByState int64) {
	var withdrawn uint64
	for _, part := range f.partsOf(adoptedInstances, spec) {
		n, withdrawn = n+part.Total, withdrawn+part.Count
		lastByState = max(lastByState, nanos(part.Example.GetTime()))
	}
	return n - min(n, withdrawn), lastByState
}

// judgeUnknownPast sets in d, which AsDeviation has made from b, the state of a blind spot of the kind Adoption or Unseen.
//
// Instances that were under way are adopted, and first meet a rule, whenever their next step comes. That is no new case of an adoption that
// is fixed. Only an adoption by state after the mark is, once a rule is left open after it. So is each further instance if pruning may be the cause.
//
// A blind spot without a mark is known if the blind spots of all its rules are, since those have covered the past until feature.ListedOnce.
func (f ListInput) judgeUnknownPast(d *spexv1.DeviationInfo, b *spexv1.BlindSpot, now time.Time) {
	s := f.Specs[b.Spec]
	if b.Kind == Adoption && !f.pruningLossOf(b).recurs() {
		_, lastByState := f.adoptionsOf(b.Spec)
		if lastByState <= s.decision(b.Id).GetTime() { // the mark only has the time of the last finding, which may be earlier
			lastByState = 0
		}
		first := nanos(b.FirstTime)
		if f.unaskedAdoption(b.Spec).Count > 0 { // the blind spot may have been listed and marked before a rule was left open
			first = 0
		}
		d.Count, d.LastStoredTime = 0, Timestamp(max(min(lastByState, nanos(b.LastTime)), first))
	}
	if s.decision(b.Id).GetState() == "" {
		if known := f.knownMarkOfAllRules(b, now); known != nil {
			s.Decision = func(string) *statev1.Decision { return known }
		}
	}
	s.Judge(d, nil, now)
}

// knownMarkOfAllRules returns the mark of one of the rules that the past has left open in b, if the blind spots of all these rules are
// known. Otherwise it returns nil.
func (f ListInput) knownMarkOfAllRules(b *spexv1.BlindSpot, now time.Time) (mark *statev1.Decision) {
	for _, rule := range slices.Sorted(maps.Keys(f.unknownPastOf(b.Kind, b.Spec).instances)) {
		mark = f.Specs[b.Spec].decision(ruleSpotID(b.Spec, rule))
		if !isKnown(&spexv1.Triage{State: mark.GetState(), Until: Timestamp(mark.GetUntil())}, now) {
			return nil
		}
	}
	return mark
}

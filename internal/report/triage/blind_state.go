package triage

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/ledger"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file gives each blind spot an id, a remedy and a state. As for a deviation, Spec.Judge computes the state.

// identify sets the id of a blind spot, and the fields that its guide determines.
func identify(b *spexv1.BlindSpot) {
	reason := b.Reason
	switch {
	case b.Kind == SourceBehind:
		reason = ""
	case b.Kind == SourceLost && reason == ledger.Gap.String():
		// Nobody can know a gap before it has happened, so the next gap makes a new line.
		reason += strconv.FormatUint(b.Count, 10)
	case b.Kind == Restored: // each restore makes a new line
		reason = b.LastTime.AsTime().Format(time.RFC3339)
	case b.Kind == Rollout: // a mark covers no later rollout
		reason = b.Since.AsTime().Format(time.RFC3339Nano)
	case b.Kind == ShardLost:
		reason = strconv.FormatUint(b.Count, 10)
	}
	b.Id = cmp.Or(b.Possible.GetId(), ledger.IDOf(b.Spec, b.Kind, b.Rule, cmp.Or(b.Reporter, b.Source), reason))
	Describe(b)
}

// beginningOf returns since when a blind spot holds whose parts have no first time, or nil if nothing tells.
func (s Spec) beginningOf(b *spexv1.BlindSpot) *timestamppb.Timestamp {
	var applied time.Time
	switch b.Kind {
	case Restored:
		return b.LastTime
	case OlderVersion:
		applied = s.newest().Applied
	case RuleNeverRan, RuleCannotFail:
		for _, v := range s.Versions {
			if HasRule(v.Definition, s.newest().rule(b.Rule)) {
				applied = v.Applied
			}
		}
	}
	if applied.IsZero() {
		return nil
	}
	return timestamppb.New(applied)
}

// AsDeviation converts a blind spot to a DeviationInfo with the fields that triage needs, so that it can be marked and given a state like a
// deviation.
func AsDeviation(b *spexv1.BlindSpot) *spexv1.DeviationInfo {
	return &spexv1.DeviationInfo{Id: b.GetId(), Kind: b.GetKind(), Spec: b.GetSpec(), State: b.GetState(), Triage: b.GetTriage(), Count: b.GetCount(), LastStoredTime: b.GetLastTime()}
}

// AllBlindSpots returns the blind spots of a response in all states, those that are open or back first.
func AllBlindSpots(resp *spexv1.ListDeviationsResponse) []*spexv1.BlindSpot {
	return slices.Concat(resp.GetBlindSpots(), resp.GetMarkedBlindSpots())
}

// addBlindSpots gives blind spots their states, and adds them to a response.
func (f ListInput) addBlindSpots(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest, spots []*spexv1.BlindSpot, now time.Time) {
	for _, b := range spots {
		identify(b)
		b.FirstTime = cmp.Or(b.FirstTime, f.Specs[b.Spec].beginningOf(b))
		f.pruningLossOf(b).explain(b)
		d := AsDeviation(b)
		d.State = Open
		if b.Possible != nil {
			f.Specs[b.Spec].judgePossible(d, b, now)
		} else if b.Kind == Adoption || b.Kind == Unseen {
			f.judgeUnknownPast(d, b, now)
		} else if len(b.Marks) > 0 {
			f.Specs[b.Spec].Judge(d, nil, now)
		}
		b.State, b.Triage = d.State, d.Triage
		b.Instances = f.instancesInDoubt(b)
	}
	for _, b := range spots {
		f.coverByAdoption(b, spots, now)
		if b.State == Open || b.State == Back {
			resp.BlindSpots = append(resp.BlindSpots, b)
		} else {
			resp.MarkedBlindSpots = append(resp.MarkedBlindSpots, b)
		}
	}
	setNotes(resp)
}

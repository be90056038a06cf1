package triage

import (
	"cmp"
	"slices"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A run with a cluster of its own has no stored marks. Its user names ids instead, and the run marks them before it decides its gate.

// KnownRequest returns the request that marks some ids as known, as far as a list has them and they can be known. It returns nil if that
// leaves none. option says how the user has named them.
func KnownRequest(list *spexv1.ListDeviationsResponse, ids []string, option string) *spexv1.MarkDeviationsRequest {
	ids = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(ids))), func(id string) bool { return !canKnow(list, id) })
	if len(ids) == 0 {
		return nil
	}
	return &spexv1.MarkDeviationsRequest{Ids: ids, State: Known, Owner: "this run", Note: "named by " + option}
}

// Unmatched returns those of some ids that KnownRequest leaves out for all lists.
func Unmatched(ids []string, lists ...*spexv1.ListDeviationsResponse) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		return slices.ContainsFunc(lists, func(list *spexv1.ListDeviationsResponse) bool { return canKnow(list, id) })
	})
}

func canKnow(list *spexv1.ListDeviationsResponse, id string) bool {
	return slices.ContainsFunc(list.GetList(), func(d *spexv1.DeviationInfo) bool { return d.GetId() == id }) ||
		slices.ContainsFunc(AllBlindSpots(list), func(b *spexv1.BlindSpot) bool { return b.GetId() == id && slices.Contains(b.GetMarks(), Known) })
}

// IDToKnow returns the id of a failing line that can be known, or "". It prefers an adoption, whose mark may cover other lines.
func (all Reasons) IDToKnow() (id string) {
	for _, r := range all {
		switch {
		case r.BlindSpot.GetKind() == Adoption:
			return r.BlindSpot.GetId()
		case r.Deviation != nil, slices.Contains(r.BlindSpot.GetMarks(), Known):
			id = cmp.Or(id, r.Deviation.GetId(), r.BlindSpot.GetId())
		}
	}
	return id
}

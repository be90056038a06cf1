package possible

import (
	"cmp"
	"slices"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A possible deviation keeps the findings that its steps would have if it were proved. Readers make its sentence from them, with the code
// that explains a proved finding.

// maxFindingBytes bounds the findings of a possible deviation, since each saved state of an instance has a copy. Those of its first and
// its newest step are kept whatever their size.
const maxFindingBytes = 512

// FindingAt returns the finding that a possible deviation keeps for the step seq, or nil.
func FindingAt(d *Deviation, seq uint64) *typesv1.Finding {
	for _, f := range d.GetFindings() {
		if f.Seq == seq {
			return f
		}
	}
	return nil
}

// WithFindingOf returns a copy of a possible deviation that keeps only the finding for the step seq.
func WithFindingOf(d *Deviation, seq uint64) *Deviation {
	if f := FindingAt(d, seq); f != nil {
		return withFindings(d, []*typesv1.Finding{f})
	}
	return WithoutFindings(d)
}

// WithoutFindings returns a copy of a possible deviation that keeps no finding, and so no values.
func WithoutFindings(d *Deviation) *Deviation { return withFindings(d, nil) }

func withFindings(d *Deviation, findings []*typesv1.Finding) *Deviation {
	return &Deviation{Kind: d.Kind, Transition: d.Transition, Rule: d.Rule, Reason: d.Reason, Seqs: d.Seqs, Findings: findings}
}

// FoundBy returns a copy of a possible deviation whose findings belong to a version of the specification, unless they name theirs already.
// The findings are copies too, with only what their sentences need.
func FoundBy(d *Deviation, version uint64) *Deviation {
	findings := make([]*typesv1.Finding, len(d.Findings))
	for i, f := range d.Findings {
		findings[i] = &typesv1.Finding{
			Kind: f.Kind, Rule: f.Rule, Seq: f.Seq, Action: f.Action, Key: f.Key, Values: f.Values, ExistingRows: f.ExistingRows,
			FailedKeys: f.FailedKeys, MoreFailedKeys: f.MoreFailedKeys, MissingCauses: f.MissingCauses,
			Within: f.Within, Deadline: f.Deadline, CountsFrom: f.CountsFrom, InGap: f.InGap, SpecVersion: cmp.Or(f.SpecVersion, version),
		}
	}
	return withFindings(d, findings)
}

// mergeFindings returns the findings that two possible deviations have for the steps seqs, within maxFindingBytes. If both have one for a
// step, the finding in added is taken.
func mergeFindings(old, added *Deviation, seqs []uint64) (list []*typesv1.Finding) {
	size := 0
	for _, seq := range seqs {
		if f := cmp.Or(FindingAt(added, seq), FindingAt(old, seq)); f != nil {
			list = append(list, f)
			size += f.SizeVT()
		}
	}
	for len(list) > 2 && size > maxFindingBytes {
		size -= list[1].SizeVT()
		list = slices.Delete(list, 1, 2)
	}
	return list
}

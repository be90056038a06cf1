package impact

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// MaxInvolvements bounds the deviations that an instance keeps. The findings of further ones count as unlisted.
	MaxInvolvements = 32
	// maxKeptFindings bounds the findings of one deviation that an instance keeps individually: the first and the newest. It only counts
	// the others.
	maxKeptFindings = 4
)

// Finding is one occurrence of a deviation.
type Finding struct {
	Key
	// Seq is the sequence number of the offending step, or 0 if no step of a history is to blame.
	Seq     uint64
	Release provenance.Release
	// Happened and Stored are in Unix nanoseconds.
	Happened, Stored int64
}

// Find returns an instance's findings of one deviation that are not withdrawn, or nil. involved has all deviations of the instance, and may
// be nil.
func Find(involved *statev1.Involvements, deviation string) *statev1.Involvement {
	for _, in := range involved.GetList() {
		if in.Deviation == deviation {
			return in
		}
	}
	return nil
}

// Since returns when an instance's first finding of a deviation happened, in Unix nanoseconds. It returns 0 if in lists no finding.
func Since(in *statev1.Involvement) int64 {
	if len(in.GetCharges()) == 0 {
		return 0
	}
	return in.Charges[0].Happened
}

// Count counts a finding for its deviation and release, without recording it at an instance. It is for findings that have no instance.
func (b Counters) Count(f Finding) {
	addRelease(b.edit(f.Key), &statev1.ReleaseRecord{Release: string(f.Release), Findings: 1, FirstTime: f.Stored, FirstHappened: f.Happened, LastTime: f.Happened})
}

// AddFinding counts a finding, and returns the deviations of its instance with the finding added. It does not change involved, which has
// the deviations so far and may be nil.
func (b Counters) AddFinding(involved *statev1.Involvements, f Finding) *statev1.Involvements {
	b.Count(f)
	old := Find(involved, f.Deviation)
	if old == nil && len(involved.GetList()) >= MaxInvolvements {
		return involved
	}
	b.edit(f.Key).Noted++
	charge := &statev1.Charge{Seq: f.Seq, Happened: f.Happened, Release: strings.Clone(string(f.Release))}
	next := &statev1.Involvement{Deviation: f.Deviation, Charges: append(slices.Clip(old.GetCharges()), charge), Further: old.GetFurther()}
	if len(next.Charges) > maxKeptFindings {
		next.Charges = slices.Delete(next.Charges, 1, 2)
		next.Further++
	}
	return replace(involved, old, next)
}

// Withdraw takes back a finding that AddFinding has counted, and returns the deviations of its instance without it. It ignores a finding
// from before the shard had counters.
func (b Counters) Withdraw(involved *statev1.Involvements, f Finding) *statev1.Involvements {
	old := Find(involved, f.Deviation)
	if old == nil {
		if len(involved.GetList()) >= MaxInvolvements {
			withdrawFromRelease(b.edit(f.Key), string(f.Release))
		}
		return involved
	}
	next := &statev1.Involvement{Deviation: f.Deviation, Charges: slices.Clone(old.Charges), Further: old.Further}
	at := slices.IndexFunc(old.Charges, func(c *statev1.Charge) bool { return c.Seq == f.Seq })
	release := string(f.Release)
	switch {
	case at >= 0:
		release = old.Charges[at].Release // the step may have got another sender from its same-event step since
		next.Charges = slices.Delete(next.Charges, at, at+1)
	case old.Further > 0:
		next.Further--
	default:
		return involved
	}
	r := b.edit(f.Key)
	r.Noted--
	withdrawFromRelease(r, release)
	return replace(involved, old, next)
}

// replace returns a copy of an instance's deviations with next instead of old, which may be nil. It returns nil if no finding is left.
func replace(involved *statev1.Involvements, old, next *statev1.Involvement) *statev1.Involvements {
	list := slices.DeleteFunc(slices.Clone(involved.GetList()), func(in *statev1.Involvement) bool { return in == old })
	if len(next.Charges) > 0 || next.Further > 0 {
		list = append(list, next)
	}
	if len(list) == 0 {
		return nil
	}
	return &statev1.Involvements{List: list}
}

// Unfold returns a copy of an instance's deviations in which up to limit findings of one deviation that were only counted are listed
// individually, so that each can be withdrawn. They get no step, and the time and release of the first finding. The instance must have that
// first finding.
func Unfold(involved *statev1.Involvements, deviation string, limit uint64) *statev1.Involvements {
	old := Find(involved, deviation)
	n := min(old.Further, limit)
	further := slices.Repeat([]*statev1.Charge{{Happened: Since(old), Release: old.Charges[0].Release}}, int(n))
	return replace(involved, old, &statev1.Involvement{Deviation: deviation, Charges: slices.Concat(old.Charges, further), Further: old.Further - n})
}

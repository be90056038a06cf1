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
	// maxCharges bounds the findings of one deviation that an instance keeps one by one.
	maxCharges = 4
)

// Finding is one occurrence of a deviation.
type Finding struct {
	Key
	// Seq is the offending step, or 0 if no step of a history is to blame.
	Seq     uint64
	Release provenance.Release
	// Happened and Stored are in Unix nanoseconds.
	Happened, Stored int64
}

// Find returns what stands against an instance for a deviation, or nil.
func Find(involved *statev1.Involvements, deviation string) *statev1.Involvement {
	for _, in := range involved.GetList() {
		if in.Deviation == deviation {
			return in
		}
	}
	return nil
}

// Since returns when the first finding of an involvement happened, in Unix nanoseconds.
func Since(in *statev1.Involvement) int64 {
	if len(in.GetCharges()) == 0 {
		return 0
	}
	return in.Charges[0].Happened
}

// Count counts a finding that has no instance.
func (b Book) Count(f Finding) {
	addRelease(b.edit(f.Key), &statev1.ReleaseRecord{Release: string(f.Release), Findings: 1, FirstTime: f.Stored, FirstHappened: f.Happened, LastTime: f.Happened})
}

// Charge counts a finding, and returns the deviations of its instance with it. It does not change involved.
func (b Book) Charge(involved *statev1.Involvements, f Finding) *statev1.Involvements {
	b.Count(f)
	old := Find(involved, f.Deviation)
	if old == nil && len(involved.GetList()) >= MaxInvolvements {
		return involved
	}
	b.edit(f.Key).Noted++
	charge := &statev1.Charge{Seq: f.Seq, Happened: f.Happened, Release: strings.Clone(string(f.Release))}
	next := &statev1.Involvement{Deviation: f.Deviation, Charges: append(slices.Clip(old.GetCharges()), charge), Further: old.GetFurther()}
	if len(next.Charges) > maxCharges {
		next.Charges = slices.Delete(next.Charges, 1, 2)
		next.Further++
	}
	return replace(involved, old, next)
}

// Withdraw is the inverse of Charge. It ignores a finding from before the shard had a book.
func (b Book) Withdraw(involved *statev1.Involvements, f Finding) *statev1.Involvements {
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
		release = old.Charges[at].Release // the step may have got another sender from its twin since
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

// replace returns involvements with next in place of old, which may be nil. It returns nil if no finding is left.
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

// Unfold returns involvements in which up to limit further findings of a deviation have charges of their own, so that each can be
// withdrawn. They have no step, and the release of the first finding.
func Unfold(involved *statev1.Involvements, deviation string, limit uint64) *statev1.Involvements {
	old := Find(involved, deviation)
	n := min(old.Further, limit)
	further := slices.Repeat([]*statev1.Charge{{Happened: Since(old), Release: old.Charges[0].Release}}, int(n))
	return replace(involved, old, &statev1.Involvement{Deviation: deviation, Charges: slices.Concat(old.Charges, further), Further: old.Further - n})
}

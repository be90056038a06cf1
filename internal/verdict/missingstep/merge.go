package missingstep

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Two marks with the same actions become one without any loss, except for the steps between them. So those marks are merged first
// that have no finding between them, and are nearest in time.

// Bounded returns at most MaxSteps marks, given at most one more. findings returns the sorted times of the findings that stand.
func (all Steps) Bounded(findings func() []int64) Steps {
	if len(all) <= MaxSteps {
		return all
	}
	times := findings()
	var best pair
	for k := range all {
		for i := range k {
			apart := max(all[i].From-all[k].Until, all[k].From-all[i].Until)
			if k > 1 && best.harm == 0 && apart >= best.apart {
				continue
			}
			p := pair{i, k, harmOfMerging(all[i], all[k], times), apart}
			if k == 1 || cmp.Or(cmp.Compare(p.harm, best.harm), cmp.Compare(p.apart, best.apart)) < 0 {
				best = p
			}
		}
	}
	older, newer := all[best.older], all[best.newer]
	both := proto.CloneOf(older)
	widen(both, newer)
	both.Request, both.Event, both.Steps, both.Merged = 0, 0, Steps{older, newer}.Most(), true
	both.Seq = min(older.Seq, newer.Seq)
	if newer.Reason == Restore {
		both.Reason = Restore
	}
	if both.Undone != nil {
		mergeUndone(both.Undone, newer.Undone)
	}
	all = slices.Clone(all)
	all[best.newer] = both
	return all.Without(best.older)
}

// A pair has the places of two marks, and what it costs to merge them.
type pair struct {
	older, newer, harm int
	apart              int64
}

// What a merged mark can lose, the worst last.
const (
	losesReason = 1 << iota
	spansFinding
	losesActions
	losesCommit
	// mixesKinds is never chosen, since two of three marks are of one kind.
	mixesKinds
)

func harmOfMerging(a, b *statev1.MissingStep, findings []int64) (harm int) {
	if a.Reason != b.Reason {
		harm |= losesReason
	}
	next, _ := slices.BinarySearch(findings, min(a.From, b.From))
	if next < len(findings) && findings[next] <= max(a.Until, b.Until) {
		harm |= spansFinding
	}
	if !slices.Equal(a.Actions, b.Actions) || !slices.Equal(a.Specs, b.Specs) {
		harm |= losesActions
	}
	if (a.Undone == nil) != (b.Undone == nil) {
		harm |= mixesKinds
	} else if a.Undone != nil {
		harm |= losesCommit
	}
	return harm
}

// BoundedAsReleased is Bounded below feature.OneStep. The last mark stands for all further steps.
func (all Steps) BoundedAsReleased() Steps {
	if len(all) <= MaxSteps {
		return all
	}
	kept := all[:MaxSteps].Anonymous(MaxSteps - 1)
	widen(kept[MaxSteps-1], all[MaxSteps])
	return kept
}

// widen gives a mark the actions and the times of a newer one too.
func widen(m, newer *statev1.MissingStep) {
	m.Actions, m.Specs = either(m.Actions, newer.Actions), either(m.Specs, newer.Specs)
	if len(m.Actions) > maxActions {
		m.Actions = nil
	}
	m.From, m.Until = min(m.From, newer.From), max(m.Until, newer.Until)
	m.Version = nil
	m.MayLower = m.MayLower || newer.MayLower
	m.EventTime = cmp.Or(m.EventTime, newer.EventTime)
}

// either is union for lists in which no name means all names.
func either(a, b []string) []string {
	if len(a) == 0 || len(b) == 0 {
		return nil
	}
	return union(a, b)
}

// AnyMerged reports whether Bounded has made one of the marks.
func (all Steps) AnyMerged() bool { return slices.ContainsFunc(all, (*statev1.MissingStep).GetMerged) }

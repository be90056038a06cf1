package missingstep

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Two entries with the same actions can be merged without any loss, except for the stored steps between them. So Bounded prefers entries
// that have no finding between them, and are nearest in time.

// Bounded returns at most MaxSteps entries, by merging the two whose merge loses least. The list may have at most one entry too many.
// findings returns the sorted times of the instance's findings that are not withdrawn.
func (all Steps) Bounded(findings func() []int64) Steps {
	if len(all) <= MaxSteps {
		return all
	}
	times := findings()
	var best mergeCandidate
	for k := range all {
		for i := range k {
			apart := max(all[i].From-all[k].Until, all[k].From-all[i].Until)
			if k > 1 && best.harm == 0 && apart >= best.apart {
				continue
			}
			p := mergeCandidate{i, k, harmOfMerging(all[i], all[k], times), apart}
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
	if newer.Reason == Restore || both.Reason == NoAction { // rules know the data of a step that is missing only for NoAction
		both.Reason = newer.Reason
	}
	if both.Undone != nil {
		mergeUndone(both.Undone, newer.Undone)
	}
	all = slices.Clone(all)
	all[best.newer] = both
	return all.Without(best.older)
}

// A mergeCandidate is two entries of missing steps that could be merged. older and newer are their indexes, harm has the flags for what the
// merge would lose, and apart is the time between the entries in nanoseconds.
type mergeCandidate struct {
	older, newer, harm int
	apart              int64
}

// The flags for the harm of merging two entries of missing steps, the worst last.
const (
	losesReason = 1 << iota
	spansFinding
	losesActions
	losesCommit
	// mixesKinds is for an entry with undone steps and one without. Such a merge is never chosen, since two of any three entries are of one
	// kind.
	mixesKinds
)

// harmOfMerging returns the flags for what a merge of a and b would lose. findings has the sorted times of the instance's findings.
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

// LegacyBounded returns at most MaxSteps entries, as the levels below feature.OneStep do: the last entry that fits is widened to stand for
// all further missing steps.
func (all Steps) LegacyBounded() Steps {
	if len(all) <= MaxSteps {
		return all
	}
	kept := all[:MaxSteps].Anonymous(MaxSteps - 1)
	widen(kept[MaxSteps-1], all[MaxSteps])
	return kept
}

// widen changes the entry m in place, so that it also covers the actions, specifications and times of a newer entry.
func widen(m, newer *statev1.MissingStep) {
	m.Actions, m.Specs = unionOrAll(m.Actions, newer.Actions), unionOrAll(m.Specs, newer.Specs)
	if len(m.Actions) > maxActions {
		m.Actions = nil
	}
	m.From, m.Until = min(m.From, newer.From), max(m.Until, newer.Until)
	m.Version = nil
	m.MayLower = m.MayLower || newer.MayLower
	m.EventTime = cmp.Or(m.EventTime, newer.EventTime)
}

// unionOrAll returns the sorted union of two lists of names, where an empty list means all names.
func unionOrAll(a, b []string) []string {
	if len(a) == 0 || len(b) == 0 {
		return nil
	}
	return union(a, b)
}

// AnyMerged reports whether the list has an entry that Bounded has merged from others. Parts of such an entry's time may have no missing
// step.
func (all Steps) AnyMerged() bool { return slices.ContainsFunc(all, (*statev1.MissingStep).GetMerged) }

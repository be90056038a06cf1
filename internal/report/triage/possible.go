package triage

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Each possible deviation is a blind spot of its own, of the kind OrderUnknown or LacksStep.

// goneInstances is the kind of an internal part that counts how many instances of a possible deviation no longer exist. The part has the id
// of that possible deviation. No user sees it.
const goneInstances = "gone"

// PossibleDeviations returns the blind spots that are possible deviations.
func PossibleDeviations(spots []*spexv1.BlindSpot) []*spexv1.BlindSpot {
	return slices.DeleteFunc(slices.Clone(spots), func(b *spexv1.BlindSpot) bool { return b.GetPossible() == nil })
}

// PossibleParts converts a shard's ledger entries of the kind ledger.Possible to parts of blind spots. In each part, Total is the number of
// instances counted, Count the number withdrawn, and Instances the number counted after settled(spec), a time in Unix nanoseconds. If there
// are more than most entries, the rarest are left out, and a part of the kind Truncated says so. periods says how each part's
// histogram divides time. explain returns the sentence for an example, or "".
func PossibleParts(
	entries []*ledger.Entry, settled func(spec string) int64, most int, periods *spexv1.Periods, explain func(*statev1.ReportRecord) string,
) (parts []*spexv1.BlindSpot) {
	entries = slices.DeleteFunc(entries, func(e *ledger.Entry) bool { return e.Count == e.Withdrawn && e.Gone == 0 })
	if len(entries) > most {
		slices.SortStableFunc(entries, func(a, b *ledger.Entry) int { return cmp.Compare(b.Count, a.Count) })
		entries, parts = entries[:most], []*spexv1.BlindSpot{{Kind: Truncated}}
	}
	for _, e := range entries {
		b := possiblePart(e, explain)
		b.Course, b.FirstTime = Spread(e.PossibleCourse(), periods), Timestamp(e.FirstPossible())
		b.Instances = e.Young(settled(e.Spec))
		parts = append(parts, b)
		if e.Gone > 0 {
			parts = append(parts, &spexv1.BlindSpot{Kind: goneInstances, Spec: e.Spec, Id: b.Id, Count: e.Gone})
		}
	}
	return parts
}

func possiblePart(e *ledger.Entry, explain func(*statev1.ReportRecord) string) *spexv1.BlindSpot {
	newest := e.First // a withdrawn instance must not date the line, or a line that is fixed would be back
	if len(e.Recent) > 0 {
		newest = e.Recent[0]
	}
	_, doubt := e.Fault()
	name := possible.OfKey(e.Key, cmp.Or(newest.GetPossible().GetReason(), missingstep.Lost)) // after a split, another shard may have all examples
	b := &spexv1.BlindSpot{Kind: doubt.String(), Spec: e.Spec, Total: e.Count, Count: e.Withdrawn, Possible: possible.InWords(e.Spec, name)}
	b.SpecVersion, b.Possible.Explanation = newest.GetSpec().GetVersion(), explain(newest)
	b.Id, b.Example = b.Possible.Id, &spexv1.Occurrence{Time: Timestamp(newest.GetTime())}
	for _, r := range e.Recent {
		o := &spexv1.Occurrence{Instance: r.GetStep().GetKey().GetId(), Seq: r.GetStep().GetSeq(), Time: Timestamp(r.GetTime()), EventTime: Timestamp(r.GetEventTime())}
		o.Explanation = cmp.Or(explain(r), seeStep(o))
		b.Occurrences = append(b.Occurrences, o)
	}
	return b
}

// seeStep is the explanation of an example that was stored without its values.
func seeStep(o *spexv1.Occurrence) string {
	return fmt.Sprintf("See step %d of %q.", o.Seq, o.Instance)
}

// addTimeline adds the histogram and the first time of a part of a possible deviation to the sum of the parts.
func addTimeline(sum, part *spexv1.BlindSpot) {
	sum.Course = addCourses(sum.Course, part.Course)
	if precedes(nanos(part.FirstTime), nanos(sum.FirstTime)) {
		sum.FirstTime = part.FirstTime
	}
}

// describePossible sets the Text, the Where and the Example of a blind spot that is a possible deviation, and settles its histogram. The
// example is the newest instance that was not erased, and gives the possible deviation its sentence.
func describePossible(b *spexv1.BlindSpot) {
	exists := func(o *spexv1.Occurrence) bool { return o.Instance != ledger.ErasedID }
	if i := slices.IndexFunc(b.Occurrences, exists); i >= 0 {
		b.Example = b.Occurrences[i]
	}
	if b.Example.GetInstance() != "" && b.Example.Explanation != seeStep(b.Example) {
		b.Possible.Explanation = b.Example.Explanation
	}
	cancelWithdrawn(b.Course)
	b.Where = strconv.Quote(b.Id) + " in possible_deviations"
	b.Text = fmt.Sprintf("Possible deviation of %s: %s. %s", wording.Count(b.Count, "instance"), b.Possible.GetTitle(), b.Possible.GetWhy())
}

// judgePossible sets in d, which AsDeviation has made from b, the state of the possible deviation b. Like a deviation, it is fixed by a
// version that allows it.
func (s Spec) judgePossible(d *spexv1.DeviationInfo, b *spexv1.BlindSpot, now time.Time) {
	fault, _ := possible.KeyOf("", b.Spec, b.Possible).Fault()
	like := Part(fault)
	d.Kind, d.Rule, d.Transition, d.InstanceState = like.Kind, like.Rule, like.Transition, like.InstanceState
	s.Judge(d, []uint64{b.SpecVersion}, now)
}

// goneOf counts the instances of a possible deviation that no longer exist.
func (f ListInput) goneOf(b *spexv1.BlindSpot) (n uint64) {
	for _, part := range f.BlindSpots {
		if part.Kind == goneInstances && part.Id == b.Id {
			n += part.Count
		}
	}
	return n
}

package triage

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/ledger"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Spex cannot always tell which instance a lost step belongs to. Such an unattributed loss excuses no fault, or one cut line of a log would
// hide every fault. Instead, each deviation from about the same time names the loss.

const (
	// A loss is shown beside a deviation if Spex has heard of it at most lossBefore before the first finding, or lossAfter after the last.
	lossBefore, lossAfter = time.Hour, 5 * time.Minute
	// shownLosses is the largest number of losses that are shown beside one deviation.
	shownLosses = 3
)

// unattributedLoss describes lost steps whose instances are unknown. id and spec identify their blind spot, what says in words what was
// lost, and histogram counts the losses over time.
type unattributedLoss struct {
	id, spec, what string
	histogram      ledger.Course
}

// unattributedHistogram returns when the ledger entry e has counted losses whose instances are unknown, as a histogram over time in the
// form of ledger.Course.Flat. Older Spex releases have kept only the last time.
func unattributedHistogram(e *ledger.Entry, outcome ledger.Outcome) []int64 {
	course := e.Course
	withoutInstances := outcome == ledger.Gap || outcome == ledger.BadRecord && len(e.Recent) == 0
	if withoutInstances {
		course.Add(e.Last)
	}
	return course.Flat()
}

// whatWasLost describes in a few words how a blind spot may have lost steps, such as "clients dropped steps". It returns "" for other blind
// spots.
func whatWasLost(b *spexv1.BlindSpot) string {
	switch {
	case b.Kind == Dropped:
		return "clients dropped steps"
	case b.Kind == Refused:
		return "Spex refused steps from " + b.Reporter
	case b.Reason == ledger.Gap.String():
		return fmt.Sprintf("the source %q had a gap", cmp.Or(b.Source, b.Reporter))
	case lostRecords(b), b.Reason == ledger.UnknownValue.String():
		return fmt.Sprintf("the source %q skipped records", cmp.Or(b.Source, b.Reporter))
	}
	return ""
}

func (f ListInput) unattributedLosses() (losses []unattributedLoss) {
	for _, b := range f.outcomeSums() {
		what := whatWasLost(b)
		if b.Count > 0 && len(b.UnmarkedCourse) > 0 && what != "" {
			identify(b)
			losses = append(losses, unattributedLoss{b.Id, b.Spec, what, ledger.CourseOf(b.UnmarkedCourse)})
		}
	}
	return losses
}

// nearbyLosses returns up to shownLosses of the losses that happened around the time of a deviation, the newest first.
func nearbyLosses(d *spexv1.DeviationInfo, losses []unattributedLoss) (nearby []*spexv1.NearbyLoss) {
	last := nanos(d.LastStoredTime)
	first := min(cmp.Or(nanos(d.FirstTime), last), last)
	times := map[string]int64{}
	for _, l := range losses {
		if l.spec != "" && l.spec != d.Spec {
			continue
		}
		at := l.histogram.LastWithin(first-int64(lossBefore), last+int64(lossAfter))
		if at == 0 {
			continue
		}
		times[l.id] = at
		text := fmt.Sprintf("Around %s, %s. Spex cannot tell which instances lack those steps.", time.Unix(0, at).UTC().Format("2006-01-02 15:04Z"), l.what)
		nearby = append(nearby, &spexv1.NearbyLoss{Id: l.id, Text: text})
	}
	slices.SortStableFunc(nearby, func(a, b *spexv1.NearbyLoss) int { return cmp.Compare(times[b.Id], times[a.Id]) })
	return nearby[:min(len(nearby), shownLosses)]
}

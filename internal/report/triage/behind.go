package triage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A source counts as behind if its watermark has not moved for stillFor, or is older than behindBy.
const stillFor, behindBy = 10 * time.Second, 5 * time.Minute

// sourcesBehind returns a blind spot for each source that is behind or stopped, so that steps in the time range of req may not have
// arrived. marks are the watermarks of the sources.
func sourcesBehind(marks []*statev1.Watermark, req *spexv1.ListDeviationsRequest, now time.Time) (list []*spexv1.BlindSpot) {
	var waiting []*spexv1.BlindSpot // sources that wait for another one come last, so that a gate names the cause
	for _, w := range marks {
		still, at := now.Sub(time.Unix(0, w.Time)) > stillFor, time.Unix(0, w.Until)
		if !w.CatchingUp && (!still && w.WaitsFor == "" && now.Sub(at) <= behindBy || req.GetUntil() != nil && !req.GetUntil().AsTime().After(at)) {
			continue
		}
		b := &spexv1.BlindSpot{Kind: SourceBehind, Spec: w.Spec, Source: w.Source, Since: Timestamp(w.Until), FirstTime: Timestamp(w.Until)}
		why := fmt.Sprintf("the source %q is behind, and deadlines wait for it.", w.Source)
		if still {
			why = fmt.Sprintf("the source %q is behind or stopped, and deadlines wait for it. If it is gone for good, see 'spex ingest release'.", w.Source)
		}
		if w.WaitsFor != "" {
			why += " It says: " + sentence(w.WaitsFor)
			b.Advice = "The source says: " + sentence(w.WaitsFor)
		}
		if still || w.WaitsFor != "" || !w.CatchingUp {
			b.Reason = notRead
		}
		b.Text = "Not checked" + sinceText(b) + ": " + why
		if cause := causeOf(w, marks, now); cause.Source != w.Source && !w.CatchingUp {
			b.Text += fmt.Sprintf(" Its rows wait for the source %q.", cause.Source)
			waiting = append(waiting, b)
			continue
		}
		list = append(list, b)
	}
	return append(list, waiting...)
}

// sourcesInProgress tells a caller that asks only for times (Settling.OnlyTime) how far each source has been read. It returns a blind spot
// of the kind Unsettled for each watermark in marks: Since is the watermark, and LastTime the time to wait for. It leaves out the sources
// that sourcesBehind lists, except for an outbox that is being read.
func sourcesInProgress(marks []*statev1.Watermark, req *spexv1.ListDeviationsRequest, now time.Time) (list []*spexv1.BlindSpot) {
	if !req.GetSettling().GetOnlyTime() {
		return nil
	}
	for _, w := range marks {
		moves := now.Sub(time.Unix(0, w.Time)) <= stillFor && w.WaitsFor == ""
		keepsUp := !w.CatchingUp && now.Sub(time.Unix(0, w.Until)) <= behindBy
		if moves && (keepsUp || settle.IsOutbox(w.Source)) {
			text := fmt.Sprintf("The source %q may still have steps.", w.Source)
			list = append(list, &spexv1.BlindSpot{Kind: Unsettled, Spec: w.Spec, Source: w.Source, Since: Timestamp(w.Until), LastTime: Timestamp(now.UnixNano()), Text: text})
		}
	}
	return list
}

// ReadingOf returns the watermark of a source, and whether the source is known to be read at present. list must be the response to a
// request with Settling.OnlyTime.
func ReadingOf(list *spexv1.ListDeviationsResponse, source string) (until time.Time, isRead bool) {
	for _, b := range AllBlindSpots(list) {
		isOfWatermark := b.GetKind() == Unsettled || b.GetKind() == SourceBehind
		if isOfWatermark && b.GetSource() == source {
			until = b.GetSince().AsTime()
			isRead = isRead || b.GetReason() != notRead
		}
	}
	return until, isRead
}

// notRead is the Reason of a blind spot of the kind SourceBehind, unless the source has just begun to catch up. It fails all gates.
const notRead = "not_read"

// sourcesLeavingOut returns a blind spot for each watermark in marks whose source says that it does not read some of its records.
func sourcesLeavingOut(marks []*statev1.Watermark) (list []*spexv1.BlindSpot) {
	for _, w := range marks {
		if w.Unread != "" {
			b := &spexv1.BlindSpot{Kind: SourceLost, Spec: w.Spec, Source: w.Source, Advice: "The source says: " + sentence(w.Unread)}
			b.Text = fmt.Sprintf("The source %q says: %s", w.Source, sentence(w.Unread))
			list = append(list, b)
		}
	}
	return list
}

// lossesInWatermarks converts the counts of skipped records and of gaps in watermarks to parts of blind spots, in the form that OutcomePart
// returns. Below the feature level feature.Accounts, only watermarks had these counts.
func lossesInWatermarks(marks []*statev1.Watermark) (parts []*spexv1.BlindSpot) {
	for _, w := range marks {
		add := func(outcome ledger.Outcome, count uint64, last int64, detail string) {
			e := &ledger.Entry{Key: ledger.OutcomeKey(w.Namespace, w.Spec, ledger.Source(w.Source), outcome), Count: count, Last: last, Detail: detail}
			parts = append(parts, OutcomePart(e, time.Time{}))
		}
		add(ledger.BadRecord, w.Skipped, w.LostTime, "")
		add(ledger.Gap, w.Gaps, w.GapTime, w.GapReason)
	}
	return parts
}

// sentence formats a message from a source as one line that ends with a full stop.
func sentence(text string) string {
	return strings.TrimSuffix(strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " "), ".") + "."
}

// sinceText returns " since TIME" with the oldest watermark of some sources that are behind, or " yet" if one of them has no watermark.
func sinceText(behind ...*spexv1.BlindSpot) string {
	oldest := slices.MinFunc(behind, func(a, b *spexv1.BlindSpot) int { return cmp.Compare(nanos(a.Since), nanos(b.Since)) })
	if oldest.Since == nil {
		return " yet"
	}
	return " since " + oldest.Since.AsTime().Format("2006-01-02 15:04:05Z")
}

// timeSpots adds up the steps of a specification that have an impossible event time. It returns one blind spot for all of them, or none if
// the newest is older than the time range of req.
func (f ListInput) timeSpots(spec string, req *spexv1.ListDeviationsRequest) (list []*spexv1.BlindSpot) {
	impossible := &spexv1.BlindSpot{Kind: ImpossibleTime, Spec: spec, Where: "impossible_time"}
	for _, b := range f.BlindSpots {
		if b.Kind == ImpossibleTime && b.Spec == spec {
			addFirstTime(impossible, b, impossible.Count == 0)
			impossible.Occurrences = newestCases(impossible.Occurrences, b.Occurrences)
			if impossible.Count += b.Count; nanos(b.Example.GetTime()) > nanos(impossible.Example.GetTime()) {
				impossible.Example, impossible.LastTime = b.Example, b.Example.GetTime()
			}
		}
	}
	if impossible.Count > 0 && nanos(impossible.Example.GetTime()) >= nanos(req.GetSince()) {
		impossible.Text = fmt.Sprintf("Deadlines may be wrong for %s with an impossible time.", wording.Count(impossible.Count, "step"))
		list = append(list, impossible)
	}
	return list
}

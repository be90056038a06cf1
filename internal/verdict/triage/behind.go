package triage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spexio/spex/internal/text/wording"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A source counts as behind if its watermark has not moved for stillFor, or is older than behindBy.
const stillFor, behindBy = 10 * time.Second, 5 * time.Minute

// sourcesBehind has a blind spot for each source whose steps may be missing at a time.
func sourcesBehind(marks []*statev1.Watermark, req *spexv1.ListDeviationsRequest, now time.Time) (list []*spexv1.BlindSpot) {
	for _, w := range marks {
		still, at := now.Sub(time.Unix(0, w.Time)) > stillFor, time.Unix(0, w.Until)
		if !w.CatchingUp && (!still && w.WaitsFor == "" && now.Sub(at) <= behindBy || req.GetUntil() != nil && !req.GetUntil().AsTime().After(at)) {
			continue
		}
		b := &spexv1.BlindSpot{Kind: SourceBehind, Spec: w.Spec, Source: w.Source, Since: Timestamp(w.Until)}
		why := fmt.Sprintf("the source %q is behind, and deadlines wait for it.", w.Source)
		if still {
			why = fmt.Sprintf("the source %q is behind or stopped, and deadlines wait for it. If it is gone for good, see 'spex ingest release'.", w.Source)
		}
		if w.WaitsFor != "" {
			why += " It says: " + sentence(w.WaitsFor)
		}
		b.Text = "Not checked" + since(b) + ": " + why
		list = append(list, b)
	}
	return list
}

// sourcesLost has a blind spot for each source that has skipped or lost records in the time of a request, or else in the last day, and
// for each that leaves some out.
func sourcesLost(marks []*statev1.Watermark, req *spexv1.ListDeviationsRequest, now time.Time) (list []*spexv1.BlindSpot) {
	from := max(1, cmp.Or(nanos(req.GetSince()), now.Add(-quiet).UnixNano()))
	for _, w := range marks {
		b := &spexv1.BlindSpot{Kind: SourceLost, Spec: w.Spec, Source: w.Source}
		var lost []string
		var why string
		if w.LostTime >= from {
			b.Count, lost = w.Skipped, append(lost, "skipped "+wording.Count(w.Skipped, "record"))
		}
		if w.GapTime >= from {
			if b.Count, lost = b.Count+w.Gaps, append(lost, "had "+wording.Count(w.Gaps, "gap")); w.GapReason != "" {
				why = " The last gap: " + sentence(w.GapReason)
			}
		}
		if len(lost) > 0 {
			last := time.Unix(0, max(w.LostTime, w.GapTime)).UTC().Format("2006-01-02 15:04:05Z")
			b.Text = fmt.Sprintf("The source %q has %s, last at %s: its log says where.%s", w.Source, strings.Join(lost, " and "), last, why)
			list = append(list, b)
		}
		if w.Unread != "" {
			list = append(list, &spexv1.BlindSpot{Kind: SourceLost, Spec: w.Spec, Source: w.Source, Text: fmt.Sprintf("The source %q says: %s", w.Source, sentence(w.Unread))})
		}
	}
	return list
}

// sentence puts what a source says on one line, with a full stop.
func sentence(text string) string {
	return strings.TrimSuffix(strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " "), ".") + "."
}

// since says from when on the oldest of some sources has not been read.
func since(behind ...*spexv1.BlindSpot) string {
	oldest := slices.MinFunc(behind, func(a, b *spexv1.BlindSpot) int { return cmp.Compare(nanos(a.Since), nanos(b.Since)) })
	if oldest.Since == nil {
		return " yet"
	}
	return " since " + oldest.Since.AsTime().Format("2006-01-02 15:04:05Z")
}

// timeSpots adds up what the shards say about the times of a specification.
func (f Findings) timeSpots(spec string, req *spexv1.ListDeviationsRequest) (list []*spexv1.BlindSpot) {
	impossible := &spexv1.BlindSpot{Kind: ImpossibleTime, Spec: spec}
	for _, b := range f.BlindSpots {
		if b.Kind == ImpossibleTime && b.Spec == spec {
			if impossible.Count += b.Count; nanos(b.Example.GetTime()) > nanos(impossible.Example.GetTime()) {
				impossible.Example = b.Example
			}
		}
	}
	if impossible.Count > 0 && nanos(impossible.Example.GetTime()) >= nanos(req.GetSince()) {
		impossible.Text = fmt.Sprintf("Deadlines may be wrong for %s with an impossible time.", wording.Count(impossible.Count, "step"))
		list = append(list, impossible)
	}
	return list
}

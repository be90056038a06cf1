package triage

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/internal/report/settle"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// An outbox keeps its rows through any outage, and these rows may still withdraw findings. So the notifications and alerts of the
// specifications that it reports wait for it, even beyond settle.Longest. OutboxesOf decides both which specifications wait and which
// source is reported as the cause, so that nothing waits in silence.

const (
	// OutageAfter is how old the watermark of an outbox must be to count as an outage. Users must hear of the outage before settle.Longest
	// has passed.
	OutageAfter = settle.Longest - time.Minute
	// stuckAfter is how long a source must have made no progress to count as the cause of an outage.
	stuckAfter = time.Minute
)

// Outboxes says how far the outboxes of a namespace have been read, and so which findings must wait before users are notified of them. In
// the zero value, nothing waits.
type Outboxes struct {
	// until has the oldest watermark of the outboxes of each specification, in Unix nanoseconds.
	until map[string]int64
	// Outages has the sources that hold these watermarks back by OutageAfter or more.
	Outages []*Outage
}

// Outage describes a source that holds back the watermark of an outbox. It is the outbox itself, or another source for which the rows of
// the outbox wait.
type Outage struct {
	Namespace, Source string
	// ID is the id of one of the source's blind spots of the kind SourceBehind.
	ID string
	// Specs has the specifications whose deadlines wait, and Since their oldest watermark in Unix nanoseconds.
	Specs []string
	Since int64
	// Running is set if a relay reads the source, and is only behind.
	Running bool
	// Text tells people of the outage, and what to do.
	Text string
}

// Until returns the time up to which the outboxes of a specification have been read, in Unix nanoseconds. Later findings must wait. It
// returns math.MaxInt64 if nothing has to wait.
func (o Outboxes) Until(spec string) int64 { return cmp.Or(o.until[spec], math.MaxInt64) }

// OutboxesOf works out from marks, all watermarks of a namespace, which findings wait for outboxes and which sources have an outage. known
// reports whether a blind spot is marked known. Nothing waits for such an outage, since nobody is told of it.
func OutboxesOf(marks []*statev1.Watermark, known func(spec, id string) bool, now time.Time) Outboxes {
	all := Outboxes{until: map[string]int64{}}
	causes := map[string]*statev1.Watermark{}
	for _, w := range marks {
		if !settle.IsOutbox(w.Source) {
			continue
		}
		if ageOf(readUntil(w), now) >= OutageAfter {
			if causes[w.Source] == nil {
				causes[w.Source] = causeOf(w, marks, now)
			}
			line := lineOf(causes[w.Source], w.Spec, marks)
			if known(line.Spec, line.Id) {
				continue
			}
			outage := all.outageOf(causes[w.Source], line.Id, now)
			outage.Specs = append(outage.Specs, w.Spec)
			outage.Since = min(outage.Since, readUntil(w))
		}
		if mayReport(w) {
			all.until[w.Spec] = min(all.Until(w.Spec), readUntil(w))
		}
	}
	return all
}

// mayReport reports whether an outbox may have steps for the specification of its watermark w: it has delivered one before, or its relay
// does not tell.
func mayReport(w *statev1.Watermark) bool { return w.HasDelivered == nil || *w.HasDelivered }

// lineOf returns the blind spot, with its id, which says that a source is behind. It belongs to spec if the source has a watermark for spec
// in marks, and otherwise to source.Spec.
func lineOf(source *statev1.Watermark, spec string, marks []*statev1.Watermark) *spexv1.BlindSpot {
	line := &spexv1.BlindSpot{Kind: SourceBehind, Spec: source.Spec, Source: source.Source}
	if slices.ContainsFunc(marks, func(w *statev1.Watermark) bool { return w.Spec == spec && w.Source == source.Source }) {
		line.Spec = spec
	}
	identify(line)
	return line
}

// outageOf returns the outage of a source, which it adds if necessary.
func (o *Outboxes) outageOf(w *statev1.Watermark, id string, now time.Time) *Outage {
	for _, outage := range o.Outages {
		if outage.Source == w.Source {
			return outage
		}
	}
	outage := &Outage{Namespace: w.Namespace, Source: w.Source, ID: id, Since: math.MaxInt64, Running: isRelayed(w, now)}
	cure := "Start its 'spex ingest'. If it is gone for good, see 'spex ingest release'."
	if outage.Running {
		cure = "Its relay runs: look for a backlog, an open transaction, or a slow clock of its database."
	} else if w.WaitsFor != "" {
		cure = "It says: " + sentence(w.WaitsFor)
	}
	cure = underHeading(taskWait, cure)
	when := sinceText(&spexv1.BlindSpot{Since: Timestamp(w.Until)})
	outage.Text = fmt.Sprintf("The source %q has not been read%s. Deadlines and notifications wait for it. %s", w.Source, when, cure)
	o.Outages = append(o.Outages, outage)
	return outage
}

// causeOf returns the watermark of the source that holds back the outbox with the watermark w. If the outbox's relay runs, that is the
// source that is furthest behind among those that share a specification with it and are stuck. Otherwise, or if there is none, it is w.
func causeOf(w *statev1.Watermark, marks []*statev1.Watermark, now time.Time) *statev1.Watermark {
	if !isRelayed(w, now) {
		return w
	}
	shared := map[string]bool{}
	for _, own := range marks {
		if own.Source == w.Source {
			shared[own.Spec] = true
		}
	}
	cause, oldest := w, now.Add(-stuckAfter).UnixNano()
	for _, other := range marks {
		reached := max(other.Until, other.Progress.GetStoredUntil(), other.Progress.GetBegunUntil())
		if isRelayed(other, now) { // a row that waits to adopt stops its relay at about the same time as the cause
			reached += int64(stuckAfter)
		}
		if shared[other.Spec] && reached < oldest {
			cause, oldest = other, reached
		}
	}
	return cause
}

// isRelayed reports whether a relay is reading the source of a watermark. A standby relay renews the watermark too, but reports no
// progress, and does not count.
func isRelayed(w *statev1.Watermark, now time.Time) bool {
	return w.WaitsFor == "" && ageOf(w.Progress.GetTime(), now) < stuckAfter
}

// readUntil returns the time up to which a source has been read, in Unix nanoseconds. A new relay has no such time yet. Then the time of
// its last message is used, so that the findings of all time do not become unsettled.
func readUntil(w *statev1.Watermark) int64 { return cmp.Or(w.Until, w.Time) }

func ageOf(at int64, now time.Time) time.Duration { return now.Sub(time.Unix(0, at)) }

// IsUnreadOutbox reports whether a blind spot is about an outbox that is not being read. That fails all gates, and the outbox's rows may
// withdraw any new deviation.
func IsUnreadOutbox(b *spexv1.BlindSpot) bool {
	return b.GetKind() == SourceBehind && b.GetReason() == notRead && settle.IsOutbox(b.GetSource())
}

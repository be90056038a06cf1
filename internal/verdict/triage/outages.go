package triage

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/settle"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// An outbox keeps its rows through any outage, so the notifications and alerts of the specifications that it reports wait for it beyond
// settle.Longest. OutboxesOf decides both who waits and who is named for that, so that nothing waits in silence.

const (
	// OutageAfter is the age of a watermark from which its outbox has an outage. The message must be out before settle.Longest.
	OutageAfter = settle.Longest - time.Minute
	// stuckAfter is how long a source must have stood still to count as the cause.
	stuckAfter = time.Minute
)

// Outboxes says what waits for the outboxes of a namespace. In the zero value, nothing does.
type Outboxes struct {
	until   map[string]int64
	Outages []*Outage
}

// Outage is a source that keeps the watermark of an outbox back. That may be its own.
type Outage struct {
	Namespace, Source string
	// ID is that of one of its lines of the kind SourceBehind.
	ID string
	// Specs has the specifications whose deadlines wait, and Since their oldest watermark in Unix nanoseconds.
	Specs []string
	Since int64
	// Running is set if a relay reads the source, and is only behind.
	Running bool
	Text    string
}

// Until returns the time after which the findings of a specification wait, in Unix nanoseconds.
func (o Outboxes) Until(spec string) int64 { return cmp.Or(o.until[spec], math.MaxInt64) }

// OutboxesOf reads all watermarks of a namespace. Nothing waits for an outage whose line is known, since nobody is told of it.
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

// mayReport reports whether the outbox of a watermark has had a step of its specification, or its relay does not tell.
func mayReport(w *statev1.Watermark) bool { return w.HasDelivered == nil || *w.HasDelivered }

// lineOf returns the line about a source in a specification, or else in the specification of the watermark.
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
	when := since(&spexv1.BlindSpot{Since: Timestamp(w.Until)})
	outage.Text = fmt.Sprintf("The source %q has not been read%s. Deadlines and notifications wait for it. %s", w.Source, when, cure)
	o.Outages = append(o.Outages, outage)
	return outage
}

// causeOf returns the watermark of the source for which the rows of a running relay wait, and otherwise w.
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

// isRelayed reports whether a relay reads a source. A copy that stands by renews the watermark too, but tells no progress.
func isRelayed(w *statev1.Watermark, now time.Time) bool {
	return w.WaitsFor == "" && ageOf(w.Progress.GetTime(), now) < stuckAfter
}

// readUntil returns a watermark. A new relay has none yet, and must not unsettle the findings of all time.
func readUntil(w *statev1.Watermark) int64 { return cmp.Or(w.Until, w.Time) }

func ageOf(at int64, now time.Time) time.Duration { return now.Sub(time.Unix(0, at)) }

// IsUnreadOutbox reports whether a line is about an outbox that fails all gates. Its rows may withdraw any new deviation.
func IsUnreadOutbox(b *spexv1.BlindSpot) bool {
	return b.GetKind() == SourceBehind && b.GetReason() == notRead && settle.IsOutbox(b.GetSource())
}

package digest

import (
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/report/triage"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The topic of an outage has the kind NotChecked, no specification, and outagePrefix and the source as its rule. It never shares a topic
// with other lines: a flood must not delay the message that stands for all findings.

const (
	outagePrefix = "source "
	// maxOutages bounds these topics. Further outages share one without a source.
	maxOutages = 20
)

// OutageOf reports whether a topic is about an outage, and returns its source, or "" if it has several.
func OutageOf(t *statev1.Topic) (source string, ok bool) {
	source, ok = strings.CutPrefix(t.GetRule(), outagePrefix)
	return source, ok && t.GetKind() == NotChecked
}

func (d *Digest) outages() (list []*statev1.Topic) {
	for _, t := range d.state.GetTopics() {
		if _, is := OutageOf(t); is {
			list = append(list, t)
		}
	}
	return list
}

// Wants reports whether the rules select a report.
func (d *Digest) Wants(r *spexv1.Report) bool { return kindOf(r) != "" && d.rules.want(kindOf(r), r) }

// TakeOutage notes that an outage goes on. It is told at once, and again at the interval. The rules of kinds are up to the caller.
func (d *Digest) TakeOutage(o *triage.Outage, now time.Time) {
	t := d.outageTopic(o)
	if t == nil {
		return
	}
	t.Seen.LastTime = now.UnixNano()
	if told(t) && now.Sub(time.Unix(0, t.GetToldAt())) >= d.rules.Every {
		t.Seen.Count++
		t.Explanation = cut(o.Text)
	}
}

// outageTopic returns nil for a running relay that probably delivers the rows which have waited for another outage.
func (d *Digest) outageTopic(o *triage.Outage) *statev1.Topic {
	own := &statev1.Topic{Kind: NotChecked, Namespace: o.Namespace, Rule: outagePrefix + o.Source, FirstTime: o.Since, Seen: &statev1.Seen{DeviationId: o.ID}}
	if t := d.topics[keyOf(own)]; t != nil {
		return t
	}
	others := d.outages()
	if o.Running && slices.ContainsFunc(others, func(t *statev1.Topic) bool { return t.GetNamespace() == o.Namespace }) {
		return nil
	}
	if len(others) >= maxOutages {
		own.Namespace, own.Rule, own.Seen.DeviationId = "", outagePrefix, ""
	}
	if d.topics[keyOf(own)] == nil {
		d.topics[keyOf(own)] = own
		d.state.Topics = append(d.state.Topics, own)
	}
	return d.topics[keyOf(own)]
}

// afterOutage reports whether a namespace has, or has just had, an outage that began by a time.
func (d *Digest) afterOutage(namespace string, at time.Time) bool {
	return slices.ContainsFunc(d.state.GetTopics(), func(t *statev1.Topic) bool {
		_, is := OutageOf(t)
		concerns := t.GetNamespace() == namespace || t.GetNamespace() == ""
		return is && concerns && t.GetFirstTime() <= at.UnixNano()
	})
}

// hasWaited reports whether an outage may have kept a possible deviation from being told until now.
func (d *Digest) hasWaited(l Loss, now time.Time) bool {
	last := l.Line.GetLastTime().AsTime()
	if l.Added > 0 {
		last = now
	}
	return l.Line.GetPossible() != nil && d.afterOutage(l.Namespace, last)
}

package webhook

import (
	"context"
	"slices"
	"time"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/webhook/digest"
	"github.com/spexio/spex/internal/wire/protocol"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// While a relay is stopped, the findings after its watermark wait, and one message names the relay. Both follow from the catalog alone,
// so neither a silent shard nor a slow reading of the lists can leave the findings waiting without the message.

const (
	// confirmOutage is how long a sender must have seen an outage. After an outage of Spex itself, all watermarks are old at first.
	confirmOutage = 30 * time.Second
	// forgetOutage is how long the topic of an outage outlasts it. That must be too short for the next outage to begin.
	forgetOutage = triage.OutageAfter - time.Minute
)

type sourceName struct{ namespace, name string }

// outageWatch is the part of a session that follows outages.
type outageWatch struct {
	*session
	began time.Time
	// seen has when this sender first saw each outage that goes on.
	seen map[sourceName]time.Time
}

// look lets the findings of outages wait, and tells of the outages.
func (w *outageWatch) look(now time.Time) {
	all := w.cfg.Decisions.Outboxes(now)
	delayed := w.delay(all, now)
	before := w.seen
	w.seen = map[sourceName]time.Time{}
	for _, outboxes := range all {
		for _, o := range outboxes.Outages {
			name := sourceName{o.Namespace, o.Source}
			first, known := before[name]
			if !known {
				first = now
			}
			w.seen[name] = first
			if now.Sub(first).Abs() >= confirmOutage && w.wants(o, delayed) {
				w.digest.TakeOutage(o, now)
			}
		}
	}
	w.forgetEnded(now)
}

// delay keeps the findings after the watermark of an outage from settling. It returns the specifications of those that would be told.
func (w *outageWatch) delay(all map[string]triage.Outboxes, now time.Time) map[specName]bool {
	delayed := map[specName]bool{}
	for h := range w.settling.queue.All() {
		spec := specOf(h.Report)
		until := time.Unix(0, all[spec.namespace].Until(spec.name))
		if now.Sub(until) < triage.OutageAfter || !h.Last.After(until) {
			continue
		}
		h.Arrived = now.Add(settle.Quiet) // the returning relay brings withdrawals, which the sender must read first
		delayed[spec] = delayed[spec] || h.IsGap() || w.digest.Wants(h.Report)
		if h.IsGap() {
			w.settling.gap = now
		}
	}
	return delayed
}

// wants reports whether the receiver is told of an outage. It is in any case if the message stands for findings that it has selected.
func (w *outageWatch) wants(o *triage.Outage, delayed map[specName]bool) bool {
	return selects(w.cfg.Namespaces, o.Namespace) && slices.ContainsFunc(o.Specs, func(spec string) bool {
		selected := slices.Contains(w.cfg.Specs, spec) || len(w.cfg.Specs) == 0 && spec != protocol.DrillSpec
		return selected && (selects(w.cfg.Kinds, digest.NotChecked) || delayed[specName{o.Namespace, spec}])
	})
}

// forgetEnded ends the topics and alerts of the outages that are over, so that the next one is told at once.
func (w *outageWatch) forgetEnded(now time.Time) {
	for _, t := range slices.Clone(w.digest.State().GetTopics()) {
		if _, is := digest.OutageOf(t); !is {
			continue
		}
		t.Seen.LastTime = max(t.Seen.LastTime, w.began.UnixNano()) // the last sender has not kept each sight
		if now.Sub(time.Unix(0, t.Seen.LastTime)) >= forgetOutage {
			w.digest.Forget(func(other *statev1.Topic) bool { return other == t })
			w.alerts.resolve(t, now)
			w.keepWithin(now, 0)
		}
	}
}

// reportKinds has the kind of report for each kind of deviation whose findings can wait.
var reportKinds = map[string]typesv1.ReportKind{
	triage.Step: typesv1.ReportKind_REPORT_KIND_DEVIATION, triage.Timeout: typesv1.ReportKind_REPORT_KIND_TIMEOUT,
	triage.RuleBroken: typesv1.ReportKind_REPORT_KIND_RULE_BROKEN, triage.RuleOverdue: typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE,
}

// countGap counts one finding for each deviation that has happened since a gap began, and has no topic.
func (w *session) countGap(ctx context.Context, gap *settle.WaitingFinding, now time.Time) {
	spec := specOf(gap.Report)
	list := listSettled(ctx, w.cluster, deviationName{namespace: spec.namespace}, spec.name)
	if list == nil || len(list.GetFailures()) > 0 {
		w.settling.queue.TakeGap(spec.namespace, spec.name, gap.First, now)
		return
	}
	for _, d := range list.GetList() {
		told := slices.ContainsFunc(w.digest.State().GetTopics(), func(t *statev1.Topic) bool {
			return t.GetNamespace() == spec.namespace && t.GetSeen().GetDeviationId() == d.GetId()
		})
		_, waits := reportKinds[d.GetKind()]
		if waits && !told && !d.GetLastStoredTime().AsTime().Before(gap.First) {
			w.count(ctx, lastReportOf(spec, d), releaseStates{}, now)
		}
	}
}

// lastReportOf makes up for the report of the last finding of a deviation.
func lastReportOf(spec specName, d *spexv1.DeviationInfo) *spexv1.Report {
	r := &spexv1.Report{
		Kind: reportKinds[d.GetKind()], Namespace: spec.namespace, Spec: spec.name, SpecVersion: d.GetSpecVersion(), DeviationId: d.GetId(),
		Instance: d.GetLastInstance(), Time: d.GetLastStoredTime(), EventTime: d.GetLastEventTime(), Revisable: true,
		Transition: d.GetTransition(), State: d.GetInstanceState(), Conformance: d.GetConformance(), Explanation: d.GetExplanation(),
	}
	if d.GetRule() != "" {
		r.Finding = &typesv1.Finding{Kind: r.Kind, Rule: d.GetRule(), Explanation: d.GetExplanation()}
	}
	return r
}

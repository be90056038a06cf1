package digest

import (
	"cmp"
	"slices"
	"strings"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var findingKinds = map[typesv1.ReportKind]string{
	typesv1.ReportKind_REPORT_KIND_DEVIATION:      Deviation,
	typesv1.ReportKind_REPORT_KIND_RULE_BROKEN:    RuleBroken,
	typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE:   RuleOverdue,
	typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED: RuleUnchecked,
	typesv1.ReportKind_REPORT_KIND_TIMEOUT:        Timeout,
}

// keptUntil returns when a topic without news is forgotten. One about deadlines stays as long as its alert, which a
// withdrawal may still end.
func (d *Digest) keptUntil(t *statev1.Topic) int64 {
	last, every := t.GetSeen().GetLastTime(), int64(d.rules.Every)
	if d.rules.Resolves && t.GetFirstDeadline() != 0 {
		return max(last, t.GetToldAt()) + 2*every
	}
	if t.GetKind() == NotChecked {
		return last + int64(d.lossIsNewsFor())
	}
	return last + every
}

// missesDeadline reports whether a report counts for a topic as a passed deadline.
func missesDeadline(t *statev1.Topic, r *spexv1.Report) bool {
	return r.GetDeadline() != nil && (t.GetKind() == Timeout || t.GetKind() == RuleOverdue)
}

// noteDeadline prepares a topic for a report about a passed deadline. A topic that was only kept for withdrawals begins anew.
func (d *Digest) noteDeadline(t *statev1.Topic, r *spexv1.Report, now time.Time) {
	if !missesDeadline(t, r) {
		return
	}
	if told(t) && now.UnixNano()-t.GetSeen().GetLastTime() >= int64(d.rules.Every) {
		beginAnew(t)
	}
	due := r.GetDeadline().AsTime().UnixNano()
	t.FirstDeadline = min(cmp.Or(t.FirstDeadline, due), due)
}

// withdraw notes a withdrawal at the topic of its finding, which may be nil. A finding from before the topic began must not
// cancel one that stands. It reports whether the finding was the last one of the topic.
func withdraw(t *statev1.Topic, r *spexv1.Report) (wasLast bool) {
	if !counted(t, r) || allWithdrawn(t) {
		return false
	}
	t.Seen.Withdrawn = min(t.Seen.Withdrawn+1, t.Seen.Count)
	if t.Seen.LastInstance == r.GetInstance() {
		t.Seen.Finding = ""
	}
	if allWithdrawn(t) && t.ToldCount > 0 { // a further message would raise the false alarm again
		t.ToldCount = t.Seen.Count
	}
	return allWithdrawn(t)
}

func allWithdrawn(t *statev1.Topic) bool {
	return t.Seen.Withdrawn > 0 && t.Seen.Withdrawn == t.Seen.Count
}

// beginAnew empties a topic, so that its next finding is told at once. A message that waits is still delivered.
func beginAnew(t *statev1.Topic) {
	*t = statev1.Topic{
		Kind: t.Kind, Namespace: t.Namespace, Spec: t.Spec, Transition: t.Transition, Rule: t.Rule,
		Explanation: t.Explanation, Message: t.Message, Seen: &statev1.Seen{},
	}
}

// Remaining returns how many counted findings still stand of the step, the state or the rule of a topic of the kind Withdrawn.
func (d *Digest) Remaining(withdrawn *statev1.Topic) (n uint64) {
	k := keyOf(withdrawn)
	for _, kind := range findingKinds {
		k.kind = kind
		seen := d.topics[k].GetSeen()
		n += seen.GetCount() - seen.GetWithdrawn()
	}
	return n
}

// Counted reports whether a topic may have counted the finding that a report withdraws.
func (d *Digest) Counted(withdrawal *spexv1.Report) bool {
	return counted(d.topics[keyOf(topicOf(kindOf(withdrawal), withdrawal))], withdrawal)
}

func counted(t *statev1.Topic, r *spexv1.Report) bool {
	hasDeadline := t.GetKind() == Timeout || t.GetKind() == RuleOverdue
	if t == nil || hasDeadline && (t.FirstDeadline == 0 || r.GetDeadline().AsTime().UnixNano() < t.FirstDeadline) {
		return false
	}
	return len(t.Instances) > MaxInstances || slices.Contains(t.Instances, hash(r.GetNamespace(), r.GetInstance()))
}

// cutMiddle bounds the length of the explanation of a finding, which has the values at its end.
func cutMiddle(text string) string {
	const head = maxExplanation / 4
	if len(text) <= maxExplanation {
		return text
	}
	return strings.ToValidUTF8(text[:head]+"…"+text[len(text)-maxExplanation+head:], "")
}

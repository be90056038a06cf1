// Package settle says when a finding has settled: when no late step is likely to withdraw it any more. Notifications, alerts, gates and
// drills wait for that. Lists and watches do not.
//
// Each shard has one time for each specification, up to which its findings have settled: see Until. The list of deviations tells the
// earliest of these times, and can leave out the findings after it. Readers that follow the stream of reports keep them in a Queue until
// then. Only revisable findings wait, which are the findings that a late step could withdraw.
package settle

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// Quiet is how long a finding waits after the last arrival of a step that happened before it. It is also the default of the setting
	// settle_time.
	Quiet = timeline.UsualDelay
	// Longest is the age at which a finding has settled in any case: a source may be gone, and a slow clock makes a backlog without an end.
	// Only notifications and alerts wait longer, for an outbox: see triage.OutboxesOf.
	Longest = 5 * time.Minute
)

// OutboxPrefix begins the name of each source that is an outbox. No mapping has a dot in its name.
const OutboxPrefix = "outbox."

// IsOutbox reports whether the source with this name is an outbox.
func IsOutbox(source string) bool { return strings.HasPrefix(source, OutboxPrefix) }

// Until returns the time up to which the findings that a shard has stored have settled. missing has the times, in Unix nanoseconds,
// from which on steps may still be on their way: watermarks, and the event times of steps that have just arrived. age is the settle_time.
func Until(now time.Time, age time.Duration, missing ...int64) time.Time {
	until := now.Add(-age).UnixNano()
	for _, at := range missing {
		until = min(until, at)
	}
	return time.Unix(0, max(until, now.Add(-Longest).UnixNano()))
}

// ForRefusals returns how long a refused step has to be sent again before its refusal has settled, given the settle_time. That is at least
// Quiet, since the step may wait for the late beginning of its instance.
func ForRefusals(age time.Duration) time.Duration { return max(age, Quiet) }

// AwaitNone returns the option with which a request for the list of deviations asks for the settled findings alone.
func AwaitNone() *spexv1.Settling {
	return &spexv1.Settling{AwaitThrough: timestamppb.New(time.Unix(0, 0))}
}

// AwaitsNone reports whether a request's option asks for the settled findings alone, as the result of AwaitNone does. s may be nil.
func AwaitsNone(s *spexv1.Settling) bool {
	return s.GetAwaitThrough() != nil && s.GetAwaitThrough().GetSeconds() == 0
}

// Finding identifies a finding. The report that makes the finding and the report that withdraws it have the same value.
type Finding struct {
	Namespace, Spec, Instance string
	Incarnation, Seq          uint64
	// Kind is DEVIATION for all reports about the verdict of the step.
	Kind typesv1.ReportKind
	// Rule is the name of the rule, if any. Key tells apart the findings of a rule with 'per'.
	Rule, Key string
}

// KindOf returns the kind of the finding that a report of the given kind makes or withdraws. f is the report's finding, and may be nil.
func KindOf(kind typesv1.ReportKind, f *typesv1.Finding) typesv1.ReportKind {
	switch kind {
	case typesv1.ReportKind_REPORT_KIND_WITHDRAWN:
		return f.GetKind()
	case typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION:
		return typesv1.ReportKind_REPORT_KIND_DEVIATION
	}
	return kind
}

func findingOf(r *spexv1.Report) Finding {
	f := Finding{
		Namespace: r.GetNamespace(), Spec: r.GetSpec(), Instance: r.GetInstance(), Incarnation: r.GetIncarnation(), Seq: r.GetSeq(),
		Kind: KindOf(r.GetKind(), r.GetFinding()), Rule: r.GetFinding().GetRule(),
	}
	if f.Rule != "" {
		f.Key = strings.Join(r.GetFinding().GetKey(), "\x00")
	}
	return f
}

// FindingOfRecord returns the finding that a stored report makes or withdraws.
func FindingOfRecord(r *statev1.ReportRecord) Finding {
	step := r.GetStep()
	f := Finding{
		Namespace: r.GetSpec().GetNamespace(), Spec: r.GetSpec().GetName(), Instance: step.GetKey().GetId(),
		Incarnation: step.GetIncarnation(), Seq: step.GetSeq(), Kind: KindOf(r.GetKind(), r.GetFinding()), Rule: r.GetFinding().GetRule(),
	}
	if f.Rule != "" {
		f.Key = strings.Join(r.GetFinding().GetKey(), "\x00")
	}
	return f
}

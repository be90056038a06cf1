package batch

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/protocol"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Command is the memory for the command of a step, which a leader needs only until it has encoded the command.
type Command struct {
	command     statev1.Command
	kind        statev1.Command_Step
	step        statev1.Step
	key         statev1.Key
	observation statev1.Observation
}

// Of is api.StepCommand in the memory of m. The result is valid until the next call.
func (m *Command) Of(r *spexv1.TransitionRequest, specs []string) *statev1.Command {
	m.key = statev1.Key{Namespace: r.GetNamespace(), Id: r.GetId()}
	m.step = statev1.Step{
		Key: &m.key, Action: r.GetAction(), ToState: r.GetToState(),
		RequestId: r.GetRequestId(), ExpectedSeq: r.GetExpectedSeq(), EventTime: UnixNanos(r.GetEventTime()), Incarnation: r.GetIncarnation(), After: r.GetAfter(),
		Specs: specs, Data: string(rules.DataOf(r.GetData())), QuietUntil: UnixNanos(r.GetQuietUntil()), DoubtMillis: r.GetDoubtMillis(),
		Stamp: string(provenance.OfProcess(r.GetSender(), r.GetProcess(), r.GetTraceId(), r.GetTransaction())), Version: r.Version,
		ExportRow: r.GetExportRow(),
	}
	if protocol.Observed(r) {
		observe(&m.step, &m.observation, r)
	}
	m.kind.Step, m.command = &m.step, statev1.Command{Kind: &m.kind}
	return &m.command
}

// observe adds to the command of a step what an observation says, and removes what it ignores.
func observe(step *statev1.Step, o *statev1.Observation, r *spexv1.TransitionRequest) {
	*o = statev1.Observation{FromState: r.FromState, Position: r.Position, Spec: r.Spec, SpecVersion: r.SpecVersion, Meta: string(rules.DataOf(r.Meta)), EventClock: r.EventClock, Reading: r.Reading}
	if !r.Forget {
		o.Past, o.Links = pastPart(r.Past), r.Links
	}
	if !r.Forget && !r.Snapshot && !r.Resync {
		o.Once = r.Once
	}
	switch {
	case r.Begins:
		o.Mode = statev1.Observation_MODE_BEGINS
	case r.Snapshot:
		o.Mode, step.Action, step.Data = statev1.Observation_MODE_SNAPSHOT, "", ""
	case r.Resync:
		o.Mode, step.Action, step.Data = statev1.Observation_MODE_RESYNC, "", ""
	case r.Forget:
		o.Mode, step.Action, step.Data, step.ToState = statev1.Observation_MODE_FORGET, "", "", ""
	case r.Adopt:
		o.Mode = statev1.Observation_MODE_ADOPT
	case r.SkipUnknown:
		o.Mode = statev1.Observation_MODE_SKIP_UNKNOWN
	}
	if protocol.Standalone(r) && !(r.Begins && r.Reading.GetWholeHistory()) {
		o.FromState, step.After = "", nil
	}
	step.Observation = o
}

// pastPart returns a past as a command has it, and nil for nil.
func pastPart(p *typesv1.Past) *statev1.PastPart {
	if p == nil {
		return nil
	}
	part := &statev1.PastPart{Actions: p.Actions, OpeningActions: p.OpeningActions, Continues: p.Continues, More: p.More, FinalAction: p.FinalAction}
	for _, st := range p.Steps {
		part.Steps = append(part.Steps, &statev1.PastRow{Action: st.GetAction(), Data: string(rules.DataOf(st.GetData())), EventTime: UnixNanos(st.GetEventTime()), Once: st.GetOnce()})
	}
	return part
}

// UnixNanos returns a time as a command has it, and 0 for nil.
func UnixNanos(t *timestamppb.Timestamp) int64 {
	if t == nil {
		return 0
	}
	return t.AsTime().UnixNano()
}

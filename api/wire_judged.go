package api

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/frames"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// AppendJudgedResponse is AppendStepResponse for any step that is not held. The response to a deviation has the last
// steps with their judgements: as messages, they would cost more than applying the step.
func AppendJudgedResponse(b []byte, shard uint32, r *fsm.StepResult, state string) []byte {
	var origins originWords
	b = appendPlain(b, shard, r, state)
	b = appendBool(b, 10, r.Rejected)
	b = appendBool(b, 12, r.OffModel)
	b = appendFindings(b, 9, r.Outcome, r.Judgement, r.RunViolation, &origins)
	if r.Context == nil {
		return b
	}
	var start int
	for k, v := range r.Context.Meta {
		b = appendString(appendString(appendLength(b, 101, stringSize(1, k)+stringSize(2, v)), 1, k), 2, v)
	}
	for i := range r.Context.LastSteps {
		s := &r.Context.LastSteps[i]
		b, start = frames.OpenMessage(b, 102)
		b = appendUint(b, 1, s.Seq)
		b = appendString(b, 2, s.From)
		b = appendString(b, 3, s.Action)
		b = appendString(b, 4, s.State)
		b = appendTime(b, 5, s.Time)
		if !s.EventTime.IsZero() {
			b = appendTime(b, 6, s.EventTime)
		}
		b = appendUint(b, 7, uint64(s.Verdict))
		b = appendBool(b, 100, s.Allowed)
		b = appendString(b, 230, s.Conformance)
		b = appendBool(b, 233, s.TimedOut)
		b = frames.CloseMessage(appendFindings(b, 8, s.Outcome, s.Judgement, s.RunViolation, &origins), start)
	}
	return b
}

// appendFindings appends what a StepResponse and a Step say about a deviation. They differ in the field of the judgement.
func appendFindings(b []byte, field protowire.Number, o fsm.Outcome, j *typesv1.Judgement, run *typesv1.RunViolation, origins *originWords) []byte {
	var start int
	if j = judgement(j); j != nil {
		b, start = frames.OpenMessage(b, field)
		b = frames.CloseMessage(appendJudgement(b, j), start)
	}
	if run != nil {
		b, start = frames.OpenMessage(b, 60)
		b = appendUint(b, 1, uint64(run.Kind))
		b = appendUint(b, 2, run.Seq)
		b = appendUint(b, 3, run.FoundSeq)
		b = appendString(b, 4, run.Explanation)
		b = frames.CloseMessage(appendBool(b, 100, run.WhileLearning), start)
	}
	if own, origin := explainOutcome(o, j), origins.of(o, j); len(own)+len(origin) > 0 {
		b = append(append(appendLength(b, 231, len(own)+len(origin)), own...), origin...)
	}
	if o.Origin != nil {
		t := transitionOf(o.Origin.Transition)
		b, start = frames.OpenMessage(b, 232)
		b = appendUint(b, 1, o.Origin.Seq)
		b = appendLength(b, 2, stringSize(1, t.From)+stringSize(2, t.Action)+stringSize(3, t.To))
		b = appendString(appendString(appendString(b, 1, t.From), 2, t.Action), 3, t.To)
		b = frames.CloseMessage(appendBool(b, 3, o.Origin.Deviates), start)
	}
	return b
}

func appendJudgement(b []byte, j *typesv1.Judgement) []byte {
	b = appendUint(b, 1, uint64(j.Verdict))
	b = appendString(b, 2, j.Reason)
	b = appendString(b, 3, j.Explanation)
	b = appendUint(b, 4, uint64(j.WithPending))
	b = appendBool(b, 5, j.BaselineEquivalent)
	b = appendUint(b, 6, j.SpecVersion)
	b = appendUint(b, 7, j.ModelVersion)
	b = appendUint(b, 8, j.PendingVersion)
	b = appendString(b, 9, j.Rule)
	b = appendString(b, 10, j.Grade)
	b = appendString(b, 180, j.CauseState)
	b = appendUint(b, 181, j.CauseSeq)
	for _, id := range j.MissingCauses {
		b = appendString(b, 182, id)
	}
	for _, action := range j.AllowedActions {
		b = appendString(b, 210, action)
	}
	return b
}

func appendTime(b []byte, field protowire.Number, t time.Time) []byte {
	seconds, nanos := uint64(t.Unix()), uint64(t.Nanosecond())
	return appendUint(appendUint(appendLength(b, field, uintSize(1, seconds)+uintSize(2, nanos)), 1, seconds), 2, nanos)
}

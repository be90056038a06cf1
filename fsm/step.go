package fsm

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file and packed_step.go have all that copies the fields of a step: from its command into the history, through a snapshot, and
// to readers.

// step is one entry of a history. Its position in the history determines its sequence number.
type step struct {
	// t points into a transition set of the machine if the model knows the step.
	t    *model.Transition
	time int64
	stepInput
	orderEvidence
	verdict typesv1.Verdict
	// rankOffset is the place of the step in the order in which the steps happened, less its sequence number.
	rankOffset int16
	// timedOut is set once the next step has not come in time.
	timedOut bool
	kind     stepKind
	// judgement is immutable. It is nil for a step that needed no judgement.
	judgement *typesv1.Judgement
	// origin is immutable. It is nil unless an earlier step explains why this one is forbidden.
	origin *typesv1.Origin
	// findings is nil if rules and timeouts of states found nothing.
	findings *Findings
}

// stepInput has what a history keeps of a request, besides its transition.
type stepInput struct {
	// eventTime is 0 if the caller gave none.
	eventTime int64
	data      rules.Data
	stamp     provenance.Stamp
}

func inputOf(c *statev1.Step) stepInput {
	return stepInput{eventTime: c.GetEventTime(), data: rules.Data(c.GetData()), stamp: provenance.Stamp(c.GetStamp())}
}

func inputOfInit(c *statev1.InitInstance) stepInput {
	return stepInput{eventTime: c.GetEventTime(), stamp: provenance.Stamp(c.GetStamp())}
}

// withoutData returns what a request gives to the steps that Spex derives from it.
func (g stepInput) withoutData() stepInput {
	g.data = ""
	return g
}

// stepHash covers the fields that a retry must repeat.
func stepHash(c *statev1.Step, time string) uint64 {
	if hash, differs := observationHash(c, time); differs {
		return hash
	}
	if c.GetData() != "" {
		return requests.HashOf(requests.Step, c.GetAction(), c.GetToState(), time, c.GetData())
	}
	return requests.HashOf(requests.Step, c.GetAction(), c.GetToState(), time)
}

func (st *step) record() *statev1.StepRecord {
	return &statev1.StepRecord{
		Transition: transitionProto(*st.t), Time: st.time, EventTime: st.eventTime, Verdict: st.verdict, Judgement: st.judgement, Origin: st.origin, TimedOut: st.timedOut,
		Data: string(st.data), Findings: st.findings.List(), Kind: typesv1.StepKind(st.kind), Stamp: string(st.stamp),
		Evidence: uint32(st.flags), Source: st.source, Database: uint32(st.database), Shift: int32(st.rankOffset), Rare: st.extra,
	}
}

func restoreStep(r *statev1.StepRecord, t *model.Transition) step {
	return step{
		t: t, time: r.GetTime(), stepInput: stepInput{eventTime: r.GetEventTime(), data: rules.Data(r.GetData()), stamp: provenance.Stamp(r.GetStamp())},
		verdict: r.GetVerdict(), judgement: r.GetJudgement(), origin: r.GetOrigin(), timedOut: r.GetTimedOut(), findings: findingsOf(r.GetFindings()), kind: stepKind(r.GetKind()),
		orderEvidence: orderEvidence{extra: r.GetRare(), source: r.GetSource(), database: uint16(r.GetDatabase()), flags: orderFlags(r.GetEvidence())}, rankOffset: int16(r.GetShift()),
	}
}

// StepView is one step of a history.
type StepView struct {
	Seq                 uint64
	From, Action, State string
	Kind                typesv1.StepKind
	Time                time.Time
	// EventTime is zero when the caller gave none.
	EventTime time.Time
	Data      rules.Data
	// Stamp says where the step came from.
	Stamp provenance.Stamp
	Outcome
	// TimedOut is set if the next step did not come in time.
	TimedOut  bool
	Verdict   typesv1.Verdict
	Judgement *typesv1.Judgement
	// RunViolation is set when the step proves that the run of the instance violates the specification.
	RunViolation *typesv1.RunViolation
	// Allowed is set when the model did not know the step, but the specification allows it.
	Allowed bool
	// Place is that of the step in the order in which the steps happened. Seq is the order in which they arrived.
	Place uint64
	// Late is set if the step arrived after one that happened later, ToldTwice if both a program and a source have told of it.
	Late, ToldTwice bool
	// Revision is nil unless the step was judged again, with another result.
	Revision *typesv1.Revision
	// possible is a pointer so that views can be compared.
	possible *[]*typesv1.PossibleDeviation
}

// PossibleDeviations lists those of the instance that name the step, in words.
func (s StepView) PossibleDeviations() []*typesv1.PossibleDeviation {
	if s.possible == nil {
		return nil
	}
	return *s.possible
}

// Step returns the step with the sequence number, if it is kept.
func (v *InstanceView) Step(seq uint64) (StepView, bool) {
	if !v.history.has(seq) {
		return StepView{}, false
	}
	st := v.history.at(seq)
	s := StepView{Seq: seq, From: st.t.From, Action: st.t.Action, State: st.t.To, Kind: typesv1.StepKind(st.kind), Time: time.Unix(0, st.time), Verdict: st.verdict, TimedOut: st.timedOut || seq == v.timedOut}
	version, run := v.versionSpans.at(seq, v.spec, v.run)
	s.Outcome, s.Judgement = version.outcomeAt(&v.history, run, seq)
	version.addFindings(&s.Outcome, st, v.Key.ID, v.versionSpans)
	s.RunViolation, s.Allowed = version.violationMessage(run.provedBy(seq)), s.Conformance == conformance.New
	s.EventTime, s.Data = eventTime(st.eventTime), st.data
	s.Stamp = st.stamp
	s.Place, s.Late, s.ToldTwice = v.history.rank(seq), st.late(), st.hasFlag(reportedTwice)
	if own := v.unproved.At(seq); len(own) > 0 {
		s.possible = new(own.InWords(v.Spec.Name))
	}
	if r := st.extra; r.GetRevisedTime() != 0 {
		s.Revision = &typesv1.Revision{Time: timestamppb.New(time.Unix(0, r.RevisedTime)), Conformance: r.FirstConformance, Transition: r.FirstTransition, BrokenRules: r.FirstBrokenRules}
	}
	return s, true
}

// late reports whether a step arrived after one that is taken to have happened later.
func (st *step) late() bool { return st.hasFlag(arrivedLate) && !st.againstTimes() }

// InOrder returns the sequence numbers of the kept steps in the order in which they happened, without those that are set aside.
// If the history has dropped a step that happened after a kept one, the list begins after the dropped step.
func (v *InstanceView) InOrder() []uint64 { return v.history.upTo(v.latest, v.history.len()) }

// HeldView is a step that is stored and waits for the steps that it follows from.
type HeldView struct {
	RequestID string
	// Action is empty when the step names only its state. State is empty when the specification decides where the action leads.
	Action, State string
	// WaitsFor has the request ids that have not arrived.
	WaitsFor []string
	Time     time.Time
	// EventTime is zero when the caller gave none.
	EventTime time.Time
	Data      rules.Data
	// Stamp says where the step came from.
	Stamp provenance.Stamp
	// Until is when the hold ends. The step then gets a sequence number even if requests in WaitsFor have not
	// arrived. But the shard reports the step as lost if the identifier has no instance by then, if the step belongs
	// to an instance that no longer exists, or if the shard refuses the step.
	Until time.Time
}

func (s *Shard) heldView(rec *instanceRecord, st heldStep) *HeldView {
	v := &HeldView{
		RequestID: st.cmd.GetRequestId(), Action: st.cmd.GetAction(), State: st.cmd.GetToState(), Data: rules.Data(st.cmd.GetData()),
		WaitsFor: s.causesOf(rec, st.cmd).missing, Time: time.Unix(0, st.at), Until: time.Unix(0, st.until), Stamp: provenance.Stamp(st.cmd.GetStamp()),
	}
	if at := st.cmd.GetEventTime(); at != 0 {
		v.EventTime = time.Unix(0, at)
	}
	return v
}

package judge

import (
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// StepRequest has all that the judge and the shard need to know about one step before it is stored, except its transition, which is passed
// beside it. The shard builds it from a command, and a replay from a stored step. JudgeStep copies StepKind, StepPayload and OrderEvidence
// into the [Step] of the history.
//
// Invariant: a replay must get the same verdict from what the history keeps. So no verdict depends on RequestKind, Hash, Effect or
// AfterForbidden, which the shard needs only to recognise and answer a retry.
//
// For example, a service sends "ship, at 10:03, after the request pay-7" with the id ship-9. The request has that ID, the EventTime 10:03,
// and as its Cause the sequence number of the step of pay-7. Had that step never come, MissingCauses would have pay-7 instead.
type StepRequest struct {
	// ID is the request id, or empty. RequestKind says whether the request begins an instance or adds a step.
	ID          string
	RequestKind requests.Kind
	// StepKind says how Spex has derived the step from an observation, and Effect what the observation did. Both are 0 for a plain step.
	StepKind StepKind
	Effect   ObservationEffect
	// AfterForbidden is set if the same request has already stored another step, such as an implied one, and that was forbidden. The
	// response to a retry must tell of that. Admitted is set if the step must not be refused, because the shard has already checked that a
	// learning model has the capacity for it.
	AfterForbidden, Admitted bool
	// Hash is the hash of the request's body. It tells a retry from another request with the same id.
	Hash uint64
	StepPayload
	OrderEvidence
	// Causes has the sequence numbers of the earlier steps that this step names as its causes. Cause is the one of them that happened last,
	// or 0 for none.
	Cause  uint64
	Causes []uint64
	// replayedSeq is 0 except in a replay. There it is the sequence number that the step has already, and rankOffset is the step's new rank
	// minus that number.
	replayedSeq uint64
	rankOffset  int16
	// unmoved is the step as it is stored, if a replay finds it in the state in which it was judged. Otherwise it is nil.
	unmoved *Step
	// Overtaken is set if later records of the step's source have been read before this one. HasImpliedStep is set if the same request has
	// stored an implied step just before this one.
	Overtaken, HasImpliedStep bool
	// MissingCauses has the request ids that the step names as its causes, and that did not arrive while the step was held.
	MissingCauses []string
	// Arrived is when the request reached the shard. For a step that was held, that is before now. QuietUntil is for an instance on an
	// event clock: the sender says that no further step happened until then, so earlier deadlines pass. It is 0 if the sender says nothing
	// of that.
	Arrived, QuietUntil int64
	// DatedAt is the time by which a step without an event time is ranked, usually Arrived. It is 0 for other steps.
	DatedAt int64
	// Sourced is set for a step with a position in a source. FromLog is set for a step that is sent as spex replay sends those of an event
	// log, such as with an expected sequence number.
	Sourced, FromLog bool
	// NamesState is set if a new request names the state after its step. The order evidence keeps that only for a step with a time.
	NamesState bool
	// wentLive is set if the step has moved its instance from an event clock to the cluster's clock.
	wentLive bool
	// Adoption is what is known about the unseen steps before a step that adopts its instance, and nil for other steps.
	Adoption *stepsBeforeAdoption
	// Backfill is nil, or what existing database rows tell about the instance's steps up to and including this one.
	Backfill *statev1.PastPart
	// SourceInfo is what spex ingest says about the database row behind a snapshot step or a resync, such as when the row last changed. It
	// is nil for other steps, and is valid only while its command is applied.
	SourceInfo *typesv1.Reading
}

// findInModel returns the model's copy of t, the transition of the step, or nil if the model lacks it. For an unmoved step, the answer is
// that of its own time: an acceptance or a seal that has come or ended since does not change its verdict.
func (req *StepRequest) findInModel(version *SpecVersionState, t model.Transition) *model.Transition {
	switch {
	case req.unmoved == nil:
		return version.findTransition(t)
	case req.wasAllowed():
		return req.unmoved.T
	}
	return nil
}

// wasAllowed reports whether the step is unmoved, and its transition was allowed when it was judged.
func (req *StepRequest) wasAllowed() bool { return req.unmoved != nil && req.unmoved.tallied() }

// Precedes reports whether the requested step happened before the stored step st, by their places in the log of a database, or else by
// their times. It is false if either has no time.
func (req *StepRequest) Precedes(st *Step) bool {
	next := Step{Time: req.Arrived + req.Extra.GetHeldNanos(), StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence}
	return next.Happened() != 0 && next.commit().Before(st.commit())
}

// SetClockUncertainty records in the order evidence that the step may have happened up to millis milliseconds after its event time. If a
// request arrives well after its event time, it is unknown whether it was long on its way, or its sender's clock is behind. Nothing is held
// against an instance that is correct if the step happened at either end of that span.
func (req *StepRequest) SetClockUncertainty(millis uint32) {
	if millis != 0 {
		req.EditExtra().DoubtMillis = millis
	}
}

// FlagIfMisdated flags a request whose event time lies so far before the beginning of its instance that one of the two must be wrong. A
// committed change of a database is never flagged, since its commit proves its order anyway.
func (req *StepRequest) FlagIfMisdated(version *SpecVersionState, in *Instance) {
	next := Step{Time: req.Arrived + req.Extra.GetHeldNanos(), StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence}
	if req.EventTime != 0 && req.Database == 0 && version.beforeBeginning(in, req.EventTime+next.ClockUncertainty()) {
		req.EditExtra().Misdated = true
	}
}

// FromLog reports whether a step is sent as spex replay sends the steps of an event log: with an expected sequence number, with a time
// until which the log is quiet, or for an event clock.
func FromLog(c *statev1.Step) bool {
	return c.GetQuietUntil() != 0 || c.GetExpectedSeq() != 0 || c.GetObservation().GetEventClock()
}

package judge

import (
	"github.com/spexio/spex/fsm/requests"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

type StepRequest struct {
	ID          string
	RequestKind requests.Kind
	// StepKind, effect and afterForbidden belong to observations. admitted is set if the step must not be refused any more.
	StepKind                 StepKind
	Effect                   RequestEffect
	AfterForbidden, Admitted bool
	Hash                     uint64
	StepInput
	OrderEvidence
	// Cause is the number of the last step that this one follows from, 0 for none. causes has all of them.
	Cause  uint64
	Causes []uint64
	// replayedSeq is 0 except in a replay. It is the number that the step has already, and shift is that of its new place.
	replayedSeq uint64
	rankOffset  int16
	// Overtaken is set if the source of the step has gone beyond its position, bridged if the request has stored a step before.
	Overtaken, HasImpliedStep bool
	// Missing has the requests that the step waited for in vain.
	Missing []string
	// Arrived is before the time of the entry for a step that was held. QuietUntil is that of the command.
	Arrived, QuietUntil int64
	// Sourced is set for a step with a position, FromLog for one that is sent as a replay does.
	Sourced, FromLog bool
	// wentLive is set if the step has taken its instance off the event clock.
	wentLive bool
	Adoption *adoptionInfo
	// Backfill holds after the step.
	Backfill *statev1.PastPart
	// SourceInfo is that of a snapshot or a resync, and is valid only while its command is applied.
	SourceInfo *typesv1.Reading
}

// Precedes reports whether a request has an earlier time than a step.
func (req *StepRequest) Precedes(st *Step) bool {
	next := Step{StepInput: req.StepInput, OrderEvidence: req.OrderEvidence}
	return next.Happened() != 0 && next.Happened() < st.Happened()
}

// A request that seems old was long on its way, or its sender's clock is behind. So its step happened at its event time, or up to
// a doubt later. Nothing is held against an instance that is correct at either end of that time.

// SetClockUncertainty adds the doubt about its event time to the evidence of a request.
func (req *StepRequest) SetClockUncertainty(millis uint32) {
	if millis != 0 {
		req.EditExtra().DoubtMillis = millis
	}
}

// FlagIfMisdated adds to the evidence of a request that it is dated before the beginning. A commit proves an order anyway.
func (req *StepRequest) FlagIfMisdated(version *SpecVersionState, in *Instance) {
	next := Step{Time: req.Arrived + req.Extra.GetHeldNanos(), StepInput: req.StepInput, OrderEvidence: req.OrderEvidence}
	if req.EventTime != 0 && req.Database == 0 && version.beforeBeginning(in, req.EventTime+next.ClockUncertainty()) {
		req.EditExtra().Misdated = true
	}
}

// FromLog reports whether a step is sent as a replay sends it.
func FromLog(c *statev1.Step) bool {
	return c.GetQuietUntil() != 0 || c.GetExpectedSeq() != 0 || c.GetObservation().GetEventClock()
}

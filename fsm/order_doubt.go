package fsm

import (
	"github.com/spexio/spex/fsm/requests"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// precedes reports whether a request has an earlier time than a step.
func (req *stepRequest) precedes(st *step) bool {
	next := step{stepInput: req.stepInput, orderEvidence: req.orderEvidence}
	return next.happened() != 0 && next.happened() < st.happened()
}

// A request that seems old was long on its way, or its sender's clock is behind. So its step happened at its event time, or up to
// a doubt later. Nothing is held against an instance that is correct at either end of that time.

// setClockUncertainty adds the doubt about its event time to the evidence of a request.
func (req *stepRequest) setClockUncertainty(millis uint32) {
	if millis != 0 {
		req.editExtra().DoubtMillis = millis
	}
}

// flagIfMisdated adds to the evidence of a request that it is dated before the beginning. A commit proves an order anyway.
func (req *stepRequest) flagIfMisdated(version *specVersionState, in *instance) {
	next := step{time: req.arrived + req.extra.GetHeldNanos(), stepInput: req.stepInput, orderEvidence: req.orderEvidence}
	if req.eventTime != 0 && req.database == 0 && version.beforeBeginning(in, req.eventTime+next.clockUncertainty()) {
		req.editExtra().Misdated = true
	}
}

type stepRequest struct {
	id          string
	requestKind requests.Kind
	// stepKind, effect and afterForbidden belong to observations. admitted is set if the step must not be refused any more.
	stepKind                 stepKind
	effect                   requestEffect
	afterForbidden, admitted bool
	hash                     uint64
	stepInput
	orderEvidence
	// cause is the number of the last step that this one follows from, 0 for none. causes has all of them.
	cause  uint64
	causes []uint64
	// replayedSeq is 0 except in a replay. It is the number that the step has already, and shift is that of its new place.
	replayedSeq uint64
	rankOffset  int16
	// overtaken is set if the source of the step has gone beyond its position, bridged if the request has stored a step before.
	overtaken, hasImpliedStep bool
	// missing has the requests that the step waited for in vain.
	missing []string
	// arrived is before the time of the entry for a step that was held. quietUntil is that of the command.
	arrived, quietUntil int64
	// sourced is set for a step with a position, fromLog for one that is sent as a replay does.
	sourced, fromLog bool
	// wentLive is set if the step has taken its instance off the event clock.
	wentLive bool
	adoption *adoptionInfo
	// backfill holds after the step.
	backfill *statev1.PastPart
	// sourceInfo is that of a snapshot or a resync, and is valid only while its command is applied.
	sourceInfo *typesv1.Reading
}

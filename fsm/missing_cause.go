package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// A cause that never comes is a missing step. Nothing tells its action, and it may have had causes of its own. So its mark stands for
// any steps, from the stored step before the cause until the step that has named it.

// recordCauses marks the causes for which a held step of a live instance has waited in vain.
func (m missingStepRecorder) recordCauses(rec *instanceRecord, st heldStep, ids []string) {
	in := rec.instance()
	if in == nil || !m.active() || m.entry.level < feature.AllHoles {
		return
	}
	version := m.judge.spec(in.spec)
	for _, id := range ids {
		_, isHeld := m.shard.heldBy(rec.key).find(id)
		hasArrived := isHeld || id == spec.Initialisation || id == st.cmd.GetRequestId()
		if hasArrived || hasMissingRequest(in.missing, id) || in.rules.GetEventClock() {
			continue
		}
		until := min(cmp.Or(st.cmd.GetEventTime(), st.at), st.at)
		earliest := min(until-int64(m.shard.causeTimeout(rec)), remembersRequestsSince(rec))
		if millis, dated := requests.TimeOf(id); dated {
			earliest = min(millis, until/int64(time.Millisecond))*int64(time.Millisecond) - version.ageLimits.tolerance
		}
		missingStep := &statev1.MissingStep{
			Reason: missingstep.Cause, Request: unnamedRequest(id), From: in.quietSince(earliest), EventTime: until,
			Until: in.latestBefore(st.cmd, until, version.ageLimits.tolerance), Seq: in.seq, MayLower: version.hasNegativeAmounts(in),
		}
		if st.cmd.GetEventTime() == 0 || !m.judge.reordersSteps(version, in) { // the held step goes to the end
			missingStep.Until = m.entry.now
		}
		m.excuseBy(rec, version, in.missing.With(missingStep))
		m.judge.ledger.CountOne(lostCausesOf(rec), m.entry.now, m.shard.outcomes.example(rec, st.cmd, ledger.CauseLost))
	}
}

// lostCausesOf returns the key that counts the missing causes of a record's specification.
func lostCausesOf(rec *instanceRecord) ledger.Key {
	return ledger.OutcomeKey(rec.key.Namespace, rec.spec.Name, "", ledger.CauseLost)
}

// uncountArrivedCause takes a step out of that count, if it has ended its mark. was has the marks before the step.
func (m missingStepRecorder) uncountArrivedCause(rec *instanceRecord, was missingstep.Steps, id string) {
	if awaitsCause(was, id) && !awaitsCause(*rec.missingSteps(), id) {
		m.judge.ledger.Withdraw(lostCausesOf(rec), 1)
	}
}

// latestBefore returns the time at of a held step, or the later time of a stored step that may precede it all the same.
func (in *instance) latestBefore(held *statev1.Step, at, tolerance int64) int64 {
	latest, h := at, &in.history
	for _, seq := range h.upTo(in.latest(), MaxReplayed) {
		when := h.at(seq).timelineStep(seq, 0)
		mayPrecede := when.NotAfter <= at+tolerance
		if held.Version != nil && when.OnlyByVersion {
			mayPrecede = when.Version[0] <= *held.Version
		}
		if mayPrecede {
			latest = max(latest, when.NotAfter)
		}
	}
	return latest
}

// remembersRequestsSince returns from which time on a live instance knows the request ids of its steps, or 0 if it knows all. A cause from
// before then is no known hole, since it may be a stored step.
func remembersRequestsSince(r *instanceRecord) int64 {
	if r.window.Len() < requests.MinRemembered || r.window.At(0).Incarnation != r.live.incarnation {
		return 0
	}
	oldest, h := r.window.At(0), &r.live.history
	if !h.has(oldest.Seq) {
		return oldest.At
	}
	return h.at(oldest.Seq).timelineStep(0, 0).NotAfter
}

// quietSince returns the moment after the last kept step before a time, or else that time.
func (in *instance) quietSince(at int64) int64 {
	h := &in.history
	for seq := in.latest(); h.has(seq); seq = h.before(seq) {
		if happened := h.at(seq).timelineStep(seq, 0).NotAfter; happened < at {
			return happened + 1
		}
	}
	return at
}

// unnamedRequest returns MissingStep.Request for a step whose action is unknown.
func unnamedRequest(id string) uint64 { return requests.HashOf(requests.Step, "", id) }

// hasMissingRequest reports whether a mark is for the request with an id.
func hasMissingRequest(missingSteps missingstep.Steps, id string) bool {
	return slices.ContainsFunc(missingSteps, func(m *statev1.MissingStep) bool {
		return m.Request == unnamedRequest(id) || len(m.Actions) == 1 && m.Request == requests.HashOf(requests.Step, m.Actions[0], id)
	})
}

// awaitsCause reports whether recordCauses has marked the request with an id.
func awaitsCause(missingSteps missingstep.Steps, id string) bool {
	return slices.ContainsFunc(missingSteps, func(m *statev1.MissingStep) bool {
		return m.Reason == missingstep.Cause && m.Request == unnamedRequest(id)
	})
}

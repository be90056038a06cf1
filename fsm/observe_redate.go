package fsm

import (
	"cmp"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// An observation is a step that was read from a system that already runs. Its sender knows only one record, so the shard
// decides what it means: no step, one or two, or the beginning or the end of the instance. See position.go for records that are
// read twice, and observe_judge.go for the verdicts.

// requestEffect is a typesv1.Effect, as a request window keeps it.
type requestEffect = uint8

const (
	effectBegan       = requestEffect(typesv1.Effect_EFFECT_BEGAN)
	effectAdopted     = requestEffect(typesv1.Effect_EFFECT_ADOPTED)
	effectResynced    = requestEffect(typesv1.Effect_EFFECT_RESYNCED)
	effectUnchanged   = requestEffect(typesv1.Effect_EFFECT_UNCHANGED)
	effectAlreadyRead = requestEffect(typesv1.Effect_EFFECT_ALREADY_READ)
	effectSkipped     = requestEffect(typesv1.Effect_EFFECT_SKIPPED)
	effectForgotten   = requestEffect(typesv1.Effect_EFFECT_FORGOTTEN)
	effectOutOfOrder  = requestEffect(typesv1.Effect_EFFECT_OUT_OF_ORDER)
	effectMaybeErased = requestEffect(typesv1.Effect_EFFECT_MAYBE_ERASED)

	effectMaybeRepeated = requestEffect(typesv1.Effect_EFFECT_MAYBE_REPEATED)
)

// plannedStep is a step that an observation stores.
type plannedStep struct {
	t    model.Transition
	kind stepKind
	// adoption is set for an adopting step, from feature.Adoption on.
	adoption *adoptionInfo
}

// planSteps appends to steps those that an observation means for an instance in a state. The shard will refuse none of them.
func (j *judge) planSteps(steps []plannedStep, key Key, version *specVersionState, state string, c *statev1.Step) ([]plannedStep, *Error) {
	switch c.GetObservation().GetMode() {
	case statev1.Observation_MODE_SKIP_UNKNOWN:
		if isBackfillOnly(c) {
			return nil, nil
		}
	case statev1.Observation_MODE_SNAPSHOT:
		return nil, nil
	case statev1.Observation_MODE_RESYNC:
		return []plannedStep{{t: model.Transition{From: state, Action: spec.Resync, To: c.GetToState()}, kind: stepResynced}}, nil
	}
	return j.planTransition(steps, key, version, state, j.askedBy(version, state, c))
}

// askedBy returns what a request says about the transition of an instance in a state. Its action or its target may be empty.
func (j *judge) askedBy(version *specVersionState, state string, c *statev1.Step) model.Transition {
	o := c.GetObservation()
	t := model.Transition{From: cmp.Or(o.GetFromState(), state), Action: c.GetAction(), To: c.GetToState()}
	if o.GetMode() == statev1.Observation_MODE_BEGINS && !version.beginsBy(t.Action) && (j.entry.level < feature.Adoption || !version.wrongFirst(t.Action, t.To)) {
		t.Action, t.To = "", cmp.Or(t.To, version.definition.GetInitialState(), state)
	}
	return t
}

// planTransition is planSteps for the result of askedBy.
func (j *judge) planTransition(steps []plannedStep, key Key, version *specVersionState, state string, t model.Transition) (_ []plannedStep, err *Error) {
	if t.From != state {
		steps = append(steps, plannedStep{t: model.Transition{From: state, Action: spec.Missed, To: t.From}, kind: stepMissed})
	}
	kind := stepReported
	switch {
	case t.Action == "" && t.From == t.To:
		return steps, nil
	case t.Action == "":
		t.Action, kind = version.actionBetween(t.From, t.To), stepInferred
	case t.To == "":
		if t.To, err = j.targetFrom(version, key, t.From, t.Action); err != nil {
			return nil, err
		}
	}
	return append(steps, plannedStep{t: t, kind: kind}), j.checkModelLimit(version, t, kind)
}

// adoptionInfo is what an adopting step knows about the steps before it.
type adoptionInfo struct {
	// backfillState is a state such that all those steps lie on the ways from the initial state to it.
	backfillState string
	// maybe has the actions that the adopting record may have had, if no step stands for it.
	maybe []string
}

// An observation can tell the past of its instance, count once for a row, and name links. Packages rows and rules decide what that
// means. This file tells them about the instance.

// aboutRows reports whether an observation has a field that begins at feature.Past.
func aboutRows(o *statev1.Observation) bool {
	return o.GetPast() != nil || o.GetOnce() != nil || len(o.GetLinks()) > 0
}

// isBackfillOnly reports whether a request has a past or links, and no step.
func isBackfillOnly(c *statev1.Step) bool {
	o := c.GetObservation()
	return c.GetAction() == "" && c.GetToState() == "" && o.GetMode() == statev1.Observation_MODE_SKIP_UNKNOWN && aboutRows(o)
}

// A redating is a snapshot or a resync that finds a known instance in its state. Its mapping may tell times that the mapping of
// the adoption did not. They go into the history, where a migration finds them, and move the deadlines.
type redating struct {
	spec *specVersionState
	in   *instance
	// row is the time in the row, or 0. past may be nil.
	row      int64
	backfill *statev1.PastPart
}

// redate applies an observation if it is a redating, and reports whether the instance has changed. The timers report what is overdue.
func (j *judge) redate(version *specVersionState, in *instance, c *statev1.Step) (changed bool) {
	o := c.GetObservation()
	ofRow := o.GetMode() == statev1.Observation_MODE_SNAPSHOT || o.GetMode() == statev1.Observation_MODE_RESYNC
	if !ofRow || j.entry.level < feature.Proof || in.state != c.GetToState() {
		return false
	}
	if in.rules.GetEventClock() || !in.history.has(in.latest()) {
		return false
	}
	r := redating{spec: version, in: in, row: version.rowTime(o.GetReading(), in.state), backfill: wholeBackfill(o.GetPast())}
	idleSince := in.history.at(in.latest()).timeoutStart()
	changed = r.dateHistory()
	if in.rules != nil {
		changed = r.dateDeadlines(j.entry.now, j.entry.level) || changed
	}
	if in.history.at(in.latest()).timeoutStart() != idleSince {
		j.beginTimeout(version, in)
	}
	if changed {
		in.blockReplay()
	}
	return changed
}

// stay returns the adoption and the resyncs in the present state, and a time after which the instance is known to have entered it.
func (r redating) stay() (gaps []uint64, after int64) {
	h := &r.in.history
	for seq := r.in.latest(); seq != 0 && h.has(seq); seq = h.before(seq) {
		st := h.at(seq)
		after = st.eventOrLogTime()
		if st.t.To != r.in.state {
			break
		}
		if st.kind == stepAdopted {
			return append(gaps, seq), 0
		}
		if st.kind.afterGap() {
			gaps = append(gaps, seq)
		} else if st.t.From != st.t.To {
			break
		}
	}
	return gaps, after
}

// dateHistory gives the steps of the stay the times that they lack, and reports whether there were any.
func (r redating) dateHistory() (changed bool) {
	if r.row == 0 && r.backfill == nil {
		return false
	}
	moves, loops := r.spec.arrivalsIn(r.in.state)
	arrived, _ := lastRowTime(r.backfill, moves)
	looped, loopsTold := lastRowTime(r.backfill, loops)
	gaps, after := r.stay()
	for _, seq := range gaps {
		st := *r.in.history.at(seq)
		possible := func(at int64) bool { return at > after && at <= st.time }
		entered, progressed := st.extra.GetEntered(), st.extra.GetProgressed()
		switch {
		case entered != 0:
		case possible(arrived):
			entered = arrived
		case possible(r.row):
			entered = r.row
		default:
			continue
		}
		settled := progressed != 0 || st.timedOut || r.in.timedOut == seq
		if !settled && loopsTold && looped <= st.time {
			progressed = max(entered, looped)
		}
		if entered == st.extra.GetEntered() && progressed == st.extra.GetProgressed() {
			continue
		}
		extra := st.editExtra()
		extra.Entered, extra.Progressed = entered, progressed
		if possible(r.row) {
			extra.RowTime = r.row
		}
		r.in.history.set(seq, st)
		changed = true
	}
	return changed
}

// dateDeadlines follows dateHistory, and reports whether the state of the rules has changed.
func (r redating) dateDeadlines(now int64, level uint32) (changed bool) {
	version, in := r.spec, r.in
	st := &rules.Step{
		Seq: 1, Action: spec.Initialisation, To: in.state, Now: now, Arrived: now, ID: in.id, Meta: in.meta, ByEvents: true, Sourced: true,
		Gap: version.actionsInGap(version.definition.GetInitialState(), in.state).mayHave, Ahead: version.actionsAhead(in.state).mayHave,
		Unseen: &rules.Unseen{Graph: version.graph(), Entered: in.history.lastMove(in.latest()).entered(), Backfill: r.backfill},
	}
	st.HeedsLeftOut = level >= feature.LeftOut
	st.Unseen.LeavesOpen = level >= feature.LeftOpen
	if taken, stayed := r.sinceAdoption(); stayed {
		changed = version.ruleSet.CompleteAdoption(in.rules, st, taken)
	}
	return version.ruleSet.Redate(in.rules, st, r.opener) || changed
}

// sinceAdoption returns the actions after the adoption, if the history shows that the instance has kept its state since.
func (r redating) sinceAdoption() (taken []string, stayed bool) {
	h := &r.in.history
	if !h.has(1) || h.at(1).kind != stepAdopted {
		return nil, false
	}
	for seq := uint64(2); h.has(seq); seq++ {
		st := h.at(seq)
		judged := st.kind == stepReported || st.kind == stepResynced
		if !judged || st.t.From != st.t.To {
			return nil, false
		}
		taken = append(taken, st.t.Action)
	}
	return taken, true
}

// opener describes a step if it is an adoption or a resync that the history still has.
func (r redating) opener(seq uint64) *rules.Opener {
	h := &r.in.history
	if !h.has(seq) || !h.at(seq).kind.afterGap() {
		return nil
	}
	st := h.at(seq)
	o := &rules.Opener{Entered: st.extra.GetEntered(), Progressed: st.extra.GetProgressed()}
	// The rows may show that earlier resyncs, and the adoption, were of the same stay.
	for n := h.before(seq); n != 0; n = h.before(n) {
		earlier := h.at(n)
		seenMove := !earlier.kind.afterGap() && earlier.t.From != earlier.t.To
		if seenMove || earlier.t.To != st.t.To {
			o.After = earlier.eventOrLogTime()
			break
		}
	}
	return o
}

package judge

import (
	"cmp"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/refusal"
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

// RequestEffect is a typesv1.Effect, as a request window keeps it.
type RequestEffect = uint8

const (
	EffectBegan       = RequestEffect(typesv1.Effect_EFFECT_BEGAN)
	EffectAdopted     = RequestEffect(typesv1.Effect_EFFECT_ADOPTED)
	EffectResynced    = RequestEffect(typesv1.Effect_EFFECT_RESYNCED)
	EffectUnchanged   = RequestEffect(typesv1.Effect_EFFECT_UNCHANGED)
	EffectAlreadyRead = RequestEffect(typesv1.Effect_EFFECT_ALREADY_READ)
	EffectSkipped     = RequestEffect(typesv1.Effect_EFFECT_SKIPPED)
	EffectForgotten   = RequestEffect(typesv1.Effect_EFFECT_FORGOTTEN)
	EffectOutOfOrder  = RequestEffect(typesv1.Effect_EFFECT_OUT_OF_ORDER)
	EffectMaybeErased = RequestEffect(typesv1.Effect_EFFECT_MAYBE_ERASED)

	EffectMaybeRepeated = RequestEffect(typesv1.Effect_EFFECT_MAYBE_REPEATED)
)

// PlannedStep is a step that an observation stores.
type PlannedStep struct {
	T    model.Transition
	Kind StepKind
	// Adoption is set for an adopting step, from feature.Adoption on.
	Adoption *adoptionInfo
}

// adoptionInfo is what an adopting step knows about the steps before it.
type adoptionInfo struct {
	// backfillState is a state such that all those steps lie on the ways from the initial state to it.
	backfillState string
	// maybe has the actions that the adopting record may have had, if no step stands for it.
	maybe []string
}

// PlanSteps appends to steps those that an observation means for an instance in a state. The shard will refuse none of them.
func (j *Judge) PlanSteps(steps []PlannedStep, key machine.Key, version *SpecVersionState, state string, c *statev1.Step) ([]PlannedStep, *refusal.Error) {
	switch c.GetObservation().GetMode() {
	case statev1.Observation_MODE_SKIP_UNKNOWN:
		if IsBackfillOnly(c) {
			return nil, nil
		}
	case statev1.Observation_MODE_SNAPSHOT:
		return nil, nil
	case statev1.Observation_MODE_RESYNC:
		return []PlannedStep{{T: model.Transition{From: state, Action: spec.Resync, To: c.GetToState()}, Kind: StepResynced}}, nil
	}
	return j.planTransition(steps, key, version, state, j.askedBy(version, state, c))
}

// askedBy returns what a request says about the transition of an instance in a state. Its action or its target may be empty.
func (j *Judge) askedBy(version *SpecVersionState, state string, c *statev1.Step) model.Transition {
	o := c.GetObservation()
	t := model.Transition{From: cmp.Or(o.GetFromState(), state), Action: c.GetAction(), To: c.GetToState()}
	if o.GetMode() == statev1.Observation_MODE_BEGINS && !version.beginsBy(t.Action) && (j.Entry.Level < feature.Adoption || !version.wrongFirst(t.Action, t.To)) {
		t.Action, t.To = "", cmp.Or(t.To, version.Definition.GetInitialState(), state)
	}
	return t
}

// planTransition is PlanSteps for the result of askedBy.
func (j *Judge) planTransition(steps []PlannedStep, key machine.Key, version *SpecVersionState, state string, t model.Transition) (_ []PlannedStep, err *refusal.Error) {
	if t.From != state {
		steps = append(steps, PlannedStep{T: model.Transition{From: state, Action: spec.Missed, To: t.From}, Kind: StepMissed})
	}
	kind := StepReported
	switch {
	case t.Action == "" && t.From == t.To:
		return steps, nil
	case t.Action == "":
		t.Action, kind = version.ActionBetween(t.From, t.To), StepInferred
	case t.To == "":
		if t.To, err = j.TargetFrom(version, key, t.From, t.Action); err != nil {
			return nil, err
		}
	}
	return append(steps, PlannedStep{T: t, Kind: kind}), j.CheckModelLimit(version, t, kind)
}

// ProvenTime returns the event time of an observation, or that of its commit if the change has left the time of its row as it was.
// commit is Reading.fallback_time.
func (j *Judge) ProvenTime(in *Instance, at, commit int64) int64 {
	if commit == 0 || in == nil || j.Entry.Level < feature.Proof {
		return at
	}
	oldest := in.History.FirstSince(at, MaxReplayed)
	for seq := in.Seq; seq >= oldest; seq-- {
		st := in.History.At(seq)
		sameCommit := st.Happened() == commit
		if !sameCommit && at == cmp.Or(st.Extra.GetRowTime(), st.EventTime) {
			return commit
		}
	}
	return at
}

// An observation can tell the past of its instance, count once for a row, and name links. Packages rows and rules decide what that
// means. This file tells them about the instance.

// AboutRows reports whether an observation has a field that begins at feature.Past.
func AboutRows(o *statev1.Observation) bool {
	return o.GetPast() != nil || o.GetOnce() != nil || len(o.GetLinks()) > 0
}

// IsBackfillOnly reports whether a request has a past or links, and no step.
func IsBackfillOnly(c *statev1.Step) bool {
	o := c.GetObservation()
	return c.GetAction() == "" && c.GetToState() == "" && o.GetMode() == statev1.Observation_MODE_SKIP_UNKNOWN && AboutRows(o)
}

// A redating is a snapshot or a resync that finds a known instance in its state. Its mapping may tell times that the mapping of
// the adoption did not. They go into the history, where a migration finds them, and move the deadlines.
type redating struct {
	spec *SpecVersionState
	in   *Instance
	// row is the time in the row, or 0. past may be nil.
	row      int64
	backfill *statev1.PastPart
}

// Redate applies an observation if it is a redating, and reports whether the instance has changed. The timers report what is overdue.
func (j *Judge) Redate(version *SpecVersionState, in *Instance, c *statev1.Step) (changed bool) {
	o := c.GetObservation()
	ofRow := o.GetMode() == statev1.Observation_MODE_SNAPSHOT || o.GetMode() == statev1.Observation_MODE_RESYNC
	if !ofRow || j.Entry.Level < feature.Proof || in.State != c.GetToState() {
		return false
	}
	if in.Rules.GetEventClock() || !in.History.Has(in.Latest()) {
		return false
	}
	r := redating{spec: version, in: in, row: version.rowTime(o.GetReading(), in.State), backfill: wholeBackfill(o.GetPast())}
	idleSince := in.History.At(in.Latest()).timeoutStart()
	changed = r.dateHistory()
	if in.Rules != nil {
		changed = r.dateDeadlines(j.Entry.Now, j.Entry.Level) || changed
	}
	if in.History.At(in.Latest()).timeoutStart() != idleSince {
		j.BeginTimeout(version, in)
	}
	if changed {
		in.BlockReplay()
	}
	return changed
}

// dateHistory gives the steps of the stay the times that they lack, and reports whether there were any.
func (r redating) dateHistory() (changed bool) {
	if r.row == 0 && r.backfill == nil {
		return false
	}
	moves, loops := r.spec.arrivalsIn(r.in.State)
	arrived, _ := lastRowTime(r.backfill, moves)
	looped, loopsTold := lastRowTime(r.backfill, loops)
	gaps, after := r.stay()
	for _, seq := range gaps {
		st := *r.in.History.At(seq)
		possible := func(at int64) bool { return at > after && at <= st.Time }
		entered, progressed := st.Extra.GetEntered(), st.Extra.GetProgressed()
		switch {
		case entered != 0:
		case possible(arrived):
			entered = arrived
		case possible(r.row):
			entered = r.row
		default:
			continue
		}
		settled := progressed != 0 || st.TimedOut || r.in.TimedOut == seq
		if !settled && loopsTold && looped <= st.Time {
			progressed = max(entered, looped)
		}
		if entered == st.Extra.GetEntered() && progressed == st.Extra.GetProgressed() {
			continue
		}
		extra := st.EditExtra()
		extra.Entered, extra.Progressed = entered, progressed
		if possible(r.row) {
			extra.RowTime = r.row
		}
		r.in.History.Set(seq, st)
		changed = true
	}
	return changed
}

// stay returns the adoption and the resyncs in the present state, and a time after which the instance is known to have entered it.
func (r redating) stay() (gaps []uint64, after int64) {
	h := &r.in.History
	for seq := r.in.Latest(); seq != 0 && h.Has(seq); seq = h.Before(seq) {
		st := h.At(seq)
		after = st.eventOrLogTime()
		if st.T.To != r.in.State {
			break
		}
		if st.Kind == StepAdopted {
			return append(gaps, seq), 0
		}
		if st.Kind.afterGap() {
			gaps = append(gaps, seq)
		} else if st.T.From != st.T.To {
			break
		}
	}
	return gaps, after
}

// dateDeadlines follows dateHistory, and reports whether the state of the rules has changed.
func (r redating) dateDeadlines(now int64, level uint32) (changed bool) {
	version, in := r.spec, r.in
	st := &rules.Step{
		Seq: 1, Action: spec.Initialisation, To: in.State, Now: now, Arrived: now, ID: in.ID, Meta: in.Meta, ByEvents: true, Sourced: true,
		Gap: version.ActionsInGap(version.Definition.GetInitialState(), in.State).MayHave, Ahead: version.actionsAhead(in.State).MayHave,
		Unseen: &rules.Unseen{Graph: version.Graph(), Entered: in.History.lastMove(in.Latest()).entered(), Backfill: r.backfill},
	}
	st.HeedsLeftOut = level >= feature.LeftOut
	st.Unseen.LeavesOpen = level >= feature.LeftOpen
	if taken, stayed := r.sinceAdoption(); stayed {
		changed = version.RuleSet.CompleteAdoption(in.Rules, st, taken)
	}
	return version.RuleSet.Redate(in.Rules, st, r.opener) || changed
}

// sinceAdoption returns the actions after the adoption, if the history shows that the instance has kept its state since.
func (r redating) sinceAdoption() (taken []string, stayed bool) {
	h := &r.in.History
	if !h.Has(1) || h.At(1).Kind != StepAdopted {
		return nil, false
	}
	for seq := uint64(2); h.Has(seq); seq++ {
		st := h.At(seq)
		judged := st.Kind == StepReported || st.Kind == StepResynced
		if !judged || st.T.From != st.T.To {
			return nil, false
		}
		taken = append(taken, st.T.Action)
	}
	return taken, true
}

// opener describes a step if it is an adoption or a resync that the history still has.
func (r redating) opener(seq uint64) *rules.Opener {
	h := &r.in.History
	if !h.Has(seq) || !h.At(seq).Kind.afterGap() {
		return nil
	}
	st := h.At(seq)
	o := &rules.Opener{Entered: st.Extra.GetEntered(), Progressed: st.Extra.GetProgressed()}
	// The rows may show that earlier resyncs, and the adoption, were of the same stay.
	for n := h.Before(seq); n != 0; n = h.Before(n) {
		earlier := h.At(n)
		seenMove := !earlier.Kind.afterGap() && earlier.T.From != earlier.T.To
		if seenMove || earlier.T.To != st.T.To {
			o.After = earlier.eventOrLogTime()
			break
		}
	}
	return o
}

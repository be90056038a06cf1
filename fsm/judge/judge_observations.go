package judge

import (
	"cmp"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// An observation is a request that was read from a source, such as a database or a log. Its sender knows only one record of that source, so
// Spex decides what it means: no step, one or two steps, or the beginning or the end of the instance. This file derives these steps, and
// corrects the times of an instance by what its database rows tell. Package positions recognises a record that is read twice.

// ObservationEffect says what an observation did to its instance: began it, adopted it, changed nothing, and so on. It is a typesv1.Effect
// in one byte, as the shard keeps it with the request id to answer a retry. 0 means that an ordinary step was stored.
type ObservationEffect = uint8

// The things that an observation can do to its instance: begin, adopt or resync it; leave it unchanged; be recognised as read before; be
// skipped for lack of an instance; or delete (forget) it. It is dropped if it is too late to get its rank, may belong to an erased
// instance, or may repeat a row that has been counted. The effects from EffectUnchanged on store no step. typesv1.Effect has the details.
const (
	EffectBegan       = ObservationEffect(typesv1.Effect_EFFECT_BEGAN)
	EffectAdopted     = ObservationEffect(typesv1.Effect_EFFECT_ADOPTED)
	EffectResynced    = ObservationEffect(typesv1.Effect_EFFECT_RESYNCED)
	EffectUnchanged   = ObservationEffect(typesv1.Effect_EFFECT_UNCHANGED)
	EffectAlreadyRead = ObservationEffect(typesv1.Effect_EFFECT_ALREADY_READ)
	EffectSkipped     = ObservationEffect(typesv1.Effect_EFFECT_SKIPPED)
	EffectForgotten   = ObservationEffect(typesv1.Effect_EFFECT_FORGOTTEN)
	EffectOutOfOrder  = ObservationEffect(typesv1.Effect_EFFECT_OUT_OF_ORDER)
	EffectMaybeErased = ObservationEffect(typesv1.Effect_EFFECT_MAYBE_ERASED)

	EffectMaybeRepeated = ObservationEffect(typesv1.Effect_EFFECT_MAYBE_REPEATED)
)

// StepFromObservation is a step that the judge has derived from an observation, and that is not judged or stored yet.
type StepFromObservation struct {
	T    model.Transition
	Kind StepKind
	// Adoption tells about the unseen earlier steps of an instance that this step adopts. It is nil for other steps, and below
	// feature.Adoption.
	Adoption *stepsBeforeAdoption
	// unmoved is the step as it is stored, if a replay finds it in the state in which it was judged. Otherwise it is nil.
	unmoved *Step
}

// stepsBeforeAdoption is what is known about the steps that an instance took before its adoption, and that Spex has not seen.
type stepsBeforeAdoption struct {
	// backfillState is the state to which the unseen steps before the adoption have led: they all lie on the paths from the initial state
	// to it.
	backfillState string
	// maybeActions has the actions that the source's record which adopts the instance may stand for, if that record does not also become a
	// step of its own after the adoption.
	maybeActions []string
}

// PlanSteps derives the steps that the observation c means for an instance in a state, and appends them to the list steps. That is no step,
// one step, or one with an implied step before it. A resync never has an implied step. Unless PlanSteps returns an error, JudgeStep will
// refuse none of the steps.
func (j *Judge) PlanSteps(
	steps []StepFromObservation, key machine.Key, version *SpecVersionState, state string, c *statev1.Step,
) ([]StepFromObservation, *refusal.Error) {
	switch c.GetObservation().GetMode() {
	case statev1.Observation_MODE_SKIP_UNKNOWN:
		if IsBackfillOnly(c) {
			return nil, nil
		}
	case statev1.Observation_MODE_SNAPSHOT:
		return nil, nil
	case statev1.Observation_MODE_BEGINS:
		if j.IsBareBeginning(version, c) {
			return nil, nil
		}
	case statev1.Observation_MODE_RESYNC:
		return []StepFromObservation{{T: model.Transition{From: state, Action: spec.Resync, To: c.GetToState()}, Kind: StepResynced}}, nil
	}
	return j.planTransition(steps, key, version, state, j.requestedTransition(version, state, c))
}

// requestedTransition returns the transition that the request c names for an instance in a state. Its action or its target is empty if c
// leaves that out. It begins in the old state that c names, or else in the parameter state.
func (j *Judge) requestedTransition(version *SpecVersionState, state string, c *statev1.Step) model.Transition {
	t := model.Transition{From: cmp.Or(c.GetObservation().GetFromState(), state), Action: c.GetAction(), To: c.GetToState()}
	if !j.onlyCreates(version, c) {
		return t
	}
	t.Action = ""
	if j.Entry.Level < feature.BareBeginnings {
		t.To = cmp.Or(t.To, version.Definition.GetInitialState(), state)
	}
	return t
}

// onlyCreates reports whether c is a beginning whose action is no step: it has none, or only a word for the creation, such as "created".
func (j *Judge) onlyCreates(version *SpecVersionState, c *statev1.Step) bool {
	if c.GetObservation().GetMode() != statev1.Observation_MODE_BEGINS {
		return false
	}
	if hasWholeHistory(c) && j.LooksUp(version) {
		return c.GetAction() == "" && j.Entry.Level >= feature.BareBeginnings
	}
	isWrongStep := j.Entry.Level >= feature.Adoption && version.isWrongFirstAction(c.GetAction(), c.GetToState())
	return !version.beginsBy(c.GetAction()) && !isWrongStep
}

// IsBareBeginning reports whether c is a beginning that names neither a step nor a state. It says only that its instance exists, so it is
// no step of a known instance.
func (j *Judge) IsBareBeginning(version *SpecVersionState, c *statev1.Step) bool {
	return j.Entry.Level >= feature.BareBeginnings && c.GetToState() == "" && j.onlyCreates(version, c)
}

// planTransition appends to the list steps what a request for the transition t means for an instance in a state. If t begins in another
// state, an implied step leads there first. Then comes t itself, with its action or its target derived if that is empty. If t has no action
// and keeps its state, t itself is no step.
func (j *Judge) planTransition(
	steps []StepFromObservation, key machine.Key, version *SpecVersionState, state string, t model.Transition,
) (_ []StepFromObservation, err *refusal.Error) {
	if t.From != state {
		steps = append(steps, StepFromObservation{T: model.Transition{From: state, Action: spec.Missed, To: t.From}, Kind: StepImplied})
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
	return append(steps, StepFromObservation{T: t, Kind: kind}), j.CheckModelLimit(version, t, kind)
}

// EffectiveEventTime returns the event time to use for an update of a database row whose old values are unknown. That is usually the
// parameter at, a time from a column of the row. But if a recent step from another commit has the same time, the update has left that
// column as it was, and the result is commit, the time of the update's commit (Reading.fallback_time). commit is 0 for other observations,
// and the parameter in may be nil.
func (j *Judge) EffectiveEventTime(in *Instance, at, commit int64) int64 {
	if commit == 0 || in == nil || j.Entry.Level < feature.Proof {
		return at
	}
	oldest := in.History.ScanStartSince(at, MaxReplayed)
	for seq := in.Seq; seq >= oldest; seq-- {
		st := in.History.At(seq)
		sameCommit := st.Happened() == commit
		if !sameCommit && at == cmp.Or(st.Extra.GetRowTime(), st.EventTime) {
			return commit
		}
	}
	return at
}

// HasRowFields reports whether an observation has any of the fields about database rows: a backfill, a key by which its row counts only
// once, or links to related instances. These fields need feature.Past. RowKeys and package rules decide what they mean.
func HasRowFields(o *statev1.Observation) bool {
	return o.GetPast() != nil || o.GetOnce() != nil || len(o.GetLinks()) > 0
}

// IsBackfillOnly reports whether a request brings only facts about database rows, such as a backfill or links to related instances, and no
// step.
func IsBackfillOnly(c *statev1.Step) bool {
	o := c.GetObservation()
	return c.GetAction() == "" && c.GetToState() == "" && o.GetMode() == statev1.Observation_MODE_SKIP_UNKNOWN && HasRowFields(o)
}

// An eventTimeCorrection corrects the times of one instance when a source reads its database row again, in a snapshot step or a resync, and
// finds the state that the instance already has. The source's mapping may now tell times that were unknown at the adoption, such as when
// the instance entered that state. These times move the deadlines, and go into the history, where a later migration finds them.
type eventTimeCorrection struct {
	version *SpecVersionState
	in      *Instance
	// rowTime is a time from the instance's database row, by which the instance had entered its present state. It is 0 if the row tells
	// none.
	rowTime int64
	// backfill is what existing database rows tell about the instance's earlier steps. It is nil unless the observation has all of that in
	// one part.
	backfill *statev1.PastPart
}

// Redate corrects the times in the history, and the deadlines, of an instance by the times in its database rows. It does so if c is a
// snapshot step or a resync that finds the instance in its present state, and ignores any other observation. It reports whether the
// instance has changed. If a corrected deadline has passed, the timers report that later.
func (j *Judge) Redate(version *SpecVersionState, in *Instance, c *statev1.Step) (changed bool) {
	o := c.GetObservation()
	ofRow := o.GetMode() == statev1.Observation_MODE_SNAPSHOT || o.GetMode() == statev1.Observation_MODE_RESYNC
	if !ofRow || j.Entry.Level < feature.Proof || in.State != c.GetToState() {
		return false
	}
	if in.Rules.GetEventClock() || !in.History.Has(in.Latest()) {
		return false
	}
	r := eventTimeCorrection{version: version, in: in, rowTime: version.rowTime(o.GetReading(), in.State), backfill: wholeBackfill(o.GetPast())}
	oldTimeoutStart := in.History.At(in.Latest()).timeoutStart()
	changed = r.dateHistory()
	if in.Rules != nil {
		changed = r.dateDeadlines(j.Entry.Now, j.Entry.Level) || changed
	}
	if in.History.At(in.Latest()).timeoutStart() != oldTimeoutStart {
		j.BeginTimeout(version, in)
	}
	if changed {
		in.BlockReplay()
	}
	return changed
}

// dateHistory fills in two times, from the database rows, in the adoption and the resyncs since the instance came to its present state: by
// when it had entered that state, and by when it had last taken a step that restarts its timeout. Known times stay. It reports whether it
// has changed a step.
func (r eventTimeCorrection) dateHistory() (changed bool) {
	if r.rowTime == 0 && r.backfill == nil {
		return false
	}
	moves, loops := r.version.movesAndLoopsInto(r.in.State)
	arrived, _ := lastRowTime(r.backfill, moves)
	looped, loopsTold := lastRowTime(r.backfill, loops)
	gaps, after := r.gapsInStay()
	for _, seq := range gaps {
		st := *r.in.History.At(seq)
		possible := func(at int64) bool { return at > after && at <= st.Time }
		entered, progressed := st.Extra.GetEntered(), st.Extra.GetProgressed()
		switch {
		case entered != 0:
		case possible(arrived):
			entered = arrived
		case possible(r.rowTime):
			entered = r.rowTime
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
		if possible(r.rowTime) {
			extra.RowTime = r.rowTime
		}
		r.in.History.Set(seq, st)
		changed = true
	}
	return changed
}

// gapsInStay returns the sequence numbers of the adoption and the resyncs since the instance came to its present state, the latest first.
// The second result is a time after which the instance is known to have entered that state, or 0 if it was adopted there.
func (r eventTimeCorrection) gapsInStay() (gaps []uint64, after int64) {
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

// dateDeadlines moves the deadlines that were opened by an adoption or a resync, so that they count from the times that the instance's
// database rows tell, such as when it entered its state. Those times must be in the history already (dateHistory), or in the backfill. It
// reports whether the rule state has changed.
func (r eventTimeCorrection) dateDeadlines(now int64, level uint32) (changed bool) {
	version, in := r.version, r.in
	st := &rules.Step{
		Seq: 1, Action: spec.Initialisation, To: in.State, Now: now, Arrived: now, ID: in.ID, Meta: in.Meta, ByEvents: true, Sourced: true,
		Gap: version.ActionsInGap(version.Definition.GetInitialState(), in.State).MayHave, Ahead: version.actionsAhead(in.State).MayHave,
		Unseen: &rules.Unseen{Graph: version.Graph(), Entered: in.History.lastMove(in.Latest()).enteredBy(), Backfill: r.backfill},
	}
	st.HeedsLeftOut = level >= feature.LeftOut
	st.Unseen.LeavesOpen = level >= feature.LeftOpen
	if taken, stayed := r.sinceAdoption(); stayed {
		changed = version.RuleSet.CompleteAdoption(in.Rules, st, taken)
	}
	return version.RuleSet.Redate(in.Rules, st, r.openerOf) || changed
}

// sinceAdoption returns the actions of the steps after the instance's adoption. The result stayed is false unless the history begins with
// an adoption, and shows that the instance has kept its state since.
func (r eventTimeCorrection) sinceAdoption() (taken []string, stayed bool) {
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

// openerOf returns what is known about when the instance entered its state and last made progress, for a deadline that the step seq has
// opened. It returns nil unless that step is an adoption or a resync that the history still has.
func (r eventTimeCorrection) openerOf(seq uint64) *rules.Opener {
	h := &r.in.History
	if !h.Has(seq) || !h.At(seq).Kind.afterGap() {
		return nil
	}
	st := h.At(seq)
	o := &rules.Opener{Entered: st.Extra.GetEntered(), Progressed: st.Extra.GetProgressed()}
	// Find the last step after which the instance must have entered the state. Earlier resyncs and an adoption in the same state do not
	// count, since the database rows may show that the instance had entered it before them.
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

// CountAdoption counts an instance that an observation in the given mode has just adopted. An instance that is adopted at its own next step
// belongs to an adoption that is under way, so only an adoption by a state alone dates the count. Below feature.ListedOnce it does nothing.
func (j *Judge) CountAdoption(in *Instance, mode statev1.Observation_Mode) {
	if j.Entry.Level < feature.ListedOnce {
		return
	}
	var at int64
	if mode == statev1.Observation_MODE_SNAPSHOT {
		at = j.Entry.Now
	}
	j.Ledger.CountOne(ledger.OutcomeKey(in.Spec.Namespace, in.Spec.Name, "", ledger.Adopted), at, nil)
}

// withdrawAdoption takes back the count of an adopted instance, because its beginning has arrived or its source is read again.
func (j *Judge) withdrawAdoption(in *Instance) {
	if j.Entry.Level >= feature.ListedOnce {
		j.Ledger.Withdraw(ledger.OutcomeKey(in.Spec.Namespace, in.Spec.Name, "", ledger.Adopted), 1)
	}
	if in.History.Has(1) && in.History.At(1).Extra.GetUnasked() {
		j.Ledger.Withdraw(ledger.OutcomeKey(in.Spec.Namespace, in.Spec.Name, "", ledger.AdoptedUnasked), 1)
	}
}

// CountUnaskedAdoption counts the instance of rec as not checked if a mapping has just adopted it after its initial state, and only because
// that is the default. r is what the mapping tells about the record. A row that is known to have existed was seen before.
func (j *Judge) CountUnaskedAdoption(rec *InstanceRecord, r *typesv1.Reading) {
	in := rec.Live
	unasked := j.Entry.Level >= feature.ListedDrops && r.GetUnasked() && !r.GetExisted()
	if !unasked || !in.Adopted || !in.History.Has(1) {
		return
	}
	first := *in.History.At(1)
	if first.T.To == j.Spec(in.Spec).Definition.GetInitialState() {
		return
	}
	first.EditExtra().Unasked = true
	in.History.Set(1, first)
	example := &statev1.ReportRecord{Time: j.Entry.Now, Step: in.Ref(rec.Key).Proto(), EventTime: first.EventTime}
	j.Ledger.CountOne(ledger.OutcomeKey(in.Spec.Namespace, in.Spec.Name, "", ledger.AdoptedUnasked), j.Entry.Now, example)
}

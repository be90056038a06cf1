package judge

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file decides which record of a source begins an instance, if the first to arrive was not the first to happen. A record that says
// it begins its instance is a claim. A creation record claims that alone, so a step from before it is misdated. In a source with the whole
// history every record is a claim, and the beginning is only a guess (GuessedBeginning) that an earlier record may replace.
//
// Take queued --[start]-> running, and a source with the whole history whose records name only states. "running, at 10:04" arrives, and
// begins the job in a forbidden state. Then "queued, at 10:00" arrives and takes the beginning, and the other record becomes a step.

// hasWholeHistory reports whether c is a claim from a source in which every record is one.
func hasWholeHistory(c *statev1.Step) bool {
	o := c.GetObservation()
	return o.GetMode() == statev1.Observation_MODE_BEGINS && o.GetReading().GetWholeHistory()
}

// FirstStepAfter is FirstStepFor for an instance that may have missing steps. If one of these may have happened before c, a record of a
// whole history, then c need not be the first record. So it does not begin the instance in a forbidden state, but is a step after the
// beginning, which the missing step may explain. So is a record that may be the first step, if the source has no record of the creation.
func (j *Judge) FirstStepAfter(
	missing missingstep.Steps, version *SpecVersionState, c *statev1.Step, ended string,
) (first StepFromObservation, continues bool) {
	first, continues = version.FirstStepFor(c, ended)
	if !hasWholeHistory(c) || !j.LooksUp(version) || version.allowsByName(first.T) {
		return first, continues
	}
	if len(missing.By(cmp.Or(c.GetEventTime(), j.Entry.Now))) == 0 && !j.mayBeFirstStep(version, c) {
		return first, continues
	}
	return StepFromObservation{T: model.Init(version.Definition.GetInitialState())}, true
}

// mayBeFirstStep reports whether c names only a state, to which one step leads from the initial state.
func (j *Judge) mayBeFirstStep(version *SpecVersionState, c *statev1.Step) bool {
	onlyState := c.GetAction() == "" && c.GetObservation().GetFromState() == ""
	return onlyState && j.Entry.Level >= feature.FirstStates &&
		version.ActionBetween(version.Definition.GetInitialState(), c.GetToState()) != spec.Unknown
}

// NoteClaim adds to e, the order evidence of the beginning that the observation c makes, what it takes to hand that beginning to an earlier
// record. continues is set if c also makes a step of its own.
func (j *Judge) NoteClaim(e *OrderEvidence, version *SpecVersionState, c *statev1.Step, continues bool) {
	isClaim := c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS
	if !isClaim || j.Entry.Level < feature.EarliestBegins || !j.LooksUp(version) {
		return
	}
	// A record without a time keeps the beginning, but a cut line may have come before it.
	isUndated := !e.HasFlag(Movable|FromSource) && hasWholeHistory(c) && j.Entry.Level >= feature.StrayLosses
	if isUndated || e.HasFlag(Movable) && e.HasFlag(FromSource) {
		e.SetFlag(GuessedBeginning, hasWholeHistory(c))
		e.SetFlag(standsForRecord, !continues)
		e.SetFlag(namedOldState, continues && e.HasFlag(namedOldState))
	}
	if hasWholeHistory(c) && !continues && c.GetAction() != "" {
		e.EditExtra().RecordAction = strings.Clone(c.GetAction())
	}
	if hasWholeHistory(c) && continues && j.mayBeFirstStep(version, c) {
		e.EditExtra().Supposed = true
	}
}

// AsCreation returns the observation c for a live instance, or a copy if c is a record of a whole history that must not be an ordinary
// step, since it tells of the creation. A specification need not have that record's action, such as "created". That is so for a second
// delivery of the record that began the instance, and for one that is no later than a beginning which was not guessed.
func (j *Judge) AsCreation(version *SpecVersionState, in *Instance, c *statev1.Step) *statev1.Step {
	if !hasWholeHistory(c) || c.GetAction() == "" || !in.History.Has(1) {
		return c
	}
	first := in.History.At(1)
	if c.GetAction() == first.Extra.GetRecordAction() && c.GetEventTime() >= first.EventTime {
		repeated := proto.CloneOf(c)
		repeated.Action = ""
		if j.Entry.Level < feature.BareBeginnings {
			repeated.ToState = cmp.Or(c.GetToState(), first.T.To)
		}
		return repeated
	}
	if first.HasFlag(GuessedBeginning) || c.GetEventTime() == 0 || c.GetEventTime() > first.EventTime {
		return c
	}
	if _, isStep := version.FirstStepFor(c, ""); isStep {
		return c
	}
	creation := proto.CloneOf(c)
	creation.Observation.Reading.WholeHistory, creation.Observation.FromState = false, ""
	return creation
}

// IsRivalClaim reports whether the observation c and the record that has begun the instance are both creation records of a source, or both
// from a whole history. The earlier of the two is then the beginning.
func (j *Judge) IsRivalClaim(in *Instance, c *statev1.Step) bool {
	o := c.GetObservation()
	isClaim := o.GetMode() == statev1.Observation_MODE_BEGINS && o.GetPosition() != nil
	if !isClaim || j.Entry.Level < feature.EarliestBegins {
		return false
	}
	hasBeginning := !in.Adopted && in.History.Has(1)
	if !hasBeginning || !MayMove(c) || !j.ReordersSteps(j.Spec(in.Spec), in) {
		return false
	}
	first := in.History.At(1)
	return first.HasFlag(FromSource) && !first.HasFlag(ReportedTwice) && first.HasFlag(GuessedBeginning) == hasWholeHistory(c)
}

// ReviseBeginning handles begin, which may be the true beginning of an instance that has a first step already. draft is a copy of the
// instance with the metadata of begin, and c the observation behind begin, or nil. In the returned revision, begin replaces a first step
// that Spex had guessed or that happened later, or is merged with a first step that tells of the same event. The result is nil if begin is
// not the beginning of this instance, or the history cannot be judged again.
func (j *Judge) ReviseBeginning(
	rec *InstanceRecord, version *SpecVersionState, draft *Instance, begin Step, c *statev1.Step,
) *HistoryRevision {
	if !draft.History.Has(1) || begin.Happened() == 0 {
		return nil
	}
	first := *draft.History.At(1)
	tolerance, apart := version.TimeSettings.Tolerance, begin.Happened()-cmp.Or(first.Happened(), first.Time)
	replaces := first.HasFlag(GuessedBeginning) && !draft.BeganUndated() && apart <= tolerance
	if j.IsRivalClaim(draft, c) {
		replaces = j.beatsFirstClaim(version, draft, &begin, c)
	} else if j.IsEarlierBeginning(version, draft, c, begin.Happened()) {
		replaces = true
	}
	switch {
	case replaces && !first.HasFlag(ReplayBarrier):
		j.replaceBeginning(version, draft, begin)
	case first.Replayable() && !first.HasFlag(ReportedTwice) && first.HasFlag(FromSource) != begin.HasFlag(FromSource) &&
		first.T.To == begin.T.To && max(apart, -apart) <= tolerance:
		first.Data = j.MergeData(first.Data, begin.Data)
		first.Stamp = first.Stamp.Or(begin.Stamp)
		first.Flags |= ReportedTwice | MixedReporters
		draft.History.Set(1, first)
	default:
		return nil
	}
	return j.reviseFrom(1, rec, version, draft)
}

// IsEarlierBeginning reports whether the observation c begins its instance just as the first step did, but clearly earlier. Any process may
// begin a voucher, and the steps of the slowest one must not seem older than the voucher. at is the time of c, and c may be nil.
func (j *Judge) IsEarlierBeginning(version *SpecVersionState, in *Instance, c *statev1.Step, at int64) bool {
	isCreation := c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS && !hasWholeHistory(c)
	if !isCreation || j.Entry.Level < feature.BareBeginnings || !in.History.Has(1) {
		return false
	}
	first := in.History.At(1)
	begin, _ := version.FirstStepFor(c, "")
	isAlike := first.Kind == StepReported && !first.HasFlag(NamedState) && first.T.To == begin.T.To
	return isAlike && at != 0 && at < first.Happened()-version.TimeSettings.Tolerance
}

// beatsFirstClaim reports whether begin, the beginning that the claim c makes, happened before the record that has begun the instance.
// Where wrong clocks could explain their times, the record that looks like a creation has the beginning.
func (j *Judge) beatsFirstClaim(version *SpecVersionState, in *Instance, begin *Step, c *statev1.Step) bool {
	first := in.History.At(1)
	skew := time.Duration(min(c.GetObservation().GetReading().GetAllowedSkewMillis(), maxSkewMillis)) * time.Millisecond
	next, old := begin.TimelineStep(in.Seq+1, max(version.TimeSettings.Tolerance, int64(skew))), first.TimelineStep(1, 0)
	switch {
	case len(next.Causes) > 0, next.Follows(&old, true):
		return false
	case old.Follows(&next, false):
		return true
	case next.Time < old.Time:
		return !next.Near(&old) || version.looksLikeCreation(begin) || !version.looksLikeCreation(first)
	case next.Time == old.Time, begin.IsCloseTo(first, j.CloseStepCriteria(version, in)):
		mendsBeginning := begin.Extra.GetSupposed() && version.forbids(first)
		return mendsBeginning || version.looksLikeCreation(begin) && !version.looksLikeCreation(first)
	}
	return false
}

// maxSkewMillis bounds the clock skew of a source, so that it can be added to a time.
const maxSkewMillis = uint64(machine.MaxTime / int64(time.Millisecond) / 2)

// looksLikeCreation reports whether the record behind a beginning says only that the instance is in a state in which it may begin.
func (sv *SpecVersionState) looksLikeCreation(beginning *Step) bool {
	return beginning.HasFlag(standsForRecord) && sv.allowsByName(*beginning.T)
}

// replaceBeginning makes begin the first step of a draft. The record behind the former first step becomes an ordinary step, unless it has
// one already, or names neither a step nor a state.
func (j *Judge) replaceBeginning(version *SpecVersionState, draft *Instance, begin Step) {
	former := *draft.History.At(1)
	kept := FromSource | HasVersion | GuessedBeginning
	if begin.HasFlag(standsForRecord) {
		kept |= standsForRecord | NamedState
	}
	begin.Time, begin.Flags = former.Time, begin.Flags&kept|Movable|NewestSoFar|ArrivedLate
	draft.History.Set(1, begin)
	draft.Adopted, draft.Saved = false, nil
	if j.Entry.Level >= feature.EarliestBegins {
		version.clearMisdated(draft)
	}
	adoptedByState := former.Kind == StepAdopted && former.HasFlag(NamedState)
	if !adoptedByState && !former.HasFlag(standsForRecord) {
		return
	}
	switch action := former.Extra.GetRecordAction(); {
	case action != "" && action != begin.Extra.GetRecordAction():
		former.T = &model.Transition{Action: action, To: former.T.To}
	case !former.HasFlag(NamedState) && j.Entry.Level >= feature.BareBeginnings:
		return
	default:
		former.Kind, former.Flags = StepInferred, former.Flags|NamedState
	}
	former.Flags = former.Flags&^(GuessedBeginning|standsForRecord|NewestSoFar) | Movable
	former.Findings, former.TimedOut = nil, false
	if held := j.Entry.Now - former.arrived(); former.Extra.GetHeldNanos() != held {
		former.EditExtra().HeldNanos = held
	}
	former.Time = j.Entry.Now
	draft.AddUnjudged(former, draft.History.Len()+1)
}

// clearMisdated believes the times of a draft's steps again that no longer lie before its beginning, since that has moved back.
func (sv *SpecVersionState) clearMisdated(draft *Instance) {
	for seq := uint64(2); draft.History.Has(seq); seq++ {
		if st := *draft.History.At(seq); st.Extra.GetMisdated() && !sv.beforeBeginning(draft, st.EventTime) {
			extra := st.EditExtra()
			extra.Misdated, extra.ToleranceNanos = false, 0
			draft.History.Set(seq, st)
		}
	}
}

// isGuessedRecord reports whether a beginning stands for a record of a whole history that has made no other step.
func (st *Step) isGuessedRecord() bool {
	return st.HasFlag(GuessedBeginning) && st.HasFlag(standsForRecord)
}

// BeganUndated reports whether a record of a whole history has begun the instance, and has no time. No replay reaches that beginning.
func (in *Instance) BeganUndated() bool {
	return !in.Adopted && in.History.Has(1) && in.History.At(1).Flags&(GuessedBeginning|Movable|FromSource) == GuessedBeginning
}

// mayHaveMissedBeginning reports whether a record of a whole history has begun the instance in a forbidden state, and the missing step m
// may have happened before it.
func (sv *SpecVersionState) mayHaveMissedBeginning(in *Instance, m *statev1.MissingStep) bool {
	if !in.History.Has(1) {
		return false
	}
	first := in.History.At(1)
	return first.isGuessedRecord() && sv.forbids(first) && m.From < cmp.Or(first.Happened(), first.Time)
}

// ReviseMissedBeginning does what FirstStepAfter does, if the news of the missing step comes after the record. draft is the instance with
// that step as its last missing one. The result is nil if the beginning stays, or the history cannot be judged again.
func (j *Judge) ReviseMissedBeginning(rec *InstanceRecord, version *SpecVersionState, draft Instance) *HistoryRevision {
	if !version.mayHaveMissedBeginning(&draft, draft.Missing[len(draft.Missing)-1]) || draft.blocksReplay(1) {
		return nil
	}
	first := draft.History.At(1)
	initial := model.Init(version.Definition.GetInitialState())
	begin := Step{T: &initial, StepPayload: first.WithoutData(), OrderEvidence: first.OrderEvidence}
	begin.SetFlag(standsForRecord, false)
	if begin.Extra != nil {
		extra := begin.EditExtra()
		extra.RecordAction, extra.RepeatedAt = "", nil
	}
	j.replaceBeginning(version, &draft, begin)
	return j.reviseFrom(1, rec, version, &draft)
}

// doubtGuessedBeginning gives the instance a possible deviation if the step seq is the first after a record of a whole history, but dated
// before it. That record has kept the beginning only because it looks like a creation, and a wrong clock could explain the times.
func (x FaultExcuser) doubtGuessedBeginning(seq uint64) {
	h := &x.In.History
	st := h.At(seq)
	if seq == 1 || st.Happened() == 0 || !h.Has(1) {
		return
	}
	first := h.At(1)
	if !first.isGuessedRecord() || x.In.BeganUndated() || h.Before(seq) != 1 {
		return
	}
	when, begun := st.TimelineStep(seq, x.Version.TimeSettings.Tolerance), first.TimelineStep(1, 0)
	if when.Time+x.Version.TimeSettings.Tolerance >= begun.NotAfter || when.Follows(&begun, true) {
		return
	}
	byTime := model.Init(st.T.To)
	if action := first.Extra.GetRecordAction(); action != "" {
		byTime = model.Transition{From: st.T.To, Action: action, To: first.T.To}
	}
	if !x.Version.allowsByName(byTime) {
		x.addPossibleDeviation(possible.FoundBy(possible.OfStep(byTime, seq), x.Version.Key.Version), possible.SourceClock, false)
	}
}

// doubtSupposedBeginning gives the instance a possible deviation if the step seq is its first record, and names only the state after the
// first step. The source may have no record of a creation, or the instance may have begun in that state.
func (x FaultExcuser) doubtSupposedBeginning(seq uint64) {
	h := &x.In.History
	if seq == 1 || !h.Has(1) || !h.At(1).Extra.GetSupposed() {
		return
	}
	st := h.At(seq)
	if h.Before(seq) == 1 && st.Kind == StepInferred && st.Verdict == typesv1.Verdict_VERDICT_OK {
		begun := possible.OfStep(model.Init(st.T.To), seq)
		x.addPossibleDeviation(possible.FoundBy(begun, x.Version.Key.Version), missingstep.NoAction, false)
	}
}

// MayPrecedeAdoption reports whether the new step c races with the record that has adopted its instance, and fits only before that record.
// No replay can put it there, and at any other rank it would be a fault that only a guessed order shows.
func (j *Judge) MayPrecedeAdoption(rec *InstanceRecord, version *SpecVersionState, c *statev1.Step, next *Step) bool {
	in, h := rec.Live, &rec.Live.History
	isJustAdopted := in.Adopted && in.Seq <= MaxCloseSteps && h.Has(1)
	if !isJustAdopted || j.Entry.Level < feature.AdoptionRaces || !j.LooksUp(version) {
		return false
	}
	if h.At(1).Kind != StepAdopted || !h.At(1).HasFlag(GuessedBeginning) {
		return false
	}
	when, criteria := next.TimelineStep(in.Seq+1, 0), j.CloseStepCriteria(version, in)
	for seq := uint64(1); seq <= in.Seq; seq++ {
		st := h.At(seq)
		old := st.TimelineStep(seq, 0)
		mayBeLater := st.IsCloseTo(next, criteria) || seq > 1 && old.Time > when.Time
		if !mayBeLater || when.Follows(&old, true) || j.allowsIn(rec.Key, version, st.T.To, c) {
			return false
		}
	}
	return version.leadsUpToAdoption(h, c)
}

// allowsIn reports whether the request c means no forbidden step for an instance in a state.
func (j *Judge) allowsIn(key machine.Key, version *SpecVersionState, state string, c *statev1.Step) bool {
	steps, err := j.PlanSteps(nil, key, version, state, c)
	return err != nil || !slices.ContainsFunc(steps, func(st StepFromObservation) bool { return !version.allowsByName(st.T) })
}

// leadsUpToAdoption reports whether c can be one of the steps before the record that has adopted the instance with the history h. A second
// step with the action of that record is none.
func (sv *SpecVersionState) leadsUpToAdoption(h *StepHistory, c *statev1.Step) bool {
	goals := []model.Transition{{From: h.At(1).T.To}}
	if !h.At(1).HasFlag(NamedState) && h.Has(2) { // the record has also made a step
		record := h.At(2).T
		if record.Action == c.GetAction() {
			return false
		}
		goals = sv.TransitionsFor(record.Action, record.To)
	}
	ways := []model.Transition{{To: c.GetToState()}}
	if c.GetAction() != "" {
		ways = sv.TransitionsFor(c.GetAction(), c.GetToState())
	}
	return slices.ContainsFunc(ways, func(way model.Transition) bool {
		return slices.ContainsFunc(goals, func(goal model.Transition) bool { return sv.ActionsInGap(way.To, goal.From).Known })
	})
}

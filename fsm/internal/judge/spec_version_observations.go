package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// FirstJudged is FirstObserved from feature.Adoption on. It finds the state before the record where it can, so that the record is judged.
// ended is the state in which the instance was pruned, or empty.
func (sv *SpecVersionState) FirstJudged(c *statev1.Step, ended string) (first PlannedStep, continues bool) {
	o, initial := c.GetObservation(), sv.Definition.GetInitialState()
	switch {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && sv.wrongFirst(c.GetAction(), c.GetToState()):
		return PlannedStep{T: model.Init(initial)}, true
	case o.GetMode() != statev1.Observation_MODE_ADOPT || initial == "":
		first, continues = sv.FirstObserved(c)
		if first.Kind == StepAdopted {
			first.Adoption = &adoptionInfo{backfillState: first.T.To}
		}
		return first, continues
	case ended != "":
		return PlannedStep{model.Init(ended), StepAdopted, &adoptionInfo{backfillState: ended}}, true
	}
	b := sv.beginnings().Of(lookup.FirstRecord{
		From: cmp.Or(o.GetFromState(), o.GetReading().GetEarlierState()), Action: c.GetAction(), To: c.GetToState(), Existed: o.GetReading().GetExisted(),
	})
	if b.Age == lookup.MustBeNew {
		return PlannedStep{T: model.Init(b.State)}, b.Before
	}
	return PlannedStep{model.Init(b.State), StepAdopted, &adoptionInfo{backfillState: b.UnseenUpTo, maybe: b.Maybe}}, b.Before
}

// FirstObserved returns the first step of an instance that an observation begins or adopts. It has no state if there is no
// telling which. continues is set if the observation may have a step from there.
func (sv *SpecVersionState) FirstObserved(c *statev1.Step) (first PlannedStep, continues bool) {
	switch o := c.GetObservation(); {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && sv.beginsBy(c.GetAction()):
		return PlannedStep{T: model.Init(sv.Definition.GetInitialState())}, true
	case o.GetMode() == statev1.Observation_MODE_BEGINS:
		return PlannedStep{T: model.Init(cmp.Or(c.GetToState(), sv.Definition.GetInitialState()))}, false
	default:
		return PlannedStep{T: model.Init(cmp.Or(o.GetFromState(), c.GetToState(), sv.Table().OnlyTarget(c.GetAction()))), Kind: StepAdopted}, o.GetFromState() != ""
	}
}

func (sv *SpecVersionState) beginsBy(action string) bool { return sv.Table().BeginsBy(action) }

func (sv *SpecVersionState) wrongFirst(action, to string) bool {
	return sv.beginnings().WrongFirst(action, to)
}

// beginnings is for the goroutine that calls Apply.
func (sv *SpecVersionState) beginnings() lookup.Beginnings {
	return lookup.Beginnings{Table: sv.Table(), Judges: lookup.Judges(sv.Definition), Version: lookupVersion{sv}}
}

// lookupVersion is a lookup.Version.
type lookupVersion struct{ version *SpecVersionState }

// Remembers implements lookup.Version.
func (v lookupVersion) Remembers(actions []string) bool { return v.version.RuleSet.Remembers(actions) }

// HasState implements lookup.Version.
func (v lookupVersion) HasState(state string) bool { return v.version.HasState(state) }

// Transitions implements lookup.Version.
func (v lookupVersion) Transitions(action, to string) []model.Transition {
	return v.version.TransitionsFor(action, to)
}

func (sv *SpecVersionState) TransitionsFor(action, to string) []model.Transition {
	return cachedResult(&sv.Cache.transitions, [2]string{action, to}, func() []model.Transition { return sv.Table().Transitions(action, to) })
}

// ActionBetween returns the action of a step that names only its state: by the specification, or else by the model, which
// may have accepted transitions and states with names of its own.
func (sv *SpecVersionState) ActionBetween(from, to string) string {
	if action := sv.Table().ActionBetween(from, to); action != "" {
		return action
	}
	actions := sv.Model.Actions(from, to)
	if sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		actions = append(actions, sv.Learned.Actions(from, to)...)
	}
	if actions = slices.DeleteFunc(actions, func(a string) bool { return a == spec.Missed || a == spec.Resync }); len(actions) == 0 {
		return spec.Unknown
	}
	return slices.Min(actions)
}

// ActionsBetween returns the actions that a step which names only its state may have had.
func (sv *SpecVersionState) ActionsBetween(from, to string) []string {
	return cachedResult(&sv.Cache.between, [2]string{from, to}, func() []string { return sv.Table().ActionsBetween(from, to) })
}

// possibleActions is what an instance may have done between two states.
type possibleActions struct {
	actions []string
	Known   bool
}

// MayHave reports whether the instance may have taken an action in the gap.
func (g possibleActions) MayHave(action string) bool {
	_, found := slices.BinarySearch(g.actions, action)
	return found || !g.Known
}

// Empty reports whether the instance cannot have taken any step in the gap.
func (g possibleActions) Empty() bool { return g.Known && len(g.actions) == 0 }

func (sv *SpecVersionState) ActionsInGap(from, to string) possibleActions {
	return cachedResult(&sv.Cache.gaps, [2]string{from, to}, func() (g possibleActions) {
		g.actions, g.Known = sv.Table().Meanwhile(from, to)
		return g
	})
}

// actionsAhead returns what an instance in a state may still do.
func (sv *SpecVersionState) actionsAhead(state string) possibleActions {
	return cachedResult(&sv.Cache.ahead, state, func() (g possibleActions) {
		g.actions, g.Known = sv.Table().Ahead(state)
		return g
	})
}

// GapMatters reports whether an instance that is in the same state after a gap may have taken steps that its rules or
// timeouts should have seen.
func (sv *SpecVersionState) GapMatters(state string) bool {
	if d := sv.Definition; len(d.GetRules())+len(d.GetTimeouts()) == 0 && sv.AgeLimits.Timeout == 0 {
		return false
	}
	g := sv.ActionsInGap(state, state)
	if sv.onlyStaysIn(state) {
		return sv.RuleSet.Remembers(g.actions)
	}
	return !g.Empty()
}

// onlyStaysIn reports whether an instance that is in the same state after a gap may have taken the steps of stays, and no others.
func (sv *SpecVersionState) onlyStaysIn(state string) bool {
	g := sv.ActionsInGap(state, state)
	return len(g.actions) > 0 && slices.Equal(g.actions, sv.Table().Staying(state))
}

// mayHaveTaken reports whether an instance may have taken an action on its way to a state. Its history may show another way than
// the specification has.
func (sv *SpecVersionState) mayHaveTaken(in *Instance, state, action string) bool {
	initial := sv.Definition.GetInitialState()
	if sv.ActionsInGap(initial, state).MayHave(action) || in.OffModel && !in.History.Has(1) {
		return true
	}
	for seq := in.History.First; in.History.Has(seq); seq++ {
		if st := in.History.At(seq); st.T.Action == action || st.Kind != StepReported && sv.ActionsInGap(initial, st.T.To).MayHave(action) {
			return true
		}
	}
	return false
}

// Unrecorded returns a function that reports whether the history of an instance may lack steps with an action, although it shows no
// gap. A resynchronisation that finds its instance in the same state may store no step. p is the version that would count them.
func (sv *SpecVersionState) Unrecorded(in *Instance) func(action string) bool {
	listed := in.Rows.Unrecorded()
	return func(action string) bool {
		if action == rules.NoAction {
			return in.hasStepless()
		}
		for seq := in.History.First; in.Rows.Record.GetGap() && in.History.Has(seq); seq++ {
			if state := in.History.At(seq).T.To; sv.ActionsInGap(state, state).MayHave(action) {
				return true
			}
		}
		return slices.Contains(listed, action)
	}
}

// unseenBefore returns what is known about the steps that st stands for. before is the step before it, or 0.
func (sv *SpecVersionState) unseenBefore(in *Instance, st *Step, before uint64, past *statev1.PastPart) *rules.Unseen {
	u := &rules.Unseen{
		Graph: sv.Graph(), Entered: st.Extra.GetEntered(), Progressed: st.Extra.GetProgressed(), Missed: st.Kind == StepMissed,
		Backfill: wholeBackfill(past), Keys: in.Rows.Record.GetKeys(),
	}
	move := in.History.lastMove(before)
	if move != nil {
		u.Since, u.Heard = move.eventOrLogTime(), in.History.At(before).eventOrLogTime()
	}
	u.Stayed = sv.stayed(st, move)
	if u.Stayed {
		_, loops := sv.arrivalsIn(st.T.To)
		u.NoProgress = len(loops) == 0 || u.Progressed != 0 && u.Progressed <= u.Heard
	}
	return u
}

// dateByRows gives an adoption or a resync, which is about to be added, the times that the rows of its request tell.
func (sv *SpecVersionState) dateByRows(in *Instance, st *Step, req *StepRequest) {
	row, past := sv.rowTime(req.SourceInfo, st.T.To), wholeBackfill(req.Backfill)
	moves, loops := sv.arrivalsIn(st.T.To)
	if row != 0 {
		st.EditExtra().RowTime = row
	}
	move := in.History.lastMove(in.Latest())
	// A time from before the gap was not set by a change in it, and a time in the future cannot be true.
	possible := func(at int64) bool {
		return at != 0 && at <= st.Time && (move == nil || at > move.eventOrLogTime())
	}
	entered, _ := lastRowTime(past, moves)
	switch {
	case move != nil && sv.stayed(st, move):
		entered = move.entered()
	case possible(entered):
	case possible(row):
		entered = row
	default:
		entered = 0
	}
	if entered == 0 {
		return
	}
	extra := st.EditExtra()
	extra.Entered = entered
	if looped, told := lastRowTime(past, loops); told && looped <= st.Time {
		extra.Progressed = max(entered, looped)
	}
}

// gapProgress is what the steps that a resync stands for mean to the transition timeout.
type gapProgress struct {
	// noProgress is set if they were no progress. leftBy is by when they had changed the state, or 0.
	noProgress bool
	leftBy     int64
}

// gapProgressOf returns the gapProgress of a step that is about to be added.
func (sv *SpecVersionState) gapProgressOf(in *Instance, st *Step) *gapProgress {
	u := sv.unseenBefore(in, st, in.Latest(), nil)
	if st.T.From == st.T.To {
		return &gapProgress{noProgress: u.NoProgress}
	}
	return &gapProgress{leftBy: cmp.Or(u.Entered, st.EventTime)}
}

// guessedState reports whether the state in which an instance was adopted is one of several from which its next step may have
// begun. a is nil for an adoption that is read from the history.
func (sv *SpecVersionState) guessedState(in *Instance, st *Step, a *adoptionInfo) bool {
	if a != nil {
		return a.backfillState != st.T.To
	}
	if !in.History.Has(2) {
		return false
	}
	next := in.History.At(2)
	if next.Time != st.Time || next.Kind != StepReported || next.HasFlag(namedFrom) {
		return false
	}
	ways := sv.TransitionsFor(next.T.Action, next.T.To)
	return len(ways) == 0 || ways[0].From != ways[len(ways)-1].From
}

// stayed reports whether an instance has kept its state during the gap that a step ends. move is the lastMove before it, or nil.
func (sv *SpecVersionState) stayed(st, move *Step) bool {
	if st.T.From != st.T.To {
		return false
	}
	row := st.Extra.GetRowTime()
	untouched := move != nil && row != 0 && row == cmp.Or(move.Extra.GetRowTime(), move.EventTime)
	return untouched || !sv.Graph().MayReturn(st.T.To)
}

// rowTime returns the time in a row if it tells by when the row had come to its state, and else 0.
func (sv *SpecVersionState) rowTime(r *typesv1.Reading, state string) int64 {
	if !r.GetRowTimeIsCreation() {
		return r.GetRowTime()
	}
	moves, _ := sv.arrivalsIn(state)
	if state != sv.Definition.GetInitialState() || len(moves) != 1 {
		return 0
	}
	return r.GetRowTime()
}

// lastRowTime returns the time of the last row with one of some actions, or 0 if there is none. told is false if a past does not tell.
func lastRowTime(past *statev1.PastPart, actions []string) (at int64, told bool) {
	if slices.ContainsFunc(actions, func(action string) bool { return !rules.BackfillCovers(past, action) }) {
		return 0, false
	}
	for _, row := range past.GetSteps() {
		if !slices.Contains(actions, row.Action) {
			continue
		}
		if row.EventTime == 0 {
			return 0, false
		}
		at = max(at, row.EventTime)
	}
	return at, true
}

// wholeBackfill returns a past if it has only one part, and else nil.
func wholeBackfill(part *statev1.PastPart) *statev1.PastPart {
	if part.GetMore() || part.GetContinues() {
		return nil
	}
	return part
}

// arrivalsIn returns the actions that lead to a state from another, and those that are progress within it.
func (sv *SpecVersionState) arrivalsIn(state string) (moves, loops []string) {
	for _, t := range sv.Graph().Into(state) {
		if t.From != t.To {
			moves = append(moves, t.Action)
		} else if !sv.Table().MakesNoProgress(t) {
			loops = append(loops, t.Action)
		}
	}
	return moves, loops
}

// This file gathers what the graph, the rows and the history tell about steps that nobody has seen, from feature.Proof on. Package
// rules decides what follows for deadlines.

// Graph returns the transitions of the specification, with the accepted ones.
func (sv *SpecVersionState) Graph() *rules.Graph {
	if sv.Cache.graph != nil {
		return sv.Cache.graph
	}
	all := slices.Concat(sv.Table().Transitions("", ""), sv.Accepted.Through(1))
	if initial := sv.Definition.GetInitialState(); initial != "" {
		all = append(all, model.Init(initial))
	}
	seen := map[string]bool{}
	for _, t := range all {
		if seen[t.To] {
			continue
		}
		seen[t.To] = true
		for _, action := range sv.Table().Staying(t.To) {
			all = append(all, model.Transition{From: t.To, Action: action, To: t.To})
		}
	}
	sv.Cache.graph = rules.NewGraph(all)
	return sv.Cache.graph
}

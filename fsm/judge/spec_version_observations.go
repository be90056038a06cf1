package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// FirstStepFor returns the first step of an unknown instance that the observation c begins or adopts, from the level feature.Adoption on.
// Where it can, that step leads to the state before the event that c tells of, so that c is then judged as a second step; continues is set
// in that case. The step has no target if nothing tells the state. ended is the state in which an earlier instance of the identifier was
// pruned, or empty.
func (sv *SpecVersionState) FirstStepFor(c *statev1.Step, ended string) (first StepFromObservation, continues bool) {
	o, initial := c.GetObservation(), sv.Definition.GetInitialState()
	switch {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && sv.isWrongFirstAction(c.GetAction(), c.GetToState()),
		hasWholeHistory(c) && o.GetFromState() != "" && c.GetAction() == "" && initial != "":
		return StepFromObservation{T: model.Init(initial)}, true
	case o.GetMode() != statev1.Observation_MODE_ADOPT || initial == "":
		first, continues = sv.FirstStepAsObserved(c)
		if first.Kind == StepAdopted {
			first.Adoption = &stepsBeforeAdoption{backfillState: first.T.To}
		}
		return first, continues
	case ended != "":
		return StepFromObservation{T: model.Init(ended), Kind: StepAdopted, Adoption: &stepsBeforeAdoption{backfillState: ended}}, true
	}
	b := sv.beginnings().Of(lookup.FirstRecord{
		From: cmp.Or(o.GetFromState(), o.GetReading().GetEarlierState()), Action: c.GetAction(), To: c.GetToState(), Existed: o.GetReading().GetExisted(),
	})
	if b.Age == lookup.MustBeNew {
		return StepFromObservation{T: model.Init(b.State)}, b.Before
	}
	unseen := &stepsBeforeAdoption{backfillState: b.UnseenUpTo, maybeActions: b.Maybe}
	return StepFromObservation{T: model.Init(b.State), Kind: StepAdopted, Adoption: unseen}, b.Before
}

// FirstStepAsObserved returns the first step of an unknown instance that the observation c begins or adopts, in the state that c names or
// its action implies. It does not try to infer an earlier state, as FirstStepFor does. The step has no target if nothing tells the state.
// continues is set if the observation may have a further step from there.
func (sv *SpecVersionState) FirstStepAsObserved(c *statev1.Step) (first StepFromObservation, continues bool) {
	switch o := c.GetObservation(); {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && sv.beginsBy(c.GetAction()):
		return StepFromObservation{T: model.Init(sv.Definition.GetInitialState())}, true
	case o.GetMode() == statev1.Observation_MODE_BEGINS:
		return StepFromObservation{T: model.Init(cmp.Or(c.GetToState(), sv.Definition.GetInitialState()))}, false
	default:
		return StepFromObservation{
			T:    model.Init(cmp.Or(o.GetFromState(), c.GetToState(), sv.Table().OnlyTarget(c.GetAction()))),
			Kind: StepAdopted,
		}, o.GetFromState() != ""
	}
}

// beginsBy reports whether the specification allows an action as the first step of an instance.
func (sv *SpecVersionState) beginsBy(action string) bool { return sv.Table().BeginsBy(action) }

// isWrongFirstAction reports whether a source's record that begins an instance has an action that the specification has, but does not allow
// as the first step. to is the state that the record names, or empty.
func (sv *SpecVersionState) isWrongFirstAction(action, to string) bool {
	return sv.beginnings().WrongFirst(action, to)
}

// beginnings returns the helper of package lookup that decides, from a source's first record about an unknown instance of this version, in
// which state the instance begins. It uses the version's caches, so only the goroutine that applies log entries may use it.
func (sv *SpecVersionState) beginnings() lookup.Beginnings {
	return lookup.Beginnings{Table: sv.Table(), Judges: lookup.Judges(sv.Definition), Version: specVersionForLookup{sv}}
}

// specVersionForLookup tells package lookup about the rules and the model of a version. It implements lookup.Version.
type specVersionForLookup struct{ version *SpecVersionState }

// Remembers reports whether some rule keeps state about the steps with any of the actions.
func (v specVersionForLookup) Remembers(actions []string) bool {
	return v.version.RuleSet.Remembers(actions)
}

// HasState reports whether the specification or its model has a state.
func (v specVersionForLookup) HasState(state string) bool { return v.version.HasState(state) }

// Transitions returns the specification's transitions with the given action and target state. An empty argument matches all.
func (v specVersionForLookup) Transitions(action, to string) []model.Transition {
	return v.version.TransitionsFor(action, to)
}

// TransitionsFor returns the specification's transitions with the given action and target state, sorted. An empty argument matches all. The
// result is cached: the caller must not change it, and must be the goroutine that applies log entries.
func (sv *SpecVersionState) TransitionsFor(action, to string) []model.Transition {
	return cachedResult(&sv.Cache.transitions, [2]string{action, to}, func() []model.Transition { return sv.Table().Transitions(action, to) })
}

// ActionBetween returns the action for a step that names only its state: the first, by name, that leads from one state to the other. It
// asks the specification, and then the model, which may have accepted transitions and states with names of its own. If neither has one, it
// returns the placeholder action spec.Unknown.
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

// ActionsBetween returns all actions by which the specification leads directly from one state to another, sorted. A step that names only
// its state may have had any of them. Only the goroutine that applies log entries may call it.
func (sv *SpecVersionState) ActionsBetween(from, to string) []string {
	return cachedResult(&sv.Cache.between, [2]string{from, to}, func() []string { return sv.Table().ActionsBetween(from, to) })
}

// possibleUnseenActions is the set of actions that an instance may have taken unseen between two states, or may still take from a state.
type possibleUnseenActions struct {
	// actions has the possible actions, sorted by name.
	actions []string
	// Known is false if the specification cannot tell which actions are possible, since it lacks the instance's state, or has no path from
	// the state before the unseen steps to the state after them. Every action counts as possible then.
	Known bool
}

// MayHave reports whether an action is in the set of those that the instance may have taken, or may still take. Every action is, if the
// specification cannot tell.
func (g possibleUnseenActions) MayHave(action string) bool {
	_, found := slices.BinarySearch(g.actions, action)
	return found || !g.Known
}

// Empty reports whether the specification proves that the set is empty: the instance cannot have taken any action unseen, or can take none
// any more.
func (g possibleUnseenActions) Empty() bool { return g.Known && len(g.actions) == 0 }

// ActionsInGap returns the actions that an instance may have taken unseen, if it was seen in the first given state, and next in the second.
// Only the goroutine that applies log entries may call it.
func (sv *SpecVersionState) ActionsInGap(from, to string) possibleUnseenActions {
	return cachedResult(&sv.Cache.gaps, [2]string{from, to}, func() (g possibleUnseenActions) {
		g.actions, g.Known = sv.Table().Meanwhile(from, to)
		return g
	})
}

// actionsAhead returns the actions that an instance in a state may still take, now or later.
func (sv *SpecVersionState) actionsAhead(state string) possibleUnseenActions {
	return cachedResult(&sv.Cache.ahead, state, func() (g possibleUnseenActions) {
		g.actions, g.Known = sv.Table().Ahead(state)
		return g
	})
}

// GapMatters reports whether an instance that is in the given state both before and after a gap in a source may have taken steps meanwhile
// that its rules or timeouts should have seen.
func (sv *SpecVersionState) GapMatters(state string) bool {
	if d := sv.Definition; len(d.GetRules())+len(d.GetTimeouts()) == 0 && sv.TimeSettings.Timeout == 0 {
		return false
	}
	g := sv.ActionsInGap(state, state)
	if sv.onlyStaysIn(state) {
		return sv.RuleSet.Remembers(g.actions)
	}
	return !g.Empty()
}

// onlyStaysIn reports whether an instance that is in the given state both before and after a gap in a source may have taken steps
// meanwhile, but only with actions that keep the state and are no progress, such as a comment.
func (sv *SpecVersionState) onlyStaysIn(state string) bool {
	g := sv.ActionsInGap(state, state)
	return len(g.actions) > 0 && slices.Equal(g.actions, sv.Table().Staying(state))
}

// mayHaveTaken reports whether an instance may have taken an action between its beginning and a state. It asks the specification, and also
// the history, which may show a path that the specification lacks.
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

// UnrecordedActions returns a function that reports whether the history of an instance may lack steps with an action, although it shows no
// gap. That can be so because a resync after a gap may store no step if it finds the instance in the same state. sv is the version whose
// rules would count such steps, such as the target of a migration.
func (sv *SpecVersionState) UnrecordedActions(in *Instance) func(action string) bool {
	listed := in.Rows.Unrecorded()
	return func(action string) bool {
		if action == rules.NoAction {
			return in.hasSteplessData()
		}
		for seq := in.History.First; in.Rows.Record.GetGap() && in.History.Has(seq); seq++ {
			if state := in.History.At(seq).T.To; sv.ActionsInGap(state, state).MayHave(action) {
				return true
			}
		}
		return slices.Contains(listed, action)
	}
}

// The rest of this file gathers what the specification, the rows of a database and the history tell about the steps that Spex has not seen,
// before an adoption or in a gap. It serves the levels from feature.Proof on. Package rules decides what follows for deadlines.

// unseenBefore returns what is known about the unseen steps that st, an adoption, a resync or an implied step, stands for. The parameter
// before is the sequence number of the step that precedes st, or 0. backfill may be nil.
func (sv *SpecVersionState) unseenBefore(in *Instance, st *Step, before uint64, backfill *statev1.PastPart) *rules.Unseen {
	u := &rules.Unseen{
		Graph: sv.Graph(), Entered: st.Extra.GetEntered(), Progressed: st.Extra.GetProgressed(), Missed: st.Kind == StepImplied,
		Backfill: wholeBackfill(backfill), Keys: in.Rows.Record.GetKeys(),
	}
	move := in.History.lastMove(before)
	if move != nil {
		u.Since, u.Heard = move.eventOrLogTime(), in.History.At(before).eventOrLogTime()
	}
	u.Stayed = sv.stayedInGap(st, move)
	if u.Stayed {
		_, loops := sv.movesAndLoopsInto(st.T.To)
		u.NoProgress = len(loops) == 0 || u.Progressed != 0 && u.Progressed <= u.Heard
	}
	return u
}

// dateByRows dates the unseen steps that st, an adoption or a resync that is about to be added, stands for. It stores up to three times in
// st, from the database rows that came with the request req: the time in the instance's own row, the time by which the instance had entered
// its state, and the time by which it had last taken a step that restarts a timeout.
func (sv *SpecVersionState) dateByRows(in *Instance, st *Step, req *StepRequest) {
	row, backfill := sv.rowTime(req.SourceInfo, st.T.To), wholeBackfill(req.Backfill)
	moves, loops := sv.movesAndLoopsInto(st.T.To)
	if row != 0 {
		st.EditExtra().RowTime = row
	}
	move := in.History.lastMove(in.Latest())
	// The instance cannot have entered its state at a time before its last known change of state, nor at a time in the future.
	possible := func(at int64) bool {
		return at != 0 && at <= st.Time && (move == nil || at > move.eventOrLogTime())
	}
	entered, _ := lastRowTime(backfill, moves)
	switch {
	case move != nil && sv.stayedInGap(st, move):
		entered = move.enteredBy()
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
	if looped, told := lastRowTime(backfill, loops); told && looped <= st.Time {
		extra.Progressed = max(entered, looped)
	}
}

// gapTimeoutEffect says what the unseen steps that an adoption or a resync stands for mean to the transition timeout.
type gapTimeoutEffect struct {
	// noProgress is set if none of the unseen steps in the gap can have restarted the transition timeout.
	noProgress bool
	// leftBy is the time by which the unseen steps in the gap had changed the instance's state. It is 0 if that is unknown, or if the state
	// is the same after the gap.
	leftBy int64
}

// gapProgressOf returns what the unseen steps in a gap mean to the transition timeout of an instance: whether they can have restarted it,
// and by when they had changed the state. st is the adoption or resync that ends the gap, and is about to be added.
func (sv *SpecVersionState) gapProgressOf(in *Instance, st *Step) *gapTimeoutEffect {
	u := sv.unseenBefore(in, st, in.Latest(), nil)
	if st.T.From == st.T.To {
		return &gapTimeoutEffect{noProgress: u.NoProgress}
	}
	return &gapTimeoutEffect{leftBy: cmp.Or(u.Entered, st.EventTime)}
}

// guessedState reports whether the state in which the step st has adopted an instance is a guess: only one of several from which its next
// step may have begun. The parameter a has what the adopting request tells of the earlier steps, and is nil for an adoption that is read
// from the history.
func (sv *SpecVersionState) guessedState(in *Instance, st *Step, a *stepsBeforeAdoption) bool {
	if a != nil {
		return a.backfillState != st.T.To
	}
	if !in.History.Has(2) {
		return false
	}
	next := in.History.At(2)
	if next.Time != st.Time || next.Kind != StepReported || next.HasFlag(namedOldState) {
		return false
	}
	transitions := sv.TransitionsFor(next.T.Action, next.T.To)
	return len(transitions) == 0 || transitions[0].From != transitions[len(transitions)-1].From
}

// stayedInGap reports whether an instance has provably kept its state during the gap that the step st ends. It must be in the same state as
// before, and either the time in its database row is unchanged, or no path of the specification leads back to that state. move is the last
// step before the gap that may have changed the state, or nil.
func (sv *SpecVersionState) stayedInGap(st, move *Step) bool {
	if st.T.From != st.T.To {
		return false
	}
	row := st.Extra.GetRowTime()
	untouched := move != nil && row != 0 && row == cmp.Or(move.Extra.GetRowTime(), move.EventTime)
	return untouched || !sv.Graph().MayReturn(st.T.To)
}

// rowTime returns the time in a database row, if it tells by when the row had come to the given state, and else 0. r is what a source says
// about the row. A time of creation tells that only for an initial state to which no transition leads back.
func (sv *SpecVersionState) rowTime(r *typesv1.Reading, state string) int64 {
	if !r.GetRowTimeIsCreation() {
		return r.GetRowTime()
	}
	moves, _ := sv.movesAndLoopsInto(state)
	if state != sv.Definition.GetInitialState() || len(moves) != 1 {
		return 0
	}
	return r.GetRowTime()
}

// lastRowTime returns the event time of the last row of a backfill that has one of the actions, or 0 if there is none. told is false if the
// backfill does not cover all these actions, or if such a row has no time.
func lastRowTime(backfill *statev1.PastPart, actions []string) (at int64, told bool) {
	if slices.ContainsFunc(actions, func(action string) bool { return !rules.BackfillCovers(backfill, action) }) {
		return 0, false
	}
	for _, row := range backfill.GetSteps() {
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

// wholeBackfill returns part if it has a whole backfill, and nil if the backfill was sent in several parts. part may be nil.
func wholeBackfill(part *statev1.PastPart) *statev1.PastPart {
	if part.GetMore() || part.GetContinues() {
		return nil
	}
	return part
}

// movesAndLoopsInto returns the actions that lead to a state from another (moves), and those that keep the state but count as progress, and
// so restart its timeout (loops).
func (sv *SpecVersionState) movesAndLoopsInto(state string) (moves, loops []string) {
	for _, t := range sv.Graph().Into(state) {
		if t.From != t.To {
			moves = append(moves, t.Action)
		} else if !sv.Table().MakesNoProgress(t) {
			loops = append(loops, t.Action)
		}
	}
	return moves, loops
}

// Graph returns the transitions that a correct instance can take: those of the specification, including the beginning and the actions that
// keep a state, and those that a person has accepted. Only the goroutine that applies log entries may call it.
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

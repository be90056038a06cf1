package fsm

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

// firstObserved returns the first step of an instance that an observation begins or adopts. It has no state if there is no
// telling which. continues is set if the observation may have a step from there.
func (sv *specVersionState) firstObserved(c *statev1.Step) (first plannedStep, continues bool) {
	switch o := c.GetObservation(); {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && sv.beginsBy(c.GetAction()):
		return plannedStep{t: model.Init(sv.definition.GetInitialState())}, true
	case o.GetMode() == statev1.Observation_MODE_BEGINS:
		return plannedStep{t: model.Init(cmp.Or(c.GetToState(), sv.definition.GetInitialState()))}, false
	default:
		return plannedStep{t: model.Init(cmp.Or(o.GetFromState(), c.GetToState(), sv.table().OnlyTarget(c.GetAction()))), kind: stepAdopted}, o.GetFromState() != ""
	}
}

// firstJudged is firstObserved from feature.Adoption on. It finds the state before the record where it can, so that the record is judged.
// ended is the state in which the instance was pruned, or empty.
func (sv *specVersionState) firstJudged(c *statev1.Step, ended string) (first plannedStep, continues bool) {
	o, initial := c.GetObservation(), sv.definition.GetInitialState()
	switch {
	case o.GetMode() == statev1.Observation_MODE_BEGINS && sv.wrongFirst(c.GetAction(), c.GetToState()):
		return plannedStep{t: model.Init(initial)}, true
	case o.GetMode() != statev1.Observation_MODE_ADOPT || initial == "":
		first, continues = sv.firstObserved(c)
		if first.kind == stepAdopted {
			first.adoption = &adoptionInfo{backfillState: first.t.To}
		}
		return first, continues
	case ended != "":
		return plannedStep{model.Init(ended), stepAdopted, &adoptionInfo{backfillState: ended}}, true
	}
	b := sv.beginnings().Of(lookup.FirstRecord{
		From: cmp.Or(o.GetFromState(), o.GetReading().GetEarlierState()), Action: c.GetAction(), To: c.GetToState(), Existed: o.GetReading().GetExisted(),
	})
	if b.Age == lookup.MustBeNew {
		return plannedStep{t: model.Init(b.State)}, b.Before
	}
	return plannedStep{model.Init(b.State), stepAdopted, &adoptionInfo{backfillState: b.UnseenUpTo, maybe: b.Maybe}}, b.Before
}

// beginnings is for the goroutine that calls Apply.
func (sv *specVersionState) beginnings() lookup.Beginnings {
	return lookup.Beginnings{Table: sv.table(), Judges: lookup.Judges(sv.definition), Version: lookupVersion{sv}}
}

// lookupVersion is a lookup.Version.
type lookupVersion struct{ version *specVersionState }

// Remembers implements lookup.Version.
func (v lookupVersion) Remembers(actions []string) bool { return v.version.ruleSet.Remembers(actions) }

// HasState implements lookup.Version.
func (v lookupVersion) HasState(state string) bool { return v.version.hasState(state) }

// Transitions implements lookup.Version.
func (v lookupVersion) Transitions(action, to string) []model.Transition {
	return v.version.transitionsFor(action, to)
}

func (sv *specVersionState) beginsBy(action string) bool { return sv.table().BeginsBy(action) }

func (sv *specVersionState) wrongFirst(action, to string) bool {
	return sv.beginnings().WrongFirst(action, to)
}

func (sv *specVersionState) transitionsFor(action, to string) []model.Transition {
	return cachedResult(&sv.cache.transitions, [2]string{action, to}, func() []model.Transition { return sv.table().Transitions(action, to) })
}

// actionsBetween returns the actions that a step which names only its state may have had.
func (sv *specVersionState) actionsBetween(from, to string) []string {
	return cachedResult(&sv.cache.between, [2]string{from, to}, func() []string { return sv.table().ActionsBetween(from, to) })
}

// actionsAhead returns what an instance in a state may still do.
func (sv *specVersionState) actionsAhead(state string) possibleActions {
	return cachedResult(&sv.cache.ahead, state, func() (g possibleActions) {
		g.actions, g.known = sv.table().Ahead(state)
		return g
	})
}

// actionBetween returns the action of a step that names only its state: by the specification, or else by the model, which
// may have accepted transitions and states with names of its own.
func (sv *specVersionState) actionBetween(from, to string) string {
	if action := sv.table().ActionBetween(from, to); action != "" {
		return action
	}
	actions := sv.model.Actions(from, to)
	if sv.mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		actions = append(actions, sv.learned.Actions(from, to)...)
	}
	if actions = slices.DeleteFunc(actions, func(a string) bool { return a == spec.Missed || a == spec.Resync }); len(actions) == 0 {
		return spec.Unknown
	}
	return slices.Min(actions)
}

// possibleActions is what an instance may have done between two states.
type possibleActions struct {
	actions []string
	known   bool
}

func (sv *specVersionState) actionsInGap(from, to string) possibleActions {
	return cachedResult(&sv.cache.gaps, [2]string{from, to}, func() (g possibleActions) {
		g.actions, g.known = sv.table().Meanwhile(from, to)
		return g
	})
}

// mayHave reports whether the instance may have taken an action in the gap.
func (g possibleActions) mayHave(action string) bool {
	_, found := slices.BinarySearch(g.actions, action)
	return found || !g.known
}

// empty reports whether the instance cannot have taken any step in the gap.
func (g possibleActions) empty() bool { return g.known && len(g.actions) == 0 }

// gapMatters reports whether an instance that is in the same state after a gap may have taken steps that its rules or
// timeouts should have seen.
func (sv *specVersionState) gapMatters(state string) bool {
	if d := sv.definition; len(d.GetRules())+len(d.GetTimeouts()) == 0 && sv.ageLimits.timeout == 0 {
		return false
	}
	g := sv.actionsInGap(state, state)
	if sv.onlyStaysIn(state) {
		return sv.ruleSet.Remembers(g.actions)
	}
	return !g.empty()
}

// onlyStaysIn reports whether an instance that is in the same state after a gap may have taken the steps of stays, and no others.
func (sv *specVersionState) onlyStaysIn(state string) bool {
	g := sv.actionsInGap(state, state)
	return len(g.actions) > 0 && slices.Equal(g.actions, sv.table().Staying(state))
}

// mayHaveTaken reports whether an instance may have taken an action on its way to a state. Its history may show another way than
// the specification has.
func (sv *specVersionState) mayHaveTaken(in *instance, state, action string) bool {
	initial := sv.definition.GetInitialState()
	if sv.actionsInGap(initial, state).mayHave(action) || in.offModel && !in.history.has(1) {
		return true
	}
	for seq := in.history.first; in.history.has(seq); seq++ {
		if st := in.history.at(seq); st.t.Action == action || st.kind != stepReported && sv.actionsInGap(initial, st.t.To).mayHave(action) {
			return true
		}
	}
	return false
}

// unrecorded returns a function that reports whether the history of an instance may lack steps with an action, although it shows no
// gap. A resynchronisation that finds its instance in the same state may store no step. p is the version that would count them.
func (sv *specVersionState) unrecorded(in *instance) func(action string) bool {
	listed := in.rows.Unrecorded()
	return func(action string) bool {
		if action == rules.NoAction {
			return in.hasStepless()
		}
		for seq := in.history.first; in.rows.Record.GetGap() && in.history.has(seq); seq++ {
			if state := in.history.at(seq).t.To; sv.actionsInGap(state, state).mayHave(action) {
				return true
			}
		}
		return slices.Contains(listed, action)
	}
}

// This file gathers what the graph, the rows and the history tell about steps that nobody has seen, from feature.Proof on. Package
// rules decides what follows for deadlines.

// graph returns the transitions of the specification, with the accepted ones.
func (sv *specVersionState) graph() *rules.Graph {
	if sv.cache.graph != nil {
		return sv.cache.graph
	}
	all := slices.Concat(sv.table().Transitions("", ""), sv.accepted.Through(1))
	if initial := sv.definition.GetInitialState(); initial != "" {
		all = append(all, model.Init(initial))
	}
	seen := map[string]bool{}
	for _, t := range all {
		if seen[t.To] {
			continue
		}
		seen[t.To] = true
		for _, action := range sv.table().Staying(t.To) {
			all = append(all, model.Transition{From: t.To, Action: action, To: t.To})
		}
	}
	sv.cache.graph = rules.NewGraph(all)
	return sv.cache.graph
}

// arrivalsIn returns the actions that lead to a state from another, and those that are progress within it.
func (sv *specVersionState) arrivalsIn(state string) (moves, loops []string) {
	for _, t := range sv.graph().Into(state) {
		if t.From != t.To {
			moves = append(moves, t.Action)
		} else if !sv.table().MakesNoProgress(t) {
			loops = append(loops, t.Action)
		}
	}
	return moves, loops
}

// wholeBackfill returns a past if it has only one part, and else nil.
func wholeBackfill(part *statev1.PastPart) *statev1.PastPart {
	if part.GetMore() || part.GetContinues() {
		return nil
	}
	return part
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

// stayed reports whether an instance has kept its state during the gap that a step ends. move is the lastMove before it, or nil.
func (sv *specVersionState) stayed(st, move *step) bool {
	if st.t.From != st.t.To {
		return false
	}
	row := st.extra.GetRowTime()
	untouched := move != nil && row != 0 && row == cmp.Or(move.extra.GetRowTime(), move.eventTime)
	return untouched || !sv.graph().MayReturn(st.t.To)
}

// rowTime returns the time in a row if it tells by when the row had come to its state, and else 0.
func (sv *specVersionState) rowTime(r *typesv1.Reading, state string) int64 {
	if !r.GetRowTimeIsCreation() {
		return r.GetRowTime()
	}
	moves, _ := sv.arrivalsIn(state)
	if state != sv.definition.GetInitialState() || len(moves) != 1 {
		return 0
	}
	return r.GetRowTime()
}

// dateByRows gives an adoption or a resync, which is about to be added, the times that the rows of its request tell.
func (sv *specVersionState) dateByRows(in *instance, st *step, req *stepRequest) {
	row, past := sv.rowTime(req.sourceInfo, st.t.To), wholeBackfill(req.backfill)
	moves, loops := sv.arrivalsIn(st.t.To)
	if row != 0 {
		st.editExtra().RowTime = row
	}
	move := in.history.lastMove(in.latest())
	// A time from before the gap was not set by a change in it, and a time in the future cannot be true.
	possible := func(at int64) bool {
		return at != 0 && at <= st.time && (move == nil || at > move.eventOrLogTime())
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
	extra := st.editExtra()
	extra.Entered = entered
	if looped, told := lastRowTime(past, loops); told && looped <= st.time {
		extra.Progressed = max(entered, looped)
	}
}

// unseenBefore returns what is known about the steps that st stands for. before is the step before it, or 0.
func (sv *specVersionState) unseenBefore(in *instance, st *step, before uint64, past *statev1.PastPart) *rules.Unseen {
	u := &rules.Unseen{
		Graph: sv.graph(), Entered: st.extra.GetEntered(), Progressed: st.extra.GetProgressed(), Missed: st.kind == stepMissed,
		Backfill: wholeBackfill(past), Keys: in.rows.Record.GetKeys(),
	}
	move := in.history.lastMove(before)
	if move != nil {
		u.Since, u.Heard = move.eventOrLogTime(), in.history.at(before).eventOrLogTime()
	}
	u.Stayed = sv.stayed(st, move)
	if u.Stayed {
		_, loops := sv.arrivalsIn(st.t.To)
		u.NoProgress = len(loops) == 0 || u.Progressed != 0 && u.Progressed <= u.Heard
	}
	return u
}

// guessedState reports whether the state in which an instance was adopted is one of several from which its next step may have
// begun. a is nil for an adoption that is read from the history.
func (sv *specVersionState) guessedState(in *instance, st *step, a *adoptionInfo) bool {
	if a != nil {
		return a.backfillState != st.t.To
	}
	if !in.history.has(2) {
		return false
	}
	next := in.history.at(2)
	if next.time != st.time || next.kind != stepReported || next.hasFlag(namedFrom) {
		return false
	}
	ways := sv.transitionsFor(next.t.Action, next.t.To)
	return len(ways) == 0 || ways[0].From != ways[len(ways)-1].From
}

// gapProgress is what the steps that a resync stands for mean to the transition timeout.
type gapProgress struct {
	// noProgress is set if they were no progress. leftBy is by when they had changed the state, or 0.
	noProgress bool
	leftBy     int64
}

// gapProgressOf returns the gapProgress of a step that is about to be added.
func (sv *specVersionState) gapProgressOf(in *instance, st *step) *gapProgress {
	u := sv.unseenBefore(in, st, in.latest(), nil)
	if st.t.From == st.t.To {
		return &gapProgress{noProgress: u.NoProgress}
	}
	return &gapProgress{leftBy: cmp.Or(u.Entered, st.eventTime)}
}

// maxCachedResults bounds each map of remembered.
const maxCachedResults = 1024

// cachedResult returns what compute has returned for a key, or calls it.
func cachedResult[K comparable, V any](known *map[K]V, key K, compute func() V) V {
	v, ok := (*known)[key]
	if !ok {
		if *known == nil || len(*known) == maxCachedResults {
			*known = map[K]V{}
		}
		v = compute()
		(*known)[key] = v
	}
	return v
}

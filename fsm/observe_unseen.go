package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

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

// lastMove returns the last step up to seq that has changed the state, or may have. If the history is cut, it may return a later
// step. It returns nil if the history lacks seq.
func (h *stepHistory) lastMove(seq uint64) (st *step) {
	for ; seq != 0 && h.has(seq); seq = h.before(seq) {
		st = h.at(seq)
		if st.t.From != st.t.To || st.kind.afterGap() {
			break
		}
	}
	return st
}

// eventOrLogTime returns the event time of a step, or else when it was stored.
func (st *step) eventOrLogTime() int64 { return cmp.Or(st.eventTime, st.time) }

// entered returns by when the result of lastMove had led to its state, or 0 if only the adoption or the resync itself tells.
func (st *step) entered() int64 {
	if st.kind.afterGap() {
		return st.extra.GetEntered()
	}
	return st.eventOrLogTime() + st.clockUncertainty()
}

// timeoutStart returns the event time from which the transition timeout after a step counts, or 0.
func (st *step) timeoutStart() int64 { return cmp.Or(st.extra.GetProgressed(), st.eventTime) }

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

// resolveUncheckedDeadlines lets a past that comes without a gap decide about the deadlines that are in doubt.
func (j *judge) resolveUncheckedDeadlines(version *specVersionState, key Key, in *instance, part *statev1.PastPart) {
	if len(in.rules.GetDoubts()) == 0 || wholeBackfill(part) == nil || !in.history.has(in.latest()) {
		return
	}
	move := in.history.lastMove(in.latest())
	st := rules.Step{
		To: in.state, Now: j.entry.now, Arrived: j.entry.now, ID: in.id, Meta: in.meta, ByEvents: true, Sourced: true,
		Gap: possibleActions{}.mayHave, Ahead: version.actionsAhead(in.state).mayHave,
		Unseen: &rules.Unseen{Graph: version.graph(), Heard: j.entry.now, Entered: move.entered(), Backfill: part, Keys: in.rows.Record.GetKeys()},
	}
	st.HeedsLeftOut = j.entry.level >= feature.LeftOut
	st.Unseen.LeavesOpen = j.entry.level >= feature.LeftOpen
	st.Unseen.Missed = !in.rows.Record.GetGap()
	j.applyRuleResult(version, key, in, version.ruleSet.Resolve(in.rules, &st))
}

// redateFindingToGap replaces a finding by one that says that it fell due in a gap. It is no new finding.
func (j *judge) redateFindingToGap(version *specVersionState, key Key, in *instance, f *typesv1.Finding) {
	in.keepFinding(f)
	r := &statev1.ReportRecord{Kind: f.Kind, Spec: version.key.Proto(), Step: StepRef{key, in.incarnation, f.Seq}.Proto(), Finding: f}
	if f.Kind == rules.Timeout {
		r.State = f.Key[0]
	}
	j.ledger.Amend(r)
}

// provenTime returns the event time of an observation, or that of its commit if the change has left the time of its row as it was.
// commit is Reading.fallback_time.
func (j *judge) provenTime(in *instance, at, commit int64) int64 {
	if commit == 0 || in == nil || j.entry.level < feature.Proof {
		return at
	}
	oldest := in.history.firstSince(at, MaxReplayed)
	for seq := in.seq; seq >= oldest; seq-- {
		st := in.history.at(seq)
		sameCommit := st.happened() == commit
		if !sameCommit && at == cmp.Or(st.extra.GetRowTime(), st.eventTime) {
			return commit
		}
	}
	return at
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

// timeoutCountsFrom returns from when the transition timeout after a step counts.
func (st *step) timeoutCountsFrom() typesv1.CountsFrom {
	if !st.kind.afterGap() {
		return typesv1.CountsFrom_COUNTS_FROM_UNSPECIFIED
	}
	return rules.CountsFrom(st.kind == stepAdopted, st.extra.GetProgressed())
}

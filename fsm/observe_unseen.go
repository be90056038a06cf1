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
func (p *specState) graph() *rules.Graph {
	if p.derived.graph != nil {
		return p.derived.graph
	}
	all := slices.Concat(p.table().Ways("", ""), p.accepted.Through(1))
	if initial := p.definition.GetInitialState(); initial != "" {
		all = append(all, model.Init(initial))
	}
	seen := map[string]bool{}
	for _, t := range all {
		if seen[t.To] {
			continue
		}
		seen[t.To] = true
		for _, action := range p.table().Staying(t.To) {
			all = append(all, model.Transition{From: t.To, Action: action, To: t.To})
		}
	}
	p.derived.graph = rules.NewGraph(all)
	return p.derived.graph
}

// arrivalsIn returns the actions that lead to a state from another, and those that are progress within it.
func (p *specState) arrivalsIn(state string) (moves, loops []string) {
	for _, t := range p.graph().Into(state) {
		if t.From != t.To {
			moves = append(moves, t.Action)
		} else if !p.table().Idles(t) {
			loops = append(loops, t.Action)
		}
	}
	return moves, loops
}

// wholePast returns a past if it has only one part, and else nil.
func wholePast(part *statev1.PastPart) *statev1.PastPart {
	if part.GetMore() || part.GetContinues() {
		return nil
	}
	return part
}

// lastRowTime returns the time of the last row with one of some actions, or 0 if there is none. told is false if a past does not tell.
func lastRowTime(past *statev1.PastPart, actions []string) (at int64, told bool) {
	if slices.ContainsFunc(actions, func(action string) bool { return !rules.Tells(past, action) }) {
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
func (h *history) lastMove(seq uint64) (st *step) {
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
		return st.rare.GetEntered()
	}
	return st.eventOrLogTime() + st.doubt()
}

// idleSince returns the event time from which the transition timeout after a step counts, or 0.
func (st *step) idleSince() int64 { return cmp.Or(st.rare.GetProgressed(), st.eventTime) }

// stayed reports whether an instance has kept its state during the gap that a step ends. move is the lastMove before it, or nil.
func (p *specState) stayed(st, move *step) bool {
	if st.t.From != st.t.To {
		return false
	}
	row := st.rare.GetRowTime()
	untouched := move != nil && row != 0 && row == cmp.Or(move.rare.GetRowTime(), move.eventTime)
	return untouched || !p.graph().MayReturn(st.t.To)
}

// rowTime returns the time in a row if it tells by when the row had come to its state, and else 0.
func (p *specState) rowTime(r *typesv1.Reading, state string) int64 {
	if !r.GetRowTimeIsCreation() {
		return r.GetRowTime()
	}
	moves, _ := p.arrivalsIn(state)
	if state != p.definition.GetInitialState() || len(moves) != 1 {
		return 0
	}
	return r.GetRowTime()
}

// dateByRows gives an adoption or a resync, which is about to be added, the times that the rows of its request tell.
func (p *specState) dateByRows(in *instance, st *step, req *request) {
	row, past := p.rowTime(req.reading, st.t.To), wholePast(req.past)
	moves, loops := p.arrivalsIn(st.t.To)
	if row != 0 {
		st.editRare().RowTime = row
	}
	move := in.history.lastMove(in.latest())
	// A time from before the gap was not set by a change in it, and a time in the future cannot be true.
	possible := func(at int64) bool {
		return at != 0 && at <= st.time && (move == nil || at > move.eventOrLogTime())
	}
	entered, _ := lastRowTime(past, moves)
	switch {
	case move != nil && p.stayed(st, move):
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
	rare := st.editRare()
	rare.Entered = entered
	if looped, told := lastRowTime(past, loops); told && looped <= st.time {
		rare.Progressed = max(entered, looped)
	}
}

// unseenBefore returns what is known about the steps that st stands for. before is the step before it, or 0.
func (p *specState) unseenBefore(in *instance, st *step, before uint64, past *statev1.PastPart) *rules.Unseen {
	u := &rules.Unseen{
		Graph: p.graph(), Entered: st.rare.GetEntered(), Progressed: st.rare.GetProgressed(), Missed: st.kind == stepMissed,
		Past: wholePast(past), Keys: in.rows.Record.GetKeys(),
	}
	move := in.history.lastMove(before)
	if move != nil {
		u.Since, u.Heard = move.eventOrLogTime(), in.history.at(before).eventOrLogTime()
	}
	u.Stayed = p.stayed(st, move)
	if u.Stayed {
		_, loops := p.arrivalsIn(st.t.To)
		u.Idled = len(loops) == 0 || u.Progressed != 0 && u.Progressed <= u.Heard
	}
	return u
}

// guessedState reports whether the state in which an instance was adopted is one of several from which its next step may have
// begun. a is nil for an adoption that is read from the history.
func (p *specState) guessedState(in *instance, st *step, a *adoption) bool {
	if a != nil {
		return a.past != st.t.To
	}
	if !in.history.has(2) {
		return false
	}
	next := in.history.at(2)
	if next.time != st.time || next.kind != stepReported || next.is(namedFrom) {
		return false
	}
	ways := p.waysOf(next.t.Action, next.t.To)
	return len(ways) == 0 || ways[0].From != ways[len(ways)-1].From
}

// resolveDoubts lets a past that comes without a gap decide about the deadlines that are in doubt.
func (s *judge) resolveDoubts(p *specState, key Key, in *instance, part *statev1.PastPart) {
	if len(in.rules.GetDoubts()) == 0 || wholePast(part) == nil || !in.history.has(in.latest()) {
		return
	}
	move := in.history.lastMove(in.latest())
	st := rules.Step{
		To: in.state, Now: s.entry.now, Arrived: s.entry.now, ID: in.id, Meta: in.meta, ByEvents: true, Sourced: true,
		Gap: gap{}.mayHave, Ahead: p.ahead(in.state).mayHave,
		Unseen: &rules.Unseen{Graph: p.graph(), Heard: s.entry.now, Entered: move.entered(), Past: part, Keys: in.rows.Record.GetKeys()},
	}
	st.HeedsLeftOut = s.entry.level >= feature.LeftOut
	st.Unseen.LeavesOpen = s.entry.level >= feature.LeftOpen
	st.Unseen.Missed = !in.rows.Record.GetGap()
	s.takeResult(p, key, in, p.ruleSet.Resolve(in.rules, &st))
}

// remark replaces a finding by one that says that it fell due in a gap. It is no new finding.
func (s *judge) remark(p *specState, key Key, in *instance, f *typesv1.Finding) {
	in.keep(f)
	r := &statev1.ReportRecord{Kind: f.Kind, Spec: p.key.Proto(), Step: StepRef{key, in.incarnation, f.Seq}.Proto(), Finding: f}
	if f.Kind == rules.Timeout {
		r.State = f.Key[0]
	}
	s.ledger.Amend(r)
}

// provenTime returns the event time of an observation, or that of its commit if the change has left the time of its row as it was.
// commit is Reading.fallback_time.
func (s *judge) provenTime(in *instance, at, commit int64) int64 {
	if commit == 0 || in == nil || s.entry.level < feature.Proof {
		return at
	}
	oldest := in.history.firstSince(at, MaxReplayed)
	for seq := in.seq; seq >= oldest; seq-- {
		st := in.history.at(seq)
		sameCommit := st.happened() == commit
		if !sameCommit && at == cmp.Or(st.rare.GetRowTime(), st.eventTime) {
			return commit
		}
	}
	return at
}

// idleGap is what the steps that a resync stands for mean to the transition timeout.
type idleGap struct {
	// idled is set if they were no progress. leftBy is by when they had changed the state, or 0.
	idled  bool
	leftBy int64
}

// idleGapOf returns the idleGap of a step that is about to be added.
func (p *specState) idleGapOf(in *instance, st *step) *idleGap {
	u := p.unseenBefore(in, st, in.latest(), nil)
	if st.t.From == st.t.To {
		return &idleGap{idled: u.Idled}
	}
	return &idleGap{leftBy: cmp.Or(u.Entered, st.eventTime)}
}

// idleFrom returns from when the transition timeout after a step counts.
func (st *step) idleFrom() typesv1.CountsFrom {
	if !st.kind.afterGap() {
		return typesv1.CountsFrom_COUNTS_FROM_UNSPECIFIED
	}
	return rules.CountsFrom(st.kind == stepAdopted, st.rare.GetProgressed())
}

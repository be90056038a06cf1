package fsm

import (
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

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

package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// This file marks what a restore or a recovery has lost.

// unknownAfterRestore is how long after a restore a step of an unknown instance is put down to a lost beginning.
const unknownAfterRestore = int64(7 * 24 * time.Hour)

// lostBeginning reports whether a held step may have waited in vain because Spex has lost the beginning. rec may be nil.
func (m marker) lostBeginning(rec *record, st heldStep) bool {
	if !m.active() || rec != nil && rec.incarnation != 0 {
		return false
	}
	r := m.shard.restore
	lossy := r.state.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_COMPLETE && r.lostStepsOf(KeyOf(st.cmd.GetKey()))
	byRestore := lossy && r.followed <= st.at && st.at < r.followed+unknownAfterRestore
	byRecovery := r.recovery != nil && st.at < r.recovery.GetEnded()+unknownAfterRestore
	if byRestore || byRecovery {
		return true
	}
	return rec != nil && slices.ContainsFunc(rec.unborn, func(one *statev1.MissingStep) bool {
		shared := len(one.Specs) == 0 || slices.ContainsFunc(one.Specs, scopeOf(st.cmd).has)
		return shared && slices.Contains(one.Actions, spec.Initialisation)
	})
}

// markRestored marks an instance if it was under way. A source reads again what a restore has lost, or reports a gap.
func (m marker) markRestored(rec *record) (marked bool) {
	in := rec.live
	if in == nil || !m.active() {
		return false
	}
	p := m.judge.spec(in.spec)
	onlyOfSources := in.rules.GetEventClock() || !rec.sharedWithService()
	if p == nil || in.history.len() == 0 || onlyOfSources {
		return false
	}
	_, expects := rules.Next(in.rules)
	over := p.isFinal(in.state) || m.judge.endingOf(p, in.state) == finished
	if over && !expects && !p.ruleSet.Remembers(p.table().Staying(in.state)) {
		return false
	}
	last := in.history.at(in.latest())
	from := last.when(0, 0).NotAfter
	for _, d := range in.rules.GetDeadlines() { // what was reported before the backup stands
		if d.Overdue {
			from = max(from, d.Due+1)
		}
	}
	if last.idled() {
		from = max(from, p.idleDueAfter(last)+1)
	}
	in.missing = in.missing.With(&statev1.MissingStep{Reason: missingstep.Restore, From: from, Until: m.entry.now, Seq: in.seq, MayLower: p.hasNegativeAmounts(in)})
	m.bound(p, in)
	return true
}

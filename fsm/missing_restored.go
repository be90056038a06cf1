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
func (m missingStepRecorder) lostBeginning(rec *instanceRecord, st heldStep) bool {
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
	return rec != nil && slices.ContainsFunc(rec.missingBeforeInit, func(one *statev1.MissingStep) bool {
		shared := len(one.Specs) == 0 || slices.ContainsFunc(one.Specs, scopeOf(st.cmd).has)
		return shared && slices.Contains(one.Actions, spec.Initialisation)
	})
}

// recordRestored marks an instance if it was under way. A source reads again what a restore has lost, or reports a gap.
func (m missingStepRecorder) recordRestored(rec *instanceRecord) (marked bool) {
	in := rec.live
	if in == nil || !m.active() {
		return false
	}
	version := m.judge.spec(in.spec)
	onlyOfSources := in.rules.GetEventClock() || !rec.sharedWithService()
	if version == nil || in.history.len() == 0 || onlyOfSources {
		return false
	}
	_, expects := rules.Next(in.rules)
	over := version.isFinal(in.state) || m.judge.terminalStatusOf(version, in.state) == isTerminal
	if over && !expects && !version.ruleSet.Remembers(version.table().Staying(in.state)) {
		return false
	}
	last := in.history.at(in.latest())
	from := last.timelineStep(0, 0).NotAfter
	for _, d := range in.rules.GetDeadlines() { // what was reported before the backup stands
		if d.Overdue {
			from = max(from, d.Due+1)
		}
	}
	if last.missedTransitionTimeout() {
		from = max(from, version.timeoutDueAfter(last)+1)
	}
	in.missing = in.missing.With(&statev1.MissingStep{Reason: missingstep.Restore, From: from, Until: m.entry.now, Seq: in.seq, MayLower: version.hasNegativeAmounts(in)})
	m.mergeIfTooMany(version, in)
	return true
}

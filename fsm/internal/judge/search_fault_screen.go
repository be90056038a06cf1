package judge

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
)

// A faultScreen tells, without a replay, which faults among the recent steps of an instance are open: another order might avoid them, so
// they need a search. Most faults need none. An earlier search has dealt with them, or they are plainly faults in any order. The screen
// names steps by their indexes in recentSteps.
//
// It may call a fault open that no order avoids, which only costs a search. Say that a wallet has 100, and then a withdrawal that races
// with a later deposit of 10. A withdrawal of 500 overdraws it in any order. The overdraft by a withdrawal of 105 is open.
type faultScreen struct {
	recentSteps
	revisionCause
	// stored is the instance as it is stored. recentSteps.in is the same instance, or the result of a replay.
	was *Instance
	// lastArrived is the index of the step that arrived last, or -1. firstAffected is the index of the first step before which the trigger
	// may have put other steps. It is Len() if the trigger is the passing of time.
	last, edge int
	budget     searchBudget
	// replayFaults has the faults that a replay has just found.
	replayed []faultKey
	// anyOrder caches the result of anyOrderChecker. It is nil until it is needed.
	among *rules.AnyOrderChecker
}

const (
	// maxProofReach is how many steps after a fault the proof of that fault may depend on, in an instance with many races.
	maxProofReach = 32
	// minScreenedSteps is how many steps before a change the screen of a search covers at least.
	maxNeighbours = MaxReplayed * 3 / 4
)

// newFaultScreen returns a screen for the recent steps of in after the change c. It covers at least the steps from the rank from on. stored
// is the instance before the change, and may be in itself.
func newFaultScreen(s *Judge, version *SpecVersionState, in, was *Instance, c revisionCause, from uint64) *faultScreen {
	q := &faultScreen{recentSteps: newRecentSteps(s, version, in, from), revisionCause: c, was: was, budget: was.searchBudget(c, s.Entry.Now)}
	q.last, q.edge = q.index(in.Seq), q.firstFrom(c.rank)
	hasRival := q.last > 0 && q.maySwap(q.last-1, q.last)
	switch {
	case !c.isOfStep():
		q.edge = q.Len()
	case (c.ofEvidence || hasRival) && !q.isBusy(): // the change may remove all that spoke against another order of much earlier steps
		q.edge = 0
	case q.last >= 0:
		q.edge = min(q.edge, q.firstRival(q.last))
	}
	return q
}

// openFaults returns the faults that need a search, among the faults of a replay, which may be nil, and those that the recent steps have
// stored.
func (q *faultScreen) openFaults(replayed []faultKey) (open []faultKey) {
	q.replayed = replayed
	all := slices.Clone(replayed)
	for i := range q.steps {
		all = q.appendFaults(all, i)
	}
	for _, f := range all {
		i := q.index(f.seq)
		if i < 0 || q.isSettled(f, i) {
			continue
		}
		if q.in.hasUndecided(f) || !q.inAnyOrder(f, i) {
			open = append(open, f)
		}
	}
	return open
}

// appendFaults adds the stored faults of the step i to list, including the undecided ones, unless list has them already.
func (q *faultScreen) appendFaults(list []faultKey, i int) []faultKey {
	st := &q.steps[i]
	if !st.mayBeAtFault() && st.impliedSeq == 0 {
		return list
	}
	add := func(f faultKey) {
		if !slices.Contains(list, f) {
			list = append(list, f)
		}
	}
	for _, f := range q.version.faultsAt(&q.in.History, historyRequest{st.when.Seq, st.impliedSeq}) {
		add(f)
	}
	for _, f := range st.Findings.List() {
		if f.Kind != rules.Unchecked && !f.Withdrawn {
			add(faultOf(f))
		}
	}
	for _, f := range st.Extra.GetUndecided() {
		add(undecidedFault(st.when.Seq, f))
	}
	return list
}

// needsNoNewSearch reports whether an earlier search has dealt with the fault f of the step i, and the trigger cannot matter to it. An
// undecided fault gets no new search from a timer, nor while the instance cannot afford a long one.
func (q *faultScreen) isSettled(f faultKey, i int) bool {
	if q.was.hasUndecided(f) && !slices.Contains(q.replayed, f) {
		return q.ofTimer || q.budget.long == 0 && (q.budget.aged == 0 || q.mayBeTouched(i))
	}
	return q.isAccusedOf(f) && !q.mayBeTouched(i) && !(f.isOfDeadline() && q.mayHaveMissed(f, i))
}

// isStoredFault reports whether the fault f is held against the stored instance already, and not withdrawn.
func (q *faultScreen) isAccusedOf(f faultKey) bool {
	h := &q.was.History
	if !h.Has(f.seq) {
		return false
	}
	if found := q.was.storedFinding(f); found != nil {
		return !found.Withdrawn
	}
	if f.kind == ledger.Step {
		return q.version.forbids(h.At(f.seq)) || q.version.AfterForbidden(h, f.seq, q.level)
	}
	return f.kind == rules.Timeout && h.At(f.seq).MissedTransitionTimeout()
}

// mayBeAffected reports whether the trigger may matter to a fault of the step i: the step is one of those from firstAffected on, or may be
// swapped with one, or the proof of its fault may have depended on one.
func (q *faultScreen) mayBeTouched(i int) bool {
	if q.ofEvidence && q.edge <= i+maxProofReach {
		return true
	}
	for k := q.edge; k < len(q.steps); k++ {
		if k <= i || q.maySwap(i, k) {
			return true
		}
	}
	return false
}

// nextStepMayExtendProof reports whether a step that arrives next could upset a proof about the step i, without having it searched again.
// That is so if the proof has gone up to the step reached, which does not race with the step i but is near in time to the latest step.
func (q *faultScreen) mayGoOn(i, reached int) bool {
	last := q.Len() - 1
	reached = min(reached, last)
	isBeyond := reached > i && !q.maySwap(i, reached)
	return isBeyond && !q.ofPause && q.steps[reached].hasTimeOf(q.steps[last].Step, q.tolerance)
}

// mayHaveRevealedMiss reports whether the trigger may be what has shown that the deadline f, opened by the step i, is missed. No earlier
// search can have dealt with the fault then.
func (q *faultScreen) mayHaveMissed(f faultKey, i int) bool {
	if q.ofPause {
		return false
	}
	if q.ofTimer || q.last <= 0 || q.moves(q.last) || q.clashesWith(f, i)(q.last) {
		return true
	}
	found := q.was.storedFinding(f)
	if found == nil {
		return i == q.last-1
	}
	return found.Deadline.AsTime().UnixNano() >= q.steps[q.last-1].when.NotAfter
}

// isFaultInAnyOrder reports whether the step i plainly has the fault f in each order that the evidence allows: no steps race, the action is
// unknown, the amounts break the rule in any case, or all steps that matter have a proved order. A false result proves nothing.
func (q *faultScreen) inAnyOrder(f faultKey, i int) bool {
	if q.races == 0 || q.besideMissingSteps() {
		return q.races == 0
	}
	st, table := q.steps[i].Step, q.version.versionForStep(q.in, q.steps[i].Step).Table()
	if f.kind == ledger.Step && !st.isDerived() && !table.HasAction(st.T.Action) && q.version.Accepted.Len() == 0 {
		return true
	}
	if q.level >= feature.EarlierRivals && !q.isAccusedOf(f) && q.mayLackRivals(i) { // the proofs below see only the recent steps
		return false
	}
	readsState := f.rule == "" || q.version.RuleSet.ReadsAnyState(f.rule) || q.hasDerived
	byValues := f.kind == rules.Broken && f.seq > q.in.Migrated && (!readsState || q.statesAreProved())
	lacksTotals := len(q.in.Missing) > 0 && q.version.RuleSet.HasTotals(f.rule) // in another order, a missing step may explain the fault
	if byValues && !lacksTotals && q.neighbourhood().BreaksInAnyOrder(f.rule, i) {
		return true
	}
	clashes := q.clashesWith(f, i)
	return q.inOneOrder(func(k int) bool {
		isCause := slices.Contains(st.Extra.GetCauses(), q.steps[k].when.Seq)
		return k == i || isCause || readsState && q.moves(k) || clashes(k)
	})
}

// anyOrderChecker returns the checker that tells whether a recent step breaks a rule in every order. It is made on first use.
func (q *faultScreen) neighbourhood() *rules.AnyOrderChecker {
	if q.among == nil {
		q.among = q.version.RuleSet.NewAnyOrderChecker(q.in.Rules, &q.recentSteps)
	}
	return q.among
}

// conflictTest returns a function that reports whether the steps i and k conflict over the state of the rule of the fault f: one of them
// may change what the other reads or changes.
func (q *faultScreen) clashesWith(f faultKey, i int) func(k int) bool {
	own := q.contactsOf(i).With(q.version.RuleSet.Index(f.rule))
	return func(k int) bool { return len(own) > 0 && own.ConflictsWith(q.contactsOf(k)) }
}

// statesAreProved reports whether each recent step finds the instance in the same state in each order, since no step that may change the
// state races with another.
func (q *faultScreen) statesAreProved() bool {
	for i := range q.steps {
		if !q.moves(i) {
			continue
		}
		for k := range q.steps {
			if k != i && q.maySwap(i, k) {
				return false
			}
		}
	}
	return true
}

package judge

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
)

// A openFaultFinder tells, without a replay, which faults among the recent steps of an instance are open: another order might avoid them, so
// they need a search. Most faults need none. An earlier search has dealt with them, or they are plainly faults in any order. The screen
// names steps by their indexes in recentSteps.
//
// It may call a fault open that no order avoids, which only costs a search. Say that a wallet has 100, and then a withdrawal that races
// with a later deposit of 10. A withdrawal of 500 overdraws it in any order. The overdraft by a withdrawal of 105 is open.
type openFaultFinder struct {
	recentSteps
	revisionTrigger
	// stored is the instance as it is stored. recentSteps.in is the same instance, or the result of a replay.
	stored *Instance
	// lastArrived is the index of the step that arrived last, or -1. firstAffected is the index of the first step before which the trigger
	// may have put other steps. It is Len() if the trigger is the passing of time.
	lastArrived, firstAffected int
	budget                     searchBudget
	// replayFaults has the faults that a replay has just found.
	replayFaults []faultKey
	// anyOrder caches the result of anyOrderChecker. It is nil until it is needed.
	anyOrder *rules.AnyOrderChecker
}

const (
	// maxProofReach is how many steps after a fault the proof of that fault may depend on, in an instance with many races.
	maxProofReach = 32
	// minScreenedSteps is how many steps before a change the screen of a search covers at least.
	minScreenedSteps = MaxReplayed * 3 / 4
)

// newOpenFaultFinder returns a screen for the recent steps of in after the change c. It covers at least the steps from the rank from on. stored
// is the instance before the change, and may be in itself.
func newOpenFaultFinder(j *Judge, version *SpecVersionState, in, stored *Instance, c revisionTrigger, from uint64) *openFaultFinder {
	screen := &openFaultFinder{recentSteps: newRecentSteps(j, version, in, from), revisionTrigger: c, stored: stored, budget: stored.searchBudget(c, j.Entry.Now)}
	screen.lastArrived, screen.firstAffected = screen.index(in.Seq), screen.firstFrom(c.rank)
	lastRaces := screen.lastArrived > 0 && screen.maySwap(screen.lastArrived-1, screen.lastArrived)
	switch {
	case !c.byStep():
		screen.firstAffected = screen.Len()
	case (c.byEvidence || lastRaces) && !screen.isBusy(): // the change may remove all that spoke against another order of much earlier steps
		screen.firstAffected = 0
	case screen.lastArrived >= 0:
		screen.firstAffected = min(screen.firstAffected, screen.firstRacingWith(screen.lastArrived))
	}
	return screen
}

// openFaults returns the faults that need a search, among the faults of a replay, which may be nil, and those that the recent steps have
// stored.
func (s *openFaultFinder) openFaults(replayed []faultKey) (open []faultKey) {
	s.replayFaults = replayed
	all := slices.Clone(replayed)
	for i := range s.steps {
		all = s.appendFaults(all, i)
	}
	for _, f := range all {
		i := s.index(f.seq)
		if i < 0 || s.needsNoNewSearch(f, i) {
			continue
		}
		if s.in.hasUndecided(f) || !s.isFaultInAnyOrder(f, i) {
			open = append(open, f)
		}
	}
	return open
}

// appendFaults adds the stored faults of the step i to list, including the undecided ones, unless list has them already.
func (s *openFaultFinder) appendFaults(list []faultKey, i int) []faultKey {
	st := &s.steps[i]
	if !st.mayBeAtFault() && st.impliedSeq == 0 {
		return list
	}
	add := func(f faultKey) {
		if !slices.Contains(list, f) {
			list = append(list, f)
		}
	}
	for _, f := range s.version.faultsAt(&s.in.History, requestSeqs{st.when.Seq, st.impliedSeq}) {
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
func (s *openFaultFinder) needsNoNewSearch(f faultKey, i int) bool {
	if s.stored.hasUndecided(f) && !slices.Contains(s.replayFaults, f) {
		return s.byTimer || s.budget.long == 0 && (s.budget.longIfStable == 0 || s.mayBeAffected(i))
	}
	return s.isStoredFault(f) && !s.mayBeAffected(i) && !(f.isDeadline() && s.mayHaveRevealedMiss(f, i))
}

// isStoredFault reports whether the fault f is held against the stored instance already, and not withdrawn.
func (s *openFaultFinder) isStoredFault(f faultKey) bool {
	h := &s.stored.History
	if !h.Has(f.seq) {
		return false
	}
	if found := s.stored.storedFinding(f); found != nil {
		return !found.Withdrawn
	}
	if f.kind == ledger.Step {
		return s.version.forbids(h.At(f.seq)) || s.version.AfterForbidden(h, f.seq, s.level)
	}
	return f.kind == rules.Timeout && h.At(f.seq).MissedTransitionTimeout()
}

// mayBeAffected reports whether the trigger may matter to a fault of the step i: the step is one of those from firstAffected on, or may be
// swapped with one, or the proof of its fault may have depended on one.
func (s *openFaultFinder) mayBeAffected(i int) bool {
	if s.byEvidence && s.firstAffected <= i+maxProofReach {
		return true
	}
	for k := s.firstAffected; k < len(s.steps); k++ {
		if k <= i || s.maySwap(i, k) {
			return true
		}
	}
	return false
}

// nextStepMayExtendProof reports whether a step that arrives next could upset a proof about the step i, without having it searched again.
// That is so if the proof has gone up to the step reached, which does not race with the step i but is near in time to the latest step.
func (s *openFaultFinder) nextStepMayExtendProof(i, reached int) bool {
	last := s.Len() - 1
	reached = min(reached, last)
	isBeyond := reached > i && !s.maySwap(i, reached)
	return isBeyond && !s.byPause && s.steps[reached].hasNearTime(s.steps[last].Step, s.tolerance)
}

// mayHaveRevealedMiss reports whether the trigger may be what has shown that the deadline f, opened by the step i, is missed. No earlier
// search can have dealt with the fault then.
func (s *openFaultFinder) mayHaveRevealedMiss(f faultKey, i int) bool {
	if s.byPause {
		return false
	}
	if s.byTimer || s.lastArrived <= 0 || s.mayChangeState(s.lastArrived) || s.conflictTest(f, i)(s.lastArrived) {
		return true
	}
	found := s.stored.storedFinding(f)
	if found == nil {
		return i == s.lastArrived-1
	}
	return found.Deadline.AsTime().UnixNano() >= s.steps[s.lastArrived-1].when.NotAfter
}

// isFaultInAnyOrder reports whether the step i plainly has the fault f in each order that the evidence allows: no steps race, the action is
// unknown, the amounts break the rule in any case, or all steps that matter have a proved order. A false result proves nothing.
func (s *openFaultFinder) isFaultInAnyOrder(f faultKey, i int) bool {
	if s.races == 0 || s.mayHaveMissingSteps() {
		return s.races == 0
	}
	st, table := s.steps[i].Step, s.version.versionForStep(s.in, s.steps[i].Step).Table()
	if f.kind == ledger.Step && !st.isDerived() && !table.HasAction(st.T.Action) && s.version.Accepted.Len() == 0 {
		return true
	}
	if s.level >= feature.EarlierRivals && !s.isStoredFault(f) && s.mayRaceWithOlderStep(i) { // the proofs below see only the recent steps
		return false
	}
	readsState := f.rule == "" || s.version.RuleSet.ReadsAnyState(f.rule) || s.hasDerived
	byValues := f.kind == rules.Broken && f.seq > s.in.Migrated && (!readsState || s.statesAreProved())
	lacksTotals := len(s.in.Missing) > 0 && s.version.RuleSet.HasTotals(f.rule) // in another order, a missing step may explain the fault
	if byValues && !lacksTotals && s.anyOrderChecker().BreaksInAnyOrder(f.rule, i) {
		return true
	}
	conflicts := s.conflictTest(f, i)
	return s.orderIsProved(func(k int) bool {
		isCause := slices.Contains(st.Extra.GetCauses(), s.steps[k].when.Seq)
		return k == i || isCause || readsState && s.mayChangeState(k) || conflicts(k)
	})
}

// anyOrderChecker returns the checker that tells whether a recent step breaks a rule in every order. It is made on first use.
func (s *openFaultFinder) anyOrderChecker() *rules.AnyOrderChecker {
	if s.anyOrder == nil {
		s.anyOrder = s.version.RuleSet.NewAnyOrderChecker(s.in.Rules, &s.recentSteps)
	}
	return s.anyOrder
}

// conflictTest returns a function that reports whether the steps i and k conflict over the state of the rule of the fault f: one of them
// may change what the other reads or changes.
func (s *openFaultFinder) conflictTest(f faultKey, i int) func(k int) bool {
	own := s.accessesOf(i).With(s.version.RuleSet.Index(f.rule))
	return func(k int) bool { return len(own) > 0 && own.ConflictsWith(s.accessesOf(k)) }
}

// statesAreProved reports whether each recent step finds the instance in the same state in each order, since no step that may change the
// state races with another.
func (s *openFaultFinder) statesAreProved() bool {
	for i := range s.steps {
		if !s.mayChangeState(i) {
			continue
		}
		for k := range s.steps {
			if k != i && s.maySwap(i, k) {
				return false
			}
		}
	}
	return true
}

package judge

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// An openFaultFinder tells, without a replay, which faults among the recent steps of an instance are open: another order might avoid them,
// so they need a search. Most faults need none. An earlier search has dealt with them, or they are plainly faults in any order. Its methods
// name a step by its index among the recent steps, which are sorted by rank.
//
// It may call a fault open that no order avoids, which only costs a search. Say that a wallet has 100, and then a withdrawal that races
// with a later deposit of 10. A withdrawal of 500 overdraws it in any order. The overdraft by a withdrawal of 105 is open.
type openFaultFinder struct {
	recentSteps
	revisionTrigger
	// stored is the instance as it is stored, which shows what earlier searches have settled. The recent steps that the finder examines
	// come from this instance too, or from a replayed copy.
	stored *Instance
	// lastArrived and firstAffected are indexes among the instance's recent steps. lastArrived is the step that arrived last, or -1.
	// firstAffected is the first step that may get another predecessor by the cause of this search, such as a late step. If the cause is
	// only that time has passed, no step is affected, and firstAffected is the length of the list.
	lastArrived, firstAffected int
	budget                     searchBudget
	// replayFaults has the faults that a replay of the instance has just found. The finder examines them along with the stored faults.
	replayFaults []faultKey
	// anyOrder tells whether a recent step breaks a rule in every order of the steps. It is nil until it is first needed.
	anyOrder *rules.AnyOrderChecker
}

const (
	// maxProofReach applies to an instance with many races. The proof that no order avoids a fault may depend on at most this many steps
	// after the fault, since only new evidence within that distance has the fault searched again.
	maxProofReach = 32
	// minExaminedSteps is how many steps before a change of a history a search examines at least, for faults that another order might
	// avoid.
	minExaminedSteps = MaxReplayed * 3 / 4
)

// newOpenFaultFinder returns a finder for the open faults among the recent steps of the instance in, after the change c. It covers at least
// the steps whose rank is the parameter from or higher. stored is the instance before the change; the two instances may be the same.
func newOpenFaultFinder(j *Judge, version *SpecVersionState, in, stored *Instance, c revisionTrigger, from uint64) *openFaultFinder {
	finder := &openFaultFinder{
		recentSteps:     newRecentSteps(j, version, in, from),
		revisionTrigger: c,
		stored:          stored,
		budget:          stored.searchBudget(c, j.Entry.Now),
	}
	finder.lastArrived, finder.firstAffected = finder.index(in.Seq), finder.firstFrom(c.rank)
	lastRaces := finder.lastArrived > 0 && finder.maySwap(finder.lastArrived-1, finder.lastArrived)
	switch {
	case !c.byStep():
		finder.firstAffected = finder.Len()
	// With few races, all recent steps count as affected: the change may remove all that spoke against another order of much earlier steps.
	case (c.byEvidence || lastRaces) && !finder.isBusy():
		finder.firstAffected = 0
	case finder.lastArrived >= 0:
		finder.firstAffected = min(finder.firstAffected, finder.firstRacingWith(finder.lastArrived))
	}
	return finder
}

// openFaults returns the faults that another order might avoid, and that therefore need a search. It examines the faults that are stored
// with the recent steps, and those in replayed, which a replay has just found. replayed may be nil.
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

// appendFaults adds the faults that are stored with the recent step at index i to list, unless list has them already. It includes those
// about which an earlier search gave up.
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
	for _, f := range s.version.faultsAt(&s.in.History, ownAndImpliedSeq{st.when.Seq, st.impliedSeq}) {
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

// needsNoNewSearch reports whether an earlier search for a better order has dealt with the fault f of the recent step at index i, and the
// present change of the instance cannot matter to it. A fault about which that search gave up gets no new search when a deadline passes,
// nor while the instance's budget allows only short searches.
func (s *openFaultFinder) needsNoNewSearch(f faultKey, i int) bool {
	if s.stored.hasUndecided(f) && !slices.Contains(s.replayFaults, f) {
		return s.byTimer || s.budget.long == 0 && (s.budget.longIfStable == 0 || s.mayBeAffected(i))
	}
	if !s.isStoredFault(f) {
		return false
	}
	mayChange := s.mayBeAffected(i) || f.isDeadline() && s.mayHaveRevealedMiss(f, i) || s.mayHaveBeenTraded(f)
	return !mayChange || s.wasProvedBeforeMigration(f, i)
}

// mayHaveBeenTraded reports whether the stored fault f may stand only because the stored order avoids another fault in its place. The
// replay that has found f again may give up that order, and f is then no longer proved. A busy instance cannot afford this doubt.
func (s *openFaultFinder) mayHaveBeenTraded(f faultKey) bool {
	return s.level >= feature.TradedFaults && s.stored.OrderUnknown && !s.isBusy() && slices.Contains(s.replayFaults, f)
}

// wasProvedBeforeMigration reports whether the stored fault f of the recent step at index i has stood since before the instance was
// migrated, and nothing that came since can upset its proof. A new search would try the old steps with the present rules, and so accept an
// order that the rules of their time forbid.
func (s *openFaultFinder) wasProvedBeforeMigration(f faultKey, i int) bool {
	last, h := s.stored.Migrated, &s.stored.History
	if s.level < feature.EarlierProofs || f.isDeadline() || f.seq > last || s.rank <= last {
		return false
	}
	revisedSince := h.At(f.seq).Extra.GetRevisedTime() > h.At(last).Time
	return !revisedSince && !s.mayReachBeforeMigration(i)
}

// mayReachBeforeMigration reports whether a later step, stored or missing, may matter to the order of the steps before the migration: it
// may have happened before one of them, or meet a deadline for which their order was changed. i is the index of one of the earlier steps.
func (s *openFaultFinder) mayReachBeforeMigration(i int) bool {
	last := s.stored.Migrated
	for i+1 < s.Len() && s.steps[i+1].when.Seq <= last {
		i++
	}
	wasWithdrawn := func(f *typesv1.Finding) bool { return f.Deadline != nil && f.Withdrawn }
	end := int64(0)
	for k, st := range s.steps {
		isEarlier := st.when.Seq <= last
		if isEarlier != (k <= i) || isEarlier && slices.ContainsFunc(st.Findings.List(), wasWithdrawn) {
			return true
		}
		if isEarlier {
			end = max(end, st.when.Time+st.when.Uncertainty+st.when.Tolerance)
		} else if st.when.Time <= end || s.maySwap(i, k) {
			return true
		}
	}
	return slices.ContainsFunc(s.in.Missing, func(m *statev1.MissingStep) bool { return m.From <= end })
}

// isStoredFault reports whether the fault f is already held against the instance as it is stored, and is not withdrawn.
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

// mayBeAffected reports whether the change that has led to the revision may matter to a fault of the recent step at index i. That is so if
// the change may have moved that step, or a step that races with it, or one on which the proof of its fault may have depended.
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

// nextStepMayExtendProof reports whether the next step to arrive could upset the proof that no order avoids a fault, and yet not have that
// fault searched again. i and reached are indexes of recent steps: the step at fault, and the last step that the proof has judged. The
// danger exists if the latter does not race with the former, but is near in time to the instance's latest step.
func (s *openFaultFinder) nextStepMayExtendProof(i, reached int) bool {
	last := s.Len() - 1
	reached = min(reached, last)
	isBeyond := reached > i && !s.maySwap(i, reached)
	return isBeyond && !s.byPause && s.steps[reached].hasNearTime(s.steps[last].Step, s.tolerance)
}

// mayHaveRevealedMiss reports whether it may be the present change of the instance, such as a new step, that has shown that the deadline f
// is missed. No earlier search for a better order can have dealt with that fault then. i is the index of the recent step that opened the
// deadline.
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

// isFaultInAnyOrder reports whether the recent step at index i plainly has the fault f in each order that the evidence allows: no steps
// race, the specification lacks the action, the amounts break the rule in any case, or all steps that matter have a proved order. A false
// result proves nothing.
func (s *openFaultFinder) isFaultInAnyOrder(f faultKey, i int) bool {
	if st := s.steps[i].Step; st.isInLargeTie() {
		return f.kind == ledger.Step && !st.isDerived() && !s.version.Table().HasAction(st.T.Action)
	}
	if s.races == 0 || s.mayHaveMissingSteps() {
		return s.races == 0
	}
	st, table := s.steps[i].Step, s.version.versionForStep(s.in, s.steps[i].Step).Table()
	if f.kind == ledger.Step && !st.isDerived() && !table.HasAction(st.T.Action) && s.version.Accepted.Len() == 0 {
		return true
	}
	// The checks below see only the recent steps, so they prove nothing about a new fault whose step may race with an older one.
	if s.level >= feature.EarlierRivals && !s.isStoredFault(f) && s.mayRaceWithOlderStep(i) {
		return false
	}
	// Whether a forbidden step opens a deadline depends on the state. A step that is ranked against the times may be forbidden by them.
	mayBeForbidden := st.Verdict != typesv1.Verdict_VERDICT_OK || s.stored.OrderUnknown
	opensByState := f.isDeadline() && mayBeForbidden && s.level >= feature.OnlyAhead
	ruleReadsState := f.rule == "" || s.version.RuleSet.ReadsAnyState(f.rule)
	readsState := ruleReadsState || opensByState || s.hasDerived
	byValues := f.kind == rules.Broken && f.seq > s.in.Migrated && (!readsState || s.statesAreProved())
	// In another order, a missing step may explain a fault in a total.
	lacksTotals := len(s.in.Missing) > 0 && s.version.RuleSet.HasTotals(f.rule)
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

// conflictTest returns a function that reports whether the recent steps at the indexes i and k conflict: one of them may change what the
// other reads or changes, in the state of the rule to which the fault f belongs. Their order may then matter to that fault.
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

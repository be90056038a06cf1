package judge

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
)

// An faultScreen tells which faults among the recent steps of an instance are open.
type faultScreen struct {
	recentSteps
	revisionCause
	// was is the instance as it is stored.
	was *Instance
	// last is the step that has arrived last, or -1. edge is the first step that the change may have given other steps before it.
	last, edge int
	budget     searchBudget
	// replayed has the faults that a replay has just found.
	replayed []faultKey
	// among is nil until it is needed.
	among *rules.AnyOrderChecker
}

const (
	// maxProofReach is how many steps after a fault the proof of it may depend on, in a busy instance.
	maxProofReach = 32
	// maxNeighbours is how many steps before a change an inquiry takes in at least.
	maxNeighbours = MaxReplayed * 3 / 4
)

// newFaultScreen begins an inquiry about an instance after a change, which takes in the steps from a place on.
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

// openFaults returns those that are open among the faults of a replay, and among those that the history has besides.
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

// appendFaults adds those faults of a step to a list that it lacks, also the undecided ones.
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

// isSettled reports whether an earlier search has dealt with a fault, and the change cannot matter to it. An undecided fault counts as
// settled for a timer, and while the instance cannot afford another search for it.
func (q *faultScreen) isSettled(f faultKey, i int) bool {
	if q.was.hasUndecided(f) && !slices.Contains(q.replayed, f) {
		return q.ofTimer || q.budget.long == 0 && (q.budget.aged == 0 || q.mayBeTouched(i))
	}
	return q.isAccusedOf(f) && !q.mayBeTouched(i) && !(f.isOfDeadline() && q.mayHaveMissed(f, i))
}

// isAccusedOf reports whether the stored instance is accused of a fault.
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

// mayBeTouched reports whether a step may change places with one from the edge on, or a proof about it may have depended on one.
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

// mayGoOn reports whether the next step in order could continue a way that a proof about the step i has followed up to another step,
// although it would not touch the step i.
func (q *faultScreen) mayGoOn(i, reached int) bool {
	last := q.Len() - 1
	reached = min(reached, last)
	isBeyond := reached > i && !q.maySwap(i, reached)
	return isBeyond && !q.ofPause && q.steps[reached].hasTimeOf(q.steps[last].Step, q.tolerance)
}

// mayHaveMissed reports whether the change may be what has shown that a deadline is missed.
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

// inAnyOrder reports whether the step i plainly has a fault in each order. It may have although the result is false.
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

func (q *faultScreen) neighbourhood() *rules.AnyOrderChecker {
	if q.among == nil {
		q.among = q.version.RuleSet.NewAnyOrderChecker(q.in.Rules, &q.recentSteps)
	}
	return q.among
}

// clashesWith returns whether a step may change what the rule of a fault remembers at the step i.
func (q *faultScreen) clashesWith(f faultKey, i int) func(k int) bool {
	own := q.contactsOf(i).With(q.version.RuleSet.Index(f.rule))
	return func(k int) bool { return len(own) > 0 && own.ConflictsWith(q.contactsOf(k)) }
}

// statesAreProved reports whether each step finds the same state in each order.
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

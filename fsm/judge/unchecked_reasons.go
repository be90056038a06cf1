package judge

import (
	"math"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
)

// UncheckedReasons says why an instance is not fully checked, or has a missed deadline that was never reported. It has only the reasons
// that the shard's counters (the ledger) do not track. The zero value says that there is none. For example, an order with a refund
// that has no amount may have the bit of the rule that limits refunds in UncheckedRules.
//
// Users see a reason listed as long as some instance has it. So the value is part of the key of an index bucket in package recordstore, and
// each bucket counts its instances. These counts need no care when an instance finishes, migrates, moves with a split, or is pruned,
// deleted or erased. The values are stored.
type UncheckedReasons struct {
	// UncheckedRules and UnreportedRules are bit sets of rules, by their indexes in the version. The first has the rules that could not be
	// checked. The second has those whose missed deadline has no finding, as after a migration by an earlier release of Spex.
	UncheckedRules, UnreportedRules uint64
	// Flags has the reasons that concern no single rule, such as an unproved order or an impossible event time, as the bits UncheckedOrder
	// and following.
	Flags uint64
}

// The bits of UncheckedReasons.Flags.
const (
	// UncheckedOrder is set if an unproved order of steps has excused a fault, and the instance does not store which fault that was, as
	// below feature.Possible.
	UncheckedOrder = 1 << iota
	// UncheckedTime is set if a step has an event time that cannot be true.
	UncheckedTime
	// UncheckedTimeout is set for every instance that has timed out. That keeps it in the list of deviations even if it timed out before
	// feature.Ledger, when the shard did not count timeouts yet.
	UncheckedTimeout
	// UncheckedUnreportedTimeout is set, together with UncheckedTimeout, if the timeout is known to have no finding.
	UncheckedUnreportedTimeout
	// UncheckedExcused is set if a missing step has excused a fault, and the instance does not store which fault that was, as below
	// feature.Possible.
	UncheckedExcused
	// UncheckedRestored is set if the instance may lack steps because of a restore.
	UncheckedRestored
	// UncheckedAdoption is set if the steps before the adoption have left a rule open, and UncheckedUnseen if other unseen or missing steps
	// have. Such a rule is not in UncheckedRules, unless it was unchecked for another reason too.
	UncheckedAdoption
	UncheckedUnseen
)

// unnamedReasonFlags maps each reason for excusing a fault (an unproved order, a missing step) to its bit in UncheckedReasons.Flags. The
// bits serve instances that do not store which fault was excused, as below feature.Possible.
var unnamedReasonFlags = map[ledger.Outcome]uint64{ledger.OrderUnknown: UncheckedOrder, ledger.LacksStep: UncheckedExcused}

// CatchAll returns coarser reasons, in which all rules count as unchecked if any is. The record store uses them when its index has too many
// buckets (groups of similar instances), and puts further instances into a shared one.
func (reasons UncheckedReasons) CatchAll() UncheckedReasons {
	reasons.UncheckedRules = FlagIf(reasons.UncheckedRules != 0, math.MaxUint64)
	return reasons
}

// UncheckedReasonsOf returns what was not checked about an instance of this version.
func (sv *SpecVersionState) UncheckedReasonsOf(in *Instance) UncheckedReasons {
	reasons := UncheckedReasons{UncheckedRules: in.Rules.GetUnchecked(), Flags: FlagIf(in.Missing.Has(missingstep.Restore), UncheckedRestored)}
	for _, one := range in.PossibleDeviations() {
		if possible.IsUnnamed(one) { // the ledger counts the instances of those that name their fault
			reasons.Flags |= unnamedReasonFlags[possible.OutcomeOf(one)]
		}
	}
	impossible := in.Rules.GetImpossibleSeq() != 0
	anyUnchecked := reasons.UncheckedRules != 0 || impossible
	if anyUnchecked && sv.IsFinal(in.State) && !in.HasSurelyStayed(MaxReplayed) {
		reasons.UncheckedRules, impossible = sv.uncheckedAtTheEnd(in)
	}
	if reasons.UncheckedRules != 0 {
		reasons.Flags |= FlagIf(in.Rules.ListedAsAdoption, UncheckedAdoption) | FlagIf(in.Rules.ListedAsUnseen, UncheckedUnseen)
		reasons.UncheckedRules &^= in.Rules.ListedElsewhere
	}
	reasons.Flags |= FlagIf(impossible, UncheckedTime)
	for _, deadline := range in.Rules.GetDeadlines() {
		unreported := deadline.Unreported && len(deadline.Earlier) == 0 && !deadline.Repeats
		switch {
		case !deadline.Overdue:
		case deadline.Rule == rules.StateTimeout:
			reasons.Flags |= UncheckedTimeout | FlagIf(unreported, UncheckedUnreportedTimeout)
		case unreported:
			reasons.UnreportedRules |= 1 << uint(deadline.Rule)
		}
	}
	if last := in.Latest(); in.TimedOut == last && in.History.Has(last) {
		reasons.Flags |= UncheckedTimeout | FlagIf(in.timeoutIsUnreported(), UncheckedUnreportedTimeout)
	}
	return reasons
}

// uncheckedAtTheEnd returns what stays listed as unchecked for a finished instance: the bit set of the rules that were unchecked in the
// step that finished it or in later steps, and whether one of these steps has an impossible event time. Reasons from earlier steps end when
// the instance finishes, but dropping these too would hide them before anyone could see them. If the history does not reach back to the
// finishing step, all reasons stay.
func (sv *SpecVersionState) uncheckedAtTheEnd(in *Instance) (unchecked uint64, impossible bool) {
	seq := in.Latest()
	for n := 0; n < MaxReplayed && in.History.Has(seq); n++ {
		st := in.History.At(seq)
		impossible = impossible || seq == in.Rules.ImpossibleSeq
		for _, f := range st.Findings.List() {
			if f.Kind == rules.Unchecked && !f.Withdrawn {
				unchecked |= 1 << uint(sv.RuleSet.Index(f.Rule))
			}
		}
		if st.T.From != in.State {
			return unchecked & in.Rules.Unchecked, impossible
		}
		seq = in.History.Before(seq)
	}
	return in.Rules.Unchecked, in.Rules.ImpossibleSeq != 0
}

// timeoutIsUnreported reports whether the history proves that no timeout was reported since the instance entered its state. It looks at all
// steps since then, because a migration or a gap carries a reported timeout to a later step.
func (in *Instance) timeoutIsUnreported() bool {
	seq := in.Latest()
	for n := 0; n < MaxReplayed && in.History.Has(seq); n++ {
		st := in.History.At(seq)
		if st.TimedOut || st.T.From != in.State {
			return !st.TimedOut
		}
		seq = in.History.Before(seq)
	}
	return false
}

// FlagIf returns flag if set is true, and else 0.
func FlagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}

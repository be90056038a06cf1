package judge

import (
	"math"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
)

// UncheckedReasons says what was not checked about an instance, or was not reported, as far as the shard's ledger does not know it. The
// zero value says that there is nothing. For example, an adopted order whose earlier refunds are unknown may have the bit of the rule that
// limits refunds in UncheckedRules.
//
// What was not checked stays listed as long as some instance has the reason. So the value is part of the key of a bucket in package
// recordstore, and the buckets count the instances. These counts need no care when an instance finishes, migrates, moves with a split, or
// is pruned, deleted or erased. The values are stored.
type UncheckedReasons struct {
	// UncheckedRules and UnreportedRules are bit sets of rules, by their indexes in the version. The first has the rules that could not be
	// checked. The second has those whose missed deadline has no finding, as after a migration by an earlier release of Spex.
	UncheckedRules, UnreportedRules uint64
	// Flags has the other reasons: UncheckedOrder and the constants after it.
	Flags uint64
}

// The bits of UncheckedReasons.Flags.
const (
	// UncheckedOrder is set if an unproved order has excused a fault, and the possible deviation has no name.
	UncheckedOrder = 1 << iota
	// UncheckedTime is set if a step has an event time that cannot be true.
	UncheckedTime
	// UncheckedTimeout is set for every instance that has timed out, since the ledger lacks the timeouts from before feature.Ledger.
	UncheckedTimeout
	// UncheckedUnreportedTimeout is set, together with UncheckedTimeout, if the timeout is known to have no finding.
	UncheckedUnreportedTimeout
	// UncheckedExcused is set if a missing step has excused a fault, and the possible deviation has no name.
	UncheckedExcused
	// UncheckedRestored is set if the instance may lack steps because of a restore.
	UncheckedRestored
)

// unnamedReasonFlags has the flag for each kind of possible deviation that was counted without a name, as below feature.Possible.
var unnamedReasonFlags = map[ledger.Outcome]uint64{ledger.OrderUnknown: UncheckedOrder, ledger.LacksStep: UncheckedExcused}

// CatchAll returns coarser reasons for a catch-all bucket, which the instances of many buckets share: if any rule is unchecked, all are.
func (reasons UncheckedReasons) CatchAll() UncheckedReasons {
	reasons.UncheckedRules = FlagIf(reasons.UncheckedRules != 0, math.MaxUint64)
	return reasons
}

// UncheckedReasonsOf returns what was not checked about an instance of this version.
func (sv *SpecVersionState) UncheckedReasonsOf(in *Instance) UncheckedReasons {
	reasons := UncheckedReasons{UncheckedRules: in.Rules.GetUnchecked(), Flags: FlagIf(in.Missing.Has(missingstep.Restore), UncheckedRestored)}
	for _, one := range in.PossibleDeviations() {
		if possible.IsUnnamed(one) { // the ledger knows how many instances a named one still has
			reasons.Flags |= unnamedReasonFlags[possible.OutcomeOf(one)]
		}
	}
	impossible := in.Rules.GetImpossibleSeq() != 0
	anyUnchecked := reasons.UncheckedRules != 0 || impossible
	if anyUnchecked && sv.IsFinal(in.State) && !in.HasSurelyStayed(MaxReplayed) {
		reasons.UncheckedRules, impossible = sv.uncheckedAtTheEnd(in)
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

// uncheckedAtTheEnd returns what stays unchecked about a finished instance: the bit set of the rules that were unchecked in the step that
// finished it or in later steps, and whether one of these steps has an impossible time. To drop these reasons when the instance finishes
// would hide them before anyone could see them. If the history does not tell, all reasons stay.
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

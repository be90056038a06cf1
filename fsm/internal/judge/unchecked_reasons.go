package judge

import (
	"math"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
)

// What was not checked stays listed while instances are in doubt. The classes of the index count these instances, so the counts need
// no care when an instance finishes, migrates, moves with a split, or is pruned, deleted or erased.

// UncheckedReasons is the part of a class that says what the ledger does not know about its instances. The values are stored.
type UncheckedReasons struct {
	// Unchecked is the set of the rules that are in doubt. unreported has the rules whose missed deadline has no finding, as after a
	// migration by an earlier release.
	Unchecked, Unreported uint64
	Flags                 uint64
}

// The flags of doubts.
const (
	UncheckedOrder = 1 << iota
	UncheckedTime
	// UncheckedTimeout is set for every instance that has timed out, since the ledger lacks the timeouts from before feature.Ledger.
	// UncheckedUnreportedTimeout is set too if the timeout is known to have no finding.
	UncheckedTimeout
	UncheckedUnreportedTimeout
	UncheckedExcused
	UncheckedRestored
)

// unnamedReasonFlags has the flag for each kind of doubt that was counted without a name.
var unnamedReasonFlags = map[ledger.Outcome]uint64{ledger.OrderUnknown: UncheckedOrder, ledger.LacksStep: UncheckedExcused}

// CatchAll returns doubts that the instances of many classes can share.
func (d UncheckedReasons) CatchAll() UncheckedReasons {
	d.Unchecked = FlagIf(d.Unchecked != 0, math.MaxUint64)
	return d
}

// UncheckedReasonsOf returns the doubts about an instance of p.
func (sv *SpecVersionState) UncheckedReasonsOf(in *Instance) UncheckedReasons {
	d := UncheckedReasons{Unchecked: in.Rules.GetUnchecked(), Flags: FlagIf(in.Missing.Has(missingstep.Restore), UncheckedRestored)}
	for _, one := range in.PossibleDeviations() {
		if possible.IsUnnamed(one) { // the ledger knows how many instances a named one still has
			d.Flags |= unnamedReasonFlags[possible.OutcomeOf(one)]
		}
	}
	impossible := in.Rules.GetImpossibleSeq() != 0
	hasDoubts := d.Unchecked != 0 || impossible
	if hasDoubts && sv.IsFinal(in.State) && !in.HasSurelyStayed(MaxReplayed) {
		d.Unchecked, impossible = sv.uncheckedAtTheEnd(in)
	}
	d.Flags |= FlagIf(impossible, UncheckedTime)
	for _, deadline := range in.Rules.GetDeadlines() {
		unreported := deadline.Unreported && len(deadline.Earlier) == 0 && !deadline.Repeats
		switch {
		case !deadline.Overdue:
		case deadline.Rule == rules.StateTimeout:
			d.Flags |= UncheckedTimeout | FlagIf(unreported, UncheckedUnreportedTimeout)
		case unreported:
			d.Unreported |= 1 << uint(deadline.Rule)
		}
	}
	if last := in.Latest(); in.TimedOut == last && in.History.Has(last) {
		d.Flags |= UncheckedTimeout | FlagIf(in.stayIsUnreported(), UncheckedUnreportedTimeout)
	}
	return d
}

// uncheckedAtTheEnd returns what is unchecked in the step that finished an instance, and in later steps. To end these doubts with the
// instance would hide them before anyone could see them. If the history does not tell, all doubts stay.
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

// stayIsUnreported reports whether the history proves that no timeout was reported since the instance entered its state. A migration
// or a gap carries a reported timeout to a later step.
func (in *Instance) stayIsUnreported() bool {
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

func FlagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}

package judge

import (
	"iter"
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file keeps the saved states of an instance, and picks the one from which a replay begins. A saved state (statev1.SavedState) is the
// instance as it was after the step with the rank SavedState.Seq. A replay can also begin before the first step, so a short instance saves
// nothing.

const (
	// MaxReplayed bounds how many stored steps a late step can be ranked before, and so how many must be judged again for it. Scans of an
	// instance's recent steps use the same bound. For steps in quick succession, the higher MaxReplayedInBurst holds.
	MaxReplayed = 128
	// MaxReplayedInBurst bounds how many stored steps a late step can be ranked before in a burst, that is, if they have happened within
	// ten seconds (burstWindow) of the latest step of their instance.
	MaxReplayedInBurst = 4 * MaxReplayed
	burstWindow        = int64(10 * time.Second)
	// minSavedApart and MaxSavedApart bound the usual number of steps between two saved states, from which replays begin. Within these
	// bounds it is a quarter of the number of steps that a history keeps.
	minSavedApart, MaxSavedApart = 8, 32
	// denseSteps is the number of latest steps among which saved states lie closest together (minSavedApart), if steps often arrive late. A
	// step that is only a little late then needs only a short replay.
	denseSteps = 48
)

// beforeFirstStep is the saved state from which a replay of the whole history begins. It is compared by identity, and never stored.
var beforeFirstStep = &statev1.SavedState{}

// savingIsDue reports whether the instance should save its state after the step at a rank, for later replays: if the last saved state is at
// least as many steps back as the parameter apart says, if no replay can begin before the step, or if it is the last step before a
// migration.
func (in *Instance) savingIsDue(rank, apart uint64) bool {
	var since uint64
	if n := len(in.Saved); n > 0 {
		since = in.Saved[n-1].Seq
	}
	return rank != since && (in.blocksReplay(rank) || rank == in.Migrated || rank-since >= apart)
}

// saveState saves a copy of the instance's present state, from which a replay of the steps after the given rank can begin, and returns it.
// Of the older saved states, only those in the list kept stay.
func (in *Instance) saveState(rank uint64, kept []*statev1.SavedState) *statev1.SavedState {
	var run statev1.InstanceRecord
	in.Run.AddToRecord(&run)
	state := &statev1.SavedState{
		Seq: rank, LastSeq: in.Latest(), OrderUnknown: in.OrderUnknown,
		State: in.State, OffModel: in.OffModel, Conformance: in.Worst, Rules: rules.Clone(in.Rules),
		Frontier: run.Frontier, FrontierAnywhere: run.FrontierAnywhere, FrontierFrom: run.FrontierFrom, RunViolations: run.RunViolations, Possible: in.Possible,
	}
	in.Saved = append(kept, state)
	return state
}

// keptStatesAt returns the saved states that are worth keeping once another one is saved at a rank. It drops the states that lie too far
// back for a replay, and thins out the others: the further back they are, the fewer stay.
func (in *Instance) keptStatesAt(version *SpecVersionState, rank uint64) (kept []*statev1.SavedState) {
	if in.blocksReplay(rank) {
		return nil
	}
	for i, old := range in.Saved {
		next := rank
		if i+1 < len(in.Saved) {
			next = in.Saved[i+1].Seq
		}
		spare := len(kept) > 0 && old.Seq != in.Migrated && next-kept[len(kept)-1].Seq <= version.savedStateIntervalAt(in.Seq-old.Seq)
		if !spare && in.canReplayFrom(old, rank) {
			kept = append(kept, old)
		}
	}
	return kept
}

// canReplayFrom reports whether a replay up to a rank may begin at the saved state base. The history must still have the steps between, and
// these must be fewer than MaxReplayed, or at most MaxReplayedInBurst if they came within a few seconds.
func (in *Instance) canReplayFrom(base *statev1.SavedState, rank uint64) bool {
	h, steps := &in.History, rank-base.Seq
	if !h.Has(FirstSeqAfter(base)) && steps > 0 || steps > MaxReplayedInBurst {
		return false
	}
	if steps < MaxReplayed {
		return true
	}
	served := h.At(base.Seq + 2*MaxSavedApart) // late steps up to here may have no nearer saved state
	return h.At(in.Latest()).TimelineStep(0, 0).Time-served.TimelineStep(0, 0).Time <= burstWindow
}

// blocksReplay reports whether no replay can begin before the step seq: the step cannot be judged again, a change that a replay would lose
// has followed it, or it has left the history.
func (in *Instance) blocksReplay(seq uint64) bool {
	return !in.History.Has(seq) || !in.History.At(seq).Replayable()
}

// BlockReplay records that something other than a step has changed the rule state of the instance. A replay would lose that change, so
// BlockReplay drops all saved states, and flags the step that arrived last so that no replay begins before it (ReplayBarrier).
func (in *Instance) BlockReplay() {
	in.Saved = nil
	if !in.History.Has(in.Seq) {
		return
	}
	if st := *in.History.At(in.Seq); st.HasFlag(Movable|GuessedBeginning) && !st.HasFlag(ReplayBarrier) {
		st.Flags |= ReplayBarrier
		in.History.Set(in.Seq, st)
	}
}

// resetTo sets the instance back to the saved state from, and drops the later saved states. Its history stays.
func (in *Instance) resetTo(version *SpecVersionState, from *statev1.SavedState) {
	in.Behind, in.OrderUnknown = in.Seq-from.LastSeq, from.OrderUnknown
	in.State, in.OffModel, in.Worst, in.Rules, in.TimedOut = from.State, from.OffModel, from.Conformance, rules.Clone(from.Rules), 0
	in.Run, in.Possible = nil, from.Possible
	if len(from.Frontier) > 0 {
		in.Run, _ = version.RestoreRunState(&statev1.InstanceRecord{ // on an error, the next deviation begins a new run
			Frontier: from.Frontier, FrontierAnywhere: from.FrontierAnywhere, FrontierFrom: from.FrontierFrom, RunViolations: from.RunViolations,
		})
	}
	in.Saved = slices.Clip(in.Saved[:slices.Index(in.Saved, from)+1])
}

// stepsAfter yields the sequence numbers of the steps that are ranked after the saved state base, in the order of their arrival.
func (in *Instance) stepsAfter(base *statev1.SavedState) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for seq := FirstSeqAfter(base); seq <= in.Seq; seq++ {
			if in.History.comesAfter(base, seq) && !yield(seq) {
				return
			}
		}
	}
}

// FirstSeqAfter returns the lowest sequence number among the steps that are ranked after the saved state base.
func FirstSeqAfter(base *statev1.SavedState) uint64 { return base.Seq + 1 - base.Overlap }

// SavedStatesBefore returns the saved states from which the steps from a rank on can be judged again, the oldest first. They are at most
// MaxReplayed steps back, and may include the state before the first step.
func (in *Instance) SavedStatesBefore(rank uint64) []*statev1.SavedState {
	return in.savedStatesWithin(rank, func(base *statev1.SavedState) bool { return in.Seq-base.Seq <= MaxReplayed+1 })
}

// savedStatesForSearch returns the saved states from which a search for another order may begin, the oldest first. The parameter changed is
// the lowest rank that has changed, and all the states lie before it. The parameter from is the rank from which the search must judge steps
// again. States more than MaxReplayed steps before that are left out, but the newest one always stays.
func (in *Instance) savedStatesForSearch(changed, from uint64) []*statev1.SavedState {
	bases := in.savedStatesInReach(changed)
	for len(bases) > 1 && bases[0].Seq+MaxReplayed < from {
		bases = bases[1:]
	}
	return bases
}

// savedStatesInReach returns the saved states from which the steps from a rank on can be judged again, the oldest first. They are at most
// MaxReplayed steps back, or up to MaxReplayedInBurst if the steps since then came within a few seconds.
func (in *Instance) savedStatesInReach(rank uint64) []*statev1.SavedState {
	return in.savedStatesWithin(rank, func(base *statev1.SavedState) bool {
		return in.Seq-base.Seq <= MaxReplayed+1 || in.canReplayFrom(base, in.Seq)
	})
}

// savedStatesWithin returns the saved states before a rank that the function inReach accepts, and after which all steps can be judged
// again, the oldest first. The empty state before the first step counts as a saved state.
func (in *Instance) savedStatesWithin(rank uint64, inReach func(*statev1.SavedState) bool) (list []*statev1.SavedState) {
	floor := in.Seq
	allReplayableAfter := func(base *statev1.SavedState) bool {
		for floor >= FirstSeqAfter(base) && !in.blocksReplay(floor) && in.History.At(floor).RankOffset != unranked { // unranked: only below feature.LoneMissed
			floor--
		}
		return floor < FirstSeqAfter(base)
	}
	for _, saved := range slices.Backward(in.Saved) {
		if saved.Seq < rank && inReach(saved) && allReplayableAfter(saved) {
			list = append(list, saved)
		}
	}
	if inReach(beforeFirstStep) && allReplayableAfter(beforeFirstStep) {
		list = append(list, beforeFirstStep)
	}
	slices.Reverse(list)
	return list
}

// maxAgainstTimes limits how far back the first replay of a search for another order begins. An earlier search may have ranked some of the
// last steps against their event times, to avoid a fault. If there are at most this many, the replay begins before them, since that reason
// may have gone. With more, it begins at the last saved state before the step that has changed.
const maxAgainstTimes = 8

// nearestSavedState picks the saved state, among bases, at which a search for another order first tries to judge the steps from a rank on.
// That is usually the last state before the rank. If an earlier search has ranked a few nearby steps later than their times say, it lies
// before them too, since the reason for moving them may have gone. If possible, it does not lie between two swapped steps and the fault
// that their swap avoids.
func (in *Instance) nearestSavedState(bases []*statev1.SavedState, rank uint64) *statev1.SavedState {
	near := lastSavedBefore(bases, rank)
	if !in.OrderUnknown {
		return near
	}
	h, first, against := &in.History, rank, 0
	for seq := in.Seq; h.Has(seq) && seq+denseSteps > rank; seq-- {
		if h.At(seq).againstTimes() {
			first, against = min(first, h.Rank(seq)), against+1
		}
	}
	if against > maxAgainstTimes {
		return near
	}
	near = lastSavedBefore(bases, first)
	for _, base := range slices.Backward(bases) {
		namesLaterStep := func(d *possible.Deviation) bool { return h.comesAfter(base, possible.Newest(d)) }
		isNear := base.Seq <= near.Seq && near.Seq-base.Seq <= MaxSavedApart
		if isNear && !slices.ContainsFunc(base.Possible.GetDeviations(), namesLaterStep) {
			return base
		}
	}
	return near
}

// lastSavedBefore returns the last state in bases that lies before a rank, or the first state if none does. bases has the oldest first, and
// must not be empty.
func lastSavedBefore(bases []*statev1.SavedState, rank uint64) *statev1.SavedState {
	i := slices.IndexFunc(bases, func(base *statev1.SavedState) bool { return base.Seq >= rank })
	if i < 0 {
		i = len(bases)
	}
	return bases[max(i-1, 0)]
}

// HasValidRanks reports whether an instance that was read from a snapshot of a shard has what replays rely on: its latest step is in the
// history, and after each usable saved state there is exactly one step for each rank.
func (in *Instance) HasValidRanks() bool {
	h := &in.History
	if in.Behind != 0 && !h.Has(in.Latest()) {
		return false
	}
	if slices.ContainsFunc(in.Saved, func(base *statev1.SavedState) bool { return base.Overlap > base.Seq }) {
		return false
	}
	for _, base := range in.savedStatesWithin(in.Seq+1, func(base *statev1.SavedState) bool {
		return base != beforeFirstStep || in.Seq <= MaxReplayedInBurst
	}) {
		taken := make([]bool, in.Seq-base.Seq)
		for seq := range in.stepsAfter(base) {
			i := h.Rank(seq) - base.Seq - 1
			if i >= uint64(len(taken)) || taken[i] {
				return false
			}
			taken[i] = true
		}
		if slices.Contains(taken, false) || h.comesAfter(base, base.LastSeq) {
			return false
		}
	}
	return true
}

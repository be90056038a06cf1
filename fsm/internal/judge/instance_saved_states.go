package judge

import (
	"iter"
	"slices"
	"time"

	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A replay begins at a saved state, or else before the first step. So a short instance saves nothing.

const (
	// MaxReplayed bounds the steps that a late step can pass, and so the work for it. It can pass more if those have happened within
	// the last seconds of their instance.
	MaxReplayed = 128
	// MaxPassed bounds the steps that it can pass then, and lastSeconds is that time.
	MaxPassed   = 4 * MaxReplayed
	lastSeconds = int64(10 * time.Second)
	// The steps between two saved states are a quarter of the history limit, within these bounds.
	minSavedApart, MaxSavedApart = 8, 32
	// denseSteps is among how many of the last steps a replay saves states as closely as that allows, if steps are often late.
	denseSteps = 48
)

// beforeFirstStep is the state before the first step.
var beforeFirstStep = &statev1.SavedState{}

// savingIsDue reports whether the state at a place is to be saved, if states are some steps apart.
func (in *Instance) savingIsDue(rank, apart uint64) bool {
	var since uint64
	if n := len(in.Saved); n > 0 {
		since = in.Saved[n-1].Seq
	}
	return rank != since && (in.isFixed(rank) || rank == in.Migrated || rank-since >= apart)
}

// saveState adds the state of an instance at a place to the states that are kept, and returns it.
func (in *Instance) saveState(rank uint64, kept []*statev1.SavedState) *statev1.SavedState {
	var run statev1.InstanceRecord
	in.Run.Write(&run)
	state := &statev1.SavedState{
		Seq: rank, LastSeq: in.Latest(), OrderUnknown: in.OrderUnknown, State: in.State, OffModel: in.OffModel, Conformance: in.Worst, Rules: rules.Clone(in.Rules),
		Frontier: run.Frontier, FrontierAnywhere: run.FrontierAnywhere, FrontierFrom: run.FrontierFrom, RunViolations: run.RunViolations, Possible: in.Possible,
	}
	in.Saved = append(kept, state)
	return state
}

// keptStatesAt returns the saved states that stay once there is one at a place. The further back they are, the fewer stay.
func (in *Instance) keptStatesAt(version *SpecVersionState, rank uint64) (kept []*statev1.SavedState) {
	if in.isFixed(rank) {
		return nil
	}
	for i, old := range in.Saved {
		next := rank
		if i+1 < len(in.Saved) {
			next = in.Saved[i+1].Seq
		}
		spare := len(kept) > 0 && old.Seq != in.Migrated && next-kept[len(kept)-1].Seq <= version.apartAtAge(in.Seq-old.Seq)
		if !spare && in.reaches(old, rank) {
			kept = append(kept, old)
		}
	}
	return kept
}

// reaches reports whether a replay up to a place may begin at a saved state.
func (in *Instance) reaches(base *statev1.SavedState, rank uint64) bool {
	h, steps := &in.History, rank-base.Seq
	if !h.Has(FirstSeqAfter(base)) && steps > 0 || steps > MaxPassed {
		return false
	}
	if steps < MaxReplayed {
		return true
	}
	served := h.At(base.Seq + 2*MaxSavedApart) // no later state may be kept for the steps up to this one
	return h.At(in.Latest()).TimelineStep(0, 0).Time-served.TimelineStep(0, 0).Time <= lastSeconds
}

// isFixed reports whether no replay can begin before a step.
func (in *Instance) isFixed(seq uint64) bool {
	return !in.History.Has(seq) || !in.History.At(seq).Passable()
}

// BlockReplay notes that something other than a step has changed what the rules of an instance remember. A replay would lose that.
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

// resetTo sets an instance back to a saved state. Its history stays.
func (in *Instance) resetTo(version *SpecVersionState, from *statev1.SavedState) {
	in.Behind, in.OrderUnknown = in.Seq-from.LastSeq, from.OrderUnknown
	in.State, in.OffModel, in.Worst, in.Rules, in.TimedOut = from.State, from.OffModel, from.Conformance, rules.Clone(from.Rules), 0
	in.Run, in.Possible = nil, from.Possible
	if len(from.Frontier) > 0 {
		in.Run, _ = version.RestoreRunState(&statev1.InstanceRecord{ // without a trail, the next deviation begins a new one
			Frontier: from.Frontier, FrontierAnywhere: from.FrontierAnywhere, FrontierFrom: from.FrontierFrom, RunViolations: from.RunViolations,
		})
	}
	in.Saved = slices.Clip(in.Saved[:slices.Index(in.Saved, from)+1])
}

// stepsAfter yields the steps after a saved state, in the order of their arrival.
func (in *Instance) stepsAfter(base *statev1.SavedState) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for seq := FirstSeqAfter(base); seq <= in.Seq; seq++ {
			if in.History.comesAfter(base, seq) && !yield(seq) {
				return
			}
		}
	}
}

// FirstSeqAfter returns the lowest sequence number among the steps after a saved state.
func FirstSeqAfter(base *statev1.SavedState) uint64 { return base.Seq + 1 - base.Overlap }

// SavedStatesBefore returns the states from which the steps from a place on can be judged again, the oldest first. They are at most MaxReplayed
// steps back.
func (in *Instance) SavedStatesBefore(rank uint64) []*statev1.SavedState {
	return in.savedStatesWithin(rank, func(base *statev1.SavedState) bool { return in.Seq-base.Seq <= MaxReplayed+1 })
}

// savedStatesForSearch returns the saved states from which a search may begin, the oldest first. They lie before the place of a change, and at
// most MaxReplayed steps before another place.
func (in *Instance) savedStatesForSearch(changed, from uint64) []*statev1.SavedState {
	bases := in.savedStatesInReach(changed)
	for len(bases) > 1 && bases[0].Seq+MaxReplayed < from {
		bases = bases[1:]
	}
	return bases
}

// savedStatesInReach is bases with the states of the last seconds.
func (in *Instance) savedStatesInReach(rank uint64) []*statev1.SavedState {
	return in.savedStatesWithin(rank, func(base *statev1.SavedState) bool {
		return in.Seq-base.Seq <= MaxReplayed+1 || in.reaches(base, in.Seq)
	})
}

func (in *Instance) savedStatesWithin(rank uint64, inReach func(*statev1.SavedState) bool) (list []*statev1.SavedState) {
	floor := in.Seq
	isOpen := func(base *statev1.SavedState) bool {
		for floor >= FirstSeqAfter(base) && !in.isFixed(floor) && in.History.At(floor).RankOffset != unranked { // a replay before feature.LoneMissed has lost it
			floor--
		}
		return floor < FirstSeqAfter(base)
	}
	for _, saved := range slices.Backward(in.Saved) {
		if saved.Seq < rank && inReach(saved) && isOpen(saved) {
			list = append(list, saved)
		}
	}
	if inReach(beforeFirstStep) && isOpen(beforeFirstStep) {
		list = append(list, beforeFirstStep)
	}
	slices.Reverse(list)
	return list
}

// maxAgainstTimes is the most steps against their times that a search goes back for.
const maxAgainstTimes = 8

// nearestSavedState returns the state from which the steps from a place on are judged first. If a few steps near that place stand against their
// times, it lies before them, since the reason may have gone. If it can, it also lies before the swap for a fault after it.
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

// lastSavedBefore returns the last of some saved states before a place, or else the first one.
func lastSavedBefore(bases []*statev1.SavedState, rank uint64) *statev1.SavedState {
	i := slices.IndexFunc(bases, func(base *statev1.SavedState) bool { return base.Seq >= rank })
	if i < 0 {
		i = len(bases)
	}
	return bases[max(i-1, 0)]
}

// HasValidRanks reports whether a restored instance has what replays rely on: its latest step, and after each saved state one step for
// each place.
func (in *Instance) HasValidRanks() bool {
	h := &in.History
	if in.Behind != 0 && !h.Has(in.Latest()) {
		return false
	}
	if slices.ContainsFunc(in.Saved, func(base *statev1.SavedState) bool { return base.Overlap > base.Seq }) {
		return false
	}
	for _, base := range in.savedStatesWithin(in.Seq+1, func(base *statev1.SavedState) bool { return base != beforeFirstStep || in.Seq <= MaxPassed }) {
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

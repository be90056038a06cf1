package fsm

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
	// maxPassed bounds the steps that it can pass then, and lastSeconds is that time.
	maxPassed   = 4 * MaxReplayed
	lastSeconds = int64(10 * time.Second)
	// The steps between two saved states are a quarter of the history limit, within these bounds.
	minSavedApart, maxSavedApart = 8, 32
	// denseSteps is among how many of the last steps a replay saves states as closely as that allows, if steps are often late.
	denseSteps = 48
)

// beforeFirstStep is the state before the first step.
var beforeFirstStep = &statev1.SavedState{}

// orderState is the part of an instance that gives late steps their place.
type orderState struct {
	// behind is the sequence number of the instance, less that of the step that happened last.
	behind uint64
	// orderUnknown is set while the instance follows the order of arrival, against the times.
	orderUnknown bool
	// saved has the oldest state first. It is replaced, never changed.
	saved []*statev1.SavedState
	// possible is what the missing steps may have done so far, or nil. It is replaced, never changed.
	possible *statev1.Possibilities
	// exactSince is when a migration has made the event times exact, or 0. The steps until then stay approximate.
	exactSince int64
	credit     searchCredit
}

// latest returns the sequence number of the step that happened last, which has led to the state of the instance.
func (in *instance) latest() uint64 { return in.seq - in.behind }

// record returns nil for the zero value.
func (o *orderState) record() *statev1.OrderRecord {
	inOrder := o.behind == 0 && !o.orderUnknown && o.exactSince == 0 && o.credit == searchCredit{}
	if inOrder && len(o.saved) == 0 && o.possible == nil {
		return nil
	}
	return &statev1.OrderRecord{
		Behind: o.behind, Unknown: o.orderUnknown, Saved: o.saved, Possible: o.possible, ExactSince: o.exactSince,
		SearchesPaidAt: o.credit.paidAt, SearchesInPause: o.credit.inPause,
	}
}

// savingIsDue reports whether the state at a place is to be saved, if states are some steps apart.
func (in *instance) savingIsDue(rank, apart uint64) bool {
	var since uint64
	if n := len(in.saved); n > 0 {
		since = in.saved[n-1].Seq
	}
	return rank != since && (in.isFixed(rank) || rank == in.migrated || rank-since >= apart)
}

// isFixed reports whether no replay can begin before a step.
func (in *instance) isFixed(seq uint64) bool {
	return !in.history.has(seq) || !in.history.at(seq).passable()
}

// saveState adds the state of an instance at a place to the states that are kept, and returns it.
func (in *instance) saveState(rank uint64, kept []*statev1.SavedState) *statev1.SavedState {
	var run statev1.InstanceRecord
	in.run.write(&run)
	state := &statev1.SavedState{
		Seq: rank, LastSeq: in.latest(), OrderUnknown: in.orderUnknown, State: in.state, OffModel: in.offModel, Conformance: in.worst, Rules: rules.Clone(in.rules),
		Frontier: run.Frontier, FrontierAnywhere: run.FrontierAnywhere, FrontierFrom: run.FrontierFrom, RunViolations: run.RunViolations, Possible: in.possible,
	}
	in.saved = append(kept, state)
	return state
}

// keptStatesAt returns the saved states that stay once there is one at a place. The further back they are, the fewer stay.
func (in *instance) keptStatesAt(version *specVersionState, rank uint64) (kept []*statev1.SavedState) {
	if in.isFixed(rank) {
		return nil
	}
	for i, old := range in.saved {
		next := rank
		if i+1 < len(in.saved) {
			next = in.saved[i+1].Seq
		}
		spare := len(kept) > 0 && old.Seq != in.migrated && next-kept[len(kept)-1].Seq <= version.apartAtAge(in.seq-old.Seq)
		if !spare && in.reaches(old, rank) {
			kept = append(kept, old)
		}
	}
	return kept
}

// reaches reports whether a replay up to a place may begin at a saved state.
func (in *instance) reaches(base *statev1.SavedState, rank uint64) bool {
	h, steps := &in.history, rank-base.Seq
	if !h.has(firstSeqAfter(base)) && steps > 0 || steps > maxPassed {
		return false
	}
	if steps < MaxReplayed {
		return true
	}
	served := h.at(base.Seq + 2*maxSavedApart) // no later state may be kept for the steps up to this one
	return h.at(in.latest()).timelineStep(0, 0).Time-served.timelineStep(0, 0).Time <= lastSeconds
}

// resetTo sets an instance back to a saved state. Its history stays.
func (in *instance) resetTo(version *specVersionState, from *statev1.SavedState) {
	in.behind, in.orderUnknown = in.seq-from.LastSeq, from.OrderUnknown
	in.state, in.offModel, in.worst, in.rules, in.timedOut = from.State, from.OffModel, from.Conformance, rules.Clone(from.Rules), 0
	in.run, in.possible = nil, from.Possible
	if len(from.Frontier) > 0 {
		in.run, _ = version.restoreRunState(&statev1.InstanceRecord{ // without a trail, the next deviation begins a new one
			Frontier: from.Frontier, FrontierAnywhere: from.FrontierAnywhere, FrontierFrom: from.FrontierFrom, RunViolations: from.RunViolations,
		})
	}
	in.saved = slices.Clip(in.saved[:slices.Index(in.saved, from)+1])
}

// firstSeqAfter returns the lowest sequence number among the steps after a saved state.
func firstSeqAfter(base *statev1.SavedState) uint64 { return base.Seq + 1 - base.Overlap }

// stepsAfter yields the steps after a saved state, in the order of their arrival.
func (in *instance) stepsAfter(base *statev1.SavedState) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for seq := firstSeqAfter(base); seq <= in.seq; seq++ {
			if in.history.comesAfter(base, seq) && !yield(seq) {
				return
			}
		}
	}
}

// savedStatesBefore returns the states from which the steps from a place on can be judged again, the oldest first. They are at most MaxReplayed
// steps back.
func (in *instance) savedStatesBefore(rank uint64) []*statev1.SavedState {
	return in.savedStatesWithin(rank, func(base *statev1.SavedState) bool { return in.seq-base.Seq <= MaxReplayed+1 })
}

// savedStatesInReach is bases with the states of the last seconds.
func (in *instance) savedStatesInReach(rank uint64) []*statev1.SavedState {
	return in.savedStatesWithin(rank, func(base *statev1.SavedState) bool {
		return in.seq-base.Seq <= MaxReplayed+1 || in.reaches(base, in.seq)
	})
}

func (in *instance) savedStatesWithin(rank uint64, inReach func(*statev1.SavedState) bool) (list []*statev1.SavedState) {
	floor := in.seq
	isOpen := func(base *statev1.SavedState) bool {
		for floor >= firstSeqAfter(base) && !in.isFixed(floor) && in.history.at(floor).rankOffset != unranked { // a replay before feature.LoneMissed has lost it
			floor--
		}
		return floor < firstSeqAfter(base)
	}
	for _, saved := range slices.Backward(in.saved) {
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

// blockReplay notes that something other than a step has changed what the rules of an instance remember. A replay would lose that.
func (in *instance) blockReplay() {
	in.saved = nil
	if !in.history.has(in.seq) {
		return
	}
	if st := *in.history.at(in.seq); st.hasFlag(movable|guessedBeginning) && !st.hasFlag(replayBarrier) {
		st.flags |= replayBarrier
		in.history.set(in.seq, st)
	}
}

// hasValidRanks reports whether a restored instance has what replays rely on: its latest step, and after each saved state one step for
// each place.
func (in *instance) hasValidRanks() bool {
	h := &in.history
	if in.behind != 0 && !h.has(in.latest()) {
		return false
	}
	if slices.ContainsFunc(in.saved, func(base *statev1.SavedState) bool { return base.Overlap > base.Seq }) {
		return false
	}
	for _, base := range in.savedStatesWithin(in.seq+1, func(base *statev1.SavedState) bool { return base != beforeFirstStep || in.seq <= maxPassed }) {
		taken := make([]bool, in.seq-base.Seq)
		for seq := range in.stepsAfter(base) {
			i := h.rank(seq) - base.Seq - 1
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

// savedStatesForSearch returns the saved states from which a search may begin, the oldest first. They lie before the place of a change, and at
// most MaxReplayed steps before another place.
func (in *instance) savedStatesForSearch(changed, from uint64) []*statev1.SavedState {
	bases := in.savedStatesInReach(changed)
	for len(bases) > 1 && bases[0].Seq+MaxReplayed < from {
		bases = bases[1:]
	}
	return bases
}

// lastSavedBefore returns the last of some saved states before a place, or else the first one.
func lastSavedBefore(bases []*statev1.SavedState, rank uint64) *statev1.SavedState {
	i := slices.IndexFunc(bases, func(base *statev1.SavedState) bool { return base.Seq >= rank })
	if i < 0 {
		i = len(bases)
	}
	return bases[max(i-1, 0)]
}

// maxAgainstTimes is the most steps against their times that a search goes back for.
const maxAgainstTimes = 8

// nearestSavedState returns the state from which the steps from a place on are judged first. If a few steps near that place stand against their
// times, it lies before them, since the reason may have gone. If it can, it also lies before the swap for a fault after it.
func (in *instance) nearestSavedState(bases []*statev1.SavedState, rank uint64) *statev1.SavedState {
	near := lastSavedBefore(bases, rank)
	if !in.orderUnknown {
		return near
	}
	h, first, against := &in.history, rank, 0
	for seq := in.seq; h.has(seq) && seq+denseSteps > rank; seq-- {
		if h.at(seq).againstTimes() {
			first, against = min(first, h.rank(seq)), against+1
		}
	}
	if against > maxAgainstTimes {
		return near
	}
	near = lastSavedBefore(bases, first)
	for _, base := range slices.Backward(bases) {
		namesLaterStep := func(d *possible.Deviation) bool { return h.comesAfter(base, possible.Newest(d)) }
		isNear := base.Seq <= near.Seq && near.Seq-base.Seq <= maxSavedApart
		if isNear && !slices.ContainsFunc(base.Possible.GetDeviations(), namesLaterStep) {
			return base
		}
	}
	return near
}

package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A replay begins at a saved state, or else before the first step. So a short instance saves nothing.

const (
	// MaxReplayed bounds the steps that a late step can pass, and so the work for it.
	MaxReplayed = 128
	// The steps between two saved states are a quarter of the history limit, within these bounds.
	minSavedApart, maxSavedApart = 8, 32
)

// beforeAll is the state before the first step.
var beforeAll = &statev1.SavedState{}

// ordering is the part of an instance that gives late steps their place.
type ordering struct {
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
}

// latest returns the sequence number of the step that happened last, which has led to the state of the instance.
func (in *instance) latest() uint64 { return in.seq - in.behind }

// record returns nil for the zero value.
func (o *ordering) record() *statev1.OrderRecord {
	inOrder := o.behind == 0 && !o.orderUnknown && o.exactSince == 0
	if inOrder && len(o.saved) == 0 && o.possible == nil {
		return nil
	}
	return &statev1.OrderRecord{Behind: o.behind, Unknown: o.orderUnknown, Saved: o.saved, Possible: o.possible, ExactSince: o.exactSince}
}

func restoreOrdering(r *statev1.OrderRecord) ordering {
	return ordering{behind: r.GetBehind(), orderUnknown: r.GetUnknown(), saved: r.GetSaved(), possible: r.GetPossible(), exactSince: r.GetExactSince()}
}

// saveIfDue saves the state of an instance before a movable step, if no earlier state would do, or if the last one is far back.
// The instance has had its steps up to seq, and no others.
func (in *instance) saveIfDue(p *specState, seq uint64) {
	var since uint64
	if n := len(in.saved); n > 0 {
		since = in.saved[n-1].Seq
	}
	if seq == since {
		return
	}
	fixed := !in.history.has(seq) || !in.history.at(seq).passable()
	apart := uint64(min(max(historyLimit(p.definition)/4, minSavedApart), maxSavedApart))
	if !fixed && seq != in.migrated && seq-since < apart {
		return
	}
	var kept []*statev1.SavedState
	for _, old := range in.saved {
		if !fixed && seq-old.Seq < MaxReplayed && old.Seq+1 >= in.history.first {
			kept = append(kept, old)
		}
	}
	var run statev1.InstanceRecord
	in.trail.write(&run)
	in.saved = append(kept, &statev1.SavedState{
		Seq: seq, LastSeq: in.latest(), OrderUnknown: in.orderUnknown, State: in.state, OffModel: in.offModel, Conformance: in.worst, Rules: rules.Clone(in.rules),
		Frontier: run.Frontier, FrontierAnywhere: run.FrontierAnywhere, FrontierFrom: run.FrontierFrom, RunViolations: run.RunViolations, Possible: in.possible,
	})
}

// savedAcross returns the saved states that still hold after a migration. Those are the ones in a state of the new version, if the
// rules are the same. They lose their run, as the instance does.
func savedAcross(from, to *specState, saved []*statev1.SavedState) (kept []*statev1.SavedState) {
	if len(saved) == 0 || !proto.Equal(ruleParts(from.definition), ruleParts(to.definition)) {
		return nil
	}
	for _, old := range saved {
		if !to.table().HasState(old.State) {
			continue
		}
		state := proto.CloneOf(old)
		state.Frontier, state.FrontierAnywhere, state.FrontierFrom, state.RunViolations = nil, false, 0, nil
		kept = append(kept, state)
	}
	return kept
}

// ruleParts returns the parts of a specification on which the state of its rules depends.
func ruleParts(s *typesv1.Specification) *typesv1.Specification {
	return &typesv1.Specification{
		Data: s.GetData(), Rules: s.GetRules(), Timeouts: s.GetTimeouts(), TransitionTimeout: s.GetTransitionTimeout(),
	}
}

// passable reports whether a replay can begin before a step.
func (st *step) passable() bool { return st.flags&(movable|barrier) == movable }

// resume sets an instance back to a saved state. Its history stays.
func (in *instance) resume(p *specState, from *statev1.SavedState) {
	in.behind, in.orderUnknown = in.seq-from.LastSeq, from.OrderUnknown
	in.state, in.offModel, in.worst, in.rules, in.timedOut = from.State, from.OffModel, from.Conformance, rules.Clone(from.Rules), 0
	in.trail, in.possible = nil, from.Possible
	if len(from.Frontier) > 0 {
		in.trail, _ = p.restoreTrail(&statev1.InstanceRecord{ // without a trail, the next deviation begins a new one
			Frontier: from.Frontier, FrontierAnywhere: from.FrontierAnywhere, FrontierFrom: from.FrontierFrom, RunViolations: from.RunViolations,
		})
	}
	in.saved = slices.Clip(in.saved[:slices.Index(in.saved, from)+1])
}

// reachAfter returns the reach of all steps after a saved state.
func reachAfter(base *statev1.SavedState) reach {
	return reach{lowest: firstAfter(base), place: base.Seq + 1}
}

// firstAfter returns the lowest sequence number among the steps after a saved state.
func firstAfter(base *statev1.SavedState) uint64 { return base.Seq + 1 - base.Overlap }

// bases returns the states from which the steps from a place on can be judged again, the oldest first.
func (in *instance) bases(place uint64) (list []*statev1.SavedState) {
	floor := in.seq
	for in.history.has(floor) && in.history.at(floor).passable() && in.seq-floor <= MaxReplayed {
		if in.history.at(floor).shift == unplaced { // a replay before feature.LoneMissed has lost it
			break
		}
		floor--
	}
	if floor == 0 {
		list = append(list, beforeAll)
	}
	for _, saved := range in.saved {
		if floor <= saved.Seq && saved.Seq < place {
			list = append(list, saved)
		}
	}
	return list
}

// bar notes that something other than a step has changed what the rules of an instance remember. A replay would lose that.
func (in *instance) bar() {
	in.saved = nil
	if !in.history.has(in.seq) {
		return
	}
	if st := *in.history.at(in.seq); st.is(movable|guessed) && !st.is(barrier) {
		st.flags |= barrier
		in.history.set(in.seq, st)
	}
}

// wellPlaced reports whether a restored instance has what replays rely on: its latest step, and after each saved state one step for
// each place.
func (in *instance) wellPlaced() bool {
	h := &in.history
	if in.behind != 0 && !h.has(in.latest()) {
		return false
	}
	for _, base := range in.bases(in.seq + 1) {
		taken := make([]bool, in.seq-base.Seq)
		for seq := base.Seq + 1; seq <= in.seq; seq++ {
			i := h.place(seq) - base.Seq - 1
			if i >= uint64(len(taken)) || taken[i] {
				return false
			}
			taken[i] = true
		}
		if base.LastSeq > base.Seq {
			return false
		}
	}
	return true
}

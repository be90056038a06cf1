package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// historyRevision is an instance as it would be with a changed history. Nothing is changed until Shard.commitRevision.
type historyRevision struct {
	version *specVersionState
	base    *statev1.SavedState
	// old is the replay of the instance as it is, and best that of the changed history.
	old, best *replayResult
	// refused is set if the new step names no state, and its action leads to several at its place.
	refused *Error
	// missing is the reason of the mark that has led to the revision, if one has.
	missing string
	// searched is set if a search has changed what is undecided, or what it has left of its savings.
	searched bool
}

// revise judges a draft of an instance, in which the steps from a place on may have other places. It returns nil if it cannot.
func (j *judge) revise(rec *instanceRecord, version *specVersionState, draft *instance, rank uint64) *historyRevision {
	if j.entry.level < feature.Search {
		return j.legacyRevise(rec, version, draft, rank)
	}
	return j.search(rec, version, draft, revisionCause{rank: rank, ofEvidence: true}, rank)
}

// orderSearch has the steps of a draft after a saved state, and the best order of them so far.
type orderSearch struct {
	historyRevision
	judge *judge
	rec   *instanceRecord
	draft *instance
	// begins has the first step of the instance, if the replays judge it. events has the others in the order of arrival, and
	// steps their evidence, with the choices of best.
	begins, requests []historyRequest
	steps            []timeline.Step
	// faults are those of best.
	faults  []faultKey
	replays int
	// byTime is the arrangement of steps in which none keeps the order of arrival.
	byTime []int
	// missed has the deadlines that the instance has missed as it is.
	missed []faultKey
	// undecided has the faults that replays excuse.
	undecided []faultKey
	// gaveUp is set if trySwaps has reached its limit.
	gaveUp bool
}

// refusal returns the revision for a draft whose order by time is refused. It is nil unless the new step is to blame.
func (o *orderSearch) refusal() *historyRevision {
	if o.best.stuck <= o.rec.live.seq {
		return nil
	}
	return &historyRevision{refused: o.best.refused}
}

// newOrderSearch replays the instance as it is, and the draft in the order by time. It returns nil if the first shows that the steps after
// the saved state cannot be judged again.
func newOrderSearch(s *judge, rec *instanceRecord, version *specVersionState, draft *instance, base *statev1.SavedState) *orderSearch {
	was := rec.live
	o := &orderSearch{historyRevision: historyRevision{version: version, base: base}, judge: s, rec: rec, draft: draft}
	if was.adopted && base == beforeFirstStep { // only the history tells what its adoption has found
		o.old = s.replayAdopted(rec, version)
	} else {
		o.old = s.replayAsItIs(rec, version, base)
	}
	if o.old == nil || o.old.refused != nil {
		return nil
	}
	if anyOverdue(was.rules) {
		s.expireLike(o.old, version, func(d *statev1.RuleDeadline, _ *typesv1.Finding) bool { return overdueLike(was.rules, d) != nil })
	}
	mayDiffer := firstSeqAfter(base) <= was.migrated || s.wasSetBack(was, firstSeqAfter(base))
	if mayDiffer && !o.reproduces() {
		return nil
	}
	if was.missing.AnyMerged() && o.losesAFinding() {
		return nil
	}
	if s.entry.level >= feature.Bounds && was.mayLackSteps() {
		o.followHistory()
	}
	o.missed = o.missedDeadlines()
	o.requests = draft.requestsAfter(base, s.entry.level)
	slices.SortFunc(o.requests, func(a, b historyRequest) int { return draft.compareArrivals(a.seq, b.seq) })
	if base == beforeFirstStep {
		o.begins, o.requests = o.requests[:1], o.requests[1:]
	}
	o.steps = make([]timeline.Step, len(o.requests))
	for i, e := range o.requests {
		o.steps[i] = draft.history.at(e.seq).timelineStep(e.seq, version.ageLimits.tolerance)
		o.steps[i].Choice &^= timeline.AgainstTimes
	}
	o.byTime = timeline.Arrange(o.steps)
	o.best = o.replay(o.steps, o.byTime)
	if o.best.refused == nil {
		o.faults = o.faultsOf(o.best)
	}
	return o
}

// wasSetBack reports whether a restore may have changed the time of a step since it was judged.
func (j *judge) wasSetBack(in *instance, seq uint64) bool {
	if j.entry.level < feature.ReplayAfterReset || j.lastRestore.state.GetSetBackFrom() == 0 {
		return false
	}
	return in.history.has(seq) && in.history.at(seq).time <= j.lastRestore.ended
}

// replayAdopted is the replay of an adopted instance as it is, from its first step on. It returns nil if there is none.
func (j *judge) replayAdopted(rec *instanceRecord, version *specVersionState) *replayResult {
	was := rec.live
	r := &replayResult{rec: rec.copy()}
	if was.seq > 1 {
		if len(was.saved) == 0 || was.saved[0].Seq != 1 {
			return nil
		}
		r = j.replayAsItIs(rec, version, was.saved[0])
	}
	for _, f := range was.history.at(1).findings.List() {
		if f.Kind == rules.Unchecked || was.seq == 1 && !f.Withdrawn {
			r.findings = append(r.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
		}
	}
	if was.seq > 1 { // the replay has begun after these had passed
		for _, f := range version.ruleSet.Reported(was.saved[0].Rules) {
			r.findings = append(r.findings, replayFinding{Finding: f, faultKey: faultOf(f)})
		}
	}
	return r
}

// compareArrivals orders two steps by their arrival. A step that two have told of counts from when its source did.
func (in *instance) compareArrivals(a, b uint64) int {
	x, y := in.history.at(a), in.history.at(b)
	joinedA, joinedB := x.extra.GetJoinedAfter(), y.extra.GetJoinedAfter()
	switch c := cmp.Compare(max(a, joinedA), max(b, joinedB)); {
	case a == 1 || b == 1:
		return cmp.Compare(a, b)
	case c != 0:
		return c
	case joinedA != joinedB:
		return cmp.Compare(joinedA, joinedB)
	}
	return cmp.Or(cmp.Compare(x.happened(), y.happened()), cmp.Compare(a, b))
}

// reproduces reports whether a replay finds what the history has, although the version or the times have changed. Only then
// does the difference between two replays say what to withdraw.
func (o *orderSearch) reproduces() bool {
	was, again := o.rec.live, o.old.rec.live
	standing := func(st *step) (list []faultKey) {
		for _, f := range st.findings.List() {
			if !f.Withdrawn && !standsForFinding(f) {
				list = append(list, faultOf(f))
			}
		}
		return list
	}
	for seq := range was.stepsAfter(o.base) {
		a, b := was.history.at(seq), again.history.at(seq)
		stored, found := standing(a), standing(b)
		if !o.version.sameVerdict(a, b) || a.missedTransitionTimeout() != b.missedTransitionTimeout() || len(stored) != len(found) || !subset(stored, found) {
			return false
		}
	}
	replaced := func(d *statev1.RuleDeadline) bool { return d.Unreported || len(d.Earlier) > 0 }
	lacksAlike := was.rules.GetIncomplete() == again.rules.GetIncomplete() && proto.Equal(was.rules.GetPartial(), again.rules.GetPartial())
	return lacksAlike && proto.Equal(was.rules.GetRecall(), again.rules.GetRecall()) && !slices.ContainsFunc(was.rules.GetDeadlines(), replaced)
}

func subset(some, all []faultKey) bool {
	return !slices.ContainsFunc(some, func(f faultKey) bool { return !slices.Contains(all, f) })
}

// replay judges the draft in an arrangement, which follows from the choices of steps.
func (o *orderSearch) replay(steps []timeline.Step, arranged []int) *replayResult {
	o.replays++
	events := append(make([]historyRequest, 0, len(o.requests)+1), o.begins...)
	for _, i := range arranged {
		events = append(events, o.requests[i])
	}
	x := o.beginReplay(steps, events)
	x.takeAll()
	o.expireAsBefore(x.replayResult)
	return x.replayResult
}

// beginReplay begins a replay of the draft in which the steps have some choices, and only those faults are undecided that are now.
func (o *orderSearch) beginReplay(steps []timeline.Step, events []historyRequest) *replayer {
	x := newReplayer(o.judge, o.rec, o.version, o.draft, o.base, events)
	for i := range steps {
		st := x.in.history.at(steps[i].Seq)
		st.choose(steps[i].Choice)
		st.leaveUndecided(steps[i].Seq, o.undecided)
	}
	return x
}

// changesNothing reports whether a revision leaves all steps where they are, and as they are.
func (v *historyRevision) changesNothing() bool {
	sameOrder := slices.Equal(v.old.requests, v.best.requests) && v.old.rec.live.orderUnknown == v.best.rec.live.orderUnknown
	return sameOrder && !v.searched
}

// addsNothing reports whether the request for a new step turns out to be no step at its place.
func (v *historyRevision) addsNothing(seq uint64) bool {
	h := &v.best.rec.live.history
	i := slices.IndexFunc(v.best.requests, func(e historyRequest) bool { return e.seq == seq })
	return h.at(seq).kind == stepSetAside && v.best.requests[i].impliedSeq == 0
}

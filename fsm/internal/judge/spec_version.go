package judge

import (
	"slices"
	"sync"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/versioned"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/lts/explain"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// SpecVersionState is what a shard keeps for one version of a specification: the definition, the model, and the counts of the version's
// deviations and rules. Its methods answer what the specification and the model allow.
//
// Take unpaid --[pay]-> paid --[ship]-> shipped. Definition has these transitions, and Model those that instances are known to take. If an
// order ships unpaid, Deviations counts unpaid --[ship]-> shipped, for all such orders together.
//
// Only the goroutine that calls Apply changes it. Its fields are replaced, or are copy-on-write sets, unless they say that they change in
// place. So a snapshot needs only a cheap Clone. The fields that are computed from Definition are nil until Define is called.
type SpecVersionState struct {
	Key machine.SpecKey
	// Definition is nil until the specification is installed. The shard may receive the mode of the model
	// earlier.
	Definition *typesv1.Specification
	// specified has the transitions of the definition, for look-ups.
	specified map[model.Transition]struct{}
	// transitionMap and Table return the definition in forms that say where an action leads. Each computes its result once.
	transitionMap func() *spec.Map
	Table         func() *lookup.Table
	// explanations has the sentences that readers have recently added to judgements.
	explanations *judgementTextCache
	// Cache has results that are computed from the definition and the model. It is replaced whenever the model changes.
	Cache *ModelQueryCache
	// TimeSettings has the durations of the definition: the transition timeout, the retention time and the clock tolerance.
	TimeSettings *timeoutAndPruneSettings
	// PredatesOrder is set if the version is older than feature.Order, so that its programs never needed clocks that agree. Event times
	// alone then forbid no step; see feature.OldClocks.
	PredatesOrder bool
	// RuleSet has the definition's rules about data and deadlines. RuleCounts has the counts of each, in the same order, and changes in
	// place.
	RuleSet    *rules.Set
	RuleCounts []*typesv1.RuleCounts
	// Mode says whether the model learns, is being sealed or is sealed.
	Mode typesv1.ModelMode
	// ModeRevision is the catalog's count of mode changes; it only grows.
	ModeRevision uint64
	// Model has the transitions that the catalog's model had at ModelVersion.
	Model        versioned.Set
	ModelVersion uint64
	// Accepted has the transitions of the model that somebody has accepted. It is empty before feature.Lookup.
	Accepted versioned.Set
	// Learned has the transitions that this shard has learned and the model does not have yet.
	Learned versioned.Set
	// Pending has the judged deviations that, taken together, do not violate the specification. PendingVersion grows when Pending changes.
	Pending        versioned.Set
	PendingVersion uint64
	// Deviations has this shard's counts of each deviating transition, at most machine.MaxDeviations of them.
	Deviations sorted.Tree[*machine.DeviationStats]
	// Unshared has the deviations that no snapshot shares, and that may therefore change in place.
	Unshared map[model.Transition]*machine.DeviationStats
	// Overflow counts the steps of the deviations that were evicted to keep that limit. It is immutable, and nil until the first eviction.
	Overflow *statev1.OverflowRecord
	// FrontierTable says how each action moves the frontier of a run, and Frontiers is that table prepared for use. Both are nil until the
	// specification is installed with a table, and do not change after that.
	Frontiers     *model.Frontiers
	FrontierTable *statev1.FrontierTable
	// NamedFrontiers returns Frontiers with the names of states, for explanations. It computes them once.
	NamedFrontiers func() *model.Frontiers
	// Rollout is the rollout that has ended with this version, or nil if there was none.
	Rollout *endedRollout
	// Successor names the version to which instances move with their next step, if there is one.
	Successor SuccessorVersion
	// Uses counts the instances and tombstones of the version. It is computed from the records.
	Uses int
	// Retired is set for the stand-in of a version that the shard has dropped, which has only what the old steps of one instance need; see
	// Judge.earlierSpec.
	Retired bool
}

// NewSpecVersionState returns a version with an empty model and without a definition.
func NewSpecVersionState(key machine.SpecKey) *SpecVersionState {
	return &SpecVersionState{
		Key: key, Mode: typesv1.ModelMode_MODEL_MODE_UNSPECIFIED,
		Model: versioned.NewSet(), Accepted: versioned.NewSet(), Learned: versioned.NewSet(), Pending: versioned.NewSet(),
		Deviations: machine.NewTree(func(a, b *machine.DeviationStats) bool { return model.Compare(a.T, b.T) < 0 }),
		Unshared:   map[model.Transition]*machine.DeviationStats{},
	}
}

// Define sets the definition, and all that is computed from it. If d is nil, the specification counts as not installed.
func (sv *SpecVersionState) Define(d *typesv1.Specification) {
	sv.Definition, sv.TimeSettings, sv.explanations, sv.Cache = d, timeSettingsOf(d), &judgementTextCache{known: map[judgementTextKey]*typesv1.Judgement{}}, &ModelQueryCache{}
	sv.RuleSet = rules.New(d)
	for len(sv.RuleCounts) < sv.RuleSet.Len() {
		sv.RuleCounts = append(sv.RuleCounts, &typesv1.RuleCounts{})
	}
	sv.transitionMap = sync.OnceValue(func() *spec.Map { return spec.NewMap(d) })
	sv.Table = sync.OnceValue(func() *lookup.Table { return lookup.New(d) })
	sv.specified = make(map[model.Transition]struct{}, len(d.GetTransitions())+1)
	for _, t := range d.GetTransitions() {
		sv.specified[machine.TransitionOf(t)] = struct{}{}
	}
	if d.GetInitialState() != "" {
		sv.specified[model.Init(d.GetInitialState())] = struct{}{}
	}
}

// Clone returns a copy for a snapshot, which later changes of sv do not affect. The copy is not fit to judge steps. Clone also changes sv:
// its deviations count as shared from now on, and are copied before their next change.
func (sv *SpecVersionState) Clone() *SpecVersionState {
	clear(sv.Unshared)
	c := *sv
	c.specified, c.Accepted, c.RuleCounts = nil, sv.Accepted.Clone(), rules.SumAll(sv.RuleCounts, nil)
	c.Model, c.Learned, c.Pending, c.Deviations = sv.Model.Clone(), sv.Learned.Clone(), sv.Pending.Clone(), sv.Deviations.Copy()
	return &c
}

// Specifies reports whether the specification has the transition.
func (sv *SpecVersionState) Specifies(t model.Transition) bool {
	_, ok := sv.specified[t]
	return ok
}

// HasState reports whether the specification or its model has a state. Until the model is sealed, what this shard has learned counts too.
func (sv *SpecVersionState) HasState(state string) bool {
	return sv.Table().HasState(state) || sv.Model.Reaches(state) || sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED && sv.Learned.Reaches(state)
}

// IsFinal reports whether the specification has a state, and ends there. It does not ask the model.
func (sv *SpecVersionState) IsFinal(state string) bool {
	return sv.Table().HasState(state) && sv.Table().Final(state)
}

// HasJustFinished reports whether the latest step of an instance has led into a final state from another state. An instance that takes
// further steps in its final state is still busy, and does not count.
func (sv *SpecVersionState) HasJustFinished(in *Instance) bool {
	return in.History.Len() > 0 && in.History.At(in.Latest()).T.From != in.State && sv.Definition != nil && sv.Table().Final(in.State)
}

// MayStay reports whether a finished instance in a state may still take steps, because the specification has a stay: actions that are
// allowed and keep the state, such as a comment on a delivered order. For a state that the specification lacks, any stay counts.
func (sv *SpecVersionState) MayStay(state string) bool {
	table := sv.Table()
	return len(table.Staying(state)) > 0 || table.HasStays() && !table.HasState(state)
}

// TimeAllowed returns how many nanoseconds an instance may go without a step until it times out (TimeoutDeadline) or is pruned
// (PruneDeadline). ok is false if it has no such deadline, as when it has no history, or its timeout is reported or excused already.
// Judge.DeadlineApplies decides whether the deadline applies in the instance's present state.
func (sv *SpecVersionState) TimeAllowed(kind DeadlineKind, in *Instance) (d int64, ok bool) {
	switch r := sv.TimeSettings; {
	case in.History.Len() == 0:
	case kind == TimeoutDeadline && in.Possible.GetExcused() && in.History.At(in.Latest()).hasExcuse(true):
	case kind == TimeoutDeadline && in.OrderUnknown && in.hasUndecided(timeoutFault(in.Latest())):
	case kind == TimeoutDeadline && r.Timeout > 0 && in.TimedOut != in.Latest():
		return r.Timeout, !sv.RuleSet.OwnsTimeout(in.Rules, in.State)
	case kind == PruneDeadline && r.prune > 0 && r.mayPrune(in.State):
		return r.prune, !sv.RuleSet.HasPendingDeadline(in.Rules, in.State)
	}
	return 0, false
}

// allowsByName reports whether a look-up finds a transition in the specification or in its model.
func (sv *SpecVersionState) allowsByName(t model.Transition) bool {
	_, forbidden := sv.Table().Find(t)
	return forbidden == "" || sv.findTransition(t) != nil
}

// findTransition returns the model's copy of a transition, or nil if the model lacks it. Until the model is sealed, what this shard has
// learned counts too.
func (sv *SpecVersionState) findTransition(t model.Transition) *model.Transition {
	known, ok := sv.Model.Get(t)
	if !ok && sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		known, ok = sv.Learned.Get(t)
	}
	if !ok {
		return nil
	}
	return &known.Transition
}

// InternTransition returns a pointer to the model's copy of a transition, or else to a new copy. So a step that is restored from a snapshot
// shares its memory with the model, as it did after Apply. sv may be nil.
func (sv *SpecVersionState) InternTransition(t model.Transition) *model.Transition {
	if sv != nil {
		if v, ok := sv.Model.Get(t); ok {
			return &v.Transition
		} else if v, ok := sv.Learned.Get(t); ok {
			return &v.Transition
		}
	}
	return new(t)
}

// ModelIsFull reports whether the model has as many transitions as it may learn. The states of a model that large almost always carry data,
// such as an id.
func (sv *SpecVersionState) ModelIsFull() bool {
	return sv.Model.Len()+sv.Learned.Len() >= spec.MaxModelTransitions
}

// seenTargets returns the states to which an action leads from a state in the model, sorted. Until the model is sealed, what this shard has
// learned counts too.
func (sv *SpecVersionState) seenTargets(from, action string) []string {
	to := sv.Model.Targets(from, action)
	if sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		to = append(to, sv.Learned.Targets(from, action)...)
		slices.Sort(to)
	}
	return to
}

// specMayChangeState reports whether an action may lead out of a state that has a name only in the sealed model: the specification takes
// the action to another state from one of the states that this name stands for. Only the program knows what the target is called.
func (sv *SpecVersionState) specMayChangeState(state, action string) bool {
	table := sv.Table()
	if sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED || table.HasState(state) || action == spec.Internal {
		return false
	}
	return slices.ContainsFunc(sv.standsFor(state), func(at string) bool {
		to := table.Targets(at, action)
		return len(to) > 0 && !slices.Contains(to, at)
	})
}

// isTerminalInModel reports whether a state is terminal as far as the model knows: a transition leads there and none leads away. While the
// model learns, the transitions that the shard has learned count as part of the model. A state that the model does not know at all is not
// terminal: an instance that left the model need not be finished.
func (sv *SpecVersionState) isTerminalInModel(state string) bool {
	if sv.Mode == typesv1.ModelMode_MODEL_MODE_SEALED {
		return sv.Model.Reaches(state) && !sv.hasExitFrom(sv.Model, state)
	}
	return (sv.Model.Reaches(state) || sv.Learned.Reaches(state)) && !sv.hasExitFrom(sv.Model, state) && !sv.hasExitFrom(sv.Learned, state)
}

// continuesFrom reports whether the model has a transition out of a state, not counting those that it has only because a person accepted
// them.
func (sv *SpecVersionState) continuesFrom(state string) bool {
	if sv.Accepted.Len() == 0 {
		return sv.hasExitFrom(sv.Model, state)
	}
	cache := sv.Cache
	cache.walked.Do(func() {
		cache.leftStates = map[string]bool{}
		for _, t := range slices.DeleteFunc(sv.Model.Through(sv.ModelVersion), sv.Accepted.Has) {
			cache.leftStates[t.From] = cache.leftStates[t.From] || !sv.Table().MakesNoProgress(t)
		}
	})
	return cache.leftStates[state]
}

// hasExitFrom reports whether a set has a transition from a state. Stays, the actions that keep the state and are no progress, do not
// count.
func (sv *SpecVersionState) hasExitFrom(set versioned.Set, state string) bool {
	return set.LeavesBut(state, sv.Table().MakesNoProgress)
}

// setAccepted replaces the set of transitions that people have accepted. It removes their deviations, which count as reviewed, also those
// that a learning model took.
func (sv *SpecVersionState) setAccepted(list []*typesv1.Transition) {
	sv.Accepted.RemoveFunc(func(uint64) bool { return true })
	for _, t := range list {
		sv.Accepted.Add(machine.TransitionOf(t), 1)
		sv.RemoveDeviation(machine.TransitionOf(t))
	}
	sv.Cache = &ModelQueryCache{}
}

// acceptsUnspecified reports whether a person has accepted the transition t, although the specification does not have it.
func (sv *SpecVersionState) acceptsUnspecified(t model.Transition) bool {
	return sv.Accepted.Has(t) && !sv.Specifies(t)
}

// AddPending adds a deviating transition to Pending, unless its judgement says that it violates the specification, alone or together with
// the pending deviations. It also does nothing if the model has the transition, or if Pending is full.
func (sv *SpecVersionState) AddPending(t model.Transition, judgement *typesv1.Judgement) {
	violates := judgement.GetVerdict() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT || judgement.GetWithPending() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	if !violates && !sv.Model.Has(t) && sv.Pending.Len() < machine.MaxPending && sv.Pending.Add(t, sv.PendingVersion+1) {
		sv.PendingVersion++
	}
}

// lookupJudgement returns the judgement of a step with the transition t, for which a look-up has given a reason of package model. The
// judgement has no explanation; see WithExplanation. Forbidden steps with the same reason share it, so the caller must not change it. For a
// look-up, a model is equivalent to its specification if both have the same transitions.
func (sv *SpecVersionState) lookupJudgement(t model.Transition, reason string) *typesv1.Judgement {
	if judgement := sv.Cache.forbiddenJudgements[reason]; judgement != nil && judgement.GetPendingVersion() == sv.PendingVersion {
		return judgement
	}
	missing, extra := sv.countDifferences()
	judgement := &typesv1.Judgement{
		Verdict: typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT, Reason: reason, Rule: string(model.RuleLookup), Grade: string(explain.ExtraBehaviour),
		BaselineEquivalent: missing+extra == 0, SpecVersion: sv.Key.Version, ModelVersion: sv.ModelVersion, PendingVersion: sv.PendingVersion,
	}
	switch reason {
	case model.ReasonMultipleInitial:
		judgement.Rule, judgement.Grade = string(model.RuleInit), ""
	case model.ReasonActionNotInSpec, model.ReasonActionNotEnabled:
		judgement.Rule = string(model.RuleN)
	case model.ReasonAllowed:
		if sv.Table().OnlyInParts(t.From) {
			judgement.Rule = string(model.RuleE0)
		}
		judgement.Grade = string(explain.CoverageGap)
		if missing == 0 || missing == 1 && sv.Specifies(t) {
			judgement.Verdict, judgement.Grade = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT, string(explain.Equivalent)
		}
		return judgement
	}
	if sv.Cache.forbiddenJudgements == nil {
		sv.Cache.forbiddenJudgements = map[string]*typesv1.Judgement{}
	}
	sv.Cache.forbiddenJudgements[reason] = judgement
	return judgement
}

// originOfUnknownState returns the step by which an instance has left the states of its specification, as the origin under which its next
// step counts. It returns nil if the instance has no history. level is the feature level.
func (sv *SpecVersionState) originOfUnknownState(in *Instance, level uint32) *typesv1.Origin {
	if !in.History.Has(in.Latest()) {
		return nil
	}
	last := in.History.At(in.Latest())
	o := last.Origin
	if o == nil || !o.GetDeviates() && last.T.From != last.T.To {
		return sv.originAt(in, in.Latest())
	}
	if o.GetDeviates() && sv.Model.Has(machine.TransitionOf(o.GetTransition())) { // accepted in the meantime
		return &typesv1.Origin{Seq: o.GetSeq(), Transition: o.GetTransition()}
	}
	if level >= feature.ExpiredOrigin && !o.GetDeviates() && in.History.Has(o.GetSeq()) { // its acceptance may have ended
		return sv.originAt(in, o.GetSeq())
	}
	return o
}

// originAt describes the kept step seq as the origin of a later forbidden step: the earlier step that explains it.
func (sv *SpecVersionState) originAt(in *Instance, seq uint64) *typesv1.Origin {
	st := in.History.At(seq)
	return &typesv1.Origin{Seq: seq, Transition: machine.TransitionProto(*st.T), Deviates: st.Verdict != typesv1.Verdict_VERDICT_OK && !sv.Model.Has(*st.T)}
}

// transitionFrom returns the transition that a step with the transition t would have taken from another state, which forbids it. The target
// stays that of t, unless the specification gives the action exactly one from there.
func (sv *SpecVersionState) transitionFrom(state string, t model.Transition) model.Transition {
	t.From = state
	if to, _ := sv.transitionMap().Leads(state, t.Action); len(to) == 1 {
		t.To = to[0] // if the specification has parts, those that do not take the action stay where the cause left them
	}
	return t
}

// ModelQueryCache has what follows from a specification and one version of its model. Each result is computed when it is first needed, also by
// readers, and is no part of the replicated state.
type ModelQueryCache struct {
	// compared guards the numbers of transitions that only the specification has (missing), and that only the model has (extra).
	compared       sync.Once
	missing, extra int

	// matched guards standsFor, which has for each state of the model the states of the specification that it may stand for.
	matched   sync.Once
	standsFor map[string][]string

	walked sync.Once
	// leftStates has the states that the model leaves by a transition that needed no acceptance. walked guards it.
	leftStates map[string]bool

	// forbiddenJudgements has the judgements that forbidden steps share, by reason. It belongs to the goroutine that calls Apply.
	forbiddenJudgements map[string]*typesv1.Judgement
	// These maps have the results of ActionsInGap, TransitionsFor, ActionsBetween and actionsAhead. They belong to that goroutine too.
	gaps        map[[2]string]possibleUnseenActions
	transitions map[[2]string][]model.Transition
	between     map[[2]string][]string
	ahead       map[string]possibleUnseenActions
	// graph is the result of Graph, or nil until it is needed. It belongs to that goroutine as well.
	graph *rules.Graph
}

// countDifferences counts the transitions that only the specification has (missing), and those that only the model has (extra).
func (sv *SpecVersionState) countDifferences() (missing, extra int) {
	cache := sv.Cache
	cache.compared.Do(func() {
		for t := range sv.specified {
			if !sv.Model.Has(t) {
				cache.missing++
			}
		}
		cache.extra = sv.Model.Len() - len(sv.specified) + cache.missing
	})
	return cache.missing, cache.extra
}

// standsFor returns the states of the specification that a state of the model may stand for, since a learned model has its own names. It
// returns none if no allowed run leads there, or if the model is too large to tell.
func (sv *SpecVersionState) standsFor(state string) []string {
	cache := sv.Cache
	cache.matched.Do(func() {
		m, _ := sv.Table().Match(sv.Model.Through(sv.ModelVersion))
		cache.standsFor = m.StandsFor
	})
	return cache.standsFor[state]
}

// maxCachedResults bounds the entries of each map that cachedResult fills.
const maxCachedResults = 1024

// cachedResult returns the value of a key in the map known. If there is none, it calls compute and stores the result. A full map is
// replaced by an empty one first.
func cachedResult[K comparable, V any](known *map[K]V, key K, compute func() V) V {
	v, ok := (*known)[key]
	if !ok {
		if *known == nil || len(*known) == maxCachedResults {
			*known = map[K]V{}
		}
		v = compute()
		(*known)[key] = v
	}
	return v
}

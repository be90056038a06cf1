package judge

import (
	"slices"
	"sync"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// SpecVersionState is what a shard keeps for one version of a specification: the definition, the model, and the counts of the version's
// deviations and rules. Its methods answer what the specification and the model allow.
//
// Take unpaid --[pay]-> paid --[ship]-> shipped. Definition has these transitions, and Model those that instances are known to take. If an
// order ships unpaid, Deviations counts unpaid --[ship]-> shipped, for all such orders together.
//
// Only the goroutine that applies log entries changes it. Its fields are replaced, or are copy-on-write sets, unless they say that they
// change in place. So a snapshot of the shard needs only a cheap Clone. The fields that are computed from the definition are nil until
// Define has set one.
type SpecVersionState struct {
	Key machine.SpecKey
	// Definition is the specification as its user has written it. It is nil until the specification is installed on this shard, which may
	// learn the mode of the model earlier.
	Definition *typesv1.Specification
	// specified has the transitions of the specification as a set, including the beginning of an instance.
	specified map[model.Transition]struct{}
	// transitionMap and Table return two indexes of the specification, which say where an action leads from a state; look-ups use the
	// second. Each function builds its index once.
	transitionMap func() *spec.Map
	Table         func() *lookup.Table
	// explanations caches the sentences that say why steps have deviated. They are not stored, so readers word them when they need them.
	explanations *judgementTextCache
	// Cache has answers that are computed from the specification and its model, such as the actions between two states. It is replaced
	// whenever the model changes.
	Cache *ModelQueryCache
	// TimeSettings has the durations that the specification sets: the transition timeout, the retention time and the clock tolerance.
	TimeSettings *timeoutAndPruneSettings
	// PredatesOrder is set if the version existed before the cluster ranked steps by their event times (feature.Order), so that its senders
	// never needed clocks that agree. Event times alone then make no step forbidden (feature.OldClocks).
	PredatesOrder bool
	// RuleSet has the specification's rules about data and deadlines. RuleCounts has this shard's counts for each rule, such as how often
	// it has passed, in the same order. The counts change in place.
	RuleSet    *rules.Set
	RuleCounts []*typesv1.RuleCounts
	// Mode says whether the model learns, is being sealed or is sealed.
	Mode typesv1.ModelMode
	// ModeRevision is the catalog's revision number for the mode of the model, by which a shard acknowledges a change of mode. It only
	// grows.
	ModeRevision uint64
	// Model is this shard's copy of the model: the transitions that instances are known to take. ModelVersion numbers the catalog's changes
	// of the model, and says how recent the copy is.
	Model        machine.VersionedSet
	ModelVersion uint64
	// Accepted has the transitions that are in the model because a person has reviewed and accepted them. It is empty below the feature
	// level feature.Lookup.
	Accepted machine.VersionedSet
	// Cleared has each transition whose deviation an acceptance has removed, with the version of the model at which that last happened. It
	// outlasts the acceptance. It is empty below the feature level feature.ClearedDeviations.
	Cleared machine.VersionedSet
	// Learned has the transitions that this shard has seen while the model learns, and that the catalog's model does not have yet.
	Learned machine.VersionedSet
	// Pending has the transitions that a sealed, learned model lacks, and that were found harmless so far: taken together, they do not
	// violate the specification. PendingVersion grows when the set changes.
	Pending        machine.VersionedSet
	PendingVersion uint64
	// Deviations has this shard's counts of each deviating transition, at most machine.MaxDeviations of them.
	Deviations sorted.Tree[*machine.DeviationStats]
	// Unshared has the counts of those deviating transitions that no snapshot of the shard refers to. They may change in place; all others
	// must be copied first.
	Unshared map[model.Transition]*machine.DeviationStats
	// Overflow counts the steps of the deviations that were evicted because the version had too many different ones
	// (machine.MaxDeviations). It is replaced, never changed, and nil until the first eviction.
	Overflow *statev1.OverflowRecord
	// FrontierTable is the stored table that says how each action moves the frontier of a run, and Frontiers is that table prepared for
	// use. Both are nil until the specification is installed with a table, and do not change after that.
	Frontiers     *model.Frontiers
	FrontierTable *statev1.FrontierTable
	// NamedFrontiers returns the table that moves the frontiers of runs, with the names of states added, which the explanation of a
	// violation needs. It computes the table once.
	NamedFrontiers func() *model.Frontiers
	// Rollout is the rollout that came before this version, or nil if there was none. It is kept to judge steps that happened during the
	// rollout, but arrive after its end.
	Rollout *endedRollout
	// Successor names the version to which a lazy migration moves this version's instances with their next step, if there is one.
	Successor SuccessorVersion
	// Uses counts the instances and tombstones of the version on this shard, which cannot drop the version while there are any. It is not
	// stored, but computed from their records.
	Uses int
	// Retired is set if this is only a stand-in for a version that the shard has dropped. It has just enough to show the steps that one
	// migrated instance took under that version (Judge.earlierSpec).
	Retired bool
}

// NewSpecVersionState returns a version with an empty model and without a definition.
func NewSpecVersionState(key machine.SpecKey) *SpecVersionState {
	return &SpecVersionState{
		Key: key, Mode: typesv1.ModelMode_MODEL_MODE_UNSPECIFIED,
		Model: machine.NewVersionedSet(), Accepted: machine.NewVersionedSet(), Learned: machine.NewVersionedSet(), Pending: machine.NewVersionedSet(),
		Cleared:    machine.NewVersionedSet(),
		Deviations: machine.NewTree(func(a, b *machine.DeviationStats) bool { return model.Compare(a.T, b.T) < 0 }),
		Unshared:   map[model.Transition]*machine.DeviationStats{},
	}
}

// Define gives the version its specification d, and builds the indexes, rules and caches that follow from it. If d is nil, the
// specification counts as not installed.
func (sv *SpecVersionState) Define(d *typesv1.Specification) {
	sv.Definition, sv.TimeSettings, sv.explanations, sv.Cache =
		d, timeSettingsOf(d), &judgementTextCache{known: map[judgementTextKey]*typesv1.Judgement{}}, &ModelQueryCache{}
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

// Clone returns a copy for a snapshot of the shard, which later changes of sv do not affect. The copy is not fit to judge steps. Clone also
// changes sv: the counts of its deviations are shared with the copy from now on, and are copied before their next change.
func (sv *SpecVersionState) Clone() *SpecVersionState {
	clear(sv.Unshared)
	c := *sv
	c.specified, c.Accepted, c.RuleCounts = nil, sv.Accepted.Clone(), rules.SumAll(sv.RuleCounts, nil)
	c.Model, c.Learned, c.Pending, c.Deviations = sv.Model.Clone(), sv.Learned.Clone(), sv.Pending.Clone(), sv.Deviations.Copy()
	c.Cleared = sv.Cleared.Clone()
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

// IsFinal reports whether a state is a terminal state of the specification. It does not ask the model.
func (sv *SpecVersionState) IsFinal(state string) bool {
	return sv.Table().HasState(state) && sv.Table().Final(state)
}

// HasJustFinished reports whether the latest step of an instance has led into a terminal state from another state. An instance that takes
// further steps in its terminal state is still active, and does not count.
func (sv *SpecVersionState) HasJustFinished(in *Instance) bool {
	return in.History.Len() > 0 && in.History.At(in.Latest()).T.From != in.State && sv.Definition != nil && sv.Table().Final(in.State)
}

// MayStay reports whether an instance that has finished in a state may still take steps, because the specification allows actions there
// that keep the state (stays), such as a comment on a delivered order. For a state that the specification lacks, it reports whether the
// specification has such actions anywhere.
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

// allowsByName reports whether the specification or its model has a transition, going by the names of its states and its action, as a
// look-up does.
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
// of the shard shares that memory with the model, as it did when it was first stored. sv may be nil.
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

// seenTargets returns the states to which the model says that an action leads from a state, sorted. Until the model is sealed, what this
// shard has learned counts too.
func (sv *SpecVersionState) seenTargets(from, action string) []string {
	to := sv.Model.Targets(from, action)
	if sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		to = append(to, sv.Learned.Targets(from, action)...)
		slices.Sort(to)
	}
	return to
}

// specMayChangeState reports whether an action may change a state that the sealed, learned model knows by a name which the specification
// lacks. That is so if the action leaves one of the specification's states for which the name may stand. Only the sender then knows what
// the next state is called.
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

// continuesFrom reports whether the model has a transition out of a state. It counts neither the transitions that a person has accepted,
// nor the actions that keep the state and are no progress, such as a comment.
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

// hasExitFrom reports whether a set of transitions has one from a state. Actions that keep the state and are no progress, such as a comment
// on an order, do not count.
func (sv *SpecVersionState) hasExitFrom(set machine.VersionedSet, state string) bool {
	return set.LeavesBut(state, sv.Table().MakesNoProgress)
}

// setAccepted replaces the set of transitions that people have accepted. It also removes this shard's counts of their deviations, since
// they count as reviewed. That includes a transition that the model has taken in while it was learning.
func (sv *SpecVersionState) setAccepted(list []*typesv1.Transition) {
	sv.Accepted.RemoveFunc(func(uint64) bool { return true })
	for _, t := range list {
		sv.Accepted.Add(machine.TransitionOf(t), 1)
		sv.RemoveDeviation(machine.TransitionOf(t))
	}
	sv.Cache = &ModelQueryCache{}
}

// noteCleared records that the deviations of the accepted transitions were removed at a version of the model.
func (sv *SpecVersionState) noteCleared(modelVersion uint64) {
	for accepted := range sv.Accepted.All() {
		sv.Cleared.Remove(accepted.Transition)
		sv.Cleared.Add(accepted.Transition, modelVersion)
	}
}

// wasCleared reports whether an acceptance has removed the count of the step o. Its withdrawal must not cancel a later step that deviates
// after the acceptance has expired.
func (sv *SpecVersionState) wasCleared(o DeviatingStep) bool {
	cleared, ok := sv.Cleared.Get(o.T)
	judgedBy := o.Judgement.GetModelVersion()
	return ok && judgedBy != 0 && judgedBy < cleared.Version()
}

// acceptsUnspecified reports whether a person has accepted the transition t, although the specification does not have it.
func (sv *SpecVersionState) acceptsUnspecified(t model.Transition) bool {
	return sv.Accepted.Has(t) && !sv.Specifies(t)
}

// AddPending adds a deviating transition to the pending deviations, those that were found harmless so far. It does not if the judgement
// says that the transition violates the specification, alone or together with them. It also does nothing if the model has the transition,
// or if there are too many pending deviations.
func (sv *SpecVersionState) AddPending(t model.Transition, judgement *typesv1.Judgement) {
	violates := judgement.GetVerdict() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT ||
		judgement.GetWithPending() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	if !violates && !sv.Model.Has(t) && sv.Pending.Len() < machine.MaxPending && sv.Pending.Add(t, sv.PendingVersion+1) {
		sv.PendingVersion++
	}
}

// lookupJudgement returns the judgement, the verdict with its details, for a step that was looked up and whose transition t the model
// lacks. reason is what the look-up has found, as one of the Reason constants of package model. The judgement has no explaining sentence;
// readers add that. Forbidden steps with the same reason share it, so the caller must not change it. Where the judgement says whether the
// model is equivalent to the specification, it means that both have the same transitions.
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

// originOfUnknownState returns the step that has led an instance into a state that its specification lacks. That step is the origin under
// which the instance's next step counts, as a mere consequence. It returns nil if the instance has no history. level is the feature level.
func (sv *SpecVersionState) originOfUnknownState(in *Instance, level uint32) *typesv1.Origin {
	if !in.History.Has(in.Latest()) {
		return nil
	}
	last := in.History.At(in.Latest())
	o := last.Origin
	if o == nil || !o.GetDeviates() && last.T.From != last.T.To {
		return sv.originAt(in, in.Latest())
	}
	if o.GetDeviates() && sv.Model.Has(machine.TransitionOf(o.GetTransition())) { // a person has accepted the origin's transition since
		return &typesv1.Origin{Seq: o.GetSeq(), Transition: o.GetTransition()}
	}
	// The origin may have been an accepted step whose acceptance has ended since, so it is described anew.
	if level >= feature.ExpiredOrigin && !o.GetDeviates() && in.History.Has(o.GetSeq()) {
		return sv.originAt(in, o.GetSeq())
	}
	return o
}

// originAt describes the step seq, which must still be in the instance's history, as the origin of a later forbidden step: the earlier step
// that explains it.
func (sv *SpecVersionState) originAt(in *Instance, seq uint64) *typesv1.Origin {
	st := in.History.At(seq)
	return &typesv1.Origin{Seq: seq, Transition: machine.TransitionProto(*st.T), Deviates: st.Verdict != typesv1.Verdict_VERDICT_OK && !sv.Model.Has(*st.T)}
}

// transitionFrom returns the transition t as it would be if it began in another state, one in which it is forbidden. That is needed to
// explain a step that the state after its cause forbids. The target stays that of t, unless the specification gives the action exactly one
// target from that state.
func (sv *SpecVersionState) transitionFrom(state string, t model.Transition) model.Transition {
	t.From = state
	if to, _ := sv.transitionMap().Leads(state, t.Action); len(to) == 1 {
		// In a specification that is composed of parallel parts, the parts that do not take the action stay where the step's cause left
		// them.
		t.To = to[0]
	}
	return t
}

// ModelQueryCache has answers that follow from a specification and one version of its model. Each is computed when it is first needed, also
// by readers, and is no part of the replicated state.
type ModelQueryCache struct {
	// missing is the number of transitions that only the specification has, and extra the number that only the model has. compared sees to
	// it that they are counted once.
	compared       sync.Once
	missing, extra int

	// standsFor has, for each state of a learned model, the states of the specification that it may stand for. matched sees to it that the
	// map is computed once.
	matched   sync.Once
	standsFor map[string][]string

	walked sync.Once
	// leftStates is true for the states that the model leaves by a transition that no person had to accept. It is computed once, under the
	// sync.Once walked.
	leftStates map[string]bool

	// forbiddenJudgements has one judgement for each reason why a look-up forbids steps, which all such steps share to save memory. Only
	// the goroutine that applies log entries may use it.
	forbiddenJudgements map[string]*typesv1.Judgement
	// These maps cache searches of the specification: gaps has the actions on any path between two states, transitions the transitions
	// with an action and a target, between the actions that lead directly from one state to another, and ahead the actions that may still
	// follow a state. Only the goroutine that applies log entries may use them.
	gaps        map[[2]string]possibleUnseenActions
	transitions map[[2]string][]model.Transition
	between     map[[2]string][]string
	ahead       map[string]possibleUnseenActions
	// graph has all transitions that a correct instance can take, or is nil until it is needed. Only the goroutine that applies log entries
	// may use it.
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

// maxCachedResults bounds the memory of each map that caches answers about a specification. A map with this many is emptied before it gets
// another.
const maxCachedResults = 1024

// cachedResult returns the value of a key in known, a map that serves as a cache. If there is none, it calls compute and stores the result.
// A map that has reached its size limit is replaced by an empty one first.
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

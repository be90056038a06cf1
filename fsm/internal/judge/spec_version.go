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

// SpecVersionState is the state of one version of a specification on a shard. Its fields are replaced or grow in
// copy-on-write sets; a snapshot clones it.
type SpecVersionState struct {
	Key machine.SpecKey
	// Definition is nil until the specification is installed. The shard may receive the mode of the model
	// earlier.
	Definition *typesv1.Specification
	// specified has the transitions of the definition, for look-ups.
	specified map[model.Transition]struct{}
	// transitionMap and table return the definition in other forms, which they compute once.
	transitionMap func() *spec.Map
	Table         func() *lookup.Table
	explanations  *explanationCache
	// Cache is replaced whenever the model changes.
	Cache *ModelCache
	// AgeLimits has the rules of the definition about the age of instances.
	AgeLimits *ageLimits
	// PredatesOrder is set if the programs of the version never needed clocks that agree; see feature.OldClocks.
	PredatesOrder bool
	// RuleSet has its rules about data and deadlines. RuleCounts is in their order, and changes in place.
	RuleSet    *rules.Set
	RuleCounts []*typesv1.RuleCounts
	Mode       typesv1.ModelMode
	// ModeRevision is the catalog's count of mode changes; it only grows.
	ModeRevision uint64
	// Model has the transitions of the catalog at modelVersion.
	Model        versioned.Set
	ModelVersion uint64
	// Accepted has the transitions of the model that somebody has accepted. It is empty before feature.Lookup.
	Accepted versioned.Set
	// Learned has the transitions that this shard has learned and the model does not have yet.
	Learned versioned.Set
	// Pending has the judged deviations that, taken together, do not violate the specification. pendingVersion
	// grows when pending changes.
	Pending        versioned.Set
	PendingVersion uint64
	Deviations     sorted.Tree[*machine.DeviationCount]
	// Unshared has the deviations that no snapshot shares, and that may therefore change in place.
	Unshared map[model.Transition]*machine.DeviationCount
	// Overflow is immutable. It is nil until deviations have had to make room for others.
	Overflow *statev1.OverflowRecord
	// Frontiers is FrontierTable in the form in which followStep uses it. Both are nil until the specification
	// is installed with a table, and do not change after that.
	Frontiers     *model.Frontiers
	FrontierTable *statev1.FrontierTable
	// NamedFrontiers returns the table for explanations, which it computes once.
	NamedFrontiers func() *model.Frontiers
	// Rollout is nil unless the version follows a rollout.
	Rollout   *endedRollout
	Successor SuccessorVersion
	// Uses counts the instances and tombstones of the version. It is computed from the records.
	Uses int
	// Retired is set for the stand-in of a version that the shard has dropped; see Shard.earlierSpec.
	Retired bool
}

func NewSpecVersionState(key machine.SpecKey) *SpecVersionState {
	return &SpecVersionState{
		Key: key, Mode: typesv1.ModelMode_MODEL_MODE_UNSPECIFIED,
		Model: versioned.NewSet(), Accepted: versioned.NewSet(), Learned: versioned.NewSet(), Pending: versioned.NewSet(),
		Deviations: machine.NewTree(func(a, b *machine.DeviationCount) bool { return model.Compare(a.T, b.T) < 0 }),
		Unshared:   map[model.Transition]*machine.DeviationCount{},
	}
}

// Define sets the definition. If it is nil, the specification counts as not installed.
func (sv *SpecVersionState) Define(d *typesv1.Specification) {
	sv.Definition, sv.AgeLimits, sv.explanations, sv.Cache = d, ageLimitsOf(d), &explanationCache{known: map[explanationKey]*typesv1.Judgement{}}, &ModelCache{}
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

// HasState reports whether the specification or its model has a state.
func (sv *SpecVersionState) HasState(state string) bool {
	return sv.Table().HasState(state) || sv.Model.Reaches(state) || sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED && sv.Learned.Reaches(state)
}

func (sv *SpecVersionState) IsFinal(state string) bool {
	return sv.Table().HasState(state) && sv.Table().Final(state)
}

// HasJustFinished reports whether the last step of an instance has led into a final state. One that takes more steps there is busy.
func (sv *SpecVersionState) HasJustFinished(in *Instance) bool {
	return in.History.Len() > 0 && in.History.At(in.Latest()).T.From != in.State && sv.Definition != nil && sv.Table().Final(in.State)
}

// MayStay reports whether a finished instance may still take steps.
func (sv *SpecVersionState) MayStay(state string) bool {
	table := sv.Table()
	return len(table.Staying(state)) > 0 || table.HasStays() && !table.HasState(state)
}

// TimeAllowed returns how long an instance may go without a step, whether that counts now or not.
// An instance without a history has no deadline.
func (sv *SpecVersionState) TimeAllowed(kind DeadlineKind, inst *Instance) (d int64, ok bool) {
	switch r := sv.AgeLimits; {
	case inst.History.Len() == 0:
	case kind == TimeoutDeadline && inst.Possible.GetExcused() && inst.History.At(inst.Latest()).hasExcuse(true):
	case kind == TimeoutDeadline && inst.OrderUnknown && inst.hasUndecided(timeoutFault(inst.Latest())):
	case kind == TimeoutDeadline && r.Timeout > 0 && inst.TimedOut != inst.Latest():
		return r.Timeout, !sv.RuleSet.OwnsTimeout(inst.Rules, inst.State)
	case kind == PruneDeadline && r.prune > 0 && r.mayPrune(inst.State):
		return r.prune, !sv.RuleSet.HasPendingDeadline(inst.Rules, inst.State)
	}
	return 0, false
}

// allowsByName reports whether a look-up finds a transition in the specification or in its model.
func (sv *SpecVersionState) allowsByName(t model.Transition) bool {
	_, forbidden := sv.Table().Find(t)
	return forbidden == "" || sv.findTransition(t) != nil
}

// findTransition returns the model's copy of a transition, nil if the model neither has it nor has just learned it.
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

// InternTransition returns a transition that shares its memory with the model if it can, as it did after Apply. p may be nil.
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

// Full reports whether the model has reached the limit: the states of a model that large almost always carry data.
func (sv *SpecVersionState) Full() bool {
	return sv.Model.Len()+sv.Learned.Len() >= spec.MaxModelTransitions
}

// seenTargets lists the states to which an action leads in the model, sorted.
func (sv *SpecVersionState) seenTargets(from, action string) []string {
	to := sv.Model.Targets(from, action)
	if sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		to = append(to, sv.Learned.Targets(from, action)...)
		slices.Sort(to)
	}
	return to
}

// leadsOn reports whether, in a state with a name of the sealed model's own, the specification may take an action to
// another state. Only the program knows what that state is called.
func (sv *SpecVersionState) leadsOn(state, action string) bool {
	table := sv.Table()
	if sv.Mode != typesv1.ModelMode_MODEL_MODE_SEALED || table.HasState(state) || action == spec.Internal {
		return false
	}
	return slices.ContainsFunc(sv.standsFor(state), func(at string) bool {
		to := table.Targets(at, action)
		return len(to) > 0 && !slices.Contains(to, at)
	})
}

// ended reports whether the state is terminal as far as the model knows: a transition leads there and none leads
// away. While the model learns, the transitions that the shard has learned count as part of the model. A state that
// the model does not know at all is not terminal: an instance that left the model need not be finished.
func (sv *SpecVersionState) ended(state string) bool {
	if sv.Mode == typesv1.ModelMode_MODEL_MODE_SEALED {
		return sv.Model.Reaches(state) && !sv.leaves(sv.Model, state)
	}
	return (sv.Model.Reaches(state) || sv.Learned.Reaches(state)) && !sv.leaves(sv.Model, state) && !sv.leaves(sv.Learned, state)
}

// continuesFrom reports whether the model leaves a state without the help of an acceptance.
func (sv *SpecVersionState) continuesFrom(state string) bool {
	if sv.Accepted.Len() == 0 {
		return sv.leaves(sv.Model, state)
	}
	d := sv.Cache
	d.walked.Do(func() {
		d.left = map[string]bool{}
		for _, t := range slices.DeleteFunc(sv.Model.Through(sv.ModelVersion), sv.Accepted.Has) {
			d.left[t.From] = d.left[t.From] || !sv.Table().MakesNoProgress(t)
		}
	})
	return d.left[state]
}

// leaves reports whether a set has a transition from a state, other than those of stays.
func (sv *SpecVersionState) leaves(set versioned.Set, state string) bool {
	return set.LeavesBut(state, sv.Table().MakesNoProgress)
}

// accept replaces the accepted transitions. Their deviations are reviewed, also those that a learning model took.
func (sv *SpecVersionState) accept(list []*typesv1.Transition) {
	sv.Accepted.RemoveFunc(func(uint64) bool { return true })
	for _, t := range list {
		sv.Accepted.Add(machine.TransitionOf(t), 1)
		sv.RemoveDeviation(machine.TransitionOf(t))
	}
	sv.Cache = &ModelCache{}
}

// exempts reports whether somebody has accepted a transition that the specification does not have.
func (sv *SpecVersionState) exempts(t model.Transition) bool {
	return sv.Accepted.Has(t) && !sv.Specifies(t)
}

// AddPending adds a deviation to the pending set unless it violates the specification, alone or together with the
// pending deviations.
func (sv *SpecVersionState) AddPending(t model.Transition, judgement *typesv1.Judgement) {
	violates := judgement.GetVerdict() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT || judgement.GetWithPending() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	if !violates && !sv.Model.Has(t) && sv.Pending.Len() < machine.MaxPending && sv.Pending.Add(t, sv.PendingVersion+1) {
		sv.PendingVersion++
	}
}

// lookedUp returns the judgement for a reason of a look-up, without words; see WithExplanation. By name, a model is equivalent
// to its specification if both have the same transitions.
func (sv *SpecVersionState) lookedUp(t model.Transition, reason string) *typesv1.Judgement {
	if judgement := sv.Cache.forbidding[reason]; judgement != nil && judgement.GetPendingVersion() == sv.PendingVersion {
		return judgement
	}
	missing, extra := sv.differences()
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
	if sv.Cache.forbidding == nil {
		sv.Cache.forbidding = map[string]*typesv1.Judgement{}
	}
	sv.Cache.forbidding[reason] = judgement
	return judgement
}

// strayedBy returns the step by which an instance left the states of its specification, nil if it has no history.
func (sv *SpecVersionState) strayedBy(inst *Instance, level uint32) *typesv1.Origin {
	if !inst.History.Has(inst.Latest()) {
		return nil
	}
	last := inst.History.At(inst.Latest())
	o := last.Origin
	if o == nil || !o.GetDeviates() && last.T.From != last.T.To {
		return sv.originAt(inst, inst.Latest())
	}
	if o.GetDeviates() && sv.Model.Has(machine.TransitionOf(o.GetTransition())) { // accepted in the meantime
		return &typesv1.Origin{Seq: o.GetSeq(), Transition: o.GetTransition()}
	}
	if level >= feature.ExpiredOrigin && !o.GetDeviates() && inst.History.Has(o.GetSeq()) { // its acceptance may have ended
		return sv.originAt(inst, o.GetSeq())
	}
	return o
}

// originAt describes a step of the history as the origin of a later one.
func (sv *SpecVersionState) originAt(inst *Instance, seq uint64) *typesv1.Origin {
	st := inst.History.At(seq)
	return &typesv1.Origin{Seq: seq, Transition: machine.TransitionProto(*st.T), Deviates: st.Verdict != typesv1.Verdict_VERDICT_OK && !sv.Model.Has(*st.T)}
}

// ledFrom returns the transition that a step would have taken from a state that forbids it.
func (sv *SpecVersionState) ledFrom(state string, t model.Transition) model.Transition {
	t.From = state
	if to, _ := sv.transitionMap().Leads(state, t.Action); len(to) == 1 {
		t.To = to[0] // if the specification has parts, those that do not take the action stay where the cause left them
	}
	return t
}

// ModelCache has what follows from a specification and one version of its model. Each result is computed when it is first
// needed, also by readers, and is no part of the state.
type ModelCache struct {
	compared       sync.Once
	missing, extra int

	matched   sync.Once
	standsFor map[string][]string

	walked sync.Once
	// left has the states that the model leaves by a transition that needed no acceptance.
	left map[string]bool

	// forbidding has the judgements that forbidden steps share, by reason. It belongs to the goroutine that calls Apply.
	forbidding map[string]*typesv1.Judgement
	// These have results of ActionsInGap, TransitionsFor, ActionsBetween and ahead. They belong to that goroutine too.
	gaps        map[[2]string]possibleActions
	transitions map[[2]string][]model.Transition
	between     map[[2]string][]string
	ahead       map[string]possibleActions
	// graph is nil until it is needed, and belongs to that goroutine as well.
	graph *rules.Graph
}

// differences counts the transitions that only the specification has, and those that only the model has.
func (sv *SpecVersionState) differences() (missing, extra int) {
	d := sv.Cache
	d.compared.Do(func() {
		for t := range sv.specified {
			if !sv.Model.Has(t) {
				d.missing++
			}
		}
		d.extra = sv.Model.Len() - len(sv.specified) + d.missing
	})
	return d.missing, d.extra
}

// standsFor returns the states of the specification that a state of the model may stand for. It returns none if no
// allowed run leads there, or if the model is too large to tell.
func (sv *SpecVersionState) standsFor(state string) []string {
	d := sv.Cache
	d.matched.Do(func() {
		m, _ := sv.Table().Match(sv.Model.Through(sv.ModelVersion))
		d.standsFor = m.StandsFor
	})
	return d.standsFor[state]
}

// maxCachedResults bounds each map of remembered.
const maxCachedResults = 1024

// cachedResult returns what compute has returned for a key, or calls it.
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

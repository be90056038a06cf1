package rollout

import (
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// forever is the duration that stands for "no limit", in timeouts and in retention times.
const forever = time.Duration(math.MaxInt64)

// indexedVersion is one version of a specification, with indexes of its states, actions, timeouts and prunable states.
type indexedVersion struct {
	def   *typesv1.Specification
	table *lookup.Table
	// states and actions are sorted.
	states, actions []string
	// timeouts has the limits of the states that have a timeout of their own. It has forever for "none".
	timeouts map[string]time.Duration
	// looping has the states with a loop that restarts the transition timeout, and prunable the states that prunable_states lists.
	looping, prunable map[string]bool
}

func newIndexedVersion(def *typesv1.Specification) *indexedVersion {
	v := &indexedVersion{
		def: def, table: lookup.New(def), timeouts: map[string]time.Duration{},
		looping: map[string]bool{}, prunable: setOf(def.GetPrunableStates().GetStates()),
	}
	for _, t := range def.GetTransitions() {
		v.states, v.actions = append(v.states, t.From, t.To), append(v.actions, t.Action)
		if t.From == t.To && !v.table.MakesNoProgress(transitionOf(t)) {
			v.looping[t.From] = true
		}
	}
	v.states, v.actions = union(v.states), union(v.actions)
	for _, t := range def.GetTimeouts() {
		v.timeouts[t.GetState()] = orForever(t.GetTimeout().AsDuration())
	}
	return v
}

func transitionOf(t *typesv1.Transition) spec.Transition {
	return spec.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

func orForever(d time.Duration) time.Duration {
	if d == 0 {
		return forever
	}
	return d
}

// lacks reports whether the programs of a version never take an action.
func (v *indexedVersion) lacks(action string) bool {
	return action != spec.Initialisation && !v.table.HasAction(action)
}

// stateTimeout is how long an instance may stay in a state. after is forever if there is no limit.
type stateTimeout struct {
	after time.Duration
	// restarts is set if the time counts from the last step, and not from entering the state.
	restarts bool
}

func (v *indexedVersion) timeoutIn(state string) stateTimeout {
	if d, listed := v.timeouts[state]; listed {
		return stateTimeout{after: d}
	}
	if v.table.Final(state) && !v.def.GetTimeoutInTerminalStates() {
		return stateTimeout{after: forever}
	}
	return stateTimeout{after: orForever(v.def.GetTransitionTimeout().AsDuration()), restarts: v.looping[state]}
}

// stricter reports whether t can expire for an instance for which other has not expired.
func (t stateTimeout) stricter(other stateTimeout) bool {
	losesRestarts := other.restarts && !t.restarts && t.after != forever
	return t.after < other.after || losesRestarts
}

// retentionIn returns how long the version keeps an instance in a state before it prunes it, or forever.
func (v *indexedVersion) retentionIn(state string) time.Duration {
	switch kind := v.def.GetPrunableStates().GetKind(); {
	case kind == typesv1.PrunableStates_KIND_ALL, kind == typesv1.PrunableStates_KIND_TERMINAL && v.table.Final(state), v.prunable[state]:
		return orForever(v.def.GetPruneTimeout().AsDuration())
	}
	return forever
}

// hasRule reports whether a version has a rule with the same name and meaning.
func (v *indexedVersion) hasRule(r *typesv1.Rule) bool {
	return slices.ContainsFunc(v.def.GetRules(), func(o *typesv1.Rule) bool { return o.Name == r.Name && sameMeaning(o, r) })
}

func sameMeaning(a, b *typesv1.Rule) bool {
	sameTexts := a.Require == b.Require && a.When == b.When && a.Within == b.Within
	sameActions := slices.Equal(union(a.Actions), union(b.Actions)) && slices.Equal(union(a.Expect), union(b.Expect))
	return sameTexts && sameActions && sameKeys(a, b)
}

func sameKeys(a, b *typesv1.Rule) bool {
	return slices.Equal(a.Per, b.Per) && slices.Equal(a.ForEvery, b.ForEvery)
}

// reportsInputsOf reports whether the code of a version is known to send the data and the metadata that a rule of another version reads.
func (v *indexedVersion) reportsInputsOf(r *typesv1.Rule) bool {
	needs := rules.NeedsOf(r)
	undeclared := func(field string) bool {
		return !slices.ContainsFunc(v.def.GetData(), func(f *typesv1.DataField) bool { return f.GetName() == field })
	}
	return !slices.ContainsFunc(slices.Concat(needs.Fields, needs.Keys), undeclared) && v.readsMeta(needs.Meta)
}

// readsMeta reports whether the rules of a version read all of some fields of the metadata.
func (v *indexedVersion) readsMeta(fields []string) bool {
	for _, r := range v.def.GetRules() {
		read := rules.NeedsOf(r).Meta
		fields = slices.DeleteFunc(slices.Clone(fields), func(field string) bool { return slices.Contains(read, field) })
	}
	return len(fields) == 0
}

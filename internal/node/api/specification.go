package api

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rollout"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MaxListedTransitions bounds each list of transitions in an answer: those that were added to a
// specification, those that were removed from it, and those that it forbids.
const MaxListedTransitions = 100

// CheckFeatures refuses a specification that needs a higher feature level than the cluster has.
func CheckFeatures(c catalog.Cluster, s *typesv1.Specification) error {
	for _, r := range s.GetRules() {
		if level := rules.Level(r); c.FeatureLevel < level {
			return feature.Refusal(fmt.Sprintf("the rule %q of the specification %q needs", r.GetName(), s.GetName()),
				level, c.FeatureLevel, feature.UpgradeAll)
		}
	}
	return nil
}

// CheckKnown refuses a specification with fields, at any depth, that only a newer release knows. This
// release would lose them. The error says where the first one is.
func CheckKnown(s *typesv1.Specification) error {
	return checkKnown(fmt.Sprintf("the specification %.*q", spec.MaxSpecNameBytes, s.GetName()), s)
}

// ReopenedStates returns the states that were terminal in a version of the specification with the given key, and were not in the next.
func ReopenedStates(c *catalog.Catalog, key machine.SpecKey) rollout.Reopened {
	reopened, versions := rollout.Reopened{}, c.Versions(key.Namespace, key.Name)
	for i := 1; i < len(versions); i++ {
		reopened.Add(versions[i].Definition, versions[i-1].Definition, versions[i-1].AppliedAt)
	}
	return reopened
}

// ChooseModel returns the definition to store for the compiled request s, which may be nil. before is the newest version, and is empty if
// there is none. A request that names no model is its own model, unless before is learned.
func ChooseModel(before catalog.SpecView, s *typesv1.Specification) (*typesv1.Specification, error) {
	s, err := spec.ChooseModel(s, before.Definition)
	return s, Refusal(err)
}

// Introduction returns the content of the command that introduces a specification. before is the
// version that new instances follow now, and is empty if there is none. Introduction computes which
// transitions the new model adopts from the model of this version.
func Introduction(catalog *catalog.Catalog, before catalog.SpecView, namespace string, s *typesv1.Specification) *statev1.Introduction {
	i := &statev1.Introduction{Specification: s, FromVersion: before.Key.Version}
	if _, same := catalog.SameVersion(namespace, s); same || before.Key.Version == 0 {
		return i
	}
	known, _, _ := catalog.ModelTransitions(before.Key)
	old, errOld := spec.FromProto(before.Definition)
	next, errNext := spec.FromProto(s)
	if errOld != nil || errNext != nil {
		return i
	}
	taken := model.Takeover(old, next, known)
	taken = slices.DeleteFunc(taken, among(forbiddenIn(s, next, taken)))
	// An acceptance of a step that the old specification allowed was no exception to it, and is none to the new one.
	holds, settled, specified := among(forbiddenIn(before.Definition, old, known), taken), Settled(catalog, before.Key), specifies(s)
	accepted := slices.DeleteFunc(known, func(t model.Transition) bool { return !settled(t) || !holds(t) || specified(t) })
	taken, i.Accepted = slices.DeleteFunc(taken, among(accepted)), transitions(accepted)
	i.TakenOver = transitions(taken)
	return i
}

// among returns a function that reports whether one of the lists has a transition.
func among(lists ...[]model.Transition) func(model.Transition) bool {
	all := model.Union(lists...)
	return func(t model.Transition) bool {
		_, found := slices.BinarySearchFunc(all, t, model.Compare)
		return found
	}
}

// specifies returns a function that reports whether a specification has a transition.
func specifies(s *typesv1.Specification) func(model.Transition) bool {
	return among(ModelTransitions(s.GetTransitions()), []model.Transition{model.Init(s.GetInitialState())})
}

// describeAcceptances adds what became of the acceptances of the previous version to the response about the version key.
func describeAcceptances(resp *spexv1.ApplySpecificationResponse, catalog *catalog.Catalog, before, key machine.SpecKey, s *typesv1.Specification) {
	old, _, _ := catalog.ModelTransitions(before)
	now, _, _ := catalog.ModelTransitions(key)
	settled, specified, stays := Settled(catalog, before), specifies(s), among(now)
	var kept, dropped []model.Transition
	for _, t := range old {
		switch {
		case !settled(t), specified(t):
		case stays(t):
			kept = append(kept, t)
		default:
			dropped = append(dropped, t)
		}
	}
	resp.AcceptancesKept, resp.AcceptancesKeptCount = transitions(kept[:min(len(kept), MaxListedTransitions)]), uint32(len(kept))
	resp.AcceptancesDropped, resp.AcceptancesDroppedCount = transitions(dropped[:min(len(dropped), MaxListedTransitions)]), uint32(len(dropped))
}

// Applied returns the answer to ApplySpecification. It describes the applied version, and how its
// transitions differ from those of before, the previous version.
func Applied(catalog *catalog.Catalog, before catalog.SpecView, namespace string, s *typesv1.Specification, i *statev1.Introduction, res *catalog.Result) *spexv1.ApplySpecificationResponse {
	resp := &spexv1.ApplySpecificationResponse{
		Name: s.GetName(), Version: res.Version, Changed: res.Changed, CatalogIndex: res.Index, Restored: res.Restored,
		FirstModel: max(s.GetFirstModel(), typesv1.FirstModel_FIRST_MODEL_LEARNED), PreviousVersion: before.Key.Version,
		RolloutOpen: s.GetRollout() != nil,
	}
	if m, ok := catalog.Model(machine.SpecKey{Namespace: namespace, Name: s.GetName(), Version: res.Version}); ok {
		resp.ModelMode = m.Mode
		if res.Changed && before.Model.Accepted > 0 {
			describeAcceptances(resp, catalog, before.Key, m.Key, s)
		}
	}
	if res.Changed && !res.Restored {
		resp.TakenOver = uint32(len(i.GetTakenOver()))
	}
	DescribeChange(resp, before.Definition, s)
	return resp
}

// DescribeChange sets in a response the warnings about s, and how s differs from before, which may be nil.
func DescribeChange(resp *spexv1.ApplySpecificationResponse, before, s *typesv1.Specification) {
	if before != nil {
		resp.Added, resp.AddedCount = missing(s, before)
		resp.Removed, resp.RemovedCount = missing(before, s)
	}
	addRemarks(resp, before, s)
}

// missing returns the first transitions that s has and other lacks, at most MaxListedTransitions. n is the number of all such
// transitions. It counts the loops of stays without listing them: the changes name their actions.
func missing(s, other *typesv1.Specification) (some []*typesv1.Transition, n uint32) {
	have, places := make(map[model.Transition]bool, len(other.GetTransitions())), spec.NewMap(s)
	for _, t := range ModelTransitions(other.GetTransitions()) {
		have[t] = true
	}
	for _, t := range s.GetTransitions() {
		if have[ModelTransitions([]*typesv1.Transition{t})[0]] {
			continue
		}
		if n++; len(some) < MaxListedTransitions && !places.Stays(t.GetFrom(), t.GetAction()) {
			some = append(some, t)
		}
	}
	return some, n
}

// transitions is the inverse of ModelTransitions.
func transitions(list []model.Transition) []*typesv1.Transition {
	out := make([]*typesv1.Transition, len(list))
	for i, t := range list {
		out[i] = &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
	}
	return out
}

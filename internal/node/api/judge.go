package api

import (
	"errors"
	"fmt"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// ModelKey names a version of a model in the cache of a judge.
type ModelKey struct {
	Spec    machine.SpecKey
	Version uint64
}

// Checker returns the checker of the version of a model that v names, from the cache if
// possible. It fails with REASON_MODEL_CHANGED if the catalog has another version.
func Checker[P comparable](cache *model.Cache[ModelKey, P], catalog *catalog.Catalog, v catalog.SpecView) (*model.Checker, error) {
	key := ModelKey{v.Key, v.Model.Version}
	if c, ok := cache.Checker(key); ok {
		return c, nil
	}
	transitions, m, ok := catalog.ModelTransitions(v.Key)
	if !ok || m.Version != v.Model.Version {
		return nil, refusal.Errorf(typesv1.Reason_REASON_MODEL_CHANGED, "the model of %q has changed during the call: try again", v.Key.Name)
	}
	s, err := spec.FromProto(v.Definition)
	if err != nil {
		return nil, fmt.Errorf("the catalog's copy of the specification is not valid: %w", err)
	}
	return cache.Keep(key, model.NewChecker(s, transitions)), nil
}

// ErrNoEvidence means that the shard does not have the versions that Evidence needs for a step.
var ErrNoEvidence = errors.New("the shard does not have the versions of the specification, the model and the pending deviations that the step names")

// Evidence reads from the shard what a step is judged against: the specification, its model and the
// pending deviations, in the versions that the case names.
func Evidence(machine *fsm.Shard, c fsm.Case) (model.Versions, error) {
	e, have := machine.Evidence(c.Spec, c.ModelVersion, c.PendingVersion)
	if !have {
		return model.Versions{}, ErrNoEvidence
	}
	s, err := spec.FromProto(e.Definition)
	if err != nil {
		return model.Versions{}, fmt.Errorf("the shard's copy of the specification is not valid: %w", err)
	}
	return model.Versions{Spec: s, Model: e.Model, Pending: e.Pending, Accepted: e.Accepted}, nil
}

// RecordVerdict returns the command that records the judgement about the step of a case.
func RecordVerdict(c fsm.Case, j model.Judgement) *statev1.Command {
	var allowed []string
	if j.AllowedActions != nil {
		allowed = *j.AllowedActions
	}
	return &statev1.Command{Kind: &statev1.Command_RecordVerdict{RecordVerdict: &statev1.RecordVerdict{Step: c.Ref.Proto(), Judgement: &typesv1.Judgement{
		Verdict: j.Verdict, Reason: j.Reason, Explanation: j.Explanation, WithPending: j.WithPending, BaselineEquivalent: j.BaselineEquivalent,
		Rule: string(j.Rule), Grade: string(j.Grade),
		SpecVersion: c.Spec.Version, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion, AllowedActions: allowed,
	}}}}
}

// JudgeDeviations returns the commands that record joint judgements. judged has the judgements
// about the first deviations in task.Next, in the same order.
func JudgeDeviations(key machine.SpecKey, task catalog.JointTask, judged []*typesv1.JointJudgement) []*statev1.Command {
	cmds := make([]*statev1.Command, len(judged))
	for i, t := range transitions(task.Next[:len(judged)]) {
		cmds[i] = &statev1.Command{Principal: "spex/judge", Kind: &statev1.Command_JudgeDeviation{JudgeDeviation: &statev1.JudgeDeviation{
			Spec: key.Proto(), Transition: t, Judgement: judged[i],
		}}}
	}
	return cmds
}

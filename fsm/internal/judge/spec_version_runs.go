package judge

import (
	"fmt"
	"slices"
	"sync"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// InstallFrontiers gives the version the table that moves the frontiers of its runs, unless it has one. t may be nil. It returns an error
// if the table is malformed.
func (sv *SpecVersionState) InstallFrontiers(t *statev1.FrontierTable) error {
	if sv.Frontiers != nil {
		return nil
	}
	fs, err := FrontiersOf(sv.Key.Name, t)
	if err == nil {
		sv.Frontiers, sv.FrontierTable = fs, t
		sv.NamedFrontiers = sync.OnceValue(func() *model.Frontiers { return frontiersWithNames(fs, sv.Definition) })
	}
	return err
}

// FrontiersOf checks a stored frontier table of the specification with the given name, and prepares it for use. It returns nil for a nil
// table.
func FrontiersOf(name string, t *statev1.FrontierTable) (*model.Frontiers, error) {
	if t == nil {
		return nil, nil
	}
	table := model.FrontierTable{Spec: name, Actions: t.GetActions(), Start: t.GetStart(), States: make([][]string, len(t.GetPlaces()))}
	for i, node := range t.GetPlaces() {
		if len(node.GetActions()) != len(node.GetTargets()) {
			return nil, fmt.Errorf("frontier table of %q: place %d has %d actions and %d targets, but each action needs one target", name, i, len(node.GetActions()), len(node.GetTargets()))
		}
		steps := make([]model.FrontierStep, len(node.GetActions()))
		for k, action := range node.GetActions() {
			steps[k] = model.FrontierStep{Action: action, To: node.GetTargets()[k]}
		}
		table.Steps = append(table.Steps, steps)
	}
	return model.FrontiersFrom(table)
}

// frontiersWithNames computes the frontier table from a definition again, for explanations. The stored table has no names of states, which
// are needed to name the part of a specification that forbids an action. It returns stored if the specification has no parts, or if the
// tables differ.
func frontiersWithNames(stored *model.Frontiers, definition *typesv1.Specification) *model.Frontiers {
	if len(definition.GetParts()) == 0 {
		return stored
	}
	s, err := spec.FromProto(definition)
	if err != nil {
		return stored
	}
	// Another release of Spex may have numbered the nodes differently.
	if fs := model.NewFrontiers(s); slices.EqualFunc(fs.Table().Steps, stored.Table().Steps, slices.Equal) {
		return fs
	}
	return stored
}

// resumeRun corrects a run that has just followed a step to state, when a look-up or a person has allowed that step whatever the run says.
// before is the frontier before the step. If the program continues from that state as usual, the instance may be anywhere in the
// specification. Otherwise the step counts as far as the specification allows it.
func (sv *SpecVersionState) resumeRun(run *RunState, before model.Frontier, state string) {
	switch {
	case sv.Table().HasState(state) || sv.continuesFrom(state):
		run.Frontier, run.Anywhere = sv.internFrontier(sv.Frontiers.Anywhere()), true
		if before.Violation() != model.NoViolation {
			run.Frontier.Strict = nil // so that the weaker violation is not found again
		}
	case run.Frontier.Violation() != before.Violation():
		run.Frontier = before
	}
}

// internFrontier returns a frontier in a form that saves memory: a set with one node, or with all nodes, becomes a part of the array that
// all instances share. A set with more than MaxFrontierPlaces nodes is replaced by the set of all nodes.
func (sv *SpecVersionState) internFrontier(f model.Frontier) model.Frontier {
	every := sv.Frontiers.Anywhere().Strict
	shared := func(set []uint32) []uint32 {
		switch n := len(set); {
		case n == len(every), n > MaxFrontierPlaces:
			return every
		case n == 1 && int(set[0]) < len(every):
			return every[set[0] : set[0]+1 : set[0]+1]
		}
		return set
	}
	return model.Frontier{Strict: shared(f.Strict), Weak: shared(f.Weak)}
}

// RestoreRunState returns the run state that RunState.AddToRecord has put into the stored record of an instance, or nil if the record has none.
// sv may be nil; a record with a run state is an error then.
func (sv *SpecVersionState) RestoreRunState(rec *statev1.InstanceRecord) (*RunState, error) {
	if len(rec.GetFrontier()) == 0 {
		return nil, nil
	}
	if sv == nil || sv.Frontiers == nil {
		return nil, fmt.Errorf("the instance %q has a frontier, but its specification has no frontier table", rec.GetKey().GetId())
	}
	run := &RunState{Anywhere: rec.GetFrontierAnywhere(), FromRank: rec.GetFrontierFrom()}
	if err := run.Frontier.UnmarshalBinary(rec.GetFrontier()); err != nil {
		return nil, fmt.Errorf("the frontier of the instance %q: %w", rec.GetKey().GetId(), err)
	}
	run.Frontier = sv.internFrontier(run.Frontier)
	for _, v := range rec.GetRunViolations() {
		run.Violations = append(run.Violations, &RunViolation{Record: v})
	}
	return run, nil
}

// ViolationMessage returns the API's message about the violation of a run, with its explanation, and caches it in v. It returns nil if v is
// nil.
func (sv *SpecVersionState) ViolationMessage(v *RunViolation) *typesv1.RunViolation {
	if v == nil {
		return nil
	}
	if v.message.Load() == nil {
		v.message.Store(sv.ExplainViolation(v.Record))
	}
	return v.message.Load()
}

// ExplainViolation returns the API's message about the violation of a run, with the sentence that explains it. The sentence is not part of
// the state: releases may word it differently. sv may be nil, and then there is no sentence.
func (sv *SpecVersionState) ExplainViolation(rec *statev1.RunViolationRecord) *typesv1.RunViolation {
	m := unexplainedViolation(rec)
	if sv != nil && len(rec.GetBefore()) == 0 { // Judge.CountAllowed stores no frontier for an action that the specification lacks
		m.Explanation = sv.explainReason(model.Transition{Action: rec.GetAction()}, model.ReasonActionNotInSpec)
	}
	var before model.Frontier
	if sv == nil || sv.Frontiers == nil || before.UnmarshalBinary(rec.GetBefore()) != nil {
		return m
	}
	v := model.NotEquivalent
	if rec.GetKind() == typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN {
		v = model.Forbidden
	}
	m.Explanation = sv.NamedFrontiers().Explain(before, int(rec.GetActions()), rec.GetLastActions(), rec.GetAction(), v, rec.GetAnywhere())
	return m
}

// unexplainedViolation returns the API's message about the violation of a run, without an explanation.
func unexplainedViolation(rec *statev1.RunViolationRecord) *typesv1.RunViolation {
	return &typesv1.RunViolation{Kind: rec.GetKind(), Seq: rec.GetSeq(), FoundSeq: rec.GetFoundSeq(), WhileLearning: rec.GetWhileLearning()}
}

// originOfViolation returns the earlier step that explains why only the run forbids the step seq: the last of the worst deviations before
// it, since the last migration. It returns nil if the history has none.
func (sv *SpecVersionState) originOfViolation(in *Instance, seq uint64) (origin *typesv1.Origin) {
	worst := conformance.OK
	for seq--; seq > in.Migrated && in.History.Has(seq); seq-- {
		st := in.History.At(seq)
		if c := sv.ConformanceAlone(st); conformance.Worse(worst, c) != worst && !sv.Model.Has(*st.T) && !sv.Specifies(*st.T) {
			origin, worst = sv.originAt(in, seq), c
		}
	}
	return origin
}

package judge

import (
	"fmt"
	"slices"
	"sync"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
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
			return nil, fmt.Errorf("frontier table of %q: place %d has %d actions and %d targets, but each action needs one target",
				name, i, len(node.GetActions()), len(node.GetTargets()))
		}
		steps := make([]model.FrontierStep, len(node.GetActions()))
		for k, action := range node.GetActions() {
			steps[k] = model.FrontierStep{Action: action, To: node.GetTargets()[k]}
		}
		table.Steps = append(table.Steps, steps)
	}
	return model.FrontiersFrom(table)
}

// frontiersWithNames computes the frontier table of a specification anew from its definition, to explain violations. The stored table has
// no names of states. If a specification is composed of parallel parts, these names are needed to say which part forbids an action. It
// returns the stored table if the specification has no parts, or if the new table differs from it.
func frontiersWithNames(stored *model.Frontiers, definition *typesv1.Specification) *model.Frontiers {
	if len(definition.GetParts()) == 0 {
		return stored
	}
	s, err := spec.FromProto(definition)
	if err != nil {
		return stored
	}
	// Another release of Spex may have numbered the nodes of the stored table differently, and stored frontiers fit only that numbering.
	if fs := model.NewFrontiers(s); slices.EqualFunc(fs.Table().Steps, stored.Table().Steps, slices.Equal) {
		return fs
	}
	return stored
}

// resumeRun corrects the frontier of a run after a step that a look-up or a person has allowed, so that the step is no violation even if
// the frontier says so. state is the step's target, and the parameter before is the frontier before the step. If the specification has that
// state, or the model goes on from it, the instance may now be anywhere in the specification. Otherwise the frontier keeps its move, unless
// that move would be a new violation.
func (sv *SpecVersionState) resumeRun(run *RunState, before model.Frontier, state string) {
	switch {
	case sv.Table().HasState(state) || sv.continuesFrom(state):
		run.Frontier, run.Anywhere = sv.internFrontier(sv.Frontiers.Anywhere()), true
		if before.Violation() != model.NoViolation {
			// The run has a violation already. With nodes in its strict set again, it could find the weaker one, "not equivalent", anew.
			run.Frontier.Strict = nil
		}
	case run.Frontier.Violation() != before.Violation():
		run.Frontier = before
	}
}

// internFrontier returns a frontier in a form that saves memory: a set with one node of the specification, or with all nodes, becomes a
// slice of an array that all instances share. A set with too many nodes to keep (over MaxFrontierPlaces) is replaced by the set of all
// nodes.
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

// RestoreRunState decodes the state of an instance's run, with its frontier and violations, from the instance's stored record. It returns
// nil if the record has none. sv may be nil; a record with a run state is an error then.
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

// ViolationMessage returns the API's message about v, a violation of the specification by the run of an instance, with its explanation. It
// caches the message in v, and returns nil if v is nil.
func (sv *SpecVersionState) ViolationMessage(v *RunViolation) *typesv1.RunViolation {
	if v == nil {
		return nil
	}
	if v.message.Load() == nil {
		v.message.Store(sv.ExplainViolation(v.Record))
	}
	return v.message.Load()
}

// ExplainViolation returns the API's message about a violation of the specification by the run of an instance, with the sentence that
// explains it. The sentence is not part of the replicated state, so releases of Spex may word it differently. sv may be nil, and then there
// is no sentence.
func (sv *SpecVersionState) ExplainViolation(rec *statev1.RunViolationRecord) *typesv1.RunViolation {
	m := unexplainedViolation(rec)
	// A violation that is stored without the frontier before it is for an action that the specification lacks (Judge.CountAllowed).
	if sv != nil && len(rec.GetBefore()) == 0 {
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

// originOfViolation returns the earlier step that explains why the step seq is forbidden, if only the instance's whole run shows that. It
// is the last of the worst deviating steps before it, since the last migration. It returns nil if the history has none.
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

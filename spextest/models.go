package spextest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/model/picture"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// seen has the steps that the tests of this run took with the instances of a specification.
type seen struct {
	spec        *spec.Specification
	transitions []model.Transition
	// forbidden has the explanations of those that the manager has found forbidden.
	forbidden map[model.Transition]string
}

// gather reads from the manager the steps that the tests took. The result several has the
// specifications that the tests applied in more than one version, with the number of versions: they
// have no single model to write to a file.
func (c *config) gather(ctx context.Context, m client.Manager) (all []seen, several map[string]uint64, err error) {
	models, err := m.Models(ctx)
	if err != nil {
		return nil, nil, err
	}
	several = make(map[string]uint64)
	for _, info := range models {
		if v := info.GetSpecVersion(); v > 1 {
			several[info.GetSpec()] = v
			continue
		}
		definition, _, err := m.GetSpecification(ctx, info.GetSpec(), info.GetSpecVersion())
		if err != nil {
			return nil, nil, err
		}
		s, err := spec.FromProto(definition)
		if err != nil {
			return nil, nil, err
		}
		steps, err := happened(ctx, m, s)
		if err != nil {
			return nil, nil, err
		}
		all = append(all, c.withoutKnown(steps))
	}
	return all, several, nil
}

// withoutKnown leaves out the deviating steps that are known, and those that only follow from them.
func (c *config) withoutKnown(s seen) seen {
	for step, d := range c.steps {
		if step.spec != s.spec.Name || d.GetState() != triage.Known {
			continue
		}
		known := []model.Transition{step.step}
		for _, t := range d.GetConsequences().GetExamples() {
			known = append(known, model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()})
		}
		s.transitions = slices.DeleteFunc(s.transitions, func(t model.Transition) bool { return slices.Contains(known, t) })
	}
	return s
}

// happened returns the steps that the tests took. The model alone does not show them if it began as
// its specification: it then also has steps that no test took, and lacks the steps that the
// specification forbids.
func happened(ctx context.Context, m client.Manager, s *spec.Specification) (seen, error) {
	resp, err := m.ReadModel(ctx, &spexv1.GetModelRequest{Spec: s.Name})
	if err != nil {
		return seen{}, err
	}
	all := seen{spec: s, forbidden: map[model.Transition]string{}}
	add := func(t *client.Transition) model.Transition {
		step := model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
		all.transitions = append(all.transitions, step)
		return step
	}
	for i, t := range resp.GetTransitions() {
		if !checked(s) || resp.GetActivity()[i].GetCount() > 0 {
			add(t)
		}
	}
	if !checked(s) {
		return all, nil
	}
	deviations, err := m.Deviations(ctx, s.Name, 0)
	if err != nil {
		return seen{}, err
	}
	for _, d := range deviations.GetDeviations() {
		if step := add(d.GetTransition()); d.GetConformance() == client.ConformanceForbidden {
			all.forbidden[step] = d.GetExplanation()
		}
		for _, t := range d.GetConsequences().GetExamples() {
			add(t)
		}
	}
	all.transitions = model.Union(all.transitions, nil)
	return all, nil
}

// checked reports whether the model of a specification begins as the specification, so that the
// manager checks steps from the first one on.
func checked(s *spec.Specification) bool {
	return s.FirstModel == typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
}

// passed removes the files of earlier failed runs for the specifications that the tests used.
func (c *config) passed(ctx context.Context, m client.Manager) error {
	all, _, err := c.gather(ctx, m)
	if err != nil {
		return err
	}
	for _, s := range all {
		if len(s.transitions) > 0 {
			err = errors.Join(err, c.removeSeen(s.spec.Name))
		}
	}
	return err
}

// compareModels compares the models with their specifications. A run that passes writes the
// models. A run that fails writes its steps to files beside the existing models. violated is set
// if the tests violated a rule.
func (c *config) compareModels(ctx context.Context, m client.Manager, violated bool) (code int, err error) {
	all, several, err := c.gather(ctx, m)
	if err != nil {
		return 1, err
	}
	stay := (violated || len(several) > 0) && !c.report
	for _, name := range slices.Sorted(maps.Keys(several)) {
		fmt.Fprintf(c.output, "spextest: %s: applied in %d versions, so its steps cannot be compared with one of them: give each test the same specification, or another name\n", name, several[name])
		if err := c.removeSeen(name); err != nil {
			return 1, err
		}
	}
	for _, s := range all {
		if c.pictures == "" || len(s.transitions) == 0 {
			continue
		}
		path, err := picture.WriteFile(ctx, c.pictures, s.spec, s.transitions)
		if err != nil {
			return 1, err
		}
		fmt.Fprintf(c.output, "spextest: %s: %s shows what the tests did\n", s.spec.Name, path)
	}
	own := make([][]model.Transition, len(all))
	verdicts := make([]verdict, len(all))
	for i, s := range all {
		if own[i], err = c.own(s); err != nil {
			return 1, err
		}
		others, err := c.parts(s.spec.Name, c.part)
		if err != nil {
			return 1, err
		}
		if verdicts[i], err = c.judge(s, model.Union(own[i], others)); err != nil {
			return 1, err
		}
		if !verdicts[i].fails || c.report {
			continue
		}
		code = 1
		adds, err := c.adds(s, own[i], verdicts[i])
		if err != nil {
			return 1, err
		}
		stay = stay || !adds
	}
	if stay {
		for _, v := range verdicts {
			fmt.Fprint(c.output, v.text)
		}
		return 1, c.writeSeen(all)
	}
	for i, s := range all {
		v, err := c.store(s, own[i], verdicts[i])
		if err != nil {
			return 1, err
		}
		fmt.Fprint(c.output, v.text)
		if v.fails && !c.report {
			code = 1
		}
	}
	return code, nil
}

// own returns the model of this package: the steps of its tests and, in a merge, the steps that its
// own file already has.
func (c *config) own(s seen) ([]model.Transition, error) {
	if !c.merge {
		return s.transitions, nil
	}
	old, err := read(c.file(s.spec.Name))
	return model.Union(s.transitions, old), err
}

// adds reports whether the run writes the steps of this package although the model fails the run.
// There are two cases. In a merge, the model only lacks steps: a merge removes nothing, and later
// merges may add the missing steps. With Shared, the part of this package is fine alone, so the
// fault is in another part. If the run did not write the part of this package then, packages whose
// steps have changed together could block each other: each would fail because of the old part of
// another one, and none would ever write its new part.
func (c *config) adds(s seen, own []model.Transition, v verdict) (bool, error) {
	if c.part == "" {
		return c.merge && v.gap, nil
	}
	if len(own) == 0 {
		return true, nil
	}
	alone, err := c.judge(s, own)
	return !alone.fails, err
}

// verdict states how a model compares with its specification.
type verdict struct {
	text  string // the report
	fails bool   // whether the run fails, unless ReportOnly is set
	gap   bool   // whether the model only lacks steps
}

// judge checks a model, which may also have the steps of other runs.
func (c *config) judge(s seen, transitions []model.Transition) (verdict, error) {
	if !checked(s.spec) {
		return c.compare(s.spec, transitions)
	}
	// Equivalence is not enough: it ignores the names of states.
	var text strings.Builder
	fails := false
	table := lookup.New(s.spec.Proto())
	for _, t := range transitions {
		why, forbidden := s.forbidden[t]
		if _, reason := table.Find(t); reason != "" && !forbidden {
			why, forbidden = table.Explain(t, reason), true
		}
		fails = fails || forbidden
		if step := (specStep{s.spec.Name, t}); forbidden && !c.told[step] {
			title := safetext.Visible(triage.StepCaption(client.ConformanceForbidden, t))
			if d := c.steps[step]; d != nil {
				title += " [id " + d.GetId() + "]"
			}
			fmt.Fprintf(&text, "spextest: %s: DEVIATION: %s\n  %s\n", s.spec.Name, title, why)
		}
	}
	if fails {
		return verdict{text: text.String(), fails: true}, nil
	}
	return c.compare(s.spec, transitions)
}

// compare compares a model with its specification. If that is checked, it allows all the transitions.
func (c *config) compare(s *spec.Specification, transitions []model.Transition) (verdict, error) {
	var text strings.Builder
	checker := model.NewChecker(s, transitions)
	equivalent, _ := checker.Equivalent()
	left := s.LTS()
	right, _ := model.System(transitions, left.Alphabet)
	if right == nil && checked(s) && len(transitions) == 0 {
		return verdict{text: fmt.Sprintf("spextest: %s: no test has begun an instance\n", s.Name), gap: true}, nil
	}
	if right == nil && checked(s) { // the tests have only adopted instances
		begin := model.Transition{Action: spec.Initialisation, To: s.InitialState}
		right, _ = model.System(model.Union(transitions, []model.Transition{begin}), left.Alphabet)
	}
	if right == nil {
		fmt.Fprintf(&text, "spextest: %s: NOT EQUIVALENT: %s\n", s.Name, checker.Explain())
		return verdict{text: text.String(), fails: c.part == "" || len(transitions) > 0}, nil
	}
	r, err := explain.Compare(left, right, explain.Options{Equivalence: lts.Branching, Left: "the specification", Right: "the model", Internal: spec.Internal})
	if err != nil {
		return verdict{}, err
	}
	gap := r.Grade == explain.CoverageGap
	switch {
	case checked(s):
		countAdopted(r, transitions)
		fmt.Fprintf(&text, "spextest: %s: the specification allows all that the tests did, %d transitions\n", s.Name, len(transitions))
	case equivalent:
		fmt.Fprintf(&text, "spextest: %s: equivalent, %d transitions\n", s.Name, len(transitions))
	default:
		fmt.Fprintf(&text, "spextest: %s: NOT EQUIVALENT: %s\n  %s\n", s.Name, r.Summary, checker.Explain())
	}
	details(&text, r)
	// Missing steps do not fail the run in two cases. With Shared, another package may take them.
	// If the manager has checked the steps one by one, the tests need not take every allowed step.
	return verdict{text: text.String(), fails: !equivalent && !checked(s) && !(gap && c.part != ""), gap: gap}, nil
}

// countAdopted adds the steps of adopted instances to the coverage, which has only those that can be reached from the initial state.
func countAdopted(r *explain.Report, transitions []model.Transition) {
	if r.Coverage == nil {
		return
	}
	missing := r.Coverage.Missing[:0]
	for _, t := range r.Coverage.Missing {
		if slices.Contains(transitions, model.Transition{From: t.From, Action: t.Action, To: t.To}) {
			r.Coverage.Shown++
		} else {
			missing = append(missing, t)
		}
	}
	r.Coverage.Missing = missing
}

// details prints a trace that the specification does not have, and the transitions that no test
// took.
func details(text *strings.Builder, r *explain.Report) {
	if r.Extra != nil {
		fmt.Fprintf(text, "  the specification does not have the trace: %s\n", strings.Join(r.Extra.Actions, " "))
	}
	if r.Coverage == nil || r.Coverage.Complete() {
		return
	}
	fmt.Fprintf(text, "  the tests have shown %d of %d transitions of the specification; missing:\n", r.Coverage.Shown, r.Coverage.Total)
	for _, t := range r.Coverage.Missing {
		fmt.Fprintf(text, "    %s --[%s]-> %s\n", t.From, t.Action, t.To)
	}
}

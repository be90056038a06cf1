package falsealarm

import (
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A mapping lists the states in which a child row counts. In a new state, such as a payment that is reconciled, the row drops out
// of the sums of its owner. Then the mapping is wrong, and not the rule.

// ownStep returns the step of a mapping that gives the instances of a specification their state. m may be nil.
func ownStep(m *amend.Mapping, specName string) (own amend.MappingStep) {
	if m == nil {
		return own
	}
	for _, s := range m.Steps {
		if s.Spec == specName && s.State != "" {
			return s
		}
	}
	return own
}

// tallies returns the places of the steps by which the rows of one specification count for the instances of another.
func tallies(m *amend.Mapping, owner, child string) (places []int) {
	table := ownStep(m, child).Table
	if table == "" || owner == child {
		return nil
	}
	for i, s := range m.Steps {
		if s.Spec == owner && s.Table == table && s.Once != "" {
			places = append(places, i)
		}
	}
	return places
}

// relatives returns the instances whose rows count for an instance, and those for which its own row counts.
func (a *Acceptance) relatives(ctx context.Context, r run) (children, owners []run, err error) {
	if a.Mapping == nil {
		return nil, nil, nil
	}
	for _, id := range r.GetLinks() {
		linked, err := a.run(ctx, id)
		switch {
		case err != nil:
			return nil, nil, err
		case linked.Instance == nil:
		case len(tallies(a.Mapping, r.GetSpec(), linked.GetSpec())) > 0:
			children = append(children, linked)
		case len(tallies(a.Mapping, linked.GetSpec(), r.GetSpec())) > 0:
			owners = append(owners, linked)
		}
	}
	return children, owners, nil
}

func inTransactionOf(step *spexv1.Step, action string) func(*spexv1.Step) bool {
	return func(s *spexv1.Step) bool {
		id := s.GetTransaction().GetId()
		return s.GetAction() == action && id != "" && id == step.GetTransaction().GetId()
	}
}

// isNewState reports whether the specification of a child has not known a step.
func isNewState(s *spexv1.Step) bool {
	return s.GetConformance() == conformance.Forbidden && s.GetFromState() != s.GetState()
}

// remapped returns the steps of an instance as a mapping would have sent them for the new states of its children, and the actions
// that this adds or takes away.
func remapped(m *amend.Mapping, r run, children []run) (corrected run, actions []string) {
	corrected = run{r.Instance, slices.Clone(r.steps)}
	for _, child := range children {
		for _, i := range tallies(m, r.GetSpec(), child.GetSpec()) {
			tally := m.Steps[i]
			counted, _ := tally.Counted(ownStep(m, child.GetSpec()).State)
			for place, step := range child.steps {
				isAdded := slices.ContainsFunc(corrected.steps, inTransactionOf(step, tally.ActionName()))
				if !isNewState(step) || !slices.Contains(counted, step.GetState()) || isAdded {
					continue
				}
				undone := slices.IndexFunc(corrected.steps, inTransactionOf(step, tally.Undo))
				switch {
				case undone >= 0:
					corrected.steps = slices.Delete(corrected.steps, undone, undone+1)
					actions = append(actions, tally.Undo)
				case !slices.Contains(counted, step.GetFromState()):
					corrected.insert(tally.ActionName(), step, child.valuesAt(place))
					actions = append(actions, tally.ActionName())
				}
			}
		}
	}
	return corrected, actions
}

// valuesAt returns the data that the steps of a child's row have given until the end of the transaction of one of them.
func (r run) valuesAt(place int) map[string]string {
	values := map[string]string{}
	for i, s := range r.steps {
		if i <= place || inTransactionOf(r.steps[place], s.GetAction())(s) {
			maps.Copy(values, s.GetData())
		}
	}
	return values
}

// insert adds a step at the time of another instance's step.
func (r *run) insert(action string, at *spexv1.Step, data map[string]string) {
	place := slices.IndexFunc(r.steps, func(s *spexv1.Step) bool { return happened(s).After(happened(at)) })
	if place < 0 {
		place = len(r.steps)
	}
	place = max(place, 1)
	step := &spexv1.Step{Action: action, State: r.steps[place-1].GetState(), Data: data, EventTime: timestamppb.New(happened(at))}
	r.steps = slices.Insert(r.steps, place, step)
}

// rejudged returns a run whose steps have been corrected, without the findings that no longer stand. worse is set if a step would
// newly break a rule. Without the totals, a rule that reads one of the corrected actions is taken to be mended.
func rejudged(s *spec.Specification, r run, corrected []string) (_ run, worse bool, err error) {
	for _, rule := range s.Rules {
		reads := func(action string) bool { return strings.Contains(rule.Require+" "+rule.When, action) }
		if rule.Require == "" || !slices.ContainsFunc(corrected, reads) {
			continue
		}
		p, err := newProbe(s, rule, []string{rule.Require, exemption(rule)})
		if err != nil {
			return r, false, err
		}
		truths := p.truths(r)
		for place, step := range r.steps {
			breaks := truths[0][place] == no && truths[1][place] == no
			f := offence(step, rule.Name)
			worse = worse || breaks && f == nil
			if f != nil && !breaks {
				r.steps[place] = proto.CloneOf(step)
				r.steps[place].Findings = slices.DeleteFunc(r.steps[place].Findings, func(o *typesv1.Finding) bool { return o.GetRule() == rule.Name })
			}
		}
	}
	return r, worse, nil
}

// asMapped returns an instance as a mapping and a specification would have judged it.
func (a *Acceptance) asMapped(ctx context.Context, m *amend.Mapping, s *spec.Specification, r run) (_ run, worse bool, err error) {
	children, _, err := a.relatives(ctx, r)
	if err != nil {
		return r, false, err
	}
	corrected, actions := remapped(m, r, children)
	return rejudged(s, corrected, actions)
}

func (r run) findings() (count int) {
	for _, s := range r.steps {
		count += len(s.GetFindings())
	}
	return count
}

// mapStates tells the mapping of each new state of a child. The state counts if that ends a finding of the owner, and adds none.
func (a *Acceptance) mapStates(ctx context.Context, owner, child run) error {
	expression := ownStep(a.Mapping, child.GetSpec()).State
	for _, step := range child.steps {
		lacks := func(i int) bool { return a.Mapping.Steps[i].Lacks(expression, step.GetState()) }
		lacking := slices.DeleteFunc(tallies(a.Mapping, owner.GetSpec(), child.GetSpec()), func(i int) bool { return !lacks(i) })
		if !isNewState(step) || len(lacking) == 0 {
			continue
		}
		// The sums that the row has left are tried together, and then each of the others.
		var left []int
		var groups [][]int
		for _, i := range lacking {
			if slices.ContainsFunc(owner.steps, inTransactionOf(step, a.Mapping.Steps[i].Undo)) {
				left = append(left, i)
			} else {
				groups = append(groups, []int{i})
			}
		}
		for _, group := range append([][]int{left}, groups...) {
			if err := a.countIfBetter(ctx, owner, group, expression, step.GetState()); err != nil {
				return err
			}
		}
		if err := a.countInWider(lacking, expression, step.GetState()); err != nil {
			return err
		}
		if err := a.ignore(lacking, expression, step.GetState()); err != nil {
			return err
		}
	}
	return nil
}

func (a *Acceptance) countIfBetter(ctx context.Context, owner run, steps []int, expression, state string) error {
	e, err := a.open(ctx, owner.GetSpec())
	if err != nil {
		return err
	}
	counting := a.Mapping
	for _, i := range steps {
		if counting, err = counting.Count(i, expression, state, a.Comment); err != nil {
			return err
		}
	}
	before, _, err := a.asMapped(ctx, a.Mapping, e.Draft.Spec, owner)
	if err != nil {
		return err
	}
	after, worse, err := a.asMapped(ctx, counting, e.Draft.Spec, owner)
	if err == nil && !worse && after.findings() < before.findings() {
		a.Mapping = counting
	}
	return err
}

// countInWider lets a new state that counts like some others also count in each of the steps that has all those others.
func (a *Acceptance) countInWider(steps []int, expression, state string) (err error) {
	for _, narrow := range steps {
		alike, _ := a.Mapping.Steps[narrow].Counted(expression)
		if !slices.Contains(alike, state) {
			continue
		}
		for _, i := range steps {
			counted, _ := a.Mapping.Steps[i].Counted(expression)
			isMissing := func(value string) bool { return value != state && !slices.Contains(counted, value) }
			if slices.Contains(counted, state) || slices.ContainsFunc(alike, isMissing) {
				continue
			}
			if a.Mapping, err = a.Mapping.Count(i, expression, state, a.Comment); err != nil {
				return err
			}
		}
	}
	return nil
}

// ignore lists a value in those of some steps that lack it, so that its rows are not reported as unchecked.
func (a *Acceptance) ignore(steps []int, expression, value string) (err error) {
	for _, i := range steps {
		if !a.Mapping.Steps[i].Lacks(expression, value) {
			continue
		}
		if a.Mapping, err = a.Mapping.Ignore(i, value, a.Comment); err != nil {
			return err
		}
	}
	return nil
}

// mapKinds tells the mapping of each new kind of the child rows of an instance. Such rows count in no sum of one kind.
func (a *Acceptance) mapKinds(r run) error {
	for _, base := range a.Mapping.Steps {
		var siblings []int
		for i, s := range a.Mapping.Steps {
			if base.Spec == r.GetSpec() && s.Spec == base.Spec && s.Table == base.Table {
				siblings = append(siblings, i)
			}
		}
		for _, step := range r.steps {
			for _, field := range slices.Sorted(maps.Keys(base.Data)) {
				value, has := step.GetData()[field]
				if step.GetAction() != base.ActionName() || !has {
					continue
				}
				if err := a.ignore(siblings, base.Data[field], value); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

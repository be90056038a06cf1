package falsealarm

import (
	"context"
	"fmt"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/conformance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Acceptance changes drafts and a mapping so that they allow all that one instance did, and as little else as they can. It only reads
// from the cluster. It is for one goroutine.
type Acceptance struct {
	Client *client.Client
	// Open returns the editor of a specification. It is called once for each.
	Open func(ctx context.Context, name string) (*Editor, error)
	// List returns the deviations of a specification.
	List func(ctx context.Context, name string) ([]*spexv1.DeviationInfo, error)
	// Mapping is nil if no mapping gives the instance its steps. It is replaced by the amended one.
	Mapping *amend.Mapping
	// Unless, if it is not empty, is the condition under which the failed conditions are not required.
	Unless string
	// Comment stands above each change.
	Comment string

	// Accepted has the deviations of the instance, and of the rows that belong to it.
	Accepted []*spexv1.DeviationInfo

	specs []*openSpec
	runs  map[string]run
	// members has the ids of the instances that are accepted.
	members []string
}

// An openSpec is a specification that an acceptance may change.
type openSpec struct {
	*Editor
	deviations []*spexv1.DeviationInfo
	versions   []version
	// states has those of the file before any change.
	states []string
	// guilty has the instances that each marked deviation had when it was marked, by its id. The file does not excuse them.
	guilty map[string][]run
}

func (a *Acceptance) run(ctx context.Context, id string) (run, error) {
	r, isRead := a.runs[id]
	if isRead {
		return r, nil
	}
	r, err := readRun(ctx, a.Client, id)
	if a.runs == nil {
		a.runs = map[string]run{}
	}
	a.runs[id] = r
	return r, err
}

// sample returns some instances with their steps.
func (a *Acceptance) sample(ctx context.Context, filter client.ListFilter) (runs []run, err error) {
	for in, err := range a.Client.List(ctx, filter) {
		if err != nil {
			return nil, err
		}
		r, err := a.run(ctx, in.GetId())
		if err != nil {
			return nil, err
		}
		runs = append(runs, r)
	}
	return runs, nil
}

// open returns a specification as it is so far.
func (a *Acceptance) open(ctx context.Context, name string) (s *openSpec, err error) {
	if i := slices.IndexFunc(a.specs, func(s *openSpec) bool { return s.Draft.Spec.Name == name }); i >= 0 {
		return a.specs[i], nil
	}
	s = &openSpec{}
	if s.Editor, err = a.Open(ctx, name); err != nil {
		return nil, err
	}
	if s.deviations, err = a.List(ctx, name); err != nil {
		return nil, err
	}
	if s.versions, err = versionsUpTo(ctx, a.Client, name, s.Version); err != nil {
		return nil, err
	}
	s.states = s.Draft.Spec.States()
	a.specs = append(a.specs, s)
	return s, a.findGuilty(ctx, s)
}

// Accept accepts an instance with its children. Of its owners, it accepts what they did in the transactions in which these deviated.
// After an error, the drafts must not be used.
func (a *Acceptance) Accept(ctx context.Context, id string) error {
	named, err := a.run(ctx, id)
	if err != nil {
		return err
	}
	family := []run{named}
	var owners []run
	for i := 0; i < len(family); i++ {
		children, above, err := a.relatives(ctx, family[i])
		if err != nil {
			return err
		}
		if i == 0 {
			owners = above
		}
		family = append(family, slices.DeleteFunc(children, func(child run) bool { return slices.ContainsFunc(family, child.is) })...)
	}
	for _, r := range slices.Concat(family, owners) {
		if _, err := a.open(ctx, r.GetSpec()); err != nil {
			return err
		}
	}
	if err := a.amendMapping(ctx, family); err != nil {
		return err
	}
	transactions := map[string]bool{}
	for _, r := range family {
		if err := a.acceptSteps(ctx, r, func(*spexv1.Step) bool { return true }); err != nil {
			return err
		}
		a.members = append(a.members, r.GetId())
		for _, step := range r.steps {
			if step.GetConformance() == conformance.Forbidden {
				transactions[step.GetTransaction().GetId()] = true
			}
		}
	}
	delete(transactions, "")
	for _, r := range owners {
		if err := a.acceptSteps(ctx, r, func(step *spexv1.Step) bool { return transactions[step.GetTransaction().GetId()] }); err != nil {
			return err
		}
	}
	return a.checkMarked(ctx, id)
}

func (r run) is(other run) bool { return r.GetId() == other.GetId() }

func (a *Acceptance) amendMapping(ctx context.Context, family []run) error {
	if a.Mapping == nil {
		return nil
	}
	for _, r := range family {
		_, owners, err := a.relatives(ctx, r)
		if err != nil {
			return err
		}
		for _, owner := range owners {
			if err := a.mapStates(ctx, owner, r); err != nil {
				return err
			}
		}
		if err := a.mapKinds(r); err != nil {
			return err
		}
	}
	return nil
}

// acceptSteps accepts the deviations of some steps of an instance, the oldest first: one may lead to the state that another leaves.
func (a *Acceptance) acceptSteps(ctx context.Context, r run, selects func(*spexv1.Step) bool) error {
	s, err := a.open(ctx, r.GetSpec())
	if err != nil {
		return err
	}
	var own []*spexv1.DeviationInfo
	for _, step := range r.steps {
		for _, d := range s.deviations {
			if selects(step) && isOccurrence(d, step) && !slices.Contains(own, d) {
				own = append(own, d)
			}
		}
	}
	// A narrowed rule may name a state that only an accepted transition brings.
	ofRules := slices.DeleteFunc(slices.Clone(own), isOfStep)
	own = slices.DeleteFunc(own, func(d *spexv1.DeviationInfo) bool { return !isOfStep(d) })
	for _, d := range append(own, ofRules...) {
		if advice := Advise(ctx, a.Client, d); advice.Obstacle != "" {
			return cli.AnswerNo("no change of the file ends %s of %s, since %s; %s", d.GetId(), r.GetId(), advice.Obstacle, advice)
		}
		if err := a.acceptDeviation(ctx, s, r, d, selects); err != nil {
			return fmt.Errorf("the file of %q cannot take %s, so nothing is changed: %w", r.GetSpec(), d.GetId(), err)
		}
		if !slices.Contains(a.Accepted, d) {
			a.Accepted = append(a.Accepted, d)
		}
	}
	return nil
}

func isOfStep(d *spexv1.DeviationInfo) bool { return d.GetKind() == triage.Step }

// isOccurrence reports whether a step belongs to a deviation.
func isOccurrence(d *spexv1.DeviationInfo, step *spexv1.Step) bool {
	switch d.GetKind() {
	case triage.Step:
		deviates := conformance.Severity(step.GetConformance()) > conformance.Severity(conformance.Unchecked)
		return deviates && transitionOfStep(step) == TransitionOf(d.GetTransition())
	case triage.Timeout:
		return step.GetTimedOut() && step.GetState() == d.GetInstanceState()
	case triage.RuleBroken, triage.RuleOverdue:
		f := offence(step, d.GetRule())
		return f != nil && f.GetExistingRows() == d.GetExistingRows()
	}
	return false
}

func (a *Acceptance) acceptDeviation(ctx context.Context, s *openSpec, r run, d *spexv1.DeviationInfo, selects func(*spexv1.Step) bool) error {
	if d.GetKind() == triage.Step {
		return s.Accept(ctx, d, a.Comment)
	}
	if limit, ends, isFixed := s.limitOf(d); isFixed {
		wait := longestWait(d, r.steps, ends, s.Now)
		if wait <= limit || limit == 0 {
			return nil
		}
		raising := *s.Editor
		raising.Within = new(amend.LimitFor(wait))
		return raising.Accept(ctx, d, a.Comment)
	}
	r, _, err := a.asMapped(ctx, a.Mapping, s.Draft.Spec, r)
	if err != nil {
		return err
	}
	isSelected := func(place int) bool { return selects(r.steps[place]) }
	b, err := breachOf(s.Draft.Spec, s.versions, d.GetRule(), r, isSelected)
	if err != nil || len(b.places) == 0 {
		return err
	}
	var guilty []run
	for _, marked := range s.deviations {
		if marked.GetRule() == d.GetRule() {
			guilty = append(guilty, s.guilty[marked.GetId()]...)
		}
	}
	if err := a.narrow(ctx, s, r, d.GetRule(), b, guilty); err != nil {
		return err
	}
	left, err := breachOf(s.Draft.Spec, s.versions, d.GetRule(), r, isSelected)
	if err == nil && len(left.places) > 0 {
		return fmt.Errorf("--unless is not known to be true where %s breaks rule %q", r.GetId(), d.GetRule())
	}
	return err
}

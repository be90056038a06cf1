package falsealarm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A run is an instance with its kept steps, in the order in which they happened. Instance is nil for one that is gone.
type run struct {
	*spexv1.Instance
	steps []*spexv1.Step
}

func readRun(ctx context.Context, c *client.Client, id string) (r run, err error) {
	for token := ""; ; {
		page, err := c.HistoryPage(ctx, id, token)
		if errors.Is(err, client.ErrInstanceNotFound) {
			return run{}, nil
		}
		if err != nil {
			return run{}, err
		}
		r.Instance = page.GetInstance()
		r.steps = append(r.steps, page.GetSteps()...)
		token = page.GetNextPageToken()
		if token == "" {
			break
		}
	}
	r.steps = slices.DeleteFunc(r.steps, func(s *spexv1.Step) bool { return s.GetKind() == typesv1.StepKind_STEP_KIND_SET_ASIDE })
	slices.SortFunc(r.steps, func(a, b *spexv1.Step) int {
		return cmp.Or(cmp.Compare(a.GetPlace(), b.GetPlace()), cmp.Compare(a.GetSeq(), b.GetSeq()))
	})
	return r, nil
}

func isAdoption(s *spexv1.Step) bool { return s.GetKind() == typesv1.StepKind_STEP_KIND_ADOPTED }

// offence returns the finding of a step that says that a rule is broken or overdue, or nil.
func offence(s *spexv1.Step, rule string) *typesv1.Finding {
	for _, f := range s.GetFindings() {
		deviates := f.GetKind() == rules.Broken || f.GetKind() == rules.Overdue
		if deviates && f.GetRule() == rule && !f.GetWithdrawn() {
			return f
		}
	}
	return nil
}

// offences returns the places of the steps at which a rule is broken or overdue.
func (r run) offences(rule string) (places []int) {
	for i, s := range r.steps {
		if offence(s, rule) != nil {
			places = append(places, i)
		}
	}
	return places
}

// A truth is the value of a condition at a step.
type truth uint8

const (
	// unasked is the truth at a step with another action.
	unasked truth = iota
	yes
	no
	unknown
)

// A probe tells what conditions say at the steps that one rule checks. It runs them as rules, so they mean what they will mean in Spex.
type probe struct {
	rule  spec.Rule
	set   *rules.Set
	table *lookup.Table
}

// newProbe takes up to spec.MaxRules conditions.
func newProbe(s *spec.Specification, rule spec.Rule, conditions []string) (probe, error) {
	asking := *s
	asking.Timeouts, asking.Rules = nil, nil
	for i, condition := range conditions {
		name := fmt.Sprint("condition-", i+1)
		asking.Rules = append(asking.Rules, spec.Rule{Name: name, Actions: rule.Actions, Per: rule.Per, ForEvery: rule.ForEvery, Require: condition})
	}
	def, err := compile.Specification(asking.Proto())
	return probe{rule, rules.New(def), lookup.New(s.Proto())}, err
}

// truths returns those of each condition at each step. Of an instance whose earlier steps are missing, only the later steps tell.
func (p probe) truths(r run) [][]truth {
	all := make([][]truth, p.set.Len())
	for n := range all {
		all[n] = make([]truth, len(r.steps))
	}
	var state *statev1.RuleState
	for i, s := range r.steps {
		st := &rules.Step{
			Seq: uint64(i + 1), Action: actionOf(p.table, s), To: s.GetState(), Arrived: happened(s).UnixNano(),
			Data: rules.DataOf(s.GetData()), ID: r.GetId(), Meta: rules.DataOf(r.GetMeta()), HeedsLeftOut: true, Bounds: true, MissingBefore: noMarks{},
		}
		isGap := s.GetAction() == spec.Missed || s.GetAction() == spec.Resync || isAdoption(s)
		if isGap || i == 0 && s.GetSeq() > 1 {
			state = p.set.Unknown()
		}
		standsForUnseen := isAdoption(s) || offence(s, p.rule.Name) != nil
		if standsForUnseen && !slices.Contains(p.rule.Actions, st.Action) {
			st.Action, st.Data = p.rule.Actions[0], ""
			state = p.set.Unknown()
		}
		result := p.set.Check(state, st)
		state = result.State
		if !slices.Contains(p.rule.Actions, st.Action) {
			continue
		}
		for n := range all {
			all[n][i] = unknown
			if result.Passed&(1<<n) != 0 {
				all[n][i] = yes
			}
		}
		for _, f := range result.Findings {
			if f.GetKind() == rules.Broken {
				all[p.set.Index(f.GetRule())][i] = no
			}
		}
	}
	return all
}

// noMarks is the rules.MissingStepInfo of an instance in which no single step is marked as missing.
type noMarks struct{}

func (noMarks) Missing() missingstep.Steps        { return nil }
func (noMarks) MayHave(string) bool               { return false }
func (noMarks) OtherStates() []string             { return nil }
func (noMarks) Since(seq uint64) int64            { return int64(seq) } // a last value is known only with a date
func (noMarks) Earlier(int) iter.Seq[*rules.Step] { return slices.Values([]*rules.Step{}) }

// exemption returns the condition that a rule does not apply.
func exemption(rule spec.Rule) string {
	if rule.When == "" {
		return "false"
	}
	return "!(" + rule.When + ")"
}

func ruleIndex(s *spec.Specification, name string) int {
	return slices.IndexFunc(s.Rules, func(r spec.Rule) bool { return r.Name == name })
}

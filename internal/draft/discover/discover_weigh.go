package discover

import (
	"slices"
	"strconv"
	"time"

	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// Moves counts the transitions that were seen, as deviations would name them: with spec.Initialisation or spec.Unknown as the action.
func (d *Discovery) Moves() map[spec.Transition]int {
	moves := map[spec.Transition]int{}
	for t, use := range d.counts {
		t.Action = spec.Unknown
		if t.From == "" {
			t.Action = spec.Initialisation
		}
		moves[t] += int(use.Count)
	}
	return moves
}

// Evidence is what the instances of a Discovery say about a rule.
type Evidence struct {
	mine.Rule
	// These leave out what only the existing rows of an instance say.
	HeldBySteps, BrokenBySteps int
}

// Weigh judges the instances by any number of rules, in the place of those of a specification. Their names need not differ.
// d must keep instances for rules.
func (d *Discovery) Weigh(base *spec.Specification, rules []spec.Rule, now time.Time) ([]Evidence, error) {
	if len(rules) == 0 {
		return nil, nil
	}
	s := *base
	s.Rules = slices.Clone(rules)
	all := make([]Evidence, len(rules))
	for i, r := range rules {
		all[i].Rule.Rule = r
		if slices.ContainsFunc(rules[:i], func(o spec.Rule) bool { return o.Name == r.Name }) {
			s.Rules[i].Name += "." + strconv.Itoa(i)
		}
	}
	def, err := compile.Specification(s.Proto())
	if half := len(rules) / 2; half > 0 && (err != nil || len(rules) > spec.MaxRules) {
		first, err := d.Weigh(base, rules[:half], now)
		if err != nil {
			return nil, err
		}
		second, err := d.Weigh(base, rules[half:], now)
		return append(first, second...), err
	}
	if err != nil {
		return nil, err
	}
	judge, err := logcheck.NewPlanJudge(def)
	if err != nil {
		return nil, err
	}
	passed := make([]uint64, len(rules))
	for place := range d.kept.all {
		in := d.instance(place, now)
		findings := judge.CheckPlan(&in.Plan, in.Until)
		for i, r := range s.Rules {
			own := slices.DeleteFunc(slices.Clone(findings), func(f logcheck.Finding) bool { return f.Rule != r.Name })
			all[i].add(own, judge.Passed(i) > passed[i], !in.Bare())
			passed[i] = judge.Passed(i)
		}
	}
	return all, nil
}

// WeighTimeouts judges the instances by the timeouts of a specification, and returns the evidence by their states. d must keep instances
// for rules.
func (d *Discovery) WeighTimeouts(s *spec.Specification, now time.Time) (map[string]Evidence, error) {
	all := map[string]Evidence{}
	err := d.judge(s, now, func(in *mine.Instance, findings []logcheck.Finding) {
		for state := range s.Timeouts {
			isOther := func(f logcheck.Finding) bool { return f.Kind != logcheck.Timeout || f.Step.To != state }
			own := slices.DeleteFunc(slices.Clone(findings), isOther)
			for i := range own {
				own[i].Existing = in.WasFoundWaiting(&own[i])
			}
			wasThere := in.Start.State == state || slices.ContainsFunc(in.Steps, func(step logcheck.Step) bool { return step.To == state })
			e := all[state]
			e.add(own, wasThere, !in.Bare())
			all[state] = e
		}
	})
	return all, err
}

// add takes the findings of an instance that are about the rule.
func (e *Evidence) add(own []logcheck.Finding, passed, hasSteps bool) {
	first := slices.IndexFunc(own, func(f logcheck.Finding) bool { return f.Kind.Deviates() })
	switch {
	case first >= 0:
		f := own[first]
		e.Broken++
		if !f.Existing {
			e.BrokenBySteps++
		}
		if e.Broken <= mine.MaxExceptions {
			e.Exceptions = append(e.Exceptions, mine.Exception{ID: f.Case, Existing: f.Existing, Reason: f.Reason})
		}
	case len(own) > 0:
		e.Unchecked++
	case passed:
		e.Support++
		if hasSteps {
			e.HeldBySteps++
		}
	}
}

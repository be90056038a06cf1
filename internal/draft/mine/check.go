package mine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// checker has candidates judged as 'spex log check' would.
type checker struct {
	base *spec.Specification
	seen Seen
	*sample
	// warnings counts those of base.
	warnings int
	// unfit has the candidates that are not acceptable.
	unfit []*candidate
	// joined has the results of join, by the names of the conditions.
	joined map[string]*candidate
}

// with returns the specification with some candidates.
func (k *checker) with(list ...*candidate) *spec.Specification {
	s := *k.base
	s.Timeouts, s.Data, s.Rules = map[string]time.Duration{}, map[string]typesv1.DataType{}, nil
	for _, c := range list {
		if c.form == timeoutForm {
			s.Timeouts[c.State] = c.Timeout
			continue
		}
		s.Rules = append(s.Rules, c.Rule.Rule)
		for _, f := range c.fields {
			s.Data[f.name] = f.kind
		}
	}
	s.Normalize()
	return &s
}

// compiles reports whether a specification can have some candidates.
func (k *checker) compiles(list ...*candidate) bool {
	_, err := compile.Specification(k.with(list...).Proto())
	return err == nil
}

// acceptable returns the candidates that a specification can have without a warning, and adds the others to unfit.
func (k *checker) acceptable(list []*candidate) []*candidate {
	if k.compiles(list...) && len(compile.Warnings(k.with(list...))) <= k.warnings {
		return list
	}
	if len(list) <= 1 {
		k.unfit = append(k.unfit, list...)
		return nil
	}
	half := len(list) / 2
	return slices.Concat(k.acceptable(list[:half]), k.acceptable(list[half:]))
}

// outcome is what a run says about instances.
type outcome struct {
	// flagged has the places of the instances whose steps deviate.
	flagged map[int]bool
	// forbidden has the instances with a forbidden step, and refused those that the judge did not take to their end.
	forbidden, refused []Exception
}

// Flags reports whether the findings of an instance have a step that deviates.
func Flags(findings []logcheck.Finding) bool {
	return slices.ContainsFunc(findings, func(f logcheck.Finding) bool { return f.Kind.Deviates() && !f.Existing })
}

func (o *outcome) add(place int, findings []logcheck.Finding) {
	if Flags(findings) {
		o.flagged[place] = true
	}
	if i := slices.IndexFunc(findings, func(f logcheck.Finding) bool { return f.Kind == logcheck.Forbidden }); i >= 0 {
		o.forbidden = append(o.forbidden, exceptionOf(&findings[i]))
	}
	if last := len(findings) - 1; last >= 0 && findings[last].Kind == logcheck.Refused {
		o.refused = append(o.refused, exceptionOf(&findings[last]))
	}
}

// run sets the support and the exceptions of candidates, from the instances at some places. If there are more rules than a
// specification can have, the outcome is that of the last ones.
func (k *checker) run(ctx context.Context, list []*candidate, places []int) (outcome, error) {
	rules := only(list, isTimeout, false)
	for ; len(rules) > spec.MaxRules; rules = rules[spec.MaxRules:] {
		if _, err := k.runTogether(ctx, rules[:spec.MaxRules], places); err != nil {
			return outcome{}, err
		}
	}
	return k.runTogether(ctx, append(rules, only(list, isTimeout, true)...), places)
}

// maxJudges bounds the goroutines of a run, each of which gets at least judgeInstances.
const maxJudges, judgeInstances = 4, 500

// runTogether is run for the rules and then the timeouts of one specification.
func (k *checker) runTogether(ctx context.Context, list []*candidate, places []int) (outcome, error) {
	hearings := make([]*hearing, min(maxJudges, runtime.GOMAXPROCS(0), max(1, len(places)/judgeInstances)))
	for i := range hearings {
		h, err := k.newHearing(list)
		if err != nil {
			return outcome{}, fmt.Errorf("check the proposed rules: %w", err)
		}
		hearings[i] = h
	}
	progress := cmp.Or(k.seen.Progress, &Progress{})
	progress.Done.Store(0)
	progress.Total.Store(int64(len(places)))
	outcomes := make([]outcome, len(hearings))
	var judges sync.WaitGroup
	for i := range hearings {
		outcomes[i].flagged = map[int]bool{}
		judges.Go(func() {
			for _, place := range places[i*len(places)/len(hearings) : (i+1)*len(places)/len(hearings)] {
				if ctx.Err() != nil {
					return
				}
				in := k.seen.Instance(place)
				outcomes[i].add(place, hearings[i].hear(&in))
				progress.Done.Add(1)
			}
		})
	}
	judges.Wait()
	for n, c := range list {
		var parts []*evidence
		for i := range hearings {
			parts = append(parts, hearings[i].evidence[n])
		}
		c.settle(parts)
		c.Sampled = len(places) < k.seen.Count
	}
	all := outcomes[0]
	for _, o := range outcomes[1:] {
		maps.Copy(all.flagged, o.flagged)
		all.forbidden = append(all.forbidden, o.forbidden...)
		all.refused = append(all.refused, o.refused...)
	}
	return all, ctx.Err()
}

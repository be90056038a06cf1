package logcheck

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/model/picture"
	"github.com/spexio/spex/internal/node/api/graph"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxGroups bounds the groups of a summary, besides those of rules.
const maxGroups = 10_000

// Summary adds up the results of all cases.
type Summary struct {
	// Cases is the sum of the next three. Incomplete counts those that do not deviate, but have an event or a rule that was not checked.
	Cases, Conforming, Deviating, Incomplete int64
	// Adopted counts the cases that began before the log, and Unordered those with a finding that depends on the order of steps.
	Adopted, Unordered int64
	Events             Events
	Repeats            Repeats
	// Findings counts them by kind, also those in no group.
	Findings map[Kind]int64
	// Groups has deviations first, and then the most frequent. Ungrouped counts the findings beyond maxGroups.
	Groups    []*Group
	Ungrouped int64

	// steps is the sum of Result.steps.
	steps int64
	// results counts the calls of Add and AddWithoutCase.
	results int64
	// bare counts the cases that are only adopted.
	bare    int64
	reading *Reading
	groups  map[groupKey]*Group
	// ruleCases counts the cases of each rule and kind, whose findings may be in several groups.
	ruleCases map[groupKey]caseCount
	// traffic counts the transitions that the model has.
	traffic map[model.Transition]uint64
	// ruleCounts adds up what the judges have counted for each rule.
	ruleCounts []*typesv1.RuleCounts
}

// caseCount counts results. last is the number of the one that counted last.
type caseCount struct{ n, last int64 }

// Group has the findings of one kind about one transition, rule or state, for which one entry of the list stands.
type Group struct {
	// Example is the first finding.
	Example Finding
	// Consequences counts the later steps that have one of the findings as their origin.
	Findings, Cases, Consequences int64
	// last is the number of the result that counted last.
	last int64
}

type groupKey struct {
	kind               Kind
	step               model.Transition
	spec, rule, reason string
	listedAs           string
	possible           ledger.Key
}

func keyOf(f *Finding) groupKey {
	switch {
	case f.Origin != nil:
		return groupKey{kind: Forbidden, step: *f.Origin}
	case f.Kind == Rivalled:
		return groupKey{kind: Rivalled, reason: f.Reason}
	case f.Kind == Possible:
		return groupKey{kind: Possible}
	case f.Title != "":
		return groupKey{kind: f.Kind, reason: f.Title}
	case f.Rule != "":
		return groupKey{kind: f.Kind, rule: f.Rule}
	case f.Kind == Timeout:
		return groupKey{kind: Timeout, step: model.Transition{To: f.Step.To}}
	}
	return groupKey{kind: f.Kind, step: f.Step}
}

// NewSummary returns an empty summary. r is nil if the results come from a mapping: then the summary has no List or Draw.
func NewSummary(r *Reading) *Summary {
	return &Summary{
		Findings: map[Kind]int64{}, reading: r, groups: map[groupKey]*Group{}, ruleCases: map[groupKey]caseCount{}, traffic: map[model.Transition]uint64{},
	}
}

func oneIf(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// Add counts a case.
func (s *Summary) Add(res *Result) {
	s.Cases, s.bare = s.Cases+1, s.bare+oneIf(res.bare)
	s.steps, s.results = s.steps+res.steps, s.results+1
	s.Events.add(res.Events)
	s.Repeats.Add(res.Repeats)
	s.Adopted += oneIf(res.Adopted)
	s.Unordered += oneIf(slices.ContainsFunc(res.Findings, Finding.DependsOnOrder))
	switch {
	case deviations(res.Findings) > 0:
		s.Deviating++
	case len(res.Findings) > 0:
		s.Incomplete++
	default:
		s.Conforming++
	}
	for i := range res.Findings {
		if s.reading != nil {
			res.Findings[i].Spec = s.reading.def.GetName()
		}
		s.addFinding(&res.Findings[i])
	}
}

// AddWithoutCase counts findings about one instance that has not begun, or about records that name none.
func (s *Summary) AddWithoutCase(res *Result) {
	s.results++
	s.Events.add(res.Events)
	for i := range res.Findings {
		s.addFinding(&res.Findings[i])
	}
}

func (s *Summary) addFinding(f *Finding) {
	if f.uncounted {
		return
	}
	s.Findings[f.Kind]++
	key := keyOf(f)
	key.spec, key.listedAs = f.Spec, f.ListedAs
	if f.Possible != nil {
		key.possible = possible.KeyOf("", f.Spec, f.Possible)
	}
	if ofRule := (groupKey{kind: f.Kind, spec: f.Spec, rule: f.Rule}); f.Rule != "" && s.ruleCases[ofRule].last != s.results {
		s.ruleCases[ofRule] = caseCount{s.ruleCases[ofRule].n + 1, s.results}
	}
	g := s.groups[key]
	noRoom := len(s.groups) >= maxGroups && f.Rule == "" && f.Kind != Rivalled
	switch {
	case g == nil && (noRoom || f.Origin != nil):
		s.Ungrouped++
		return
	case f.Origin != nil:
		g.Consequences++
		return
	case g == nil:
		g = &Group{Example: *f}
		s.groups[key], s.Groups = g, append(s.Groups, g)
	}
	isNewCase := g.last != s.results && f.Case != ""
	g.Findings, g.Cases, g.last = g.Findings+1, g.Cases+oneIf(isNewCase), s.results
}

// CasesOf returns how many cases have a finding of a kind about a rule.
func (s *Summary) CasesOf(kind Kind, spec, rule string) int64 {
	return s.ruleCases[groupKey{kind: kind, spec: spec, rule: rule}].n
}

// Sort orders the groups, after the last result.
func (s *Summary) Sort() {
	slices.SortStableFunc(s.Groups, func(a, b *Group) int {
		return cmp.Or(cmp.Compare(oneIf(b.Example.Kind.Deviates()), oneIf(a.Example.Kind.Deviates())), cmp.Compare(b.Findings, a.Findings))
	})
}

func (s *Summary) finish(judges []*Judge) {
	s.Sort()
	for _, j := range judges {
		for _, t := range j.trial.Tallies() {
			s.traffic[transitionOf(t.GetTransition())] += t.GetCount()
		}
		s.ruleCounts = rules.SumAll(s.ruleCounts, j.trial.RuleCounts())
	}
}

func transitionOf(t *typesv1.Transition) model.Transition {
	return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

func protoOf(t model.Transition) *typesv1.Transition {
	return &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
}

// Draw writes the graph of the specification as SVG, with the traffic of the log and its forbidden steps. Where the states of the log
// have names of their own, it is the graph of the log.
func (s *Summary) Draw(ctx context.Context, w io.Writer) error {
	r, counts := s.reading, maps.Clone(s.traffic)
	ownNames := r.learned && !r.discovered && slices.ContainsFunc(slices.Collect(maps.Keys(counts)), func(t model.Transition) bool { return !r.table.HasState(t.To) })
	if counts[model.Init(r.initial)] += 0; !ownNames {
		for _, t := range r.def.GetTransitions() {
			if !r.table.MakesNoProgress(transitionOf(t)) { // the same loop at every state would hide the rest
				counts[transitionOf(t)] += 0
			}
		}
	}
	shown := &spexv1.GetModelResponse{}
	for _, t := range slices.SortedFunc(maps.Keys(counts), model.Compare) {
		if t.From != "" || t.To == r.initial { // the picture has one beginning
			shown.Transitions, shown.Activity = append(shown.Transitions, protoOf(t)), append(shown.Activity, &spexv1.Activity{Count: counts[t]})
		}
	}
	var forbidden []*spexv1.DeviationInfo
	for _, g := range s.Groups {
		if g.Example.Kind == Forbidden {
			forbidden = append(forbidden, &spexv1.DeviationInfo{Transition: protoOf(g.Example.Step), Count: uint64(g.Findings), Conformance: conformance.Forbidden})
		}
	}
	g, ok, err := graph.Of(ctx, &spexv1.GetGraphRequest{}, shown, forbidden)
	if err != nil {
		return err
	}
	if !ok {
		return errors.New("the graph has too many states or steps for a picture")
	}
	return picture.WriteGraph(ctx, w, r.def.GetName(), g)
}

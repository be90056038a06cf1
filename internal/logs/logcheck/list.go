package logcheck

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ID returns the id that the deviation of a group has in a cluster, or "" if it is about something that was not checked.
func (s *Summary) ID(g *Group) string {
	if !g.Example.Kind.Deviates() {
		return ""
	}
	return triage.ID(s.keyOf(&g.Example))
}

// Caption returns the title of a group for people.
func (s *Summary) Caption(g *Group) string {
	f := &g.Example
	switch f.Kind {
	case Unchecked:
		if f.Rule == "" {
			return "not checked: " + f.Step.Action
		}
		return "rule " + f.Rule + ": unchecked"
	case Possible:
		return "possible deviation: " + f.Possible.GetTitle()
	case Rivalled:
		return "depends on a guessed column"
	case Refused:
		return "not checked: " + cmp.Or(f.Title, f.Step.Action, f.Step.To, "the beginning")
	}
	d := triage.Part(s.keyOf(f))
	d.Conformance, d.RuleTitle = conformance.Forbidden, f.RuleTitle
	return triage.Caption(d)
}

func (s *Summary) keyOf(f *Finding) ledger.Key {
	k := ledger.Key{Spec: f.Spec, Version: 1, Rule: f.Rule}
	switch f.Kind {
	case Broken:
		k.Kind = ledger.Broken
	case Overdue:
		k.Kind = ledger.Overdue
	case Timeout:
		k.Kind, k.Transition.From = ledger.Timeout, f.Step.To
	default:
		k.Kind, k.Transition = ledger.Step, f.Step
	}
	return k
}

// StandsFor reports whether a blind spot stands for the findings of a group.
func StandsFor(b *spexv1.BlindSpot, g *Group) bool {
	switch f := &g.Example; {
	case f.Possible != nil:
		return b.GetId() == possible.KeyOf("", f.Spec, f.Possible).ID()
	case b.GetSpec() != f.Spec && b.GetSpec() != "":
		return false
	case f.ListedAs != "":
		return f.ListedAs == b.GetKind() || f.ListedAs == b.GetReason()
	case f.Kind == Rivalled:
		return b.GetKind() == triage.RivalColumn
	default:
		return f.Kind == Unchecked && b.GetKind() == triage.RuleUnchecked && b.GetRule() == f.Rule
	}
}

// List returns the list of deviations that a cluster would have after the log, if the entries with some ids were marked as known. Its
// headline counts the events as steps, which is what programs expect. forPeople is the same list with the beginnings counted too, as the
// numbers of steps in explanations count them.
func (s *Summary) List(known []string) (list, forPeople *spexv1.ListDeviationsResponse) {
	e := s.Events
	return s.list(e.OK+e.Unchecked+e.New+e.Unclear+e.Forbidden, known), s.list(s.steps, known)
}

func (s *Summary) list(steps int64, known []string) *spexv1.ListDeviationsResponse {
	def, now := s.reading.def, time.Now()
	mark := func(id string) *statev1.Decision {
		if !slices.Contains(known, id) {
			return nil
		}
		return &statev1.Decision{State: triage.Known, Time: now.UnixNano()}
	}
	f := triage.ListInput{
		Specs:   map[string]triage.Spec{def.GetName(): {Versions: []*triage.Version{{Number: 1, Definition: def}}, Decision: mark}},
		Checked: []*spexv1.Checked{{Spec: def.GetName(), Steps: uint64(steps), Instances: uint64(s.Cases), LastStepTime: timestamppb.New(now)}},
	}
	if s.bare == s.Cases { // an adoption is no step
		f.Checked[0].Steps = 0
	} else {
		f.Checked[0].Steps = max(f.Checked[0].Steps, 1) // a beginning is one, also without an event
	}
	left := map[Kind]int64{Forbidden: s.Findings[Forbidden], Timeout: s.Findings[Timeout]}
	add := func(example *Finding, n int64) {
		d := triage.Part(s.keyOf(example))
		if d.Count = uint64(n); example.Kind == Forbidden {
			d.Conformance = conformance.Forbidden
		}
		f.Parts = append(f.Parts, d)
	}
	elsewhere := map[string]uint64{} // the unchecked findings of each rule that are not under its own blind spot
	for _, g := range s.Groups {
		example, cases := &g.Example, uint64(g.Cases)
		switch {
		case example.Kind.Deviates():
			add(example, g.Findings)
			left[example.Kind] -= g.Findings + g.Consequences
		case example.Kind == Rivalled:
			f.BlindSpots = append(f.BlindSpots, &spexv1.BlindSpot{Kind: triage.RivalColumn, Spec: example.Spec, Count: cases, Total: uint64(s.Cases), Text: example.Reason})
		case example.Possible != nil:
			d := possible.InWords(example.Spec, example.Possible)
			f.BlindSpots = append(f.BlindSpots, &spexv1.BlindSpot{
				Kind: possible.OutcomeOf(d).String(), Spec: example.Spec, SpecVersion: 1, Id: d.Id, Total: cases, Possible: d,
				Example: &spexv1.Occurrence{Time: timestamppb.New(now)},
			})
			elsewhere[example.Rule] += uint64(g.Findings)
		case example.ListedAs != "":
			f.BlindSpots = append(f.BlindSpots, &spexv1.BlindSpot{Kind: example.ListedAs, Spec: example.Spec, Rule: example.Rule, Count: cases})
			elsewhere[example.Rule] += uint64(g.Findings)
		}
	}
	for kind, n := range left {
		if n > 0 { // those that are in no group
			add(&Finding{Spec: def.GetName(), Kind: kind}, n)
		}
	}
	for i, r := range def.GetRules() {
		found := func(kind Kind) uint64 {
			if g := s.groups[groupKey{spec: def.GetName(), kind: kind, rule: r.GetName()}]; g != nil {
				return uint64(g.Findings)
			}
			return 0
		}
		counted := s.ruleCounts[i]
		c := &typesv1.RuleCounts{
			Passed: counted.GetPassed(), Broken: found(Broken), Overdue: found(Overdue),
			Unchecked: found(Unchecked) + elsewhere[r.GetName()], ListedElsewhere: elsewhere[r.GetName()],
			TowardLimit: counted.GetTowardLimit(), AwayFromLimit: counted.GetAwayFromLimit(),
		}
		f.Rules = append(f.Rules, &spexv1.RuleInfo{Spec: def.GetName(), SpecVersion: 1, Rule: r, Counts: c})
	}
	resp := &spexv1.ListDeviationsResponse{}
	triage.List(resp, &spexv1.ListDeviationsRequest{Limit: uint32(len(f.Parts))}, f, now)
	return resp
}

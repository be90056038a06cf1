package spec

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Rule watches the steps of each instance. It has either Require, or Expect and Within. This package treats expressions as
// text: they are checked when the specification is applied.
type Rule struct {
	// Name identifies the rule in its specification.
	Name string
	// Description is for people.
	Description string
	// Actions selects the steps that must fulfil Require, or that open a deadline. It may have Initialisation.
	Actions []string
	// Per has the fields for whose values totals and deadlines are kept apart.
	Per []string
	// Require is an expression that must be true.
	Require string
	// Expect has the actions that close the deadline.
	Expect []string
	// Within is a duration such as 5m, or an expression that gives one.
	Within string
	// When, unless it is empty, is a condition. A step for which it is false need not fulfil Require, and opens no deadline. It
	// still closes deadlines, and counts in totals.
	When string
	// ForEvery has fields that the steps with one of Actions need not have. When and Require are checked for each value that earlier
	// steps have given these fields, with the totals of that value.
	ForEvery []string
}

// Actions returns the actions of the transitions and of the parts, sorted.
func (s *Specification) Actions() []string {
	actions := map[string]bool{}
	for _, p := range append([]Part{{Transitions: s.Transitions}}, s.Parts...) {
		for _, t := range p.Transitions {
			actions[t.Action] = true
		}
	}
	return sortedKeys(actions)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// normalizeRules normalises the description, the data, the timeouts and the rules.
func (s *Specification) normalizeRules() {
	if s.RulePolicy == typesv1.ErrorAction_ERROR_ACTION_REJECT {
		s.RulePolicy = typesv1.ErrorAction_ERROR_ACTION_UNSPECIFIED
	}
	s.Description = strings.TrimSpace(s.Description)
	if len(s.Data) == 0 {
		s.Data = nil
	}
	if len(s.Timeouts) == 0 {
		s.Timeouts = nil
	}
	s.Rules = append([]Rule(nil), s.Rules...) // a copy of the specification may share the rules
	for i := range s.Rules {
		r := &s.Rules[i]
		r.Description, r.Require, r.Within = strings.TrimSpace(r.Description), strings.TrimSpace(r.Require), strings.TrimSpace(r.Within)
		r.When = strings.TrimSpace(r.When)
		if d, err := ParseDuration(r.Within); err == nil {
			r.Within = formatDuration(d)
		}
	}
}

func malformed(field, problem, hint string) error {
	return &FieldError{Field: field, Problem: problem, Hint: hint, Kind: Malformed}
}

func checkCount(field string, n, limit int, hint string) error {
	if n > limit {
		return &FieldError{Field: field, Problem: fmt.Sprintf("has %d elements, the limit is %d", n, limit), Hint: hint, Kind: Limit}
	}
	return nil
}

// checkLongText checks a description or an expression, which may be empty or have several lines.
func checkLongText(field, v string) error {
	if len(v) > MaxTextBytes || !utf8.ValidString(v) {
		return checkText(field, v, MaxTextBytes)
	}
	return nil
}

func (s *Specification) validateData() error {
	if err := checkCount("data", len(s.Data), MaxDeclaredFields, "declare only the fields that rules read"); err != nil {
		return err
	}
	for _, name := range sortedKeys(s.Data) {
		if err := checkText("data field", name, MaxNameBytes); err != nil {
			return err
		}
		if word(s.Data[name], typeChoices) == "" {
			return malformed("data."+name, fmt.Sprintf("has the unknown type %d", s.Data[name]), typeHint)
		}
	}
	return nil
}

func (s *Specification) validateTimeouts() error {
	if err := checkCount("timeouts", len(s.Timeouts), MaxTransitions, "let transition_timeout cover most states"); err != nil {
		return err
	}
	for _, state := range sortedKeys(s.Timeouts) {
		if err := CheckState("timeouts state", state); err != nil {
			return err
		}
		if d := s.Timeouts[state]; d < 0 {
			return malformed("timeouts."+state, fmt.Sprintf("is %v", d), timeoutHint)
		}
	}
	// A learned model may have other states than the specification, so there it is a matter for Lint.
	if unknown := s.unknownTimed(); len(unknown) > 0 && s.FirstModel == ownModel {
		return malformed("timeouts."+unknown[0], "is not a state of the specification, which only model: learned allows", wording.Instead(unknown[0], s.States()))
	}
	return nil
}

// unknownTimed returns the states of Timeouts that the specification does not have.
func (s *Specification) unknownTimed() []string {
	if len(s.Timeouts) == 0 {
		return nil
	}
	unknown := maps.Clone(s.Timeouts)
	for _, state := range s.States() {
		delete(unknown, state)
	}
	return sortedKeys(unknown)
}

func (s *Specification) validateRules() error {
	if err := checkCount("rules", len(s.Rules), MaxRules, "join rules with &&, or split the specification"); err != nil || len(s.Rules) == 0 {
		return err
	}
	actions := s.Actions()
	action := func(field, v string) error {
		if _, known := slices.BinarySearch(actions, v); !known {
			return malformed(field, "is the unknown action "+quote(v), wording.Instead(v, actions))
		}
		return nil
	}
	trigger := func(field, v string) error {
		switch v {
		case Initialisation:
			return nil
		case "__initialization__", "__init__", "init":
			if !slices.Contains(actions, v) {
				return malformed(field, "is the unknown action "+quote(v), "write "+Initialisation)
			}
		}
		return action(field, v)
	}
	for i, r := range s.Rules {
		at := fmt.Sprintf("rules[%d]", i)
		if err := cmp.Or(
			checkText(at+".name", r.Name, MaxNameBytes),
			checkLongText(at+".description", r.Description),
			checkLongText(at+".when", r.When),
			checkLongText(at+".require", r.Require),
			checkLongText(at+".within", r.Within),
			r.checkForm(at),
			checkNames(at+".action", r.Actions, MaxRuleActions, trigger),
			checkNames(at+".expect", r.Expect, MaxRuleActions, action),
			checkNames(at+".per", r.Per, MaxKeyFields, s.checkDeclared),
			checkNames(at+".for_every", r.ForEvery, MaxKeyFields-len(r.Per), s.checkDeclared),
		); err != nil {
			return err
		}
		if k := slices.IndexFunc(s.Rules[:i], func(o Rule) bool { return o.Name == r.Name }); k >= 0 {
			return malformed(at+".name", fmt.Sprintf("%s is also the name of rules[%d]", quote(r.Name), k), "give each rule its own name")
		}
	}
	return nil
}

// meantAsDuration matches a value of within that is no attempt at an expression.
var meantAsDuration = regexp.MustCompile(`^([-+]?[\d.][\pL\d. ]*|infinity|none)$`)

// checkForm checks that the rule has the fields of exactly one kind of rule.
func (r Rule) checkForm(at string) error {
	switch d, _ := ParseDuration(r.Within); {
	case len(r.Actions) == 0:
		return malformed(at, "has no action", "name the steps that the rule applies to")
	case r.Require != "" && (len(r.Expect) > 0 || r.Within != ""):
		return malformed(at, "has require together with expect or within", "write two rules")
	case r.Require == "" && len(r.Expect) == 0:
		return malformed(at, "has neither require nor expect", "add a condition with require, or a deadline with expect and within")
	case r.Require == "" && r.Within == "":
		return malformed(at, "has expect without within", "add for example within: 5m")
	case r.Require == "" && len(r.ForEvery) > 0:
		return malformed(at+".for_every", "stands in a rule with expect", "write per, which gives each key its own deadline")
	case slices.ContainsFunc(r.ForEvery, func(field string) bool { return slices.Contains(r.Per, field) }):
		return malformed(at+".for_every", "has a field that is also in per", "keep it in per if the step names its key, and else in for_every")
	case d == 0 && meantAsDuration.MatchString(r.Within):
		return malformed(at+".within", quote(r.Within)+" is not a positive duration", "write for example 30s, 5m, 6h or 2d")
	}
	return nil
}

// checkNames checks the length of a list, each of its names, and that it repeats none.
func checkNames(field string, names []string, limit int, check func(field, v string) error) error {
	if err := checkCount(field, len(names), limit, "use fewer"); err != nil {
		return err
	}
	for i, v := range names {
		at := field
		if len(names) > 1 {
			at = fmt.Sprintf("%s[%d]", field, i)
		}
		if err := check(at, v); err != nil {
			return err
		}
		if slices.Contains(names[:i], v) {
			return malformed(at, "repeats "+quote(v), "remove one of them")
		}
	}
	return nil
}

func (s *Specification) checkDeclared(field, name string) error {
	if _, declared := s.Data[name]; declared {
		return nil
	}
	return malformed(field, "is the undeclared field "+quote(name), cmp.Or(wording.DidYouMean(name, sortedKeys(s.Data)), "declare it under data, with its type"))
}

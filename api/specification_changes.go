package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// maxRemarks bounds the warnings in the response to ApplySpecification, and again the changes.
const maxRemarks = 100

// addRemarks adds the warnings about a specification to a response, and its changes against before, which may be nil.
func addRemarks(resp *spexv1.ApplySpecificationResponse, before, now *typesv1.Specification) {
	s, err := spec.FromProto(now)
	if err != nil {
		return
	}
	resp.Warnings = firstRemarks(compile.Warnings(s))
	if old, err := spec.FromProto(before); err == nil {
		resp.Changes = firstRemarks(changes(settingsInWords(old), settingsInWords(s)))
	}
}

func firstRemarks(list []string) []string {
	if more := len(list) - maxRemarks; more > 0 {
		return append(list[:maxRemarks], fmt.Sprintf("and %d more", more))
	}
	return list
}

// changes compares two results of settingsInWords, in the manner of diff.
func changes(old, now map[string]string) (lines []string) {
	all := maps.Clone(old)
	maps.Copy(all, now)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if v := old[name]; v != "" && v != now[name] {
			lines = append(lines, "- "+name+": "+v)
		}
		if v := now[name]; v != "" && v != old[name] {
			lines = append(lines, "+ "+name+": "+v)
		}
	}
	return lines
}

// settingsInWords describes each rule, field, timeout and action that keeps the state of a specification in one line, under its name.
func settingsInWords(s *spec.Specification) map[string]string {
	out := map[string]string{}
	for _, r := range s.Rules {
		out[fmt.Sprintf("rule %q", r.Name)] = ruleInWords(r)
	}
	addStays(out, "", s.Stays)
	for _, p := range s.Parts {
		addStays(out, fmt.Sprintf(" of part %q", p.Name), p.Stays)
	}
	for name, t := range s.Data {
		out[fmt.Sprintf("field %q", name)] = strings.ToLower(strings.TrimPrefix(t.String(), "DATA_TYPE_"))
	}
	for state, d := range s.Timeouts {
		limit := "none"
		if d > 0 {
			limit = spec.FormatDuration(d)
		}
		out[fmt.Sprintf("timeout in %q", state)] = limit
	}
	if s.TransitionTimeout > 0 {
		out["transition_timeout"] = spec.FormatDuration(s.TransitionTimeout)
	}
	out["clock_tolerance"] = s.ClockToleranceText()
	out["prune_timeout"] = migration.Retention(s.Proto())
	if s.RulePolicy == typesv1.ErrorAction_ERROR_ACTION_ACCEPT {
		out["on_error.rule"] = "accept"
	}
	return out
}

// addStays adds the actions of the stays of one system to the result of settingsInWords.
func addStays(out map[string]string, of string, stays []spec.Stay) {
	states := map[string][]string{}
	for _, stay := range stays {
		for _, action := range stay.Actions {
			states[action] = append(states[action], stay.States...)
		}
	}
	for action, in := range states {
		slices.Sort(in)
		out[fmt.Sprintf("action %q%s", action, of)] = "keeps the state in " + cmp.Or(strings.Join(in, ", "), "any state")
	}
}

func ruleInWords(r spec.Rule) string {
	words := strings.Join(r.Actions, " or ")
	if len(r.Per) > 0 {
		words += ", per " + strings.Join(r.Per, " and ") + ","
	}
	if r.When != "" {
		words = strings.TrimSuffix(words, ",") + ", when " + strings.ReplaceAll(r.When, "\n", " ") + ","
	}
	if r.Require != "" {
		words += " requires "
	} else {
		words += " expects " + strings.Join(r.Expect, " or ") + " within "
	}
	return words + strings.ReplaceAll(cmp.Or(r.Require, r.Within), "\n", " ")
}

// Package specdiff says in words how two specifications differ beside their transitions.
package specdiff

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/spec"
)

// Checks describes each rule, field and timeout of a specification in one line, under its name.
func Checks(s *spec.Specification) map[string]string {
	out := map[string]string{}
	for _, r := range s.Rules {
		out[fmt.Sprintf("rule %q", r.Name)] = ruleInWords(r)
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
	if s.TimeoutInTerminalStates {
		out["timeout_in_terminal_states"] = "true"
	}
	return out
}

// Lines compares two results of Checks, in the manner of diff. Each may be nil.
func Lines(old, now map[string]string) (lines []string) {
	all := map[string]string{}
	maps.Copy(all, old)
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

func ruleInWords(r spec.Rule) string {
	words := strings.Join(r.Actions, " or ")
	if len(r.Per) > 0 {
		words += ", per " + strings.Join(r.Per, " and ") + ","
	}
	if len(r.ForEvery) > 0 {
		words = strings.TrimSuffix(words, ",") + ", for every " + strings.Join(r.ForEvery, " and ") + ","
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

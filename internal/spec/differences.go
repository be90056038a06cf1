package spec

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file says in words how two specifications differ in everything but their transitions.

// DescribeChecks describes the rules, data fields and timeouts of a specification, and the settings by which they are judged. The result maps a
// name, such as `rule "refund"`, to one line of text. Differences compares two such results.
func DescribeChecks(s *Specification) map[string]string {
	out := map[string]string{}
	for _, r := range s.Rules {
		out[fmt.Sprintf("rule %q", r.Name)] = ruleInWords(r)
	}
	for name, t := range s.Data {
		out[fmt.Sprintf("field %q", name)] = enumWord(t, "DATA_TYPE_")
	}
	for state, d := range s.Timeouts {
		limit := "none"
		if d > 0 {
			limit = FormatDuration(d)
		}
		out[fmt.Sprintf("timeout in %q", state)] = limit
	}
	if s.TransitionTimeout > 0 {
		out["transition_timeout"] = FormatDuration(s.TransitionTimeout)
	}
	out["clock_tolerance"] = s.ClockToleranceText()
	out["event_times"] = s.EventTimesText()
	if s.RulePolicy == typesv1.ErrorAction_ERROR_ACTION_ACCEPT {
		out["on_error.rule"] = "accept"
	}
	return out
}

// DescribeAll describes what DescribeChecks does, and also the model, the cause and prune timeouts, and the settings that decide whether a step or a
// timeout is rejected.
func DescribeAll(s *Specification) map[string]string {
	out := DescribeChecks(s)
	if s.TransitionTimeout > 0 { // a loop restarts that time, and an action that keeps the state does not
		maps.Copy(out, DescribeStays(s))
	}
	out["model"] = enumWord(s.FirstModel, "FIRST_MODEL_")
	out["timeout_in_terminal_states"] = strconv.FormatBool(s.TimeoutInTerminalStates)
	out["cause_timeout"] = FormatDuration(s.CauseTimeout)
	if s.PruneTimeout > 0 {
		out["prune_timeout"] = FormatDuration(s.PruneTimeout)
	}
	out["on_error.deviation_not_equivalent"] = enumWord(s.Policy.DeviationNotEquivalent, "ERROR_ACTION_")
	out["on_error.transition_timeout"] = enumWord(s.Policy.TransitionTimeout, "ERROR_ACTION_")
	return out
}

// enumWord returns the value of an enum as a specification file writes it: in lower case, and without the prefix.
func enumWord(v fmt.Stringer, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(v.String(), prefix))
}

// Differences compares two results of DescribeChecks or DescribeAll. It returns "- name: text" for each old and "+ name: text" for each new entry that differs,
// sorted by name.
func Differences(old, now map[string]string) (lines []string) {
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

func ruleInWords(r Rule) string {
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

// DescribeStays describes each action that keeps the state. The result maps a name, such as `action "comment"`, to a line with the states in which
// the action is allowed.
func DescribeStays(s *Specification) map[string]string {
	out := map[string]string{}
	addStays(out, "", s.Stays)
	for _, p := range s.Parts {
		addStays(out, fmt.Sprintf(" of part %q", p.Name), p.Stays)
	}
	return out
}

// addStays adds an entry to out for each action in stays. of is the suffix that names their part, or is empty.
func addStays(out map[string]string, of string, stays []Stay) {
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

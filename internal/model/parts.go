package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/spec"
)

// refusal returns the beginning of a sentence that names the parts of a specification that forbid
// an action in every one of the given states. It is empty when there is no such part, or when there
// are more than maxListed states.
func refusal(s *spec.Specification, states []string, action string) string {
	if s == nil || len(s.Parts) == 0 || len(states) == 0 || len(states) > maxListed {
		return ""
	}
	in := map[string][]string{} // the states in which each part refuses
	count := map[string]int{}
	for _, state := range states {
		for _, r := range s.Refusals(state, action) {
			count[r.Part]++
			if !slices.Contains(in[r.Part], r.State) {
				in[r.Part] = append(in[r.Part], r.State)
			}
		}
	}
	var parts []string
	for _, p := range s.Parts {
		if count[p.Name] == len(states) {
			parts = append(parts, fmt.Sprintf("the part %q is in state %s", p.Name, list(in[p.Name], "or")))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	if more := len(parts) - maxListed; more > 0 {
		parts = append(parts[:maxListed], fmt.Sprintf("%d more parts are in others", more))
	}
	return fmt.Sprintf("%s, where %q is not possible", strings.Join(parts, " and "), action)
}

// refusedBy returns the text of refusal for a step of the model. The source of the step may stand
// for several states of the specification.
func (c *Checker) refusedBy(t Transition) string {
	if len(c.base.spec.Parts) == 0 {
		return ""
	}
	state, _ := c.lookup(t.From)
	var states []string
	for _, block := range c.blocksFor(state) {
		states = append(states, c.base.specNames(block)...)
	}
	if slices.Contains(states, t.From) {
		states = []string{t.From} // the model uses the specification's names
	}
	return refusal(c.base.spec, states, t.Action)
}

// judgeByParts decides about a step from a state that the specification cannot reach as a whole. An
// instance comes there by a forbidden step of one part, and then the other parts go on. Such a step
// is allowed if the parts that take it allow it in their own states. judgeByParts returns false if
// the specification has no parts, or if the names of the states do not tell.
func (c *Checker) judgeByParts(t Transition, j *Judgement) bool {
	s := c.base.spec
	if takers := s.Takers(t); len(takers) > 0 {
		j.Reason = ReasonAllowed
		j.Explanation = fmt.Sprintf("%s is allowed by the part %s. Only an earlier step was wrong: specification %q never reaches state %q.", describe(t), list(takers, "and"), s.Name, t.From)
		return true
	}
	if parts := refusal(s, []string{t.From}, t.Action); parts != "" {
		j.Reason, j.Explanation = ReasonActionNotEnabled, fmt.Sprintf("%s is not allowed: %s.", describe(t), parts)
		return true
	}
	return false
}

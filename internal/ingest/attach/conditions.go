package attach

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// A condition is one of the things that a rule requires, as a rule of its own. Each watch joins conditions in another way, so
// drafts are compared by these, and not by their rules.
type condition struct {
	draftedCondition
	rule     spec.Rule
	compiled *typesv1.Rule
	evidence ingest.Evidence
}

// draftedCondition is what is remembered of a condition.
type draftedCondition struct {
	Text string
	// About has the fields and actions that it constrains, sorted.
	About []string
	// AtCommit is set if it says what holds after a transaction, and not when something may change.
	AtCommit bool
}

func conditionsOf(s *spec.Specification, list ...spec.Rule) (all []*condition) {
	for _, r := range list {
		for _, r.Require = range compile.Conditions(r.Require) {
			c := &condition{rule: r, compiled: compiled(s, r)}
			c.Text = strings.Join(slices.Concat(r.Actions, r.Per, r.ForEvery, r.Expect, []string{r.When, r.Require + r.Within}), "; ")
			c.AtCommit = slices.Contains(r.Actions, "commit")
			always := r
			always.When = ""
			if c.About = subjectOf(compiled(s, always)); len(c.About) == 0 {
				c.About = subjectOf(c.compiled)
			}
			all = append(all, c)
		}
	}
	return all
}

// compiled returns nil if a specification cannot have the rule.
func compiled(s *spec.Specification, r spec.Rule) *typesv1.Rule {
	alone := *s
	alone.Rules = []spec.Rule{r}
	def, err := compile.Specification(alone.Proto())
	if err != nil {
		return nil
	}
	return def.GetRules()[0]
}

func subjectOf(r *typesv1.Rule) []string {
	needs := rules.NeedsOf(r)
	names := slices.Concat(r.GetActions(), needs.Totals, needs.Fields, needs.Meta)
	names = slices.DeleteFunc(names, func(name string) bool { return name == "commit" || name == "row" || name == "state" })
	slices.Sort(names)
	return slices.Compact(names)
}

func (c *condition) is(other draftedCondition) bool { return c.Text == other.Text }

// resembles reports whether a condition may raise the same alarms as another.
func (c *condition) resembles(other draftedCondition) bool {
	if c.AtCommit || other.AtCommit {
		return slices.Equal(c.About, other.About)
	}
	return slices.ContainsFunc(c.About, func(name string) bool { return slices.Contains(other.About, name) })
}

// varies reports whether a condition is another one with other states or another limit, as the next watch finds by chance.
func (c *condition) varies(other *condition) bool {
	isSameDemand := c.rule.Require != "" && c.rule.Require == other.rule.Require
	return slices.Equal(c.About, other.About) && (isSameDemand || stem(c.rule.Name) == stem(other.rule.Name))
}

// names reports whether a condition names one of some states.
func (c *condition) names(states []string) bool {
	return slices.ContainsFunc(states, func(state string) bool { return strings.Contains(c.Text, strconv.Quote(state)) })
}

var (
	numbered    = regexp.MustCompile(`(-\d+)+$`)
	supportText = regexp.MustCompile(` Held in [^.]*\.`)
)

// stem returns the name of a rule without the number that makes it unique.
func stem(name string) string { return numbered.ReplaceAllString(name, "") }

// says returns a rule in words.
func says(r spec.Rule) string {
	if r.Description == "" {
		return r.Require + r.Within + "."
	}
	return supportText.ReplaceAllString(r.Description, "")
}

// withOnly returns a rule with some of its conditions. attach describes them as in "In done, a is set, and b is not set."
func withOnly(r spec.Rule, some []*condition) spec.Rule {
	all := compile.Conditions(r.Require)
	if len(some) == len(all) {
		return r
	}
	clauses := strings.Split(strings.TrimSuffix(says(r), "."), ", and ")
	scope := ""
	if end := strings.LastIndex(clauses[0], ", "); end >= 0 && len(clauses) == len(all) {
		scope, clauses[0] = clauses[0][:end+2], clauses[0][end+2:]
	} else {
		clauses = all
	}
	var demands, words []string
	for _, c := range some {
		demands = append(demands, c.rule.Require)
		words = append(words, clauses[slices.Index(all, c.rule.Require)])
	}
	r.Require = strings.Join(demands, " && ")
	r.Description = scope + strings.Join(words, ", and ") + "."
	return r
}

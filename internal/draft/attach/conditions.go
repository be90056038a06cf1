package attach

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/draft/discover"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A condition is one of the things that a rule requires, as a rule of its own. Each watch joins conditions in another way, so
// drafts are compared by these, and not by their rules.
type condition struct {
	draftedCondition
	rule     spec.Rule
	compiled *typesv1.Rule
	evidence discover.Evidence
	// isWhole is set if its rule has no other.
	isWhole bool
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
		demands := compile.Conditions(r.Require)
		for _, r.Require = range demands {
			c := &condition{rule: r, compiled: compiled(s, r), isWhole: len(demands) == 1}
			c.Text = strings.Join(slices.Concat(r.Actions, r.Per, r.ForEvery, r.Expect, []string{r.When, r.Require + r.Within}), "; ")
			c.AtCommit = slices.Contains(r.Actions, "commit")
			always := r
			always.When = ""
			c.About = subjectOf(compiled(s, always))
			if len(c.About) == 0 {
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
	if child, forbidsNewRows := strings.CutSuffix(stem(c.rule.Name), guess.TooLate); forbidsNewRows { // as any rule about those rows may
		namesChild := func(name string) bool { return strings.Contains(strings.ReplaceAll(name, "_", "-"), "-"+child) }
		return slices.ContainsFunc(other.About, namesChild)
	}
	if c.AtCommit || other.AtCommit {
		return slices.Equal(c.About, other.About)
	}
	return slices.ContainsFunc(c.About, func(name string) bool { return slices.Contains(other.About, name) })
}

// varies reports whether a condition is another one, or differs from it by states, by a limit or by an excuse.
func (c *condition) varies(other *condition) bool {
	isSameDemand := c.rule.Require != "" && c.rule.Require == other.rule.Require
	isExcused := strings.HasPrefix(strings.TrimLeft(other.rule.Require, "("), c.rule.Require+" || ")
	isNamesake := stem(c.rule.Name) == stem(other.rule.Name) && (c.isWhole && other.isWhole || !c.AtCommit)
	isAlike := slices.Equal(c.About, other.About) && (isSameDemand || isNamesake)
	return c.is(other.draftedCondition) || isAlike || isExcused && c.AtCommit
}

func (d draftedCondition) names(state string) bool {
	return strings.Contains(d.Text, strconv.Quote(state))
}

// isDeadlineIn reports whether a drafted condition limits the time in a state. Only such a condition has a duration.
func (d draftedCondition) isDeadlineIn(state string) bool {
	return d.names(state) && strings.Contains(d.Text, "duration(")
}

// stateTerm returns the part of when that lists the states in which a condition applies, or "".
func (c *condition) stateTerm() string {
	for _, term := range compile.Conditions(c.rule.When) {
		if strings.HasPrefix(term, "state == ") || strings.HasPrefix(term, "state in ") {
			return term
		}
	}
	return ""
}

// inStates returns the rule of a condition with a stateTerm for other states.
func (c *condition) inStates(r spec.Rule, states []string) spec.Rule {
	r.When = strings.Replace(r.When, c.stateTerm(), invariant.Among("state", states), 1)
	if _, demand, found := strings.Cut(says(r), ", "); found {
		r.Description = "In " + strings.Join(states, " or ") + ", " + demand
	}
	return r
}

// withExcusesOf returns a rule that passes over the same instances as an edited condition.
func withExcusesOf(edited *condition, r spec.Rule) spec.Rule {
	for _, term := range compile.Conditions(edited.rule.When) {
		if term == edited.stateTerm() || strings.Contains(r.When, term) || !edited.AtCommit {
			continue
		}
		r.When = strings.TrimPrefix(r.When+" && ("+term+")", " && ")
		r.Description += " Only if " + term + "."
	}
	return r
}

var (
	numbered = regexp.MustCompile(`(-\d+)+$`)
	// supportText matches the evidence in a description, with what is said of the waits.
	supportText = regexp.MustCompile(` Held in [^.]*\.( The median wait was .*)?`)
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

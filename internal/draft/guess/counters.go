package guess

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/spec"
)

func riseOf(column string, before, after schema.Row) float64 {
	return numberIn(after, column) - numberIn(before, column)
}

// counterLimits returns one for each column that counts how often a state is entered, such as the attempts of a job.
func (n *Node) counterLimits(u usage, heldOut func(id string) bool) (limits []*limit) {
	if n.journal != nil {
		return nil
	}
	for _, state := range u.states {
		entries := where(n.seen.updates, func(c schema.Change) bool {
			enters := n.state.of(c.After) == state && n.state.of(c.Before) != state
			return enters && !heldOut(n.Name+"-"+identity(n.Table, c.After))
		})
		for _, column := range n.amountsThatMatter() {
			differs := func(c schema.Change) bool { return riseOf(column, c.Before, c.After) != 1 }
			goesOn := func(c schema.Change) bool { return numberIn(c.Before, column) != 0 }
			if len(where(entries, goesOn)) >= few && !slices.ContainsFunc(entries, differs) {
				limits = append(limits, &limit{columns: []string{column}, entering: []string{state}, counts: true})
			}
		}
	}
	return limits
}

// counterRule compares the step of a row with the one before it, as editRule does.
func (l *limit) counterRule(n *Node) proposal {
	column, state := l.columns[0], n.stateDatum()
	previous := field("last", rowAction)
	present := field("data", state.name)
	r := spec.Rule{Name: column + "-counts-" + l.entering[0], Actions: []string{rowAction}}
	r.When = fmt.Sprintf("%s > 0 && %s && %s != %s", field("count", rowAction), invariant.Among(present, l.entering), present, field(previous, state.name))
	r.Require = field("data", column) + " == " + field(previous, column) + " + 1"
	r.Description = fmt.Sprintf("%s of %s rises by 1 on each way into %s", column, n.Table.Name, l.entering[0])
	data := append(n.dataOf(&measure{columns: l.columns}, rowAction), state)
	return proposal{Hint: mine.Hint{Rule: mine.Rule{Rule: r}}, data: data}
}

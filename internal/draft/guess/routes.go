package guess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/schema"
)

// One search names the tables outside a plan, and finds the way for --child. So the option takes in what the summary names.

// A Tie says how a table is linked to the workflow.
type Tie int

const (
	// Belongs is for rows that belong to those of the workflow, at any depth.
	Belongs Tie = iota
	// Shared is for the tables with a life of their own next to those, such as customers.
	Shared
	// Distant is for the tables behind the shared ones.
	Distant
	// Unproven is for a link that only a name suggests, and that no mapping could follow as it is.
	Unproven
)

// A route leads to a table outside the plan. Its node has no rows, and the parents of that lead to a node of the plan.
type route struct {
	*Node
	tie Tie
	// obstacle, unless it is empty, says why a mapping cannot follow the route.
	obstacle string
}

func routeTo(t *schema.Table, routes []route) (route, bool) {
	if i := slices.IndexFunc(routes, func(r route) bool { return r.Table == t }); i >= 0 {
		return routes[i], true
	}
	return route{}, false
}

// routes returns the best one to each linked table: that with the closest tie, then one without an obstacle, then the shortest.
func (p *Plan) routes() (found []route) {
	var open []route
	reached := map[*schema.Table]bool{}
	extend := func(from route) {
		for _, t := range p.tables {
			if reached[t] {
				continue
			}
			for _, l := range p.knownLinks(t, from.Node) {
				open = append(open, p.extended(from, t, l))
			}
		}
	}
	for _, n := range p.Nodes {
		reached[n.Table] = true
	}
	for _, n := range p.Nodes {
		from := route{Node: n}
		if n.isShared() {
			from.tie = Shared
		}
		extend(from)
	}
	for len(open) > 0 {
		best := slices.MinFunc(open, func(a, b route) int { return cmp.Or(cmp.Compare(a.tie, b.tie), cmp.Compare(a.obstacle, b.obstacle)) })
		found = append(found, best)
		reached[best.Table] = true
		open = slices.DeleteFunc(open, func(r route) bool { return r.Table == best.Table })
		extend(best)
	}
	return found
}

// knownLinks returns those between a table and a node, in both directions, for which no further sample is needed.
func (p *Plan) knownLinks(t *schema.Table, parent *Node) (links []link) {
	if chosen := p.chosen[flagChild][t]; chosen != "" {
		return where(p.chosenLinks(t, strings.Split(chosen, ","), parent), func(l link) bool { return l.tag == "" })
	}
	if n := p.tried[t]; n != nil && n.Parent.Table == parent.Table {
		links = append(links, n.link)
	}
	isKey := func(k reference) bool { return !k.vague || slices.ContainsFunc(k.columns, keyWords.ends) }
	for _, k := range p.keys[t] {
		if k.to == parent.Table && isKey(k) {
			links = append(links, k.link)
		}
	}
	for _, k := range p.keys[parent.Table] {
		if k.to == t && isKey(k) {
			links = append(links, k.reversed())
		}
	}
	return append(links, p.namesakeLinks(t, parent)...)
}

// extended returns a route that goes on to a table.
func (p *Plan) extended(from route, t *schema.Table, l link) route {
	r := route{Node: &Node{Table: t, Parent: from.Node, link: l}}
	switch {
	case from.tie != Belongs:
		r.tie = Distant
	case r.onlyPoints(), l.upward && !p.isExclusive(from.Table, reference{l.reversed(), t}):
		r.tie = Shared
	}
	r.obstacle = cmp.Or(p.obstacle(t), r.whyUnsent())
	for above := from.Node; above != nil; above = above.Parent {
		if above.Table.Name == t.Name {
			r.obstacle = nameTaken
		}
	}
	if r.obstacle == "" && from.obstacle != "" {
		r.obstacle = "it needs " + from.Table.Name + ", which cannot be in the mapping"
	}
	return r
}

// takeAsked adds the tables that options name and that grow has not reached, with the tables that lead to them.
func (p *Plan) takeAsked() {
	for _, t := range p.tables {
		if _, isAsked := p.chosen[flagChild][t]; !isAsked || p.nodeOf(t) != nil {
			continue
		}
		r, isLinked := routeTo(t, p.routes())
		if !isLinked {
			r, isLinked = p.guessedRoute(t)
		}
		if r.obstacle != "" {
			p.unreachable[t] = r.obstacle
		} else if isLinked {
			p.addWithParents(r.Node)
			p.grow(r.Node)
		}
	}
}

// guessedRoute takes a link that no row has shown, such as ord_no for orders.
func (p *Plan) guessedRoute(t *schema.Table) (route, bool) {
	for _, n := range p.Nodes {
		for _, l := range p.links(t, n) {
			if l.tag == "" {
				return p.extended(route{Node: n}, t, l), true
			}
		}
	}
	return route{}, false
}

func (p *Plan) addWithParents(n *Node) {
	if p.nodeOf(n.Table) != nil {
		return
	}
	p.addWithParents(n.Parent)
	if sampled := p.follow(n.Table, n.Parent, []link{n.link}); sampled != nil {
		n.rows, n.partial = sampled.rows, sampled.partial
	}
	p.describe(n)
	n.asked = true
	if p.isForced(n) {
		p.add(n)
	} else {
		p.addBridge(n)
	}
}

// nameOutside notes each linked table that has no reason yet, and each that a name ties to the workflow although no row does.
func (p *Plan) nameOutside() {
	var unproven []*schema.Table
	p.outside = p.routes()
	for _, t := range p.tables {
		if r, isLinked := routeTo(t, p.outside); isLinked && r.tie != Distant {
			continue
		}
		if column := p.suggestedLink(t); column != "" {
			p.leaveOut(t, fmt.Sprintf("its column %s leads to no row of the sample; %s", column, p.howToLink(t)))
			unproven = append(unproven, t)
		}
	}
	p.outside = where(p.outside, func(r route) bool { return !slices.Contains(unproven, r.Table) })
	for _, r := range p.outside {
		switch {
		case r.upward:
			p.leaveOut(r.Table, r.Parent.Table.Name+" refers to it")
		case r.tie == Belongs && r.vague && p.nodeOf(r.Parent.Table) != nil:
			p.leaveOut(r.Table, r.noRows())
		default:
			p.leaveOut(r.Table, "it lies behind "+r.Parent.Table.Name)
		}
	}
}

// suggestedLink returns a column that is no known key, and whose name suggests that it may lead to the workflow, or "".
func (p *Plan) suggestedLink(t *schema.Table) string {
	return cmp.Or(columnNames(t, func(c schema.Column) bool {
		if _, refers := p.referenceBy(t, c.Name); refers || !keyWords.ends(c.Name) {
			return false
		}
		isNamedAfter := stemOf(c.Name) == lastWord(p.Nodes[0].Table.Name)
		isPolymorphic := tagOf(t, c.Name) != "" && isPromising(t)
		isOfMoney := moneyWords.ends(t.Name) && stemOf(c.Name) != ""
		return isNamedAfter || isPolymorphic || isOfMoney
	})...)
}

package drill

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
)

// planner chooses the faults. The same seed and the same leaders give the same plan.
type planner struct {
	rng             *rand.Rand
	kinds           []FaultKind
	nodes, services []string
	// round has the remaining targets of a round: each service once, and one "" for each
	// node. Which node an "" stands for is chosen when its turn comes.
	round []string
	// turns counts the faults of each service and, under "", those of all nodes.
	turns map[string]int
}

func newPlanner(b Breaker, s Schedule) *planner {
	return &planner{rng: rand.New(rand.NewPCG(s.Seed, 0)), kinds: s.Kinds, nodes: b.Nodes(), services: services(b), turns: map[string]int{}}
}

// services returns the services that a breaker can break.
func services(b Breaker) []string {
	if sb, ok := b.(ServiceBreaker); ok {
		return sb.Services()
	}
	return nil
}

// next chooses the next target and its fault. leads has the number of shards that each
// node leads now.
func (p *planner) next(leads map[string]int) Fault {
	service := ""
	if len(p.services) > 0 {
		if len(p.round) == 0 {
			p.round = append(slices.Clone(p.services), make([]string, len(p.nodes))...)
			p.rng.Shuffle(len(p.round), func(i, j int) { p.round[i], p.round[j] = p.round[j], p.round[i] })
		}
		service, p.round = p.round[0], p.round[1:]
	}
	f := Fault{Kind: p.kinds[p.turns[service]%len(p.kinds)], Node: service, Service: service != ""}
	p.turns[service]++
	if service == "" {
		f.Node = p.node(leads)
		f.Leaderships = leads[f.Node]
	}
	return f
}

// node chooses a node: with a probability of one half the node that leads the most
// shards, otherwise any node.
func (p *planner) node(leads map[string]int) string {
	node := p.nodes[p.rng.IntN(len(p.nodes))]
	if p.rng.IntN(2) == 0 {
		for _, other := range p.nodes {
			if leads[other] > leads[node] {
				node = other
			}
		}
	}
	return node
}

// Validate returns an error if the schedule is not valid for the breaker.
func (s Schedule) Validate(b Breaker) error {
	if len(s.Kinds) == 0 {
		return errors.New("drill: Schedule.Kinds is empty: name at least one kind of fault")
	}
	for _, k := range s.Kinds {
		if !slices.Contains(FaultKinds(), k) {
			return fmt.Errorf("drill: there is no fault %q: use kill, pause or isolate", k)
		}
	}
	if len(b.Nodes())+len(services(b)) == 0 {
		return errors.New("drill: the Breaker has no node and no service to break")
	}
	if s.Count < 0 || s.Hold < 0 || s.Settle < 0 || s.Patience < 0 || s.Shards < 0 {
		return errors.New("drill: Schedule.Count, Hold, Settle, Patience or Shards is negative")
	}
	return nil
}

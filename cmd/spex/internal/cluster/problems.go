package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// statusProblems returns what keeps the cluster from being healthy, as sentences. A problem that many
// groups share is one sentence: a cluster has up to 1,024 groups.
func statusProblems(s StatusJSON) []string {
	var problems []string
	if s.AwaitingRestore {
		problems = append(problems, "the cluster waits for a restore, and refuses programs: run `spex restore BACKUP --tokens`, or `spex restore --start-empty`")
	}
	named := s.Nodes
	minority := minorityProblem(s)
	s = s.withoutSharedNames()
	if minority != "" {
		problems = append(problems, minority)
	}
	for i, n := range s.Nodes {
		if !n.Reachable {
			problems = append(problems, silenceProblem(named[i], named, minority != ""))
		}
		for _, alarm := range n.Alarms {
			problems = append(problems, fmt.Sprintf("node %s: %s", nodeLabel(n.ID, n.Name), alarm))
		}
		if problem := spaceProblem(n); problem != "" {
			problems = append(problems, problem)
		}
		if problem := memoryProblem(n); problem != "" {
			problems = append(problems, problem)
		}
	}
	if n := len(s.Nodes); n > 0 && n < int(s.ReplicasAsked) {
		problems = append(problems, fmt.Sprintf("the cluster has %s for %d replicas: add nodes, or accept fewer copies with 'spex cluster placement --replicas %d'", cli.Plural(n, "node"), s.ReplicasAsked, n))
	}
	groups := append([]shardJSON{s.Catalog}, s.Shards...)
	problems = append(problems, behindProblems(s.Nodes, groups)...)
	problems = append(problems, groupProblems(s, groups)...)
	for _, g := range groups {
		for _, r := range g.Replicas {
			if r.State == "halted" || r.State == "refused" {
				problems = append(problems, fmt.Sprintf("%s is %s on %s: %s", groupLabel(g.ID), r.State, nodeLabel(r.NodeID, r.NodeName), r.Error))
			}
		}
		if a, b, differ := hashConflict(g); differ {
			problems = append(problems, fmt.Sprintf("%s has different states on %s and %s at index %d",
				groupLabel(g.ID), nodeLabel(a.NodeID, a.NodeName), nodeLabel(b.NodeID, b.NodeName), a.StateHashIndex))
		}
	}
	return problems
}

// behindProblems names the nodes that run, and whose replicas do not keep up. It gives the reason of the first such replica.
func behindProblems(nodes []nodeJSON, groups []shardJSON) (problems []string) {
	behind, why := map[string][]uint32{}, map[string]string{}
	for _, g := range groups {
		for _, r := range g.Replicas {
			if r.Behind != "" {
				behind[r.NodeID], why[r.NodeID] = append(behind[r.NodeID], g.ID), cmp.Or(why[r.NodeID], r.Behind)
			}
		}
	}
	for _, n := range nodes {
		switch ids, node := behind[n.ID], nodeLabel(n.ID, n.Name); {
		case len(ids) == 1:
			problems = append(problems, fmt.Sprintf("%s is behind on %s: %s", groupLabel(ids[0]), node, why[n.ID]))
		case len(ids) > 1:
			problems = append(problems, fmt.Sprintf("%s are behind on %s; for %s, %s", groupLabels(ids), node, groupLabel(ids[0]), why[n.ID]))
		}
	}
	return problems
}

// groupProblems returns which groups are not formed, have no leader, have too few replicas, or survive
// fewer failures than they should.
func groupProblems(s StatusJSON, groups []shardJSON) []string {
	designed := (int32(s.ReplicasAsked) - 1) / 2
	var unformed, stopped, fragile []uint32
	leaderless := map[string][]uint32{}      // by the reason
	few := make([][]uint32, s.ReplicasAsked) // groups with too few replicas, by their number of replicas
	for _, g := range groups {
		switch {
		case !g.Formed && g.ID != 0:
			unformed = append(unformed, g.ID)
			continue
		case g.Leader == "":
			leaderless[g.NoLeader] = append(leaderless[g.NoLeader], g.ID)
			continue
		case g.ID != 0 && uint32(len(g.Replicas)) < s.ReplicasAsked:
			few[len(g.Replicas)] = append(few[len(g.Replicas)], g.ID)
		}
		if g.FailureTolerance != nil && *g.FailureTolerance < 0 {
			stopped = append(stopped, g.ID)
		} else if g.FailureTolerance != nil && *g.FailureTolerance < designed {
			fragile = append(fragile, g.ID)
		}
	}
	var problems []string
	say := func(ids []uint32, one, many string) {
		switch {
		case len(ids) == 1:
			problems = append(problems, groupLabel(ids[0])+" "+one)
		case len(ids) > 1:
			problems = append(problems, groupLabels(ids)+" "+many)
		}
	}
	say(unformed, "is not formed yet", "are not formed yet")
	for _, why := range slices.Sorted(maps.Keys(leaderless)) {
		say(leaderless[why], "has no leader: "+why, "have no leader: "+why)
	}
	say(stopped, "cannot write: most of its voters are down or behind", "cannot write: most of their voters are down or behind")
	than := fmt.Sprintf("fewer failures than the %d that %d replicas should survive", designed, s.ReplicasAsked)
	say(fragile, "survives "+than, "survive "+than)
	for n, ids := range few {
		text := fmt.Sprintf("%s of the %d asked for", cli.Plural(n, "replica"), s.ReplicasAsked)
		say(ids, "has "+text, "have "+text+" each")
	}
	return problems
}

// groupLabels names groups together: "catalog and shards 1, 2".
func groupLabels(ids []uint32) string {
	if ids[0] == 0 {
		if len(ids) == 2 {
			return "catalog and " + groupLabel(ids[1])
		}
		return "catalog and " + groupLabels(ids[1:])
	}
	numbers := make([]string, len(ids))
	for i, id := range ids {
		numbers[i] = fmt.Sprint(id)
	}
	return "shards " + shortList(numbers)
}

// firstProblem returns the line that a wait for a healthy cluster prints.
func firstProblem(problems []string) string {
	if len(problems) < 2 {
		return strings.Join(problems, "")
	}
	return fmt.Sprintf("%s, and %d more", problems[0], len(problems)-1)
}

package plan

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// count returns a number with its noun, in the plural where needed.
func count(n int, noun string) string {
	if noun == "" {
		return strconv.Itoa(n)
	}
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// groupName returns the name of a group for people.
func groupName(id uint32) string {
	if id == 0 {
		return "the catalog"
	}
	return fmt.Sprintf("shard %d", id)
}

// groupNames names several groups, at most eight of them by number; the catalog
// comes first.
func groupNames(ids []uint32) string {
	var parts []string
	if ids[0] == 0 {
		parts, ids = append(parts, groupName(0)), ids[1:]
	}
	if len(ids) == 0 {
		return groupName(0)
	}
	const most = 8
	numbers := make([]string, 0, most)
	for _, id := range ids[:min(len(ids), most)] {
		numbers = append(numbers, strconv.FormatUint(uint64(id), 10))
	}
	shards := "shard"
	if len(ids) > 1 {
		shards += "s"
	}
	shards += " " + strings.Join(numbers, ", ")
	if more := len(ids) - most; more > 0 {
		shards += " and " + strconv.Itoa(more) + " more"
	}
	return strings.Join(append(parts, shards), " and ")
}

// list returns the names of nodes, separated by commas.
func (p *planner) list(ids []string) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = p.label(id)
	}
	return strings.Join(names, ", ")
}

// condition returns what is wrong with a node, in words that follow the node's name, and "" if
// nothing is.
func (p *planner) condition(id string) string {
	n := p.nodes[id]
	switch {
	case n == nil:
		return "is not known to the catalog"
	case n.State == Removed:
		return "is removed"
	case n.State == Decommissioning:
		return "is decommissioned"
	case n.Full:
		return "has a full disk" + n.disk() + " and has stopped its shards"
	case p.superseded(n):
		return "is silent, and another node has its name now"
	case p.dead(n):
		return "has been silent for " + length(n.SilentFor) + ", longer than dead-after " + length(p.s.Settings.DeadAfter)
	case n.State == Draining && n.Short:
		return "has too little room on its disk" + n.disk()
	case n.State == Draining:
		return "is draining"
	case !n.Alive:
		return "has been silent for " + length(n.SilentFor)
	case n.Unheard:
		return "has not reported yet how much room its disk has"
	case n.Crowded:
		return "has no room for another replica on its disk" + n.disk()
	case n.NotReady != "":
		return "is not ready: " + n.NotReady
	case n.Away:
		return "did not answer when it was last asked"
	}
	return ""
}

// disk returns what is known about the disk of a node, to follow a sentence.
func (n *Node) disk() string {
	if n.Disk == "" {
		return ""
	}
	return " (" + n.Disk + ")"
}

// reason returns why a replica moves away from a node.
func (p *planner) reason(from string) string {
	if p.isEligible[from] && p.alive(from) {
		if p.zone(from) != "" {
			return "the replicas are spread over the zones, and then evenly over the nodes"
		}
		return "the shards are spread evenly over the nodes"
	}
	return p.label(from) + " " + p.condition(from)
}

// removeCommand returns the command that gives up a node. It has the id, since a name can pass to a new node.
func (p *planner) removeCommand(id string) string {
	if p.alive(id) {
		return "'spex cluster decommission " + id + "'"
	}
	return "'spex cluster remove " + id + "'"
}

// length returns a duration as text, without needless precision.
func length(d time.Duration) string {
	switch {
	case d >= time.Minute:
		d = d.Round(time.Second)
	case d >= time.Second:
		d = d.Round(100 * time.Millisecond)
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

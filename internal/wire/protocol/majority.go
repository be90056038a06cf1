package protocol

// This file says whether the node that gave a status reaches most of its cluster.

// MajorityView counts the servers of a status by their names. A server that has lost its disk leaves a silent node with its name behind,
// and that node is not on the other side of a partition.
type MajorityView map[string]bool

// Add counts a node.
func (v MajorityView) Add(name string, reachable, removed bool) {
	if reachable || !removed {
		v[name] = v[name] || reachable
	}
}

// Reached returns how many of the servers respond.
func (v MajorityView) Reached() (n int) {
	for _, reachable := range v {
		if reachable {
			n++
		}
	}
	return n
}

// Lacks reports whether at least half of the servers are silent.
func (v MajorityView) Lacks() bool { return len(v) > 0 && 2*v.Reached() <= len(v) }

package cluster

import (
	"maps"
	"slices"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/workflows"
)

// Models returns the models of all versions of all specifications, as this node knows them.
func (n *Node) Models() []fsm.ModelStatus { return n.catalog.machine.Models() }

// Workflows returns what this node has counted for each specification. It asks no other node.
func (n *Node) Workflows() workflows.Reading {
	n.mu.Lock()
	open := slices.Collect(maps.Values(n.replicas))
	n.mu.Unlock()
	replicas := make([]workflows.Replica, len(open))
	for i, r := range open {
		_, leading := r.group.Leading()
		replicas[i] = workflows.Replica{Shard: r.machine, Leading: leading}
	}
	return n.meter.Read(n.catalog.machine, replicas)
}

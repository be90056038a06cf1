package cluster

import (
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/workflows"
)

// Models returns the models of all versions of all specifications, as this node knows them.
func (n *Node) Models() []catalog.ModelStatus { return n.catalog.machine.Models() }

// Workflows returns what this node has counted for each specification. It asks no other node.
func (n *Node) Workflows() workflows.Reading {
	open, _ := n.replicas.list()
	replicas := make([]workflows.Replica, 0, len(open))
	for _, r := range open {
		_, leading := r.group.Leading()
		replicas = append(replicas, workflows.Replica{Shard: r.machine, Leading: leading})
	}
	return n.meter.Read(n.catalog.machine, replicas)
}

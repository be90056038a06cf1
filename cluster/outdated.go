package cluster

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A cluster is outdated while its feature level is below feature.Oldest: its data is from before the previous release. The nodes of such a
// cluster open only the catalog, and serve nothing. They raise the level together, also if upgrades are held, and then begin their work.
// So a node that was upgraded too early, beside nodes that still run the old release, ends before it has touched a shard.

// outdatedEvery is the pause between two attempts to raise the level of an outdated cluster.
const outdatedEvery = 100 * time.Millisecond

// isOutdated reports whether this replica has the catalog of an outdated cluster. An empty catalog is not outdated.
func (c *catalogReplica) isOutdated() bool {
	if c.hasOldestLevel.Load() {
		return false
	}
	cluster := c.machine.Cluster()
	if cluster.FeatureLevel >= feature.Oldest {
		c.hasOldestLevel.Store(true)
		return false
	}
	return cluster.ID != ""
}

// CheckLevel returns an error while the cluster is outdated. The node must then refuse the requests of clients. It does no I/O.
func (n *Node) CheckLevel() error {
	if !n.catalog.isOutdated() {
		return nil
	}
	return unavailable("the cluster has the data of an earlier release, and takes feature level %d before it serves: start its other nodes with this release, and try again",
		feature.Oldest)
}

// reachOldestLevel returns true once this node has a catalog that is not outdated, and does its part in raising the level until then. It
// returns false if ctx ends, or if the node must stop. In that case it has called OnStuck or OnRemoved.
func (c *catalogReplica) reachOldestLevel(ctx context.Context) bool {
	n := c.node
	if c.await(ctx, func() (bool, error) { return n.ClusterID() != "", nil }) != nil {
		return false
	}
	for c.isOutdated() {
		if err := gossip.CheckReleases(n.cfg.Members()); err != nil {
			n.cfg.OnStuck(err)
			return false
		}
		call, cancel := context.WithTimeout(ctx, n.cfg.RouteBudget)
		err := c.tryOldestLevel(call)
		cancel()
		if refusal.ReasonOf(err) == typesv1.Reason_REASON_NODE_REMOVED {
			n.cfg.OnRemoved(err)
			return false
		}
		if err != nil && ctx.Err() == nil {
			n.log.Info("could not raise the feature level of the old data yet; the node tries again", "to", feature.Oldest, "error", err)
		}
		if signal.Sleep(ctx, outdatedEvery) != nil {
			return false
		}
	}
	return true
}

// tryOldestLevel tells the catalog that this node runs this release. If a majority has done so, the leader raises the level.
func (c *catalogReplica) tryOldestLevel(ctx context.Context) error {
	// The catalog must be current. Otherwise this node may only be applying the log of a cluster that has long been upgraded.
	if err := c.refresh(ctx); err != nil || !c.isOutdated() {
		return err
	}
	// The listing has no zone, at which the oldest releases would halt.
	self := c.node.cfg.Self
	if listed, _ := c.machine.Node(self.GetId()); listed.GetFeatureLevel() < feature.Oldest {
		_, err := c.propose(ctx, registrationOf(self))
		return err
	}
	if _, leading := c.group.Leading(); !leading {
		return nil
	}
	voters, _ := c.group.Members()
	for _, cmd := range commandsForOldestLevel(c.machine.Nodes(), voters) {
		// A former leader must not pass the commands on: they could replace what a node has registered since.
		resp, err := c.proposeHere(ctx, cmd)
		if err != nil {
			return err
		}
		if refused := refusal.FromDetail(resp.GetError()); refused != nil {
			return refused
		}
	}
	return nil
}

// commandsForOldestLevel returns the commands that raise an outdated catalog to feature.Oldest, or none while the nodes that know this level
// are no majority of the voters.
//
// The catalog raises its level only if it lists that level for every node. But a lost node would then keep the data shut forever, since
// only a cluster that serves can remove it. So the commands list the level for the absent nodes too. That is safe: if one of them returns
// with its old release, the catalog refuses it, and its replicas halt at the first new entry.
func commandsForOldestLevel(nodes []*statev1.Node, voters []string) (cmds []*statev1.Command) {
	isUpgraded := map[string]bool{}
	for _, node := range nodes {
		if node.GetFeatureLevel() >= feature.Oldest {
			isUpgraded[node.GetId()] = true
			continue
		}
		absent := proto.CloneOf(node)
		absent.FeatureLevel = feature.Oldest
		cmds = append(cmds, registrationOf(absent))
	}
	upgraded := 0
	for _, id := range voters {
		if isUpgraded[id] {
			upgraded++
		}
	}
	if upgraded <= len(voters)/2 {
		return nil
	}
	return append(cmds, raiseCommand(upgradePrincipal, feature.Oldest))
}

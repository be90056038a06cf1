package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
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
// A node that was upgraded too early, beside nodes that still run an earlier release, ends before it has touched a shard or the level.

// outdatedEvery is the pause between two attempts to raise the level of an outdated cluster.
const outdatedEvery = 100 * time.Millisecond

// errUnfinishedUpgrade ends a node whose peers serve the outdated cluster with the last release. They may hold that upgrade for a
// rollback, which a higher level would prevent.
var errUnfinishedUpgrade = errors.New("run `spex cluster upgrade --finish` with that release, and start this node again (docs/upgrading.md)")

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
	var absent []string
	for _, node := range n.catalog.machine.Nodes() {
		if node.GetId() != n.cfg.Self.GetId() && !runsThisRelease(node) {
			absent = append(absent, node.GetName())
		}
	}
	return unavailable("the cluster has the data of an earlier release, and takes feature level %d before it serves, "+
		"for which most of its nodes must run this release: start %s, and try again", feature.Oldest, cmp.Or(strings.Join(absent, ", "), "them"))
}

// runsThisRelease reports whether a node knows the feature level of this build.
func runsThisRelease(node *statev1.Node) bool { return node.GetFeatureLevel() >= feature.Newest }

// reachOldestLevel returns true once this node has a catalog that is not outdated, and does its part in raising the level until then. It
// returns false if ctx ends, or if the node must stop. In that case it has called OnStuck or OnRemoved.
func (c *catalogReplica) reachOldestLevel(ctx context.Context) bool {
	n := c.node
	if c.await(ctx, func() (bool, error) { return n.ClusterID() != "", nil }) != nil {
		return false
	}
	if c.isOutdated() {
		n.log.Info("the catalog is from an earlier release: this node serves once the cluster has a higher feature level",
			"level", c.machine.Cluster().FeatureLevel, "needs", feature.Oldest)
	}
	for c.isOutdated() {
		if err := gossip.CheckReleases(n.cfg.Members()); err != nil {
			n.cfg.OnStuck(err)
			return false
		}
		call, cancel := context.WithTimeout(ctx, n.cfg.RouteBudget)
		err := c.tryOldestLevel(call)
		cancel()
		if errors.Is(err, errUnfinishedUpgrade) {
			n.cfg.OnStuck(err)
			return false
		}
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
	for _, m := range c.node.cfg.Members() {
		if m.Status == gossip.StatusAlive && m.FeatureLevel == feature.Oldest {
			return fmt.Errorf("the node %s runs Spex %s, and the upgrade to it is not finished: %w", gossip.NodeName(m.ID), m.Version, errUnfinishedUpgrade)
		}
	}
	// The listing has no zone, at which the oldest releases would halt.
	self := c.node.cfg.Self
	if listed, _ := c.machine.Node(self.GetId()); !runsThisRelease(listed) {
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

// commandsForOldestLevel returns the commands that raise an outdated catalog to feature.Oldest, or none while the nodes that run this release
// are no majority of the voters.
//
// The catalog raises its level only if it lists that level for every node. But a lost node would then keep the data shut forever, since
// only a cluster that serves can remove it. So the commands list the level for the absent nodes too. That is safe: if one of them returns
// with its old release, the catalog refuses it, and its replicas halt at the first new entry.
func commandsForOldestLevel(nodes []*statev1.Node, voters []string) (cmds []*statev1.Command) {
	isUpgraded := map[string]bool{}
	for _, node := range nodes {
		isUpgraded[node.GetId()] = runsThisRelease(node)
		if node.GetFeatureLevel() < feature.Oldest {
			absent := proto.CloneOf(node)
			absent.FeatureLevel = feature.Oldest
			cmds = append(cmds, registrationOf(absent))
		}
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

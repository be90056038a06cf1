package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// upgradePrincipal stands in the audit log for the nodes, if they raise the feature level by themselves.
const upgradePrincipal = "spex/upgrade"

// raiseLoop raises the feature level of the cluster to that of this build, once every node
// knows that level. Only the leader of the catalog does so, unless it holds upgrades. On every node, raiseLoop also
// sets the level at which the node's groups write their entries.
func (c *catalogReplica) raiseLoop(ctx context.Context) {
	c.whileLeading(ctx, leaderWork{
		// No change wakes the loop after a failure, so it also tries again at intervals.
		every: time.Second, onChange: true,
		everyNode: func(context.Context) {
			for _, g := range c.node.host.Groups() {
				g.SetFeatureLevel(c.writeLevel())
			}
		},
		lead: func(ctx context.Context, _ uint64) bool {
			if cluster := c.machine.Cluster(); !c.node.cfg.HoldUpgrades && c.mayRaise(cluster) {
				call, cancel := context.WithTimeout(ctx, c.node.cfg.RouteBudget)
				_, err := c.raise(call, upgradePrincipal)
				cancel()
				if err != nil && ctx.Err() == nil {
					c.node.log.Info("could not raise the feature level of the cluster yet; the node tries again", "to", feature.Newest, "error", err)
				} else if err == nil {
					c.node.log.Info("the feature level of the cluster was raised: nodes of earlier releases can no longer take part", "from", cluster.FeatureLevel, "to", feature.Newest)
				}
			}
			return false
		},
	})
}

// mayRaise reports whether every node of the cluster knows the level of this build.
func (c *catalogReplica) mayRaise(cluster catalog.Cluster) bool {
	isBehind := func(node *statev1.Node) bool { return !runsThisRelease(node) }
	return cluster.ID != "" && cluster.FeatureLevel < feature.Newest && !slices.ContainsFunc(c.machine.Nodes(), isBehind)
}

// writeLevel is the feature level of the entries that the groups on this node write.
func (c *catalogReplica) writeLevel() uint32 {
	return min(max(c.machine.Cluster().FeatureLevel, 1), feature.Newest)
}

// raise raises the feature level of the cluster to that of this build. The catalog refuses while a node does
// not know that level. An empty principal stands for the caller.
func (c *catalogReplica) raise(ctx context.Context, principal string) (*catalog.Result, error) {
	return c.propose(ctx, raiseCommand(principal, feature.Newest))
}

// raiseCommand returns the command that raises the feature level of the cluster.
func raiseCommand(principal string, level uint32) *statev1.Command {
	return &statev1.Command{Principal: principal, Kind: &statev1.Command_RaiseFeatureLevel{RaiseFeatureLevel: &statev1.RaiseFeatureLevel{Level: level}}}
}

// FinishUpgrade raises the feature level of the cluster to that of this build.
func (n *Node) FinishUpgrade(ctx context.Context, _ *spexv1.FinishUpgradeRequest) (*spexv1.FinishUpgradeResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	res, err := n.catalog.raise(ctx, "")
	if refused, ok := errors.AsType[*refusal.Error](err); ok && refused.Reason == typesv1.Reason_REASON_FEATURE_LEVEL {
		return nil, refusal.Errorf(refused.Reason, "%s, or if it is lost for good, run `spex cluster remove`", refused.Message)
	}
	if err != nil {
		return nil, err
	}
	n.awaitSpread(ctx, res.Index)
	return &spexv1.FinishUpgradeResponse{FeatureLevel: uint32(res.Version), Changed: res.Changed}, nil
}
